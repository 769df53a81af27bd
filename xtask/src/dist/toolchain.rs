//! The pinned compilers of `cargo xtask dist --all`, which build for x86-64 and arm64 against an old C library.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::platform::{newest_glibc, triple};
use crate::build::{self, MODULE, PROVIDER, SOFTHSM2_MODULE};
use crate::java;
use crate::run::{Result, answers, at, clear, root, run, stdout_of, write};

/// The architectures that it builds for. It runs on the first.
pub(super) const ARCHITECTURES: [&str; 2] = ["x86_64", "aarch64"];

/// The program of the client's package, as cargo names it.
pub(super) const CLIENT_TOOLS: &str = "strongroom-cli";

/// RHEL 8 has glibc 2.28.
const GLIBC_MINOR: u32 = 28;

const PACKAGES: &str = include_str!("toolchain.txt");

/// The C library's files that our programs are linked with, and the last three, which it loads to resolve names.
const GLIBC_FILES: [&str; 9] = [
    "libc.so.6",
    "libdl.so.2",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
    "libutil.so.1",
    "libnss_dns.so.2",
    "libnss_files.so.2",
    "libresolv.so.2",
];

/// The version of its Rust. It is older than `rust-version`, and the product must compile with it.
pub(crate) fn rust_version() -> Result<&'static str> {
    let pinned = PACKAGES.lines().find_map(|line| line.strip_prefix("rust=")?.split('=').next());
    pinned.ok_or_else(|| "toolchain.txt names no Rust".into())
}

/// Rust, GCC and the C library, installed in `target/cross`.
#[derive(Clone)]
pub(super) struct Toolchain {
    prefix: PathBuf,
}

impl Toolchain {
    /// Downloads it, unless it is there.
    pub(super) fn fetch() -> Result<Self> {
        if std::env::consts::ARCH != ARCHITECTURES[0] {
            return Err(
                "the compilers of dist --all run on x86-64 only: leave out --all here".into()
            );
        }
        let this = Self { prefix: folder().join("toolchain") };
        // The installed files name their folder, so a moved one is installed again.
        let record = format!("{}\n{PACKAGES}", this.prefix.display());
        let record_file = this.prefix.join("installed");
        if fs::read_to_string(&record_file).is_ok_and(|installed| installed == record) {
            return Ok(this);
        }
        if !answers("micromamba", &["--version"]) {
            return Err("dist --all fetches its compilers with micromamba: install that".into());
        }
        clear(&this.prefix)?;
        run(Command::new("micromamba")
            .args(["create", "-qy", "--override-channels", "-c", "conda-forge", "--no-deps", "-p"])
            .arg(&this.prefix)
            .args(PACKAGES.lines().filter(|line| !line.starts_with('#')))
            .env("MAMBA_ROOT_PREFIX", folder().join("mamba")))?;
        ARCHITECTURES.into_iter().try_for_each(|architecture| this.remove_rpath(architecture))?;
        write(&record_file, &record)?;
        Ok(this)
    }

    /// conda-forge's GCC makes each program search the toolchain's folder for libraries, wherever it runs later.
    fn remove_rpath(&self, architecture: &str) -> Result {
        let specs = self.gcc_file(architecture, "specs")?;
        let text = fs::read_to_string(&specs).map_err(at(&specs))?;
        let option = format!("%{{!static:-rpath {}/lib}}", self.prefix.display());
        write(&specs, &text.replace(&option, ""))
    }

    /// Builds all programs and libraries, and returns their folder.
    pub(super) fn build(&self, architecture: &str) -> Result<PathBuf> {
        let mut cargo = Command::new(self.prefix.join("bin/cargo"));
        cargo.args(["build", "--release", "--locked", "--target", &triple(architecture)]);
        cargo.arg("--ignore-rust-version");
        cargo.args(build::CRATES.iter().chain(&[CLIENT_TOOLS]).flat_map(|name| ["-p", name]));
        cargo.arg("--target-dir").arg(folder()).current_dir(root());
        cargo.env("RUSTC", self.prefix.join("bin/rustc"));
        // Both each time, so that the two builds share their build scripts and macros.
        for architecture in ARCHITECTURES {
            let (target, gcc) =
                (triple(architecture).replace('-', "_"), self.tool(architecture, "gcc"));
            cargo.env(format!("CARGO_TARGET_{}_LINKER", target.to_uppercase()), &gcc);
            cargo.env(format!("CC_{target}"), gcc);
            cargo.env(format!("AR_{target}"), self.tool(architecture, "ar"));
        }
        run(&mut cargo)?;
        let release = folder().join(triple(architecture)).join("release");
        build::add_names(&release)?;
        let files = ["strongroom", CLIENT_TOOLS, MODULE, SOFTHSM2_MODULE, PROVIDER, java::LIBRARY];
        files.into_iter().try_for_each(|file| check_portable(release.join(file)))?;
        Ok(release)
    }

    /// One of GCC's or binutils' programs for an architecture.
    pub(super) fn tool(&self, architecture: &str, name: &str) -> PathBuf {
        self.prefix.join(format!("bin/{architecture}-conda-linux-gnu-{name}"))
    }

    /// The loader and the shared libraries, each with its path in a root file system.
    pub(super) fn system_libraries(&self, architecture: &str) -> Result<Vec<(PathBuf, PathBuf)>> {
        let sysroot = self.prefix.join(format!("{architecture}-conda-linux-gnu/sysroot"));
        let loader = match architecture {
            "aarch64" => "lib/ld-linux-aarch64.so.1",
            _ => "lib64/ld-linux-x86-64.so.2",
        };
        let paths = GLIBC_FILES.iter().map(|file| format!("lib64/{file}")).chain([loader.into()]);
        let mut files: Vec<_> = paths.map(|path| (sysroot.join(&path), path.into())).collect();
        files.push((self.gcc_file(architecture, "libgcc_s.so.1")?, "lib64/libgcc_s.so.1".into()));
        Ok(files)
    }

    fn gcc_file(&self, architecture: &str, name: &str) -> Result<PathBuf> {
        let mut gcc = Command::new(self.tool(architecture, "gcc"));
        stdout_of(gcc.arg(format!("-print-file-name={name}"))).map(PathBuf::from)
    }
}

fn folder() -> PathBuf {
    root().join("target/cross")
}

/// Fails if a file needs a newer C library than we promise, or searches a folder of this machine for libraries.
fn check_portable(file: PathBuf) -> Result {
    let dynamic = stdout_of(Command::new("readelf").arg("--dynamic").arg(&file))?;
    if let Some(line) =
        dynamic.lines().find(|it| it.contains("(RPATH)") || it.contains("(RUNPATH)"))
    {
        return Err(format!("{} has a search path for libraries: {line}", file.display()));
    }
    match newest_glibc([file.clone()])? {
        ..=GLIBC_MINOR => Ok(()),
        minor => Err(format!("{} needs glibc 2.{minor}, not 2.{GLIBC_MINOR}", file.display())),
    }
}
