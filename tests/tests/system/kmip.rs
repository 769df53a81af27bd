//! The KMIP gateway with real clients, and with imitations of those that can't run here. The scripts are in `clients/kmip`.

use std::path::Path;

use serde_json::Value;
use strongroom_tests::{
    ByHand, Program, Region, client, conda, free_port, full, kept, path_with, program, python_with,
    release, scenario, servers_python, unused_address,
};

use crate::released::released_program;

const PYKMIP: &str = "pykmip==0.11.0";

fn with_gateway(mut region: Region) -> Region {
    region.start_with_kmip();
    region
}

fn script_with(python: &Path, region: &Region, name: &str) -> Program {
    scenario(region.program(python.to_str().unwrap()), &format!("kmip/{name}"))
        .env("PATH", path_with(&[release().join("strongroom")]))
}

fn script(region: &Region, name: &str) -> Program {
    script_with(&servers_python(), region, name)
}

fn free_address() -> String {
    format!("{}:5696", unused_address())
}

#[test]
fn pykmip_works_in_every_version_on_three_hsms() {
    script(&with_gateway(Region::cluster("kmip-pykmip", 3)), "with_pykmip").passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn sequences_of_imitated_clients_work() {
    script(&with_gateway(Region::up("kmip-sequences")), "sequences").passes();
}

#[test]
fn recorded_requests_of_real_libraries_work() {
    script(&with_gateway(Region::up("kmip-recorded")), "recorded").passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn products_get_their_settings_and_defaults() {
    script(&with_gateway(Region::up("kmip-products")), "products").passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn certificates_opaque_objects_and_derived_keys_work() {
    script(&with_gateway(Region::up("kmip-object-types")), "object_types").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn appliances_connect_and_refusals_are_logged() {
    script(&with_gateway(Region::up("kmip-appliances")), "appliances")
        .arg(unused_address())
        .passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn idle_connection_of_a_client_stays_open() {
    script(&with_gateway(Region::up("kmip-idle")), "idle").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn pykmips_integration_tests_pass() {
    let python = python_with(&kept("kmip-suite"), &[PYKMIP, "pytest==9.2.0", "testtools==2.9.2"]);
    let region = with_gateway(Region::up("kmip-suite"));
    script_with(&python, &region, "pykmip_suite")
        .env("PIP", strongroom_tests::shared_pip())
        .passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn groups_rights_states_and_limits_hold() {
    script(&with_gateway(Region::up("kmip-guards")), "guards").arg(free_address()).passes();
}

#[test]
fn fips_mode_takes_no_iv_from_a_client() {
    script(&with_gateway(Region::in_fips_mode("kmip-fips")), "fips").passes();
}

#[test]
#[ignore = "needs Go installed: cargo xtask test --system"]
fn oasis_mandatory_cases_pass() {
    let region = with_gateway(Region::up("kmip-oasis"));
    let module = program("go")
        .args(["mod", "download", "-json", "github.com/ovh/kmip-go@v0.3.3"])
        .dir(region.scratch.path())
        .ok();
    let module: Value = serde_json::from_slice(&module).unwrap();
    let cases = Path::new(module["Dir"].as_str().unwrap()).join("kmiptest/testdata/v1.4");
    script(&region, "oasis").arg(cases).passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn no_acknowledged_key_is_lost_when_gateways_and_hsms_are_killed() {
    let region = with_gateway(Region::cluster("kmip-kills", 3));
    let rounds = if full() { "20" } else { "2" };
    script(&region, "kills").args([&free_address(), &free_address(), rounds]).passes();
}

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn the_commands_of_its_page_work() {
    crate::manual::pages_with(&servers_python()).arg("kmip").ok();
}

fn takes_tls_1_2(address: &str) -> bool {
    let output =
        program("openssl").args(["s_client", "-tls1_2", "-connect", address]).input("").output();
    let (shown, errors) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(shown.contains("CONNECTED"), "{address}: {errors}");
    shown.contains("BEGIN CERTIFICATE")
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn no_other_port_has_gained_tls_1_2() {
    let accepted = |region: &Region| {
        let hsm = [2223, 2224, 2225].map(|port| format!("{}:{port}", region.address));
        hsm.iter()
            .map(String::as_str)
            .chain([region.variable("STRONGROOM_KMS_TLS")])
            .map(takes_tls_1_2)
            .collect::<Vec<_>>()
    };
    let today = with_gateway(Region::with_kms("kmip-tls", 1));
    assert!(takes_tls_1_2(today.variable("STRONGROOM_KMIP")));
    assert_eq!(accepted(&today), [false, false, false, true]);

    let Some(old) = released_program("0.2.0") else { return };
    let mut released = Region::made_by(&old, "kmip-tls-released", 1);
    released.has_kms = true;
    released.start_with(program(&old));
    released.environment = released.read_environment();
    assert_eq!(accepted(&released), accepted(&today));
    let refused = released.strongroom("up").arg("--kmip").fails();
    assert!(refused.contains("upgrade --raise"), "{refused}");
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn mongodb_encrypts_fields_in_both_modes() {
    let region = with_gateway(Region::up("kmip-mongodb"));
    let python = python_with(&kept("kmip-mongodb"), &[PYKMIP, "pymongo[encryption]==4.21.0"]);
    let (mongod, port) =
        (conda("mongodb", &["mongodb"]).join("bin/mongod"), free_port().to_string());
    let data = region.scratch.file("mongodb");
    std::fs::create_dir(&data).unwrap();
    let server = program(mongod.to_str().unwrap())
        .args(["--bind_ip", "127.0.0.1", "--nounixsocket", "--port", &port, "--dbpath"])
        .arg(&data);
    let _server =
        ByHand(server.arg("--logpath").arg(data.join("log")).into_command().spawn().unwrap());
    script_with(&python, &region, "mongodb").arg(port).passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn openbaos_seal_wraps_with_aes_and_rsa() {
    let region = with_gateway(Region::up("kmip-openbao"));
    let seal = region.scratch.file("seal");
    program("go")
        .args(["build", "-buildvcs=false", "-o"])
        .arg(&seal)
        .dir(&client("kmip/openbao"))
        .ok();
    script(&region, "with_openbao").arg(seal).passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn barbicans_store_keeps_keys_pairs_and_passphrases() {
    let python = python_with(&kept("kmip-barbican"), &[PYKMIP, "barbican==23.0.0"]);
    script_with(&python, &with_gateway(Region::up("kmip-barbican")), "with_barbican").passes();
}

#[test]
#[ignore = "a long form that needs root to install Ceph: cargo xtask test --full --system"]
fn cephs_gateway_encrypts_an_object() {
    let python = python_with(&kept("kmip-ceph"), &[PYKMIP, "boto3==1.45.14"]);
    script_with(&python, &with_gateway(Region::up("kmip-ceph")), "ceph")
        .arg(unused_address())
        .passes();
}
