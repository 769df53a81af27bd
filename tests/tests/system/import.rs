//! `strongroom import`, on what SoftHSM2, OpenSSL, OpenSSH, GnuTLS, Java and NSS write.
//! The manual's page covers AWS's exports.

use strongroom_tests::{
    LocalToken, Program, Region, Token, debian_file, path_with, release, scenario, servers_python,
};

fn script(token: &dyn Token, name: &str) -> Program {
    scenario(token.program(servers_python().to_str().expect("a path")), &format!("import/{name}"))
        .env("PATH", path_with(&[release().join("strongroom")]))
        .env("CLOUDHSM_PIN", token.pin())
        .env("SOFTHSM2_MODULE", debian_file("/usr/lib/softhsm/libsofthsm2.so"))
}

#[test]
#[ignore = "a long form that needs root to read the importer's memory map: cargo xtask test --full --system"]
fn a_softhsm2_store_and_key_files_move_into_three_hsms() {
    let region = Region::cluster("import", 3);
    script(&region, "files").passes();
    script(&region, "softhsm2").passes();
}

#[test]
fn a_softhsm2_store_moves_into_a_local_token() {
    let token = LocalToken::initialised("import");
    script(&token, "softhsm2").passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn key_files_of_openssl_ssh_keygen_keytool_and_certtool_are_imported() {
    let token = LocalToken::initialised("key-formats");
    script(&token, "formats").passes();
}
