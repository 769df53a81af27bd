//! Every command that `docs/` prints, run as a reader would. `tests/clients/manual/pages.py` says how.

use std::path::{Path, PathBuf};

use strongroom_tests::{
    Program, Scratch, conda, kept, path_with, program_at, python_with, scenario, servers_python,
};

use crate::control::python;

const ON_THE_API: [&str; 4] = ["control", "events", "hosts", "region-backups"];
const ON_CLUSTERS: [&str; 13] = [
    "audit",
    "backup-rules",
    "backups",
    "cluster",
    "deleted-keys",
    "lost-kit",
    "ownership",
    "recovery",
    "seal",
    "seal-kinds",
    "servers",
    "up",
    "who-used-a-key",
];
const ON_PEOPLE: [&str; 2] = ["kit-rules", "people"];
const ON_APPROVALS: [&str; 2] = ["approvals", "root-key"];

/// The runner; its further arguments name the pages.
pub(crate) fn pages() -> Program {
    pages_with(python())
}

/// The same with another Python, which the pages' commands get too.
pub(crate) fn pages_with(python: &Path) -> Program {
    let runner = scenario(program_at(python), "manual/pages");
    let directory = runner.work_dir();
    runner.arg(directory)
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn holders_and_operators_leave_while_a_program_signs() {
    pages_with(&servers_python()).args(ON_PEOPLE).ok();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn wallet_libraries_accept_the_addresses_and_transactions_of_the_page_on_wallets() {
    let libraries = ["embit==0.8.0", "eth-account==0.14.0", "solders==0.29.0", "PyKCS11==1.6.2"];
    pages_with(&python_with(&kept("wallet-libraries"), &libraries)).arg("wallets").ok();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn the_commands_of_the_pages_on_the_api_work() {
    pages().args(ON_THE_API).ok();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn the_commands_of_the_pages_on_clusters_work() {
    pages().args(ON_CLUSTERS).ok();
}

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn the_commands_of_the_page_on_programs_work() {
    let scratch = Scratch::new("pages");
    let unsigned = scratch.write("program.exe", crate::code_signing::smallest_program());
    pages()
        .arg("clients")
        .env("JSIGN", crate::java::jsign_jar())
        .env("WINDOWS_PROGRAM", unsigned)
        .ok();
}

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn the_commands_of_the_pages_on_approvals_work() {
    pages().args(ON_APPROVALS).ok();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn the_commands_of_the_page_on_importing_work() {
    pages().arg("import").ok();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn another_token_seals_hsms_and_key_holders_recover_from_its_loss() {
    pages().arg("region-seal").ok();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn an_archive_in_a_folder_and_a_bucket_gives_a_report_of_what_happened() {
    pages().arg("report").env("S3", strongroom_tests::moto_server()).ok();
}

/// `packages` runs the pages on installing, containers and production, `helm_chart` that on Kubernetes, `virtual_machines`
/// that on appliances, and `fips` and `sites` their own.
#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn the_commands_of_all_other_pages_work() {
    pages()
        .args([
            "--but",
            "clients",
            "region-seal",
            "report",
            "import",
            "install",
            "containers",
            "fips",
            "terraform",
            "production",
            "routine",
            "site-loss",
            "sites",
            "kubernetes",
            "wallets",
            "kmip",
            "appliances",
        ])
        .args(ON_THE_API)
        .args(ON_CLUSTERS)
        .args(ON_APPROVALS)
        .args(ON_PEOPLE)
        .args(crate::kms::PAGES)
        .env("S3", strongroom_tests::moto_server())
        .ok();
}

#[test]
#[ignore = "a long form that needs micromamba, and root for namespaces: cargo xtask test --full --system"]
fn terraform_takes_a_cluster_through_its_whole_life() {
    let terraform = conda("terraform", &["terraform"]).join("bin/terraform");
    pages()
        .arg("terraform")
        .env("PATH", path_with(&[terraform]))
        .env("PROVIDERS", providers())
        .ok();
}

/// A folder with Terraform's AWS provider.
pub(crate) fn providers() -> PathBuf {
    conda("terraform-provider-aws", &["terraform-provider-aws=6.46.0"]).join("plugins")
}
