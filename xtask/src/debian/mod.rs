//! The Debian packages that the tests' foreign clients come from, and three ways to have them.
//!
//! Only [`install_for_tests`] changes the machine. [`unpack()`] writes into `target`, and [`require`] only checks.

mod install;
mod packages;
mod unpack;

use std::process::{Command, Stdio};

pub(crate) use self::install::require_root;
pub(crate) use self::packages::{BENCHMARKS, FOR_ALL_PLATFORMS, FOR_WINDOWS, SHELLCHECK};
use self::packages::{CLIENTS, INSTEAD, LONG_FORMS, Package, SYSTEM, TOOLCHAINS};
pub(crate) use self::unpack::{Environment, unpack};
use crate::run::{Result, answers};

/// Unpacks the client tools of the tests that need no root, and returns the variables that make them found.
pub(crate) fn unpack_for_tests() -> Result<Environment> {
    require(TOOLCHAINS)?;
    unpack(CLIENTS)
}

/// Installs all that the tests need; with `full`, the long forms too.
pub(crate) fn install_for_tests(full: bool) -> Result {
    let mut packages = [TOOLCHAINS, CLIENTS, SHELLCHECK, SYSTEM].concat();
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

fn described(packages: &[Package]) -> String {
    let lines: Vec<_> = packages.iter().map(|(name, usage)| format!("  {name}: {usage}")).collect();
    lines.join("\n")
}

fn is_installed(package: &str) -> bool {
    let instead = INSTEAD.iter().find(|(name, _)| *name == package);
    if instead.is_some_and(|(_, command)| answers(command[0], &command[1..])) {
        return true;
    }
    Command::new("dpkg-query")
        .args(["-W", "-f", "${db:Status-Status}", package])
        .stderr(Stdio::null())
        .output()
        .is_ok_and(|o| o.status.success() && o.stdout == b"installed")
}
