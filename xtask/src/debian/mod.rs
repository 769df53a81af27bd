//! The Debian packages that the tests' foreign clients come from, and three ways to have them.
//!
//! Only [`install_for_tests`] changes the machine. [`unpack()`] writes into `target`, and [`require`] only checks.

mod install;
mod packages;
mod unpack;

use std::process::{Command, Stdio};

pub(crate) use self::install::{is_root, require_root};
pub(crate) use self::packages::{BENCHMARKS, FOR_ALL_PLATFORMS, FOR_WINDOWS, SHELLCHECK};
use self::packages::{CLIENTS, LONG_FORMS, Package, SYSTEM};
pub(crate) use self::unpack::{Environment, unpack};
use crate::run::{Result, answers, is_verbose};

/// Where Debian's own programs are. The toolchains and micromamba are installed elsewhere.
pub(crate) const DEBIAN_PATH: &str = "/usr/bin:/bin";

/// Unpacks the client tools of the tests that need no root, and returns the variables that make them found.
pub(crate) fn unpack_for_tests() -> Result<Environment> {
    unpack(CLIENTS)
}

/// Installs all that the tests need; with `full`, the long forms too.
pub(crate) fn install_for_tests(full: bool) -> Result {
    let mut packages = [CLIENTS, SHELLCHECK, SYSTEM].concat();
    if full {
        packages.extend([LONG_FORMS, FOR_ALL_PLATFORMS, FOR_WINDOWS].concat());
    }
    install::install(&missing(&packages))
}

/// Fails unless these packages are installed, and names the missing ones.
pub(crate) fn require(packages: &[Package]) -> Result {
    let missing = missing(packages);
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "these Debian packages are not installed:\n{}\nAs root: apt-get install --no-install-recommends {}",
        described(&missing),
        names(&missing).join(" ")
    ))
}

fn missing(packages: &[Package]) -> Vec<Package> {
    packages.iter().copied().filter(|(name, _)| !is_installed(name)).collect()
}

fn names(packages: &[Package]) -> Vec<&'static str> {
    packages.iter().map(|(name, _)| *name).collect()
}

/// The packages that are about to be fetched: with their uses, or else only their names.
fn listed(packages: &[Package]) -> String {
    if is_verbose() { described(packages) } else { format!("  {}", names(packages).join(" ")) }
}

fn described(packages: &[Package]) -> String {
    let lines: Vec<_> = packages.iter().map(|(name, usage)| format!("  {name}: {usage}")).collect();
    lines.join("\n")
}

fn is_installed(package: &str) -> bool {
    // A linter from elsewhere serves as well.
    if package == "shellcheck" && answers(package, &["--version"]) {
        return true;
    }
    Command::new("dpkg-query")
        .args(["-W", "-f", "${db:Status-Status}", package])
        .stderr(Stdio::null())
        .output()
        .is_ok_and(|o| o.status.success() && o.stdout == b"installed")
}
