//! `up` on a bad day: after damage, and while HSMs die. When it says "done", all HSMs have caught up.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use strongroom_tests::{Region, kill_hard, logged_in, stop};

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn hsms_that_are_repaired_one_after_the_other_end_equal() {
    let mut region = Region::cluster("repairs", 3);
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let session = module.session().expect("a session");
    // More entries than a leader sends at once, so that a new member knows only the first members for a while.
    for _ in 0..800 {
        module.aes_key(session, true).expect("a key");
    }
    module.finalize().expect("C_Finalize");
    let all_have_them = |region: &Region| {
        for hsm in region.hsms() {
            assert_eq!(hsm["objects"], 805, "{hsm}");
        }
    };
    for hsm in [2, 1, 0] {
        stop(region.process_of(hsm));
        fs::write(region.folder_of(hsm).join("store.db"), [7; 8192]).expect("damaged");
        region.start();
        all_have_them(&region);
    }
    region.resize(4);
    all_have_them(&region);
    for hsm in 0..3 {
        region.strongroom("replace").arg(region.id_of(hsm)).ok();
        all_have_them(&region);
    }
    region.wait_until_equal();
}

#[test]
fn up_starts_an_hsm_again_that_dies_while_it_waits() {
    let region = Region::cluster("dies", 3);
    kill_hard(region.process_of(0));
    let second = region.process_of(1);
    let mut up = region.strongroom("up").into_command().stdout(Stdio::piped()).spawn().expect("up");
    let mut lines = BufReader::new(up.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    lines
        .find(|line| line.contains("is already running"))
        .expect("it has found the second running");
    kill_hard(second);
    let output: String = lines.collect();
    assert!(
        up.wait().expect("its end").success() && output.contains("exited during start-up"),
        "{output}"
    );
    region.wait_until_equal();
}
