//! Builds the test programs.

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::wanted::Wanted;
use crate::build;
use crate::progress::Progress;
use crate::run::{Result, cargo, member, messages, root};

/// Libraries that unit tests can get in a build of their own, with debug assertions and without optimisation. Only then
/// does clap check a grammar, and openraft its invariants. The others depend on those two, so cargo must compile them
/// again anyway. openraft itself depends on clap, so a separate build for each would compile more.
const WITH_ASSERTIONS: [&str; 23] = [
    "clap",
    "clap_builder",
    "clap_complete",
    "clap_mangen",
    "openraft",
    "strongroom-appliance-init",
    "strongroom-audit-tools",
    "strongroom-bench",
    "strongroom-cli",
    "strongroom-cluster",
    "strongroom-console",
    "strongroom-control",
    "strongroom-diagnosis",
    "strongroom-fuzz",
    "strongroom-host-agent",
    "strongroom-hsm",
    "strongroom-owner",
    "strongroom-protocols",
    "strongroom-provisioner",
    "strongroom-region",
    "strongroom-seal-providers",
    "strongroom-server",
    "strongroom-sim",
];

/// One of cargo's test programs.
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    /// Its package's folder, where cargo would run it.
    pub(crate) folder: PathBuf,
}

impl Program {
    /// The file's name without cargo's hash.
    pub(crate) fn name(&self) -> String {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        name.rsplit_once('-').map_or(name.as_ref(), |(name, _)| name).to_owned()
    }

    /// A test's name in the summary.
    pub(super) fn qualified(&self, test: &str) -> String {
        format!("{}::{test}", self.name())
    }

    /// Its package's folder name.
    pub(crate) fn package(&self) -> String {
        self.folder.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// A command that runs it as cargo would.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.current_dir(&self.folder);
        command
    }
}

/// Builds the programs that hold the wanted tests. `with_assertions` compiles [`WITH_ASSERTIONS`] a second time.
///
/// # Errors
/// If something does not build.
pub(super) fn build(wanted: &Wanted, with_assertions: bool) -> Result<Vec<Program>> {
    let mut product = if wanted.product { build::packages()? } else { HashSet::new() };
    if !with_assertions {
        let build = |selection| compile(cargo_test().args(selection), &product);
        return wanted.selection(|_| true).map_or(Ok(Vec::new()), build);
    }
    let mut programs = Vec::new();
    // In two builds, because integration tests run the product, which must keep its ordinary libraries.
    if let Some(selection) = wanted.selection(|is_unit_test| !is_unit_test) {
        programs.extend(compile(cargo_test().args(selection), &product)?);
    }
    if let Some(selection) = wanted.selection(|is_unit_test| is_unit_test) {
        let mut command = cargo_test();
        for package in WITH_ASSERTIONS {
            for setting in ["debug-assertions=true", "overflow-checks=true", "opt-level=0"] {
                command.arg(format!("--config=profile.release.package.{package}.{setting}"));
            }
            product.retain(|library| !library.starts_with(&format!("{package}@")));
        }
        programs.extend(compile(command.args(selection), &product)?);
    }
    Ok(programs)
}

fn cargo_test() -> Command {
    let mut command = cargo(&["test", "--release", "--no-run"]);
    command
        .env("STRONGROOM_RUSTC_WRAPPER", std::env::var_os("RUSTC_WRAPPER").unwrap_or_default())
        .env("RUSTC_WRAPPER", root().join("xtask/rustc-for-tests"));
    command
}

/// Runs a build, and fails if it compiles one of the product's libraries a second time.
fn compile(command: &mut Command, product: &HashSet<String>) -> Result<Vec<Program>> {
    let (mut programs, mut again) = (Vec::new(), BTreeSet::new());
    let mut progress = Progress::begin();
    messages(command, |message| {
        programs.extend(program(message));
        progress.update(format_args!("{} test programs built", programs.len()));
        again.extend(library_built(message).filter(|library| product.contains(library)));
    })?;
    if again.is_empty() {
        return Ok(programs);
    }
    Err(format!(
        "the tests want other features than the product of one of these, so that they were all built twice: {}; \
         `cargo tree -e features -i NAME` says who wants what, and a line in crates/strongroom/Cargo.toml makes \
         them equal",
        Vec::from_iter(again).join(", ")
    ))
}

/// The name and version of the third-party library that a cargo message reports as just compiled.
fn library_built(message: &str) -> Option<String> {
    let package = member(message, "package_id")?.strip_prefix("registry+")?.rsplit('#').next()?;
    let built = message.contains("\"fresh\":false") && message.contains("\"kind\":[\"lib\"]");
    built.then(|| package.to_owned())
}

/// The test program that a cargo message names, if any.
fn program(message: &str) -> Option<Program> {
    let path = PathBuf::from(member(message, "executable")?);
    let folder = Path::new(member(message, "manifest_path")?).parent()?.to_path_buf();
    message.contains("\"test\":true},\"features\"").then_some(Program { path, folder })
}
