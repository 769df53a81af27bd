//! Partitions, in a network namespace of the test's own: both ways, one way, all from all, and for large packets only.

use strongroom_tests::{Load, Network, Region, logged_in, wait_until};

#[test]
#[ignore = "needs root for a network namespace: cargo xtask test --system"]
fn whoever_is_cut_off_serves_keys_and_takes_no_change() {
    // This comes first, so that everything that this thread starts is in the namespace.
    let network = Network::of_its_own();
    let region = Region::cluster("partition", 3);
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));

    let report = Load::on(&module).run(|load| {
        for round in 0..3 {
            // The leader, then a follower, from both others.
            let alone = if round == 0 { region.leader() } else { round };
            let others: Vec<usize> = (0..3).filter(|hsm| *hsm != alone).collect();
            for other in &others {
                network.cut(&region.address_of(alone), &region.address_of(*other));
                // In the last round the HSM can send but not receive.
                if round < 2 {
                    network.cut(&region.address_of(*other), &region.address_of(alone));
                }
            }
            load.everybody_goes_on();
            region.wait_until("it knows that it is cut off", |hsms| hsms[alone]["cut-off"] == true);
            load.everybody_goes_on();
            network.heal();
            region.wait_until_equal();
        }
    });
    report.assert_nobody_noticed();

    // All from all: no majority anywhere.
    let session = module.session().expect("a session");
    let (public, private) = module.p256_pair(session, Some("before")).expect("a pair");
    let all = [0, 1, 2].map(|hsm| region.address_of(hsm));
    network.part(&all, &all);
    region.wait_until_cut_off();
    let mut signature = [0; 64];
    module
        .sign(session, cryptoki_sys::CKM_ECDSA, private, &[7; 32], &mut signature)
        .expect("keys go on working");
    let refused = module.p256_pair(session, Some("refused")).expect_err("no change is taken");
    assert_eq!(refused.code, cryptoki_sys::CKR_DEVICE_ERROR);
    // A new process can log in, too: an application may have to restart just now.
    let listed = region.pkcs11_tool().args(["--list-objects", "--type", "privkey"]).text();
    assert!(listed.contains("before"), "{listed}");
    network.heal();
    region.wait_until_equal();
    module.p256_pair(session, Some("after")).expect("changes are taken again");
    module
        .verify(session, cryptoki_sys::CKM_ECDSA, public, &[7; 32], &signature)
        .expect("a signature that is right");
    let found = module.find(session, cryptoki_sys::CKO_PRIVATE_KEY, "refused").expect("a search");
    assert!(found.is_empty(), "a change that was refused at once was made: {found:?}");
    module.finalize().expect("C_Finalize");
    drop(region);
    assert!(!network.has_listeners(), "something of the region still listens");
}

#[test]
#[ignore = "needs root for a network namespace: cargo xtask test --system"]
fn follower_that_loses_large_packets_is_an_outage_after_the_cut_off_time() {
    let network = Network::of_its_own();
    let region = Region::cluster("large-packets", 3);
    region.admin("cluster cut-off-policy set --seconds 3").ok();
    region.wait_until_equal();
    let follower = (region.leader() + 1) % 3;
    for other in (0..3).filter(|hsm| *hsm != follower) {
        network.drop_large_packets(&region.address_of(other), &region.address_of(follower), 4000);
    }
    // The clients must not wait for the follower.
    network.cut_clients(&region.address_of(follower));
    // pkcs11-tool truncates a much larger file.
    let data = region.scratch.write("data", "x".repeat(4900));
    region.pkcs11_tool().args(["--type", "data", "--write-object"]).arg(data).ok();

    wait_until("status reports the outage", || {
        let status = region.strongroom("status").output();
        status.status.code() == Some(1)
            && String::from_utf8_lossy(&status.stdout)
                .contains("refuses all key operations until it has caught up")
    });

    network.heal();
    region.wait_until_equal();
    region.wait_until("it serves again", |hsms| hsms[follower]["condition"] == "serving");
    region.strongroom("status").ok();
}
