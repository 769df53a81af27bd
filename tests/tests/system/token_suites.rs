//! Suites that others wrote, on a local token in place of SoftHSM2, from PyPI, the Go module proxy and npm.
//!
//! `tests/suites` lists the tests that can't pass, with the reason; anything else that fails or is left out fails here.

use std::collections::BTreeSet;
use std::path::PathBuf;

use strongroom_tests::{
    GoSuite, LocalToken, PythonSuite, Region, SO_PIN, Token, USER_PIN, alone_in, client, kept,
    node_with, on_every_token, program, python_with, release, scenario, servers_python, skipped,
};

fn module() -> PathBuf {
    release().join("libstrongroom_pkcs11.so")
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn python_pkcs11_passes_its_tests() {
    let token = LocalToken::initialised("python-pkcs11");
    // Under SoftHSM2's name, so that the suite uses the SO's PIN too.
    let as_softhsm2 = token.scratch.file("libsofthsm2.so");
    std::os::unix::fs::symlink(module(), &as_softhsm2).expect("a link");
    let start = |name: &str| {
        token
            .program(name)
            // SoftHSM2 shows a free slot behind the token.
            .env("STRONGROOM_SLOTS", "2")
            .env("PKCS11_MODULE", &as_softhsm2)
            .env("PKCS11_TOKEN_LABEL", "python-pkcs11")
            .env("PKCS11_TOKEN_PIN", USER_PIN)
            .env("PKCS11_TOKEN_SO_PIN", SO_PIN)
    };
    let passed = PythonSuite::python_pkcs11().run(start, "python-pkcs11-token.skip");
    assert!(passed >= 150, "{passed}");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn pykcs11_passes_its_tests() {
    // The PINs that it was written for.
    let token = LocalToken::with_pins("pykcs11", "123456", "1234");
    let start = |name: &str| token.program(name).env("PYKCS11LIB", module());
    let passed = PythonSuite::pykcs11().run(start, "pykcs11-token.skip");
    assert!(passed >= 140, "{passed}");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn pkcs11_check_finds_only_the_known_differences_on_a_token() {
    pkcs11_check(&LocalToken::initialised("pkcs11-check"), "pkcs11-check-token.skip", 3650);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn pkcs11_check_finds_only_the_known_differences_on_a_cluster() {
    pkcs11_check(&Region::cluster("pkcs11-check", 3), "pkcs11-check.skip", 3450);
}

fn pkcs11_check(token: &dyn Token, differences: &str, passed_min: usize) {
    let python = python_with(&kept("pkcs11-check-0.2.3"), &["pkcs11-check==0.2.3"]);
    let output = token
        .program(python.to_str().expect("a path"))
        .args(["-m", "pkcs11_check", "test", "--skip-slow", "--isolation", "none", "--module"])
        .arg(module())
        .env("P11TEST_PIN", token.pin())
        .dir(token.scratch().path())
        .output();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let failed: BTreeSet<String> = printed
        .lines()
        .filter_map(|line| line.strip_prefix("FAILED ").or_else(|| line.strip_prefix("ERROR ")))
        .filter_map(|line| Some(line.split(' ').next()?.rsplit("testcases/").next()?.to_owned()))
        .collect();
    let known = skipped(differences).into_iter().collect();
    let changed: Vec<_> = failed.symmetric_difference(&known).collect();
    assert!(changed.is_empty(), "{printed}\nnew or gone: {changed:#?}");
    let counts = printed.lines().rfind(|line| line.contains(" passed, ")).expect("a summary");
    println!("pkcs11-check: {counts}");
    let passed = counts.split(", ").find_map(|part| part.strip_suffix(" passed")?.parse().ok());
    assert!(passed >= Some(passed_min), "{counts}");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn crypto11_passes_its_tests() {
    let token = LocalToken::initialised("crypto11");
    let suite = GoSuite::built("crypto11", "github.com/ThalesGroup/crypto11", "1.2.5");
    let configuration = serde_json::json!({
        "Path": module(),
        "TokenLabel": "crypto11",
        "Pin": USER_PIN,
        "MaxSessions": 512,
    });
    std::fs::write(suite.sources.join("config"), configuration.to_string())
        .expect("a configuration");
    let passed = suite.run(|name| token.program(name), "crypto11-token.skip");
    assert!(passed >= 39, "{passed}");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn miekgs_pkcs11_passes_its_tests() {
    let token = LocalToken::with_pins("miekg", "1234", "1234");
    let suite = GoSuite::built("pkcs11", "github.com/miekg/pkcs11", "1.1.2");
    let start = |name: &str| token.program(name).env("SOFTHSM_LIB", module());
    let passed = suite.run(start, "miekg-pkcs11.skip");
    assert!(passed >= 15, "{passed}");
}

on_every_token!(an_ordinary_program_on_pykcs11_works);

fn an_ordinary_program_on_pykcs11_works(token: &dyn Token) {
    let python = token.program(servers_python().to_str().expect("a path"));
    scenario(python, "pykcs11").arg(module()).arg(token.pin()).passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn an_ordinary_program_on_graphene_and_pkcs11js_works() {
    let packages = node_modules();
    let token = LocalToken::initialised("graphene");
    let output = token
        .program("node")
        .env("NODE_PATH", &packages)
        .arg(client("graphene.js"))
        .arg(module())
        .arg(USER_PIN)
        .text();
    assert!(output.ends_with("ok\n"), "{output}");
}

/// graphene-pk11 over pkcs11js, from npm, whose native part is compiled here.
fn node_modules() -> PathBuf {
    let folder = kept("graphene-pk11-2.3.6");
    let packages = node_with(&folder, &["graphene-pk11@2.3.6", "pkcs11js@2.1.7"]);
    let _alone = alone_in(&folder);
    let native = packages.join("pkcs11js");
    if !native.join("build/Release/pkcs11.node").exists() {
        // Without its installation's headers, node-gyp would fetch them.
        let prefix = program("node").args(["-p", "path.resolve(process.execPath, '../..')"]).text();
        let arguments = ["--yes", "node-gyp@13.2.0", "rebuild", "--nodedir", prefix.trim_end()];
        program("npx").args(arguments).dir(&native).ok();
    }
    packages
}
