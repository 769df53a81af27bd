//! The KMS gateway, driven by AWS's clients, gRPC's and the manual's. The cases are in `tests/clients/kms`.

use std::path::PathBuf;

use strongroom_tests::{
    ByHand, LocalToken, Program, Region, USER_PIN, client, conda, free_port, jars, kept,
    moto_server, path_with, program, python_with, release, scenario,
};

use crate::control::{python_and, without_aws};
use crate::manual::{pages, providers};

/// The pages whose commands run here.
pub(crate) const PAGES: [&str; 6] =
    ["kms", "envelope", "xks", "kms-clients", "kms-kubernetes", "kms-emulator"];

const ENCRYPTION_SDK: &str = "aws-encryption-sdk==4.0.7";
/// AWS's material providers need a `cryptography` below 51.
const PACKAGES: [&str; 5] =
    ["boto3==1.45.14", "cryptography==50.0.2", ENCRYPTION_SDK, "six==1.17.0", "PyJWT==2.16.0"];
const NEED_LARGE_PACKAGES: [&str; 2] = ["kubernetes", "multi_region"];

#[test]
fn boto3_finds_every_operation_and_algorithm_as_at_aws() {
    run(&Region::with_kms("kms", 1), &["cryptography", "management", "policies"]);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn a_cluster_in_fips_mode_serves_all_that_the_mode_allows() {
    run(&Region::with_kms_in_fips_mode("kms-fips"), &["fips"]);
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn a_kms_emulator_takes_any_credentials_and_a_seed_file() {
    run(&Region::kms_emulator("kms-emulator"), &["emulator", "emulator_compatibility"]);
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn boto3_assumes_a_kms_role_with_a_web_identity() {
    run(&Region::with_kms("kms-roles", 1), &["roles"]);
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn pyjwt_tokens_log_in_by_each_algorithm_and_by_subject_pattern() {
    run(&Region::with_kms("kms-tokens", 1), &["tokens"]);
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn no_other_region_acts_as_a_kms_emulator() {
    let options = &["--region", "eu-west-3", "--account", "444455556666"];
    run(&Region::with_kms_and("kms-no-emulator", options), &["no_emulator"]);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn gateways_work_side_by_side_while_they_and_an_hsm_are_killed() {
    run(&Region::with_kms("gateways", 3), &["gateways"]);
}

#[test]
#[ignore = "needs root to read the gateway's memory: cargo xtask test --system"]
fn a_gateway_records_each_use_and_keeps_no_plaintext() {
    run(&Region::with_kms("gateway-memory", 3), &["gateway_memory"]);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn kubernetes_and_awss_kms_are_served_while_hsms_are_killed() {
    run(&Region::with_kms("xks", 3), &["kubernetes", "xks"]);
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn accounts_outlast_restores_and_months_without_a_gateway() {
    run(&Region::with_kms("accounts", 1), &["operating"]);
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn an_emulator_has_multi_region_keys_and_aws_managed_keys() {
    run(&Region::kms_emulator("multi-region"), &["multi_region"]);
}

#[test]
fn no_key_is_destroyed_by_a_wrong_clock_or_a_restored_order() {
    run(&Region::with_kms("kms-clocks", 3), &["clocks"]);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn a_gateway_on_a_local_token_has_every_algorithm() {
    let token = LocalToken::initialised("kms-token");
    let kms = || token.program("strongroom").env("STRONGROOM_KMS_PIN", USER_PIN).arg("kms");
    kms().arg("init").ok();
    let key = kms().args(["access-key", "create", "--user", "admin", "--rights", "full"]).ok();
    let key: serde_json::Value = serde_json::from_slice(&key).expect("JSON");
    let address = format!("127.0.0.1:{}", free_port());
    let _gateway =
        ByHand(kms().args(["--listen", &address]).into_command().spawn().expect("a gateway"));
    let endpoint = format!("http://{address}");
    program("curl")
        .args(["-sf", "--retry", "6", "--retry-connrefused", &format!("{endpoint}/ping")])
        .ok();
    let python = token
        .program(python().to_str().expect("a path"))
        .env("AWS_ENDPOINT_URL_KMS", endpoint)
        .env("AWS_DEFAULT_REGION", "sr-central-1")
        .env("AWS_ACCESS_KEY_ID", key["AccessKeyId"].as_str().expect("an id"))
        .env("AWS_SECRET_ACCESS_KEY", key["SecretAccessKey"].as_str().expect("a secret"));
    script(python).arg("cryptography").passes();
}

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn the_commands_of_the_pages_on_kms_work() {
    // The pages' Python needs the Encryption SDK.
    python_and(&[ENCRYPTION_SDK]);
    pages().args(&PAGES[..3]).env("PATH", path_with(&[moto_server()])).ok();
}

#[test]
#[ignore = "a long form that needs micromamba, and root for namespaces: cargo xtask test --full --system"]
fn sops_cosign_terraform_java_and_kubernetes_work_as_the_manual_says() {
    let packages = [
        "go-sops=3.13.1",
        "cosign=3.0.4",
        "kubernetes-server=1.34.3",
        "kubernetes-client",
        "etcd",
        "terraform",
    ];
    let programs = conda("kms-clients", &packages);
    pages()
        .args(&PAGES[3..])
        .env("PATH", path_with(&[moto_server(), programs.join("bin/sops")]))
        .env("PROVIDERS", providers())
        .env("JARS", jars("s3-encryption-client-4.0.0", &client("kms/pom.xml")))
        .ok();
}

fn run(region: &Region, names: &[&str]) {
    let is_large = names.iter().any(|name| NEED_LARGE_PACKAGES.contains(name));
    let python = if is_large { python_with_large_packages() } else { python() };
    script(region.program(python.to_str().expect("a path"))).args(names).passes();
}

fn script(python: Program) -> Program {
    let programs = [release().join("strongroom"), python_and(&[]).with_file_name("aws")];
    scenario(without_aws(python), "kms/main")
        .without("STRONGROOM_NO_KMS")
        .env("PATH", path_with(&programs))
}

/// A Python with the clients of KMS.
pub(crate) fn python() -> PathBuf {
    python_with(&kept("kms-small-1.45.14"), &PACKAGES)
}

/// The same with the large packages that only [`NEED_LARGE_PACKAGES`] import.
fn python_with_large_packages() -> PathBuf {
    let large =
        ["aws-cryptographic-material-providers==1.11.3", "grpcio==1.86.1", "protobuf==7.37.1"];
    python_with(&kept("kms-large-1.45.14"), &[PACKAGES.as_slice(), &large].concat())
}
