//! The control plane, driven by the programs that drive AWS's: its CLI, boto3, and openssl.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use strongroom_tests::{
    Program, Region, alone_in, client, full, jars, kept, node_with, program, program_at,
    python_with, release, scenario, unused_networks,
};

static COUNT: AtomicU32 = AtomicU32::new(0);

/// A Python with AWS's CLI and SDK.
pub(crate) fn python() -> &'static Path {
    static PYTHON: OnceLock<PathBuf> = OnceLock::new();
    PYTHON.get_or_init(|| python_and(&[]))
}

/// The same Python, with more packages.
pub(crate) fn python_and(more: &[&str]) -> PathBuf {
    python_with(&kept("awscli-1.46.3"), &[&["awscli==1.46.3", "boto3==1.45.14"], more].concat())
}

/// A scenario with a region of its own, in which it starts and ends control planes.
fn script(name: &str) -> Program {
    let script = scenario(without_aws(program_at(python())), &format!("control/{name}"));
    let (first, directory) = (COUNT.fetch_add(1, Ordering::Relaxed) % 16 * 16, script.work_dir());
    let subnets = unused_networks().map(|network| format!("{network}.{first}/28"));
    script
        .env("REGION_DIR", directory)
        .env("SUBNETS", subnets.join(","))
        .env("KEYS", if full() { "10000" } else { "200" })
}

/// The Go program in `sources`, built from the Go module proxy and kept under this name.
pub(crate) fn go_program(name: &str, sources: &Path) -> PathBuf {
    let folder = kept(name);
    let _alone = alone_in(&folder);
    let built = folder.join("client");
    program("go")
        .env("GOPATH", folder.join("go"))
        .env("GOCACHE", folder.join("cache"))
        .env("GOFLAGS", "-mod=readonly")
        .dir(sources)
        .args(["build", "-o"])
        .arg(&built)
        .arg(".")
        .ok();
    built
}

/// The ids of the subnets of a region of `up`.
fn subnets(region: &Region) -> Vec<String> {
    let text = std::fs::read(region.dir().join("control/region.json")).expect("made by up");
    let file: serde_json::Value = serde_json::from_slice(&text).expect("JSON");
    let subnets = file["accounts"][0]["vpcs"][0]["subnets"].as_array().expect("subnets");
    subnets.iter().map(|subnet| subnet["id"].as_str().expect("an id").to_owned()).collect()
}

/// Nothing of the person's own AWS set-up.
pub(crate) fn without_aws(program: Program) -> Program {
    let mut program =
        program.env("AWS_CONFIG_FILE", "/dev/null").env("AWS_EC2_METADATA_DISABLED", "true");
    program = program.env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null");
    for variable in ["AWS_PROFILE", "AWS_SESSION_TOKEN", "AWS_ENDPOINT_URL"] {
        program = program.without(variable);
    }
    program
}

