//! The container image's entry point, by the scripts in `tests/clients/containers`. `packages` runs those that need the
//! image's archive, and the manual's page.

use std::path::Path;

use strongroom_tests::{Program, Scratch, program, release};

use crate::control::python;

/// Runs a script, with extra settings.
pub(crate) fn run_with(name: &str, more: impl FnOnce(Program) -> Program) {
    let scratch = Scratch::new(name);
    let output = more(program(python().to_str().expect("a path")))
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("clients/containers/{name}.py")))
        .env("STRONGROOM", release().join("strongroom"))
        .env("WORK_DIR", scratch.path())
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .text();
    assert!(output.contains(&format!("{name}: done")), "{output}");
}

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn every_port_of_the_region_is_reachable_and_authenticated() {
    run_with("region", |script| script);
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn sigterm_stops_a_container_cleanly_at_any_moment() {
    run_with("stops", |script| script);
}
