//! The built files of one architecture, and the tools that fit them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::toolchain::Toolchain;
use crate::build::MODULE;
use crate::run::{Result, release, root, run, stdout_of};

/// What is packed, and where to.
pub(crate) struct Platform {
    /// As Rust, `uname` and RPM name it.
    pub(super) architecture: &'static str,
    /// The folder of its program and libraries.
    pub(super) release: PathBuf,
    /// The folder of the jar, and of a program that runs on this machine.
    pub(super) host_release: PathBuf,
    /// The folder of the packages.
    pub(super) output: PathBuf,
    /// What built it, unless this machine's own compilers did.
    pub(super) toolchain: Option<Toolchain>,
    /// Whether to compress quickly rather than well.
    pub(super) compresses_fast: bool,
    /// Whether the packages get the manual as a site.
    pub(super) includes_site: bool,
}

impl Platform {
    /// The files of `cargo xtask build`.
    pub(crate) fn host() -> Self {
        Self {
            architecture: std::env::consts::ARCH,
            release: release(),
            host_release: release(),
            output: root().join("target/dist"),
            toolchain: None,
            compresses_fast: false,
            includes_site: true,
        }
    }

    /// The same for tests, which pack at every run and don't care about sizes. The site needs mdBook, which may have to be compiled.
    pub(crate) fn for_tests(includes_site: bool) -> Self {
        Self { compresses_fast: true, includes_site, ..Self::host() }
    }

    /// gzip's options. Without `-n` it stores the file's time.
    pub(super) fn gzip_options(&self) -> &'static str {
        if self.compresses_fast { "-1n" } else { "-n" }
    }

    /// The architecture as Debian and OCI name it.
    pub(super) fn debian_architecture(&self) -> &'static str {
        match self.architecture {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        }
    }

    /// The arguments with which `cargo tree` lists what these crates link here.
    pub(super) fn selection(&self, crates: &[&str]) -> Vec<String> {
        let mut arguments: Vec<_> = crates.iter().map(|name| format!("--package={name}")).collect();
        if self.toolchain.is_some() {
            arguments.push(format!("--target={}", triple(self.architecture)));
        }
        arguments
    }

    /// Copies a program or library without its symbols.
    pub(super) fn strip(&self, from: &Path, to: &Path) -> Result {
        let cross = self.toolchain.as_ref().map(|it| it.tool(self.architecture, "strip"));
        run(Command::new(cross.unwrap_or_else(|| "strip".into())).arg("-o").arg(to).arg(from))
    }

    /// The files that the program and the module load, each with its path in a root file system.
    pub(super) fn system_libraries(&self) -> Result<Vec<(PathBuf, PathBuf)>> {
        if let Some(toolchain) = &self.toolchain {
            return toolchain.system_libraries(self.architecture);
        }
        let files = ["strongroom", MODULE].map(|file| self.release.join(file));
        let output = stdout_of(Command::new("ldd").args(files))?;
        linked_files(&output).ok_or_else(|| format!("ldd names no libc.so.6:\n{output}"))
    }
}

/// The files in `ldd`'s output, each with its path in a root file system. That has no `ld.so.conf`, so all libraries go
/// beside the C library, even those of a compiler that is installed elsewhere.
fn linked_files(ldd: &str) -> Option<Vec<(PathBuf, PathBuf)>> {
    let mut files = BTreeSet::new();
    let libc = ldd.split_whitespace().find(|word| word.ends_with("/libc.so.6"))?;
    for line in ldd.lines() {
        let (file, place) = match line.split_whitespace().collect::<Vec<_>>()[..] {
            [name, "=>", file, _] => (file, Path::new(libc).with_file_name(name)),
            [loader, _] if loader.starts_with('/') => (loader, loader.into()),
            _ => continue,
        };
        files.insert((file.into(), place.strip_prefix("/").ok()?.to_owned()));
    }
    Some(files.into_iter().collect())
}

/// Rust's target for Linux on an architecture.
pub(super) fn triple(architecture: &str) -> String {
    format!("{architecture}-unknown-linux-gnu")
}

/// The newest minor version of glibc 2 that any of the files needs.
pub(super) fn newest_glibc(files: impl IntoIterator<Item = PathBuf>) -> Result<u32> {
    let versions = stdout_of(Command::new("readelf").arg("--version-info").args(files))?;
    let minor = |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
    let newest = versions.split("GLIBC_2.").skip(1).filter_map(minor).max();
    newest.ok_or_else(|| "readelf finds no version of glibc in the built files".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn library_from_another_directory_goes_beside_libc() {
        let ldd = "/build/strongroom:
            linux-vdso.so.1 (0x1)
            libgcc_s.so.1 => /opt/gcc/lib/libgcc_s.so.1 (0x2)
            libc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x3)
            /lib64/ld-linux-x86-64.so.2 (0x4)";
        let expected = [
            ("/lib/x86_64-linux-gnu/libc.so.6", "lib/x86_64-linux-gnu/libc.so.6"),
            ("/lib64/ld-linux-x86-64.so.2", "lib64/ld-linux-x86-64.so.2"),
            ("/opt/gcc/lib/libgcc_s.so.1", "lib/x86_64-linux-gnu/libgcc_s.so.1"),
        ];
        let expected = expected.map(|(file, place)| (file.into(), place.into()));
        assert_eq!(linked_files(ldd).unwrap(), expected);
    }
}
