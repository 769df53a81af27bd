//! A region of several HSMs as its operator sees it: grown, shrunk, interrupted, looked at, governed.

use std::io::{BufRead as _, BufReader, Lines};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Stdio};

use serde_json::Value;
use strongroom_tests::{Network, Region, kill_hard, message, program, wait_until};

#[test]
fn a_region_grows_and_shrinks_and_no_key_is_lost() {
    let mut region = Region::cluster("sizes", 1);
    let mut keys = labels(&region);
    for hsms in [3, 7, 3] {
        let output = region.resize(hsms);
        assert!(output.contains(message("UP_HAS_SIGNED")), "{output}");
        let found = region.hsms();
        assert_eq!(found.len(), hsms);
        region.wait_until_equal();
        let roles = |role: &str| region.hsms().iter().filter(|hsm| hsm["role"] == role).count();
        assert_eq!(roles("leader"), 1);
        assert_eq!(labels(&region), keys, "{hsms} HSMs");
        let label = format!("made-with-{hsms}");
        region
            .pkcs11_tool()
            .args(["--keypairgen", "--key-type", "EC:prime256v1", "--id", "77", "--label", &label])
            .ok();
        keys = labels(&region);
        assert!(keys.contains(&label));
    }
    let folders = std::fs::read_dir(region.dir().join("hsms")).expect("HSMs").count();
    assert_eq!(folders, 3, "those that have left leave nothing behind");
}

#[test]
fn an_up_that_is_killed_anywhere_is_finished_by_the_next() {
    let mut region = Region::cluster("interrupted", 1);
    let keys = labels(&region);
    for (hsms, lines) in [(3, 1..10), (1, 1..7)] {
        for lines in lines {
            up_killed_after(&region, hsms, lines);
        }
        let output = region.resize(hsms);
        assert!(output.contains(message("UP_HAS_SIGNED")), "{output}");
        assert_eq!(region.hsms().len(), hsms);
        region.wait_until_equal();
        assert_eq!(labels(&region), keys);
    }
}

