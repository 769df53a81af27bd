//! The JCE provider under real libraries and beside the JDK's own providers, on several JDKs.

use std::path::{Path, PathBuf};

use strongroom_tests::{Java, Region, conda};

const LIBRARIES: [&str; 3] = [
    "strongroom.jce.TokenLibrariesTest",
    "strongroom.jce.DocumentLibrariesTest",
    "strongroom.jce.NetworkLibrariesTest",
];

/// Runs JUnit classes on a cluster, with more options for the JVM. Returns how many tests passed.
fn junit(region: &Region, tests: &Java, options: &str, classes: &[&str]) -> usize {
    tests.junit(|java| region.program(java).args(options.split_whitespace()), classes)
}

fn jdk(version: &str) -> PathBuf {
    conda(&format!("openjdk-{version}"), &[&format!("openjdk={version}")]).join("bin/java")
}

fn check_libraries(java: &Path) {
    let region = Region::up("jce-libraries");
    let tests = Java::with_libraries(&region.scratch).on(java);
    assert_eq!(junit(&region, &tests, "", &LIBRARIES), 19);
    assert_eq!(junit(&region, &tests, "-DproviderFirst=true", &LIBRARIES[2..]), 3);
    assert_eq!(junit(&region, &tests, "-Dseeds=1500", &["strongroom.jce.DifferentialTest"]), 7);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn libraries_work_on_the_system_jdk() {
    check_libraries(Path::new("java"));
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn libraries_work_on_jdk_21() {
    check_libraries(&jdk("21"));
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn libraries_work_on_jdk_17() {
    check_libraries(&jdk("17"));
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn old_dropped_keys_are_freed_without_explicit_collections() {
    let region = Region::up("jce-no-gc");
    let tests = Java::compiled(&region.scratch, "src/test/java");
    let options = "-XX:+DisableExplicitGC -XX:+UseSerialGC -XX:MaxTenuringThreshold=0";
    assert_eq!(junit(&region, &tests, options, &["strongroom.jce.LongRunTest"]), 2);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn million_unwraps_and_verifications_need_no_restart() {
    let region = Region::up("jce-million");
    let tests = Java::compiled(&region.scratch, "src/test/java");
    // A later option overrides the tests' small heap, on which the collector would run often.
    let start =
        |java: &str| region.program(java).env("_JAVA_OPTIONS", "-Xmx6g -Xmn2g -Drounds=1000000");
    assert_eq!(tests.junit(start, &["strongroom.jce.LongRunTest"]), 2);
}
