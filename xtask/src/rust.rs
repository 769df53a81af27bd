//! The two Rust compilers: the developer's, and the older one of `dist --all`.

use std::path::PathBuf;
use std::process::Command;

use crate::run::{Result, cargo, root, stdout_of};
use crate::{dependencies, dist};

/// A compiler with its cargo.
pub(crate) enum Rust {
    /// The one that runs `cargo xtask`.
    Installed,
    /// The version of `dist --all`, under this prefix.
    Oldest(PathBuf),
}

impl Rust {
    /// Fetches [`Self::Oldest`] from conda-forge, unless it is there.
    pub(crate) fn oldest() -> Result<Self> {
        dependencies::from_conda("rust", dist::toolchain::rust_version()?).map(Self::Oldest)
    }

    /// A cargo command that compiles, in the repository's root.
    pub(crate) fn cargo(&self, arguments: &[&str]) -> Command {
        let Self::Oldest(prefix) = self else { return cargo(arguments) };
        let mut command = self.program("cargo");
        command.args(arguments).arg("--ignore-rust-version").env("RUSTC", prefix.join("bin/rustc"));
        command
    }

    /// One value of `rustc -vV`, such as its default target, `host`.
    pub(crate) fn property(&self, name: &str) -> Result<String> {
        let output = stdout_of(self.program("rustc").arg("-vV"))?;
        let value = output.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        value.map(str::to_owned).ok_or_else(|| format!("rustc -vV names no {name}"))
    }

    fn program(&self, name: &str) -> Command {
        let mut command = match self {
            Self::Installed => Command::new(name),
            Self::Oldest(prefix) => Command::new(prefix.join("bin").join(name)),
        };
        // `cargo xtask` has put its own compiler's libraries there.
        command.env_remove("LD_LIBRARY_PATH").current_dir(root());
        command
    }
}
