//! ML-KEM through `javax.crypto.KEM`, with one jar on several JDKs.

use std::path::Path;

use strongroom_tests::{Program, Region, conda, program, release, skip};

const CHECK: &str = "clients/MlKemCheck.java";

fn run_source(region: &Region, java: &Path, source: &str) -> Program {
    region
        .program(java.to_str().expect("a path"))
        .arg("-cp")
        .arg(release().join("strongroom-jce.jar"))
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(source))
}

#[test]
fn ml_kem_works_on_the_system_jdk() {
    if !program("javap").arg("javax.crypto.KEM").output().status.success() {
        return skip("this JDK has no javax.crypto.KEM");
    }
    let region = Region::up("jce-kem");
    let output = run_source(&region, Path::new("java"), CHECK).arg("CloudHSM").text();
    assert_eq!(output, "ML-KEM: done\n");
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn ml_kem_agrees_with_jdk_25() {
    let java = conda("openjdk-25", &["openjdk=25"]).join("bin/java");
    let region = Region::up("jce-kem-25");
    assert_eq!(run_source(&region, &java, CHECK).arg("SunJCE").text(), "ML-KEM: done\n");
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn provider_works_without_the_kem_api() {
    let java = conda("openjdk-17.0.11", &["openjdk=17.0.11"]).join("bin/java");
    let region = Region::up("jce-no-kem");
    let output = run_source(&region, &java, "../clients/java/examples/FirstSignature.java").text();
    assert_eq!(output, "signed in the HSM, verified outside\n");
}
