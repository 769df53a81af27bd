//! `strongroom import`, on what SoftHSM2, OpenSSL, OpenSSH, GnuTLS, Java and NSS write.
//! The manual's page covers AWS's exports.

use std::path::Path;

use strongroom_tests::{LocalToken, Program, Region, Scratch, USER_PIN, debian_file, release};

fn run(script: &str, in_target: impl FnOnce(&str) -> Program) {
    let python = crate::servers::python();
    let scratch = Scratch::new(script);
    in_target(python.to_str().expect("a path"))
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/import").join(script))
        .env("PATH", format!("{}:{}", release().display(), std::env::var("PATH").expect("a path")))
        .env("SOFTHSM2_MODULE", debian_file("/usr/lib/softhsm/libsofthsm2.so"))
        .dir(scratch.path())
        .ok();
}

#[test]
#[ignore = "a long form that needs root to read the importer's memory map: cargo xtask test --full --system"]
fn a_softhsm2_store_and_key_files_move_into_three_hsms() {
    let region = Region::cluster("import", 3);
    run("files.py", |python| region.program(python));
    run("softhsm2.py", |python| region.program(python));
}

#[test]
fn a_softhsm2_store_moves_into_a_local_token() {
    let token = LocalToken::initialised("import");
    run("softhsm2.py", |python| token.program(python).env("CLOUDHSM_PIN", USER_PIN));
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn key_files_of_openssl_ssh_keygen_keytool_and_certtool_are_imported() {
    let token = LocalToken::initialised("key-formats");
    run("formats.py", |python| token.program(python).env("CLOUDHSM_PIN", USER_PIN));
}
