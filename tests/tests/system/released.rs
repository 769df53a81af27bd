//! Released formats go on working: stored regions and tokens open whole, no name is gone, and HSMs of a release are one
//! cluster with today's, both ways, while programs use it.
//!
//! `tests/released` has each release's data and names. `cargo xtask released` provides its programs.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use strongroom_tests::{
    ByHand, Load, Program, Region, Scratch, alone_in, free_port, full, hsm_process, kept,
    logged_in, message, program, program_at, release, servers_python, servers_scenario, skip, stop,
};

const TODAY: &str = env!("CARGO_PKG_VERSION");
pub(crate) const RELEASES: [&str; 5] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0"];
pub(crate) const LAST_RELEASE: &str = RELEASES[RELEASES.len() - 1];
const BRAINPOOL_PAIR: [&str; 3] = ["--keypairgen", "--key-type", "EC:brainpoolP256r1"];

#[test]
fn data_stored_by_0_1_0_opens_whole() {
    stored_data_opens("0.1.0");
}

#[test]
fn data_stored_by_0_2_0_opens_whole() {
    stored_data_opens("0.2.0");
}

#[test]
fn data_stored_by_0_3_0_opens_whole() {
    stored_data_opens("0.3.0");
}

#[test]
fn data_stored_by_0_4_0_opens_whole() {
    stored_data_opens("0.4.0");
}

