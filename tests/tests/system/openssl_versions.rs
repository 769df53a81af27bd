//! The provider on versions of OpenSSL with and without ML-DSA.

use std::path::Path;

use strongroom_tests::{
    Region, Token as _, conda, path_with, program, provider_configuration, release, scenario,
};

#[test]
fn ml_dsa_signs_or_names_the_openssl_that_it_needs() {
    let region = Region::up("ossl-ml-dsa");
    for line in [
        "key generate-asymmetric-pair ml-dsa --mldsa-algorithm ML-DSA-65 --public-label pq.pub \
         --private-label pq --private-attributes sign=true",
        "key generate-file --encoding reference-pem --path pq.key --filter attr.label=pq",
    ] {
        region.program("cloudhsm-cli").dir(region.scratch.path()).args(line.split(' ')).ok();
    }
    let has_ml_dsa = program("openssl").args(["list", "-key-managers"]).text().contains("ML-DSA");
    for key in ["pq.key", "pkcs11:object=pq"] {
        let request = region.openssl().args(["req", "-new", "-subj", "/CN=pq", "-key", key]);
        if has_ml_dsa {
            program("openssl").args(["req", "-verify"]).input(request.ok()).ok();
        } else {
            let output = request.fails();
            assert!(output.contains("ML-DSA keys need OpenSSL 3.5 or later"), "{output}");
        }
    }
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn every_key_type_works_on_openssl_3_5() {
    check_every_key_type("3.5");
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn every_key_type_works_on_openssl_4_0() {
    check_every_key_type("4.0");
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn openssl_3_5_verifies_ml_dsa_files_of_the_everyday_commands() {
    let openssl = conda("openssl-3.5", &["openssl=3.5"]).join("bin/openssl");
    strongroom_tests::servers_scenario("everyday").env("NEW_OPENSSL", openssl).passes();
}

#[test]
fn commands_take_keys_in_the_hsm_as_keys_in_files() {
    check_every_command(Path::new("openssl"));
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn commands_of_openssl_3_6_take_keys_in_the_hsm() {
    check_every_command(&conda("openssl-3.6", &["openssl=3.6"]).join("bin/openssl"));
}

fn check_every_command(openssl: &Path) {
    let region = Region::up("ossl-every-command");
    scenario(region.program("python3"), "openssl_commands")
        .arg(openssl)
        .env("PATH", path_with(&[release().join("strongroom")]))
        .env("OPENSSL_CONF", provider_configuration(region.scratch.path()))
        .passes();
}

fn check_every_key_type(version: &str) {
    let prefix = conda(&format!("openssl-{version}"), &[&format!("openssl={version}")]);
    let region = Region::up("ossl-versions");
    scenario(region.program("python3"), "openssl_versions")
        .arg(prefix)
        .env("PATH", path_with(&[release().join("strongroom")]))
        .env("OPENSSL_CONF", provider_configuration(region.scratch.path()))
        .passes();
}
