//! The build on the validated module.

use strongroom_tests::{Program, program, release};

/// Tests of the crate `crypto` that need ML-DSA, ML-KEM keys or AES-CCM throughout.
const LEFT_OUT: [&str; 6] = [
    "ml_dsa",
    "::ml_kem",
    "mu_is_what",
    "a_key_of_another_scheme",
    "known_answers::parameters_out_of_range",
    "the_mechanisms_page",
];

fn cargo(arguments: &str) -> Program {
    program("cargo").args(arguments.split(' ')).dir(&release().join("../.."))
}

#[test]
fn only_the_fips_build_compiles_the_fips_module() {
    let tree = cargo("tree --locked --workspace --prefix none").text();
    assert!(tree.contains("aws-lc-sys") && !tree.contains("aws-lc-fips-sys"));
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn the_fips_build_gives_the_known_answers_and_serves_as_its_page_says() {
    cargo("xtask build --fips").ok();
    crate::manual::pages().arg("fips").ok();
    let compiler = std::fs::read_to_string(strongroom_tests::release().join("../fips/compiler"));
    cargo("test --release --target-dir target/fips -p strongroom -p strongroom-crypto")
        .args(["--features", "strongroom/fips", "--lib", "--test", "crypto", "--"])
        .arg("--include-ignored")
        .args(LEFT_OUT.into_iter().flat_map(|name| ["--skip", name]))
        .env("STRONGROOM_FULL", "1")
        .env("AWS_LC_FIPS_SYS_CC", compiler.expect("the build's record of its C compiler"))
        .ok();
}