#[test]
fn boto3_finds_every_operation_and_each_error_that_it_declares_as_the_model_has_them() {
    script("operations").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn every_reader_takes_a_file_in_each_form_that_people_save() {
    script("files").passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn certificates_warn_before_they_expire_and_are_renewed_on_a_running_cluster() {
    script("certificates").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn awss_cli_does_every_operation_and_tells_each_error_that_is_declared() {
    script("cli").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn a_cluster_outlives_its_control_plane_its_hsms_and_a_time_without_any() {
    script("lifecycle").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn the_operators_commands_work_on_a_control_plane_as_on_up_and_agree_with_the_api() {
    script("commands").passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn a_control_plane_that_ends_at_any_step_is_taken_over_by_the_next_one() {
    script("kills").passes();
}

#[test]
fn where_the_owner_says_who_joins_an_hsm_waits_for_the_owners_word_on_its_host() {
    script("owner").passes();
}

#[test]
#[ignore = "a long form that needs root for a network namespace: cargo xtask test --full --system"]
fn hsms_on_other_machines_outlive_control_plane_and_agents_and_a_lost_one_is_replaced() {
    script("hosts").passes();
}

#[test]
#[ignore = "needs root for a network namespace: cargo xtask test --full --system"]
fn agents_and_control_planes_of_0_2_0_and_of_today_work_together() {
    let Some(old) = crate::released::released_program("0.2.0") else { return };
    script("released_hosts").env("RELEASED", &old).passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn each_alert_rule_fires_on_its_fault_alone_and_the_dashboards_queries_parse() {
    script("monitoring").passes();
}

#[test]
#[ignore = "needs root for a network namespace: cargo xtask test --system"]
fn a_cluster_of_two_networks_serves_ipv6_and_holds_what_its_type_says() {
    script("networks").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn awss_cli_finds_who_called_what_and_what_the_hsms_logged() {
    script("records").passes();
}

#[test]
#[ignore = "needs root for a network namespace: cargo xtask test --system"]
fn the_doctor_names_the_part_that_fails_and_no_other() {
    script("doctor").passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn a_backup_begins_another_cluster_whenever_the_control_plane_ends() {
    script("backups").passes();
}

#[test]
fn failed_backups_and_deletions_cost_no_key_restart_or_majority() {
    script("outages").passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn backups_are_made_kept_and_shared_as_their_account_says() {
    script("keeping").passes();
}

#[test]
fn a_backup_comes_to_another_region_once_and_is_restored_only_as_it_was_made() {
    script("copies").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn backups_lie_in_s3_and_come_from_there_where_the_disk_has_lost_them() {
    let server = strongroom_tests::moto_server();
    script("s3").env("S3", &server).passes();
}

#[test]
#[ignore = "a long form that needs a system daemon: cargo xtask test --full --system"]
fn the_same_tests_pass_with_the_state_in_postgresql() {
    let also = if full() {
        "operations cli lifecycle kills owner records backups keeping copies clones"
    } else {
        "operations"
    };
    script("postgres").env("ALSO", also).passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn a_collector_is_told_what_is_measured() {
    let packages = ["opentelemetry-proto==1.46.2"];
    let python = python_with(&kept("opentelemetry-proto-1.46.2"), &packages);
    script("collector").env("OTLP", &python).passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn keys_and_users_go_to_a_cluster_that_was_restored_from_a_backup() {
    script("clones").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn clients_of_a_clone_and_its_original_never_use_the_other() {
    script("clone_addresses").passes();
}

#[test]
fn two_of_three_people_and_a_copied_backup_bring_a_lost_region_back() {
    script("disaster").passes();
}

#[test]
fn awss_getting_started_guide_works_with_its_cli_on_a_region_of_up() {
    let region = Region::up("getting-started");
    let cluster = region.variable("CLUSTER_ID");
    let aws = python().with_file_name("aws");
    let aws = aws.to_str().expect("a path");
    let ask = |line: &str| {
        without_aws(region.program(aws)).arg("cloudhsmv2").args(line.split(' ')).text()
    };

    // The variables of `env` are enough to see the cluster of `up`.
    let seen: serde_json::Value = serde_json::from_str(&ask("describe-clusters")).expect("JSON");
    let found = &seen["Clusters"][0];
    assert_eq!(found["ClusterId"], cluster);
    assert_eq!(found["State"], "ACTIVE");
    assert_eq!(found["Hsms"][0]["EniIp"], region.address.as_str());

    let folder = region.scratch.file("guide");
    std::fs::create_dir(&folder).expect("a folder");
    let output = without_aws(region.program("bash"))
        .arg(client("control/getting_started.sh"))
        .env("AWS", aws)
        .env("STRONGROOM", release().join("strongroom"))
        .env("SUBNETS", subnets(&region).join(" "))
        .env("ROOTS", region.dir().join("control/identity"))
        .dir(&folder)
        .text();
    assert!(output.contains("getting started: done"), "{output}");
    assert_eq!(ask("describe-clusters --query length(Clusters)").trim(), "1");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn the_sdk_of_awss_terraform_provider_applies_plans_and_destroys() {
    let region = Region::up("go-sdk");
    let built = go_program("aws-sdk-go-v2-cloudhsmv2-1.43.5", &client("control/go"));
    let output =
        without_aws(region.program(built.to_str().expect("a path"))).args(subnets(&region)).text();
    assert!(output.contains("applied, planned, destroyed\nmetrics in CBOR"), "{output}");
}

#[test]
#[ignore = "a long form that needs PHP installed: cargo xtask test --full --system"]
fn an_sdk_for_php_finds_the_cluster() {
    let region = Region::up("php-sdk");
    let output = without_aws(region.program("php")).arg(client("control/php/calls.php")).text();
    assert_eq!(output.trim(), region.variable("CLUSTER_ID"));
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn the_sdks_for_javascript_and_java_make_find_and_delete_clusters() {
    let region = Region::up("other-sdks");
    let output = "made, found, refused, deleted";
    let ended = |program: Program| assert!(program.args(subnets(&region)).text().contains(output));

    let packages = node_with(
        &kept("aws-sdk-js-cloudhsm-v2-3.1188.0"),
        &["@aws-sdk/client-cloudhsm-v2@3.1188.0"],
    );
    let node = without_aws(region.program("node")).env("NODE_PATH", packages);
    ended(node.arg(client("control/js/life.js")));

    let packages = node_with(&kept("aws-sdk-js-2.1693.0"), &["aws-sdk@2.1693.0"]);
    let node = without_aws(region.program("node")).env("NODE_PATH", packages);
    let expected =
        format!("{} arn:aws:iam::111122223333:user/admin\n", region.variable("CLUSTER_ID"));
    assert_eq!(node.arg(client("control/js/version2.js")).text(), expected);

    let packages = jars("aws-sdk-java-cloudhsmv2-2.40.2", &client("control/java/pom.xml"));
    let java = without_aws(region.program("java"));
    ended(
        java.args(["-cp", &format!("{}/*", packages.display())])
            .arg(client("control/java/Life.java")),
    );
}