#[test]
fn data_stored_by_0_5_0_opens_whole() {
    stored_data_opens("0.5.0");
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn servers_stored_by_0_3_0_open_whole() {
    stored_servers_open("stored_servers.py", "0.3.0");
}

#[test]
fn servers_stored_by_0_4_0_open_whole() {
    stored_servers_open("stored_servers.py", "0.4.0");
}

#[test]
fn servers_stored_by_0_5_0_open_whole() {
    stored_servers_open("stored_servers.py", "0.5.0");
}

#[test]
fn seal_shares_and_credentials_stored_by_0_4_0_open_whole() {
    stored_servers_open("stored_people.py", "0.4.0");
}

#[test]
fn seal_shares_and_credentials_stored_by_0_5_0_open_whole() {
    stored_servers_open("stored_people.py", "0.5.0");
}

#[test]
fn approvals_and_deleted_keys_stored_by_0_5_0_open_whole() {
    stored_servers_open("stored_approvals.py", "0.5.0");
}

#[test]
fn no_released_name_is_gone() {
    let today = run_script("surface.py", [release()]);
    let today: HashSet<&str> = today.lines().collect();
    for version in RELEASES {
        let released = std::fs::read_to_string(folder().join(version).join("surface.txt"));
        let released = released.expect("the release's names");
        let gone: Vec<_> = released.lines().filter(|name| !today.contains(name)).collect();
        assert!(!released.is_empty() && gone.is_empty(), "names of {version} are gone: {gone:#?}");
    }
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn hsms_of_0_1_0_and_of_today_are_one_cluster_both_ways() {
    let Some(old) = released_program("0.1.0") else { return };
    let mut region = Region::made_by(&old, "released", 3);
    region.has_kms = true;
    let serial_number = region.id_of(0);
    upgrade_and_roll_back(&region, &old, "0.1.0", |output| {
        // The gateway needs level 1.
        assert!(output.contains("it needs `strongroom upgrade --raise"), "{output}");
        let init = region.program("strongroom").args(["kms", "init"]);
        let refusal = init.env("STRONGROOM_KMS_PIN", region.variable("CLOUDHSM_PIN")).fails();
        assert!(refusal.contains("--raise"), "{refusal}");
    });

    upgrade_for_good(&region, "0.1.0");
    region.strongroom("replace").arg(&serial_number).ok();
    let started = region.start();
    assert!(
        started.contains(message("UP_HAS_SIGNED")) && started.contains("the KMS API listens"),
        "{started}"
    );
    let tokens = region.pkcs11_tool().arg("--list-token-slots").text();
    assert!(tokens.contains(&serial_number), "{tokens}");
    let refused = program(&old).args(["up", "--dir"]).arg(region.dir());
    stop(region.process_of(0));
    let refused = refused.fails();
    assert!(refused.contains("newer software"), "{refused}");
    region.start();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn hsms_of_0_2_0_and_of_today_are_one_cluster_both_ways() {
    let Some(old) = released_program("0.2.0") else { return };
    let mut region = Region::made_by(&old, "released", 3);
    region.has_kms = true;
    upgrade_and_roll_back(&region, &old, "0.2.0", |output| {
        assert!(output.contains(message("UP_HAS_SIGNED")), "{output}");
        // Whichever HSM answers, none makes a key that the older ones could not read.
        region.pkcs11_tool().args(BRAINPOOL_PAIR).fails();
    });
    upgrade_for_good(&region, "0.2.0");
    region.pkcs11_tool().args(BRAINPOOL_PAIR).ok();
    let started = region.start();
    assert!(
        started.contains(message("UP_HAS_SIGNED")) && started.contains("the KMS API listens"),
        "{started}"
    );
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn hsms_of_0_3_0_and_of_today_are_one_cluster_both_ways() {
    hsms_are_one_cluster("0.3.0");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn hsms_of_0_4_0_and_of_today_are_one_cluster_both_ways() {
    hsms_are_one_cluster("0.4.0");
}

#[test]
fn hsms_of_0_5_0_and_of_today_are_one_cluster_both_ways() {
    hsms_are_one_cluster("0.5.0");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn servers_of_0_3_0_and_of_today_are_one_cluster_both_ways() {
    servers_are_one_cluster("0.3.0");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn servers_of_0_4_0_and_of_today_are_one_cluster_both_ways() {
    servers_are_one_cluster("0.4.0");
}

#[test]
fn servers_of_0_5_0_and_of_today_are_one_cluster_both_ways() {
    servers_are_one_cluster("0.5.0");
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn policies_that_0_2_0_accepted_stay_in_force_and_are_listed() {
    let Some(old) = released_program("0.2.0") else { return };
    let mut region = Region::made_by(&old, "released-policies", 1);
    region.has_kms = true;
    region.start_with(program(&old));
    region.environment = region.read_environment();
    let statement = |effect, condition| json!({ "Effect": effect, "Principal": "*", "Action": "*", "Resource": "*", "Condition": condition });
    let allow = statement("Allow", json!({}));
    let with_policy = |statement| {
        let policy = json!({ "Version": "2012-10-17", "Statement": [allow, statement] });
        let request =
            json!({ "Policy": policy.to_string(), "BypassPolicyLockoutSafetyCheck": true });
        call_kms(&region, "CreateKey", &request)["KeyMetadata"]["Arn"].clone()
    };
    let too_wide =
        json!({ "ForAllValues:StringEquals": { "kms:EncryptionContext:tenant": "bob" } });
    let refused = with_policy(statement("Allow", too_wide));
    let changed =
        with_policy(statement("Deny", json!({ "StringEquals": { "kms:KeyOrigin": "EXTERNAL" } })));

    region.strongroom("upgrade").arg("--raise").ok();
    let check = || region.program("strongroom").args(["kms", "check-policies"]).output();
    let listed = check();
    assert!(!listed.status.success());
    let listed: Vec<Value> = serde_json::from_slice(&listed.stdout).expect("JSON");
    let finding = |key: &Value| listed.iter().find(|it| it["KeyArn"] == *key).expect("listed");
    assert!(finding(&refused)["WouldBeRefused"].to_string().contains("OverlyPermissive"));
    assert!(finding(&changed)["MeaningChanged"].to_string().contains("kms:KeyOrigin"));
    region.wait_until("the gateway warns", |_| {
        region.problems("kms-policy-invalid").contains("check-policies")
    });

    for key in [&refused, &changed] {
        call_kms(&region, "Encrypt", &json!({ "KeyId": key, "Plaintext": "AAAA" }));
        let policy = json!({ "Statement": [allow] }).to_string();
        call_kms(&region, "PutKeyPolicy", &json!({ "KeyId": key, "Policy": policy }));
    }
    assert!(check().status.success());
}

#[test]
fn a_gateway_of_0_2_0_allows_nothing_by_a_grant_with_a_source() {
    let Some(old) = released_program("0.2.0") else { return };
    let region = Region::with_kms("released-grants", 1);
    let address = format!("127.0.0.1:{}", free_port());
    let gateway = region.program(&old).args(["kms", "--listen", &address]);
    let _gateway = ByHand(gateway.into_command().spawn().expect("a gateway"));
    let endpoint = format!("http://{address}");
    let ping = format!("{endpoint}/ping");
    program("curl").args(["-sf", "--retry", "6", "--retry-connrefused", &ping]).ok();

    let statement =
        json!({ "Effect": "Allow", "Principal": "*", "NotAction": "kms:Encrypt", "Resource": "*" });
    let policy = json!({ "Statement": [statement] }).to_string();
    let key = &call_kms(&region, "CreateKey", &json!({ "Policy": policy }))["KeyMetadata"]["Arn"];
    let encrypt_with_grant = |constraints| {
        let grantee = "arn:aws:iam::111122223333:user/admin";
        let grant = json!({ "KeyId": key, "GranteePrincipal": grantee, "Operations": ["Encrypt"], "Constraints": constraints });
        call_kms(&region, "CreateGrant", &grant);
        let request = json!({ "KeyId": key, "Plaintext": "AAAA" });
        let reply = kms_request(&region, &endpoint, "Encrypt", &request).output();
        String::from_utf8_lossy(&reply.stdout).into_owned()
    };
    let source = "arn:aws:logs:sr-central-1:111122223333:log-group:a";
    let reply = encrypt_with_grant(json!({ "SourceArn": source }));
    assert!(reply.contains("AccessDeniedException"), "{reply}");
    let reply = encrypt_with_grant(json!({}));
    assert!(reply.contains("CiphertextBlob"), "{reply}");
}

/// A request that must succeed.
fn call_kms(region: &Region, operation: &str, request: &Value) -> Value {
    let reply =
        kms_request(region, region.variable("AWS_ENDPOINT_URL_KMS"), operation, request).ok();
    serde_json::from_slice(&reply).unwrap_or_default()
}

fn kms_request(region: &Region, endpoint: &str, operation: &str, request: &Value) -> Program {
    let [id, secret] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|it| region.variable(it));
    program("curl")
        .args([
            "-s",
            "--fail-with-body",
            "--aws-sigv4",
            "aws:amz:sr-central-1:kms",
            "--config",
            "-",
        ])
        .args(["-H", "Content-Type: application/x-amz-json-1.1", "-d", &request.to_string()])
        .args(["-H", &format!("X-Amz-Target: TrentService.{operation}")])
        .arg(endpoint)
        .input(format!("user = {id}:{secret}"))
}

fn stored_data_opens(version: &str) {
    // The regions of all releases have the same fixed addresses.
    let _alone = alone_in(&kept("released-addresses"));
    let output = run_script("check.py", [release(), folder().join(version)]);
    assert!(output.contains("as stored"), "{output}");
}

fn stored_servers_open(script: &str, version: &str) {
    // All releases have the same fixed addresses: one set for three servers, and one for a single server.
    let servers = if script == "stored_servers.py" { 3 } else { 1 };
    let _alone = alone_in(&kept(&format!("released-addresses-{servers}")));
    let output = run_script(script, ["check".into(), release(), folder().join(version)]);
    assert!(output.contains("as stored"), "{output}");
}

fn hsms_are_one_cluster(version: &str) {
    let Some(old) = released_program(version) else { return };
    let mut region = Region::made_by(&old, "released", 3);
    region.has_kms = true;
    upgrade_and_roll_back(&region, &old, version, |output| {
        assert!(output.contains(message("UP_HAS_SIGNED")), "{output}");
    });
    upgrade_for_good(&region, version);
}

#[test]
fn keys_of_0_5_0_are_linked_after_the_raise() {
    let Some(old) = released_program("0.5.0") else { return };
    servers_scenario("whole_keys_upgrade").env("RELEASED_PROGRAM", old).passes();
}

#[test]
fn enforcement_of_0_5_0_is_reported_until_it_holds() {
    let Some(old) = released_program("0.5.0") else { return };
    servers_scenario("dual_control_upgrade").env("RELEASED_PROGRAM", old).passes();
}

fn servers_are_one_cluster(version: &str) {
    let Some(old) = released_program(version) else { return };
    servers_scenario("mixed_versions").env("RELEASED_PROGRAM", old).passes();
}

/// Under load, restarts the HSMs one by one with today's program, then with the old one. `check_up` gets the output of
/// each `up` of today's.
fn upgrade_and_roll_back(region: &Region, old: &str, version: &str, check_up: impl Fn(&str)) {
    crate::batches::signer(region)
        .env("STRONGROOM_PKCS11", release().join("libstrongroom_pkcs11.so"))
        .ok();
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let report = Load::on(&module).run(|load| {
        let mut expected = [version; 3];
        for target in [TODAY, version] {
            for hsm in 0..3 {
                stop(region.process_of(hsm));
                // `up` starts the one that does not run, with its own program, and signs.
                if target == TODAY {
                    check_up(&region.start());
                } else {
                    region.start_with(program(old));
                }
                expected[hsm] = target;
                load.everybody_goes_on();
                region.wait_until_equal();
                assert_versions(region, &expected);
            }
        }
    });
    report.assert_nobody_noticed();
    module.finalize().expect("C_Finalize");
}

/// Checks that `status` and `doctor` name these versions, although the programs of 0.2.0 report 0.1.0.
fn assert_versions(region: &Region, expected: &[&str; 3]) {
    let shown: Vec<_> = region.hsms().iter().map(|hsm| hsm["version"].clone()).collect();
    assert_eq!(shown, expected);
    let doctor = region.program("strongroom").arg("doctor").output();
    let doctor = String::from_utf8_lossy(&doctor.stdout);
    for version in RELEASES.into_iter().chain([TODAY]) {
        let is_named = doctor.contains(&format!("HSM {version},"));
        assert_eq!(is_named, expected.contains(&version), "{version}: {doctor}");
    }
}

fn upgrade_for_good(region: &Region, version: &str) {
    let output = region.strongroom("upgrade").arg("--raise").text();
    let restarts = output.matches(&format!("version {TODAY} (was {version})")).count();
    assert_eq!(restarts, 3, "{output}");
    assert!(output.contains("the log is at level 5"), "{output}");
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released")
}

/// Runs a script of `tests/released`, and returns its output.
fn run_script(script: &str, arguments: impl IntoIterator<Item = PathBuf>) -> String {
    let scratch = Scratch::new("released");
    let output = program_at(&servers_python())
        .env("TMPDIR", scratch.path())
        .arg(folder().join(script))
        .args(arguments)
        .output();
    // The local HSMs that the module started would otherwise idle for a minute.
    while let Some(process) = hsm_process(scratch.path()) {
        stop(process);
    }
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The path of a release's `strongroom`. Only a long form has it built. `None` if the test is skipped.
pub(crate) fn released_program(version: &str) -> Option<String> {
    let path = release().with_file_name("released").join(version).join("strongroom");
    if !path.exists() {
        if !full() {
            skip(&format!("for lack of {version}'s programs: cargo xtask released {version}"));
            return None;
        }
        program("cargo").args(["xtask", "released", version]).dir(&folder()).ok();
    }
    Some(path.to_str().expect("a path").to_owned())
}
