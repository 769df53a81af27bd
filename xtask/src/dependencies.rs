//! Checks the licences, bans and sources of every dependency, with cargo-deny.

use std::path::PathBuf;
use std::process::Command;

use crate::run::{Result, answers, at, cargo, root, run, tools};

const VERSION: &str = "0.19.0";

/// Installs cargo-deny into `target`, unless it is there or on the `PATH`.
pub(crate) fn install_checker() -> Result {
    if checker().is_some() {
        return Ok(());
    }
    rust_program("cargo-deny", VERSION).map(drop)
}

/// The path of a program written in Rust, which is installed into `target` unless it is there.
pub(crate) fn rust_program(name: &str, version: &str) -> Result<PathBuf> {
    let prefix = tools().join(format!("{name}-{version}"));
    let program = prefix.join("bin").join(name);
    if !program.exists() {
        eprintln!("Installing {name} {version} into {}.", prefix.display());
        // conda-forge's build takes seconds; compiling takes minutes.
        if answers("micromamba", &["--version"]) {
            from_conda(name, version)?;
        } else {
            run(
                cargo(&["install", "--locked", &format!("{name}@{version}"), "--root"]).arg(prefix)
            )?;
        }
    }
    Ok(program)
}

/// Installs a package of conda-forge's into `target`, unless it is there, and returns its prefix.
pub(crate) fn from_conda(package: &str, version: &str) -> Result<PathBuf> {
    let prefix = tools().join(format!("{package}-{version}"));
    let marker = prefix.join("installed");
    if !marker.exists() {
        if !answers("micromamba", &["--version"]) {
            return Err(format!(
                "install micromamba: this needs {package} {version} from conda-forge"
            ));
        }
        run(Command::new("micromamba")
            .args(["create", "-qy", "-c", "conda-forge", &format!("{package}={version}"), "-p"])
            .arg(&prefix)
            .env("MAMBA_ROOT_PREFIX", tools().join("mamba")))?;
        std::fs::write(&marker, "").map_err(at(&marker))?;
    }
    Ok(prefix)
}

/// Runs the checks. Advisories need a database from the network, so they are checked only if `STRONGROOM_ADVISORIES` is
/// set. Returns a description of the checks that were skipped.
pub(crate) fn check() -> Result<Option<&'static str>> {
    let Some(checker) = checker() else {
        return Ok(Some(
            "the check of dependencies: cargo-deny is not installed (cargo install --locked cargo-deny)",
        ));
    };
    let with_advisories = std::env::var_os("STRONGROOM_ADVISORIES").is_some();
    run(Command::new(checker)
        .args(["--log-level", "error", "check", "bans", "licenses", "sources"])
        .args(with_advisories.then_some("advisories"))
        .current_dir(root()))?;
    Ok((!with_advisories).then_some(
        "the check of advisories: set STRONGROOM_ADVISORIES where their database can be had",
    ))
}

fn checker() -> Option<PathBuf> {
    let own = tools().join(format!("cargo-deny-{VERSION}/bin/cargo-deny"));
    if own.exists() {
        return Some(own);
    }
    answers("cargo-deny", &["--version"]).then(|| "cargo-deny".into())
}