#[test]
fn status_tells_programs_who_leads_who_lags_and_what_there_is_to_do() {
    let region = Region::cluster("status-json", 3);
    region.wait_until_equal();
    let status = region.status();
    let leader = status["leader"].as_str().expect("a leader").to_owned();
    let zones: Vec<&str> = hsms(&status).iter().filter_map(|hsm| hsm["zone"].as_str()).collect();
    assert_eq!(zones, ["sr-central-1a", "sr-central-1b", "sr-central-1c"]);
    for hsm in hsms(&status) {
        assert_eq!(hsm["running"], true);
        assert_eq!(hsm["leader"], *leader);
        assert_eq!(hsm["role"] == "leader", hsm["hsm-id"] == *leader);
        assert_eq!(hsm["state"], "ACTIVE");
        assert_eq!(hsm["condition"], "serving");
        for number in ["lag", "applied", "uptime-seconds", "memory-bytes", "process-id", "term"] {
            assert!(hsm[number].is_u64(), "{number}: {hsm}");
        }
        assert!(hsm["memory-bytes"].as_u64() > Some(1 << 20));
    }
    assert_eq!(status["join-policy"], "automatic");
    let warnings = status["warnings"].to_string();
    for printed in ["automatic", "seal"] {
        assert!(warnings.contains(printed), "{printed} is not in {warnings}");
    }
    let text = region.strongroom("status").text();
    for printed in [leader.as_str(), "leader", "voter", "lag 0", "MiB", "sr-central-1b"] {
        assert!(text.contains(printed), "{printed} is not in {text}");
    }
    region.strongroom("down").ok();
    let output = region.strongroom("status").arg("--json").output();
    assert!(!output.status.success(), "no HSM runs");
    let status: Value = serde_json::from_slice(&output.stdout).expect("JSON all the same");
    assert_eq!(status["leader"], Value::Null);
    assert!(hsms(&status).iter().all(|hsm| hsm["running"] == false));
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn a_whole_region_moves_to_other_addresses_and_no_key_is_lost() {
    for mut region in [Region::cluster("moving", 3), Region::with_witness("moving-witness")] {
        let keys = labels(&region);
        region.strongroom("down").ok();
        // The second number of a region's address is never 6.
        let (_, rest) = region.address["127.".len()..].split_once('.').expect("four numbers");
        region.address = format!("127.6.{rest}");
        let output = region.start();
        assert!(output.contains(message("UP_HAS_SIGNED")), "{output}");
        region.wait_until_equal();
        assert_eq!(labels(&region), keys);
        assert!(region.hsms().iter().all(|hsm| {
            hsm["address"].as_str().is_some_and(|address| address.starts_with("127.6."))
        }));
        // They have agreed on it: each finds the others by itself from now on.
        for hsm in 0..3 {
            kill_hard(region.process_of(hsm));
        }
        region.start();
        region.wait_until_equal();
    }
}

#[test]
fn admins_decide_who_joins() {
    let mut region = Region::cluster("joining", 3);
    let shown = data(&region.admin("cluster hsm-info").text());
    let ids: Vec<&Value> =
        shown["hsms"].as_array().expect("a list").iter().map(|hsm| &hsm["serial-number"]).collect();
    let known = region.hsms();
    assert_eq!(ids.len(), 3);
    assert!(known.iter().all(|hsm| ids.contains(&&hsm["hsm-id"])), "{ids:?}");

    region.admin("cluster join-policy set --policy quorum --approvals 1").ok();
    let refused =
        region.strongroom("up").args(["--address", &region.address, "--hsms", "4"]).fails();
    assert!(refused.contains("waits"), "{refused}");
    let waiting = data(&region.admin("cluster join list").text());
    let fingerprint = waiting["waiting"][0]["fingerprint"].as_str().expect("one waits").to_owned();
    region.admin(&format!("cluster join approve --fingerprint {fingerprint}")).ok();
    region.resize(4);

    // Under policy `owner` it needs customerCA's key, which `up` has.
    region.admin("cluster join-policy set --policy owner").ok();
    region.resize(5);
    region.wait_until_equal();
    assert_eq!(region.status()["join-policy"], "owner");
}

#[test]
#[ignore = "needs root for a network namespace: cargo xtask test --system"]
fn the_security_group_keeps_strangers_from_every_port_of_every_hsm() {
    // In a network of the test's own a stranger can have an address that is not this machine's loopback.
    let _network = Network::of_its_own();
    let stranger = "198.51.100.7";
    program("ip").args(["address", "add", &format!("{stranger}/32"), "dev", "lo"]).ok();
    let region = Region::cluster("security-group", 3);
    let set =
        |networks: &str| region.admin(&format!("cluster security-group set --networks {networks}"));
    let reached = |from: &str| {
        let each = (0..3).flat_map(|hsm| [2223, 2224, 2225].map(|port| (hsm, port)));
        each.filter(|(hsm, port)| {
            let address = format!("{}:{port}", region.address_of(*hsm));
            let hello = ["s_client", "-connect", &address, "-bind", from];
            let output =
                program("openssl").args(hello).into_command().stdin(Stdio::null()).output();
            let printed = String::from_utf8_lossy(&output.expect("openssl").stdout).into_owned();
            printed.contains("BEGIN CERTIFICATE")
        })
        .count()
    };
    assert_eq!(reached(stranger), 9);
    let shut_out = set("192.0.2.0/24").fails();
    assert!(shut_out.contains("your own address, 127.0.0.1"), "{shut_out}");
    set("127.0.0.0/24 192.0.2.0/24").ok();
    region.wait_until_equal();
    assert_eq!((reached(stranger), reached("127.0.0.5")), (0, 9));
    // The cluster goes on, and lets HSMs in.
    let mut region = region;
    region.resize(4);
    region.admin("cluster security-group set --networks any").ok();
    region.wait_until_equal();
}

/// `up` on a region, killed after it has printed this many lines.
fn up_killed_after(region: &Region, hsms: usize, lines: usize) {
    let up = region.strongroom("up").args(["--hsms", &hsms.to_string()]);
    let mut child =
        up.into_command().stdout(Stdio::piped()).stderr(Stdio::inherit()).spawn().expect("up");
    let mut output = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    for _ in 0..lines {
        let _ = output.next();
    }
    // It may have come to its end, or not: both happen to people.
    let _ = child.kill();
    let _ = child.wait();
}

fn hsms(status: &Value) -> &[Value] {
    status["hsms"].as_array().expect("a list of HSMs")
}

fn data(shown: &str) -> Value {
    let shown: Value = serde_json::from_str(shown).expect("JSON");
    shown["data"].clone()
}

fn labels(region: &Region) -> Vec<String> {
    let listed = region.pkcs11_tool().arg("-O").text();
    let labels = listed.lines().filter_map(|line| line.trim().strip_prefix("label:"));
    let mut labels: Vec<String> = labels.map(|label| label.trim().to_owned()).collect();
    labels.sort();
    labels
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn hsms_are_sealed_with_a_passphrase_from_the_next_start_on() {
    let region = Region::cluster("passphrase", 3);
    let keys = labels(&region);
    let credentials = region.scratch.file("credentials");
    std::fs::create_dir(&credentials).expect("a folder as the service manager makes it");
    let give = |passphrase: &str| {
        std::fs::write(credentials.join("strongroom-passphrase"), passphrase).expect("a file");
    };
    let with_it = |command| region.strongroom(command).env("CREDENTIALS_DIRECTORY", &credentials);
    let sealed = ["--seal", "passphrase"];
    assert!(region.strongroom("up").args(sealed).fails().contains("CREDENTIALS_DIRECTORY"));
    give("correct horse\n");
    assert!(!with_it("up").args(sealed).text().contains("reads the keys"));
    with_it("upgrade").ok();
    for (number, hsm) in region.hsms().iter().enumerate() {
        assert_eq!(hsm["seal"], "passphrase");
        assert!(!region.folder_of(number).join("seal.key").exists());
    }
    assert_eq!(labels(&region), keys);
    let before = region.process_of(0);
    assert!(region.strongroom("upgrade").fails().contains("CREDENTIALS_DIRECTORY"));
    assert_eq!(region.process_of(0), before, "nothing is stopped that could not start again");
    region.strongroom("down").ok();
    give("battery staple\n");
    assert!(with_it("up").fails().contains("wrong passphrase"));
    give("correct horse\n");
    with_it("up").ok();
    assert_eq!(labels(&region), keys);
}

/// Starts a region that is down, and returns its process and further output.
fn up_in_foreground(region: &Region) -> (Child, Lines<BufReader<ChildStdout>>) {
    let up = region.strongroom("up").arg("--foreground");
    let mut child =
        up.into_command().stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("up");
    let mut output = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    let ready = output.by_ref().map_while(Result::ok).any(|line| line.contains(message("READY")));
    assert!(ready, "it came up");
    (child, output)
}

#[test]
fn a_foreground_region_stays_while_its_hsms_are_upgraded() {
    let region = Region::cluster("foreground-upgrade", 3);
    region.strongroom("down").ok();
    let (mut child, output) = up_in_foreground(&region);
    region.strongroom("upgrade").ok();
    let told = output.map_while(Result::ok).filter(|line| line.contains("exited"));
    assert_eq!(told.take(3).count(), 3, "each of the old processes");
    region.wait_until_equal();
    assert!(child.try_wait().expect("a child").is_none());
    program("kill").arg(child.id().to_string()).ok();
    assert!(child.wait().expect("its end").success());
    assert!(region.strongroom("status").fails().contains("not running"));
}

/// Runs an upgrade that stops the processes with these logs, and can't start them.
fn fail_upgrade(region: &Region, logs: &[PathBuf]) {
    for log in logs {
        std::fs::remove_file(log).expect("a log");
        std::fs::create_dir(log).expect("a directory in its place");
    }
    region.strongroom("upgrade").fails();
    for log in logs {
        std::fs::remove_dir(log).expect("the directory");
    }
}

#[test]
fn repeated_upgrade_starts_what_the_first_left_stopped() {
    for hsms in [1, 3] {
        let region = Region::with_kms("repeated-upgrade", hsms);
        let logs = [
            region.folder_of(0).join("hsm.log"),
            region.dir().join("control/control.log"),
            region.dir().join("kms/kms.log"),
        ];
        fail_upgrade(&region, &logs);
        region.strongroom("upgrade").ok();
        region.strongroom("status").arg("--ready").ok();
        region.wait_until_equal();

        fail_upgrade(&region, &logs);
        region.strongroom("up").arg("--no-kms").ok();
        let output = region.strongroom("upgrade").text();
        assert!(!output.contains("KMS"), "{output}");

        fail_upgrade(&region, &logs[..2]);
        region.strongroom("down").ok();
        let output = region.strongroom("upgrade").text();
        assert!(
            output.contains("none of its HSMs is running") && !output.contains("API"),
            "{output}"
        );
    }
}

#[test]
fn foreground_region_fails_if_upgrade_leaves_its_hsm_stopped() {
    let region = Region::up("foreground-failed-upgrade");
    let log = region.folder_of(0).join("hsm.log");
    region.strongroom("down").ok();
    let (mut child, _output) = up_in_foreground(&region);
    fail_upgrade(&region, &[log]);
    wait_until("`up` has exited", || child.try_wait().expect("a child").is_some());
    assert_eq!(child.wait().expect("its end").code(), Some(1));
}

#[test]
fn a_foreground_region_ends_when_it_is_told_to_and_tells_of_each_end() {
    let region = Region::cluster("foreground", 3);
    region.strongroom("down").ok();
    let (mut child, mut output) = up_in_foreground(&region);
    kill_hard(region.process_of(1));
    let told = output.by_ref().map_while(Result::ok).any(|line| line.contains("exited"));
    assert!(told, "the end of an HSM is told");
    program("kill").arg(child.id().to_string()).ok();
    assert!(output.map_while(Result::ok).filter(|line| line.contains("exited")).count() == 2);
    assert!(!child.wait().expect("its end").success(), "one was killed");
}
