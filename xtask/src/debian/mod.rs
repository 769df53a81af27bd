//! The Debian packages that the tests' foreign clients come from, and three ways to have them.
//!
//! Only [`install_for_tests`] changes the machine. [`unpack()`] writes into `target`, and [`require`] only checks.

mod install;
mod packages;
mod unpack;

use std::process::{Command, Stdio};

pub(crate) use self::install::{is_root, require_root};
pub(crate) use self::packages::{BENCHMARKS, FOR_ALL_PLATFORMS, FOR_WINDOWS, SHELLCHECK};
use self::packages::{CLIENTS, INSTEAD, LONG_FORMS, Package, SYSTEM, TOOLCHAINS};
pub(crate) use self::unpack::{Environment, unpack};
use crate::run::{Result, answers, is_verbose};

/// Where Debian's own programs are. Go, micromamba and other Pythons are installed elsewhere.
pub(crate) const DEBIAN_PATH: &str = "/usr/bin:/bin";

/// Unpacks the client tools of the tests that need no root, and returns the variables that make them found.
pub(crate) fn unpack_for_tests() -> Result<Environment> {
    unpack(CLIENTS)
}

/// Fails unless the machine has the toolchains that every test run needs.
pub(crate) fn require_toolchains() -> Result {
    require(TOOLCHAINS)
}

/// Installs all that the tests need; with `full`, the long forms too.
pub(crate) fn install_for_tests(full: bool) -> Result {
    let mut packages = [CLIENTS, SHELLCHECK, SYSTEM].concat();
    if full {
        packages.extend([LONG_FORMS, FOR_ALL_PLATFORMS, FOR_WINDOWS].concat());
    }
    // The ordinary user can't use a toolchain that only root's PATH has.
    let mut wanted = TOOLCHAINS.to_vec();
    wanted.retain(|(name, _)| !is_installed(name, Some(DEBIAN_PATH)));
    wanted.extend(missing(&packages));
    install::install(&wanted)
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
    packages.iter().copied().filter(|(name, _)| !is_installed(name, None)).collect()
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

/// A program that replaces the package counts too. It is searched in `path`, or else in this process's PATH.
fn is_installed(package: &str, path: Option<&str>) -> bool {
    let instead = INSTEAD.iter().find(|(name, _)| *name == package);
    let variable = path.map(|path| format!("PATH={path}"));
    let works =
        |command: &[&str]| answers("env", &[variable.as_deref().as_slice(), command].concat());
    if instead.is_some_and(|(_, command)| works(command)) {
        return true;
    }
    Command::new("dpkg-query")
        .args(["-W", "-f", "${db:Status-Status}", package])
        .stderr(Stdio::null())
        .output()
        .is_ok_and(|o| o.status.success() && o.stdout == b"installed")
}
