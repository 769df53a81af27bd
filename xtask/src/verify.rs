//! `verify` writes nothing; `fix` is its writing twin.

use std::process::Command;

use crate::run::{Result, answers, cargo, root, run};
use crate::tidy;

const RUFF_VERSION: &str = "0.17.8";
const OXLINT_VERSION: &str = "1.99.0";
const CLIPPY: &[&str] = &["clippy", "--release", "--workspace", "--all-targets"];

/// Format, lints, dependencies, docs, tidiness.
pub(crate) fn verify() -> Result {
    tidy::check()?;
    run(&mut ruff()?)?;
    run(&mut oxlint()?)?;
    run(&mut cargo(&["fmt", "--all", "--check"]))?;
    run(cargo(CLIPPY).args(["--", "-D", "warnings"]))?;
    run(cargo(&["doc", "--release", "--workspace", "--no-deps"])
        .env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private_intra_doc_links"))?;
    dependencies()
}

/// Fixes the findings that a machine can.
pub(crate) fn fix() -> Result {
    run(ruff()?.arg("--fix-only"))?;
    run(&mut cargo(&["fmt", "--all"]))?;
    run(cargo(CLIPPY).args(["--fix", "--allow-dirty", "--allow-staged"]))
}

/// `ruff check` on all Python files. The first call installs it from PyPI into `target`.
fn ruff() -> Result<Command> {
    let folder = root().join(format!("target/suites/ruff-{RUFF_VERSION}"));
    if !folder.join("bin/ruff").exists() {
        run(Command::new("python3").args(["-m", "venv"]).arg(&folder))?;
        let install = ["-m", "pip", "-q", "install", &format!("ruff=={RUFF_VERSION}")];
        run(Command::new(folder.join("bin/python")).args(install))?;
    }
    let mut ruff = Command::new(folder.join("bin/ruff"));
    ruff.args(["check", "--no-cache"]).current_dir(root());
    Ok(ruff)
}

/// `oxlint` on the console's JavaScript. The first call installs it from npm into `target`.
fn oxlint() -> Result<Command> {
    let folder = root().join(format!("target/suites/oxlint-{OXLINT_VERSION}"));
    let program = folder.join("node_modules/.bin/oxlint");
    if !program.exists() {
        let install = ["install", "--silent", "--no-audit", "--ignore-scripts", "--prefix"];
        run(Command::new("npm")
            .args(install)
            .arg(&folder)
            .arg(format!("oxlint@{OXLINT_VERSION}")))?;
    }
    let mut oxlint = Command::new(program);
    oxlint.args(["--deny-warnings", "assets"]).current_dir(root().join("crates/console"));
    Ok(oxlint)
}

/// Licences, bans and sources of every dependency. Advisories need a database from the network, so they are checked if
/// `STRONGROOM_ADVISORIES` is set, and the run says which it was.
fn dependencies() -> Result {
    if !answers("cargo", &["deny", "--version"]) {
        eprintln!("xtask: cargo-deny is not installed, so dependencies were NOT checked;");
        eprintln!("       `cargo install --locked cargo-deny` brings it");
        return Ok(());
    }
    let mut checks = vec!["deny", "--log-level", "error", "check", "bans", "licenses", "sources"];
    if std::env::var_os("STRONGROOM_ADVISORIES").is_some() {
        checks.push("advisories");
    } else {
        eprintln!(
            "xtask: advisories are not checked (set STRONGROOM_ADVISORIES where the database can be had)"
        );
    }
    run(Command::new("cargo").args(checks).current_dir(root()))
}
