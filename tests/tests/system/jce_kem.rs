//! ML-KEM through `javax.crypto.KEM`, with one jar on several JDKs.

use std::path::Path;

use strongroom_tests::{Program, Region, conda, release};

const CHECK: &str = "clients/MlKemCheck.java";

fn run_source(region: &Region, java: &Path, source: &str) -> Program {
    region
        .program(java.to_str().expect("a path"))
        .arg("-cp")
        .arg(release().join("strongroom-jce.jar"))
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(source))
}

#[test]
fn ml_kem_agrees_with_the_system_jdk() {
    let region = Region::up("jce-kem");
    let output = run_source(&region, Path::new("java"), CHECK).arg("SunJCE").text();
    assert_eq!(output, "ML-KEM: done\n");
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn ml_kem_works_on_jdk_17() {
    let java = conda("openjdk-17", &["openjdk=17"]).join("bin/java");
    let region = Region::up("jce-kem-17");
    assert_eq!(run_source(&region, &java, CHECK).arg("CloudHSM").text(), "ML-KEM: done\n");
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn provider_works_without_the_kem_api() {
    let java = conda("openjdk-17.0.11", &["openjdk=17.0.11"]).join("bin/java");
    let region = Region::up("jce-no-kem");
    let output = run_source(&region, &java, "../clients/java/examples/FirstSignature.java").text();
    assert_eq!(output, "signed in the HSM, verified outside\n");
}
