//! Copies of an HSM's folder, put back or started beside it: nothing that was acknowledged is lost in silence.

use std::fs;
use std::path::{Path, PathBuf};

use strongroom_tests::{ByHand, Load, Region, command_line, logged_in, message, program, spawn};

#[test]
fn a_folder_that_is_put_back_costs_no_key_while_the_newer_hsm_is_away() {
    let (region, commands, keys) = forgotten_by_the_second("put-back");
    let _running = [1, 2].map(|hsm| ByHand(spawn(&commands[hsm])));
    region.wait_until("it knows", |hsms| {
        hsms[1]["older-by"].as_u64() > Some(0) && hsms[2]["running"] == true
    });
    region.make_key("refused").fails();
    assert!(region.status()["leader"].is_null());
    assert!(region.has_problem("older-disk"), "{}", region.status());

    region.start();
    region.wait_until_equal();
    assert_eq!(region.labels(), keys);
}

#[test]
fn after_an_accepted_loss_the_newer_hsm_keeps_its_changes_and_the_owner_can_go_back_to_them() {
    let (region, commands, keys) = forgotten_by_the_second("accepted");
    let ids = [0, 1, 2].map(|hsm| region.id_of(hsm));
    let _running = [1, 2].map(|hsm| ByHand(spawn(&commands[hsm])));
    region.wait_until("both run", |hsms| hsms[1..].iter().all(|hsm| hsm["running"] == true));
    assert!(region.strongroom("accept-loss").arg(&ids[2]).fails().contains("current disk"));
    let accepted = region.strongroom("accept-loss").arg(&ids[1]).text();
    assert!(accepted.contains("without at least"), "{accepted}");
    let _second = ByHand(spawn(&commands[1]));
    let _ = region.leader();
    region.make_key("meanwhile").ok();

    let ahead = region.strongroom("up").fails();
    assert!(
        ahead.contains("changes that the cluster lacks") && ahead.contains("--survivors"),
        "{ahead}"
    );
    assert!(region.hsms()[0]["ahead-by"].as_u64() >= Some(3));
    let doctor = format!("{:?}", region.program("strongroom").arg("doctor").output());
    assert!(doctor.contains("changes that the cluster lacks"), "{doctor}");
    let owner = region.dir().join("customerCA.key");
    region.strongroom("recover").args(["--survivors", &ids[0], "--sign-with"]).arg(owner).ok();
    region.wait_until("the others are fenced", |hsms| {
        hsms[1..].iter().all(|hsm| hsm["condition"] == "retired")
    });
    let one_left = region.strongroom("replace").arg(&ids[1]).text();
    assert!(one_left.contains(&format!("replace {}", ids[2])), "{one_left}");
    region.strongroom("replace").arg(&ids[2]).ok();
    region.wait_until_equal();
    assert_eq!(region.labels(), keys);
}

#[test]
fn a_lone_hsm_on_an_older_disk_waits_for_a_person() {
    let region = Region::up("lone-older");
    region.strongroom("down").ok();
    let copy = copy_of(&region, 0);
    region.start();
    region.make_key("lost").ok();
    region.strongroom("down").ok();
    put_back(&region, 0, &copy);
    // Each start raises the disk's boot number.
    for _ in 0..3 {
        let refused = region.strongroom("up").fails();
        assert!(
            refused.contains(message("OLDER_COPY")) && refused.contains("accept-loss"),
            "{refused}"
        );
        region.strongroom("down").ok();
    }
    region.strongroom("accept-loss").arg(region.id_of(0)).ok();
    assert!(region.start().contains(message("UP_HAS_SIGNED")));
    assert!(!region.labels().contains(&"lost".to_owned()));
}

#[test]
fn a_copy_that_starts_beside_its_original_is_fenced() {
    let region = Region::cluster("twin", 3);
    region.strongroom("down").ok();
    let copy = copy_of(&region, 1);
    region.start();
    let seat = region.hsms()[1]["node"].clone();
    let address = region.address_of(1);
    let elsewhere = format!("{}9", &address[..address.len() - 1]);
    let mut command = command_line(region.process_of(1));
    for (option, value) in [("--dir", &copy.display().to_string()), ("--listen", &elsewhere)] {
        let at = command.iter().position(|word| word == option).expect("the option");
        command[at + 1].clone_from(value);
    }
    let start_copy = || {
        let log = region.scratch.file("copy.log");
        let mut copy = program(&command[0]).args(&command[1..]).into_command();
        let copy =
            ByHand(copy.stderr(fs::File::create(&log).expect("a log")).spawn().expect("the copy"));
        region.wait_until("the copy says so", |_| {
            fs::read_to_string(&log).is_ok_and(|log| log.contains(message("FENCED")))
        });
        copy
    };
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let report = Load::on(&module).run(|load| {
        let running = start_copy();
        let warnings = region.problems("duplicate-hsm");
        assert!(
            warnings.contains("two HSMs run as") && warnings.contains(&elsewhere),
            "{warnings}"
        );
        drop(running);
        // A copy of a running HSM may be torn. It then asks for a new seat at once.
        fs::write(copy.join("store.db"), [7; 8192]).expect("damaged");
        let _running = start_copy();
        load.everybody_goes_on();
    });
    report.assert_nobody_noticed();
    region.wait_until_equal();
    assert_eq!(region.hsms()[1]["node"], seat);
    module.finalize().expect("C_Finalize");
}

/// The third HSM sleeps while the others make and delete keys; then the second's folder is put back. All are down.
/// Returns their command lines, and the keys as they were acknowledged.
fn forgotten_by_the_second(name: &str) -> (Region, [Vec<String>; 3], Vec<String>) {
    let region = Region::cluster(name, 3);
    region.make_key("deleted").ok();
    region.wait_until_equal();
    let commands = [0, 1, 2].map(|hsm| command_line(region.process_of(hsm)));
    region.strongroom("down").ok();
    let copy = copy_of(&region, 1);
    let running = [0, 1].map(|hsm| ByHand(spawn(&commands[hsm])));
    let _ = region.leader();
    for label in ["one", "two"] {
        region.make_key(label).ok();
    }
    region.pkcs11_tool().args(["--delete-object", "--type", "secrkey", "--label", "deleted"]).ok();
    let keys = region.labels();
    drop(running);
    put_back(&region, 1, &copy);
    (region, commands, keys)
}

fn copy_of(region: &Region, hsm: usize) -> PathBuf {
    let copy = region.scratch.file("copy");
    program("cp").arg("-a").arg(region.folder_of(hsm)).arg(&copy).ok();
    copy
}

fn put_back(region: &Region, hsm: usize, copy: &Path) {
    fs::remove_dir_all(region.folder_of(hsm)).expect("its folder");
    fs::rename(copy, region.folder_of(hsm)).expect("put back");
}
