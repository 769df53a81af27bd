//! Mistakes around a region of `up`: what `doctor`, `status` and the tools say, and what `up` repairs.

use std::fs;

use serde_json::Value;
use strongroom_tests::{Program, Region, Scratch, hsm_process, program, stop};

/// The parts of `doctor --json` that are not ok, a line each.
pub(crate) fn findings(strongroom: Program) -> String {
    let output = strongroom.args(["doctor", "--json"]).output();
    let parts: Vec<Value> = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(output.status.success(), parts.iter().all(|part| part["verdict"] != "FAIL"));
    let bad = parts.iter().filter(|part| part["verdict"] == "warn" || part["verdict"] == "FAIL");
    bad.map(|part| {
        format!("{} {}: {}\n", part["verdict"], part["part"], part["what"]).replace('"', "")
    })
    .collect()
}

#[track_caller]
pub(crate) fn has(text: &str, expected: &str) {
    assert!(text.contains(expected), "no {expected:?} in: {text}");
}

#[test]
fn an_hsm_whose_clock_is_a_day_ahead_is_named() {
    let region = Region::cluster("doctor-clock", 3);
    assert_eq!(findings(region.program("strongroom")), "");
    let clock = strongroom_tests::clock_library(&region.scratch);
    let (id, process) = (region.id_of(2), region.process_of(2));
    let words = strongroom_tests::command_line(process);
    stop(process);
    let ahead = program(&words[0])
        .args(&words[1..])
        .env("LD_PRELOAD", &clock)
        .env("CLOCK_SECONDS", "86400");
    let mut ahead = ahead.into_command().spawn().expect("an HSM");

    // It starts cut off and then catches up. `status` tries no client connection while it catches up.
    region.wait_until("a refusal", |hsms| {
        hsms[2]["condition"] == "serving" && hsms[2]["refused-by-clients"] == true
    });
    let status = region.strongroom("status").fails();
    has(&status, &format!("clients refuse {id}"));
    has(&status, &format!("s behind that of {id}"));
    // A client that was told only of the first HSM learns of the third.
    let first = region.config_beginning_at(0);
    for doctor in
        [region.program("strongroom"), program("strongroom").env("STRONGROOM_CONFIG", first)]
    {
        has(&findings(doctor), &format!("warn clock: {}:2223: validity", region.address_of(2)));
    }
    ahead.kill().and_then(|()| ahead.wait()).expect("its end");
}

#[test]
fn an_hsm_with_an_older_disk_is_named() {
    let region = Region::cluster("doctor-older", 3);
    let (folder, copy) = (region.folder_of(1), region.scratch.file("copy"));
    let (id, others) = (region.id_of(1), [region.folder_of(0), region.folder_of(2)]);
    region.strongroom("down").ok();
    program("cp").arg("-a").args([&folder, &copy]).ok();
    region.start();
    region.strongroom("down").ok();
    fs::remove_dir_all(&folder).and_then(|()| fs::rename(&copy, &folder)).expect("the older disk");
    // The others do not start, so nobody brings it up to date.
    program("chmod").arg("777").args(&others).ok();
    region.strongroom("up").fails();
    let found = findings(region.program("strongroom"));
    has(&found, &id);
    has(&found, "older");
}

#[test]
fn it_refuses_what_the_tools_refuse() {
    let region = Region::up("doctor-tools");
    let doctor = || region.program("strongroom");
    let list = || region.program("cloudhsm-cli").args(["key", "list"]);
    for role in ["CU", "appliance-user", ""] {
        has(&list().env("CLOUDHSM_ROLE", role).fails(), "CLOUDHSM_ROLE must be");
        has(&findings(doctor().env("CLOUDHSM_ROLE", role)), "FAIL login: CLOUDHSM_ROLE must be");
    }
    has(&findings(doctor().without("CLOUDHSM_ROLE")), "warn login: cloudhsm-cli refuses");

    let file = region.dir().join("client.json");
    let good = fs::read_to_string(&file).expect("made by up");
    fs::write(&file, good.replace("cluster_key", "clusterKey")).expect("a file");
    has(&list().fails(), "clusterKey: is not known");
    has(&findings(doctor()), "FAIL configuration");

    fs::write(&file, good.replacen('{', "{\"rack\": 7,", 1)).expect("a file");
    has(&findings(doctor()), "rack: is not known");
    for client in [list(), region.pkcs11_tool().arg("-O").env("STRONGROOM_LOG", "warn")] {
        let output = client.output();
        assert!(output.status.success());
        has(&String::from_utf8_lossy(&output.stderr), "rack: is not known");
    }
    let control = region.dir().join("control/region.json");
    let text = fs::read_to_string(&control).expect("made by up");
    fs::write(&control, text.replacen('{', "{\"floor\": 2,", 1)).expect("a file");
    has(&findings(doctor()), "floor: is not known");

    fs::remove_file(&file).expect("a file");
    has(&list().without("STRONGROOM_CONFIG").fails(), "names a region");
    has(&findings(doctor().without("STRONGROOM_CONFIG")), "names a region");
}

#[test]
fn a_mistyped_folder_makes_no_hsm_in_silence() {
    let scratch = Scratch::new("doctor-typo");
    let dir = scratch.file("regoin");
    let there = |name| program(name).env("STRONGROOM_DIR", &dir);
    has(&findings(there("strongroom")), "FAIL configuration: there is no client.json and no HSM");
    assert!(!dir.exists());
    let list = || there("cloudhsm-cli").args(["user", "list"]);
    let [first, second] =
        [list(), list()].map(|list| String::from_utf8(list.output().stderr).expect("text"));
    stop(hsm_process(&dir).expect("a local HSM"));
    has(&first, "created a new, empty HSM");
    assert_eq!(second, "");

    program("chmod").arg("777").arg(&dir).ok();
    has(&list().fails(), "others can write");
    has(&findings(there("strongroom")), "FAIL configuration");
}

#[test]
fn no_tool_replaces_another_clusters_configuration_in_silence_and_up_repairs_its_own() {
    let (region, other) = (Region::cluster("doctor-own", 3), Region::up("doctor-other"));
    let read =
        |region: &Region| fs::read_to_string(region.dir().join("client.json")).expect("a file");
    let (own, foreign) = (read(&region), read(&other));
    let (own_id, other_id) = (region.variable("CLUSTER_ID"), other.variable("CLUSTER_ID"));
    let to_other = ["-a", &other.address, "--hsm-ca-cert", other.variable("HSM_CA_FILE")];
    for tool in ["configure-cli", "configure"] {
        has(&region.program(tool).args(to_other).fails(), "Nothing was changed");
        assert_eq!(read(&region), own);
    }
    let mine = region.scratch.write("mine.json", &own);
    let output = program("configure-cli").args(to_other).arg("--config").arg(mine).text();
    has(&output, &format!("Replaced:    the configuration of {own_id}"));
    assert_eq!(fs::read_to_string(region.scratch.file("mine.json.1.old")).expect("a copy"), own);

    for broken in [foreign, "{".to_owned()] {
        fs::write(region.dir().join("client.json"), broken).expect("a file");
        has(&region.start(), "client.json repaired");
        region.pkcs11_tool().arg("-O").ok();
    }
    region
        .program("configure-cli")
        .args(["add-cluster", "--cluster-id", other_id])
        .args(to_other)
        .ok();
    drop(other);
    let both = read(&region);
    region.start();
    assert_eq!(read(&region), both);
}
