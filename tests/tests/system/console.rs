//! The console and the manual's site in headless Chromium. The scripts are in `tests/clients/console`.

use strongroom_tests::{Program, client, kept, node_with, program_at, python_with, scenario};

use crate::control::without_aws;

pub(crate) fn script(name: &str) -> Program {
    script_with(name, "playwright-1.66.1", &[])
}

/// `packages` go into the Python environment of this name.
fn script_with(name: &str, environment: &str, packages: &[&str]) -> Program {
    let packages = [&["playwright==1.66.1", "boto3==1.45.14"], packages].concat();
    let python = without_aws(program_at(&python_with(&kept(environment), &packages)));
    let axe = node_with(&kept("axe-core-4.14.2"), &["axe-core@4.14.2"]).join("axe-core/axe.min.js");
    let script = scenario(python, &format!("console/{name}"));
    let directory = script.work_dir();
    script
        .env(
            "PYTHONPATH",
            std::env::join_paths(["", "control", "servers"].map(client)).expect("paths"),
        )
        .env("AXE", axe)
        .env("REGION_DIR", directory)
        // Each script has a network of its own.
        .env("SUBNETS", "127.0.0.0/24,127.0.2.0/24,127.0.3.0/24")
}

#[test]
#[ignore = "a long form that needs root for a network namespace: cargo xtask test --full --system"]
fn a_person_gets_from_an_empty_region_to_a_signature() {
    script("first_start").passes();
}

#[test]
#[ignore = "a long form that needs root for a network namespace: cargo xtask test --full --system"]
fn an_open_page_shows_load_and_hsms_that_die_or_hang() {
    script("live").passes();
}

#[test]
#[ignore = "needs root for a network namespace: cargo xtask test --system"]
fn only_a_signed_in_viewer_acts_and_only_with_their_keys_rights() {
    script("access").passes();
}

#[test]
#[ignore = "a long form that needs root for a network namespace: cargo xtask test --full --system"]
fn auditor_reads_keys_users_and_records_of_servers() {
    let packages =
        ["PyKCS11==1.6.2", "pykmip==0.11.0", "cyclonedx-python-lib[json-validation]==11.14.0"];
    script_with("auditor", "playwright-1.66.1-servers", &packages).passes();
}
