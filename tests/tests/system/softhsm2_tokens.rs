//! `libstrongroom_softhsm2.so` and `softhsm2-util` in place of SoftHSM2: slots, token directories, and the set-ups of
//! other projects.

use strongroom_tests::{Program, debian_file, pkcs11_engine, program_at, scenario, servers_python};

fn script(name: &str) -> Program {
    scenario(program_at(&servers_python()), &format!("softhsm2/{name}"))
        .env("SOFTHSM2_MODULE", debian_file("/usr/lib/softhsm/libsofthsm2.so"))
        .env("ENGINES", pkcs11_engine().parent().expect("a directory"))
}

#[test]
fn slots_configuration_and_softhsm2_util() {
    script("tokens").passes();
}

#[test]
fn lax_calls_get_softhsm2s_answers() {
    script("lax_calls").passes();
}

#[test]
#[ignore = "needs root for other users and namespaces: cargo xtask test --system"]
fn token_directories_as_ci_has_them() {
    script("directories").passes();
}

#[test]
#[ignore = "needs root for other users and namespaces: cargo xtask test --system"]
fn setups_of_15_projects() {
    script("setups").passes();
}

#[test]
#[ignore = "needs root for other users and namespaces: cargo xtask test --full --system"]
fn setups_of_15_projects_on_softhsm2_and_with_its_tool() {
    script("setups").arg("debian").passes();
}
