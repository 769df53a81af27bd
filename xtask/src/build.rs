//! Builds the product into `target/release`.

use std::collections::HashSet;
use std::fs;
use std::io::IsTerminal as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::progress::Progress;
use crate::run::{
    Result, answers, at, cargo, clear, is_verbose, make, member, messages, release, root, run,
    stdout_of,
};
use crate::{debian, java, toolchains};

/// The binary's other names.
pub(crate) const LINKS: [&str; 9] = [
    "cloudhsm-cli",
    "cloudhsm_mgmt_util",
    "key_mgmt_util",
    "configure",
    "configure-cli",
    "configure-pkcs11",
    "configure-jce",
    "configure-dyn",
    "configure-openssl-provider",
];

/// The PKCS#11 module's file.
pub(crate) const MODULE: &str = "libstrongroom_pkcs11.so";
/// The same module in personality `softhsm2`.
pub(crate) const SOFTHSM2_MODULE: &str = "libstrongroom_softhsm2.so";
/// A link that would hide SoftHSM2's own tool, and so has a directory of its own beside the modules.
pub(crate) const SOFTHSM2_UTIL: &str = "softhsm2/softhsm2-util";
/// The OpenSSL provider's file: OpenSSL looks for a provider by its bare name.
pub(crate) const PROVIDER: &str = "cloudhsm.so";

/// The crates that give the program and the libraries.
pub(crate) const CRATES: [&str; 5] =
    ["strongroom", "strongroom-ossl", "strongroom-pkcs11", "strongroom-softhsm2", "strongroom-jce"];

/// `cargo xtask build [--fips | --windows]`.
pub(crate) fn build(arguments: &[String]) -> Result {
    match arguments {
        [] => all(),
        [option] if option == "--fips" => fips(),
        [option] if option == "--windows" => {
            debian::require(debian::FOR_WINDOWS).and_then(|()| windows())
        }
        _ => Err(format!("build takes --fips or --windows, and not {}", arguments.join(" "))),
    }
}

/// Builds a region's programs, and the Java provider.
pub(crate) fn all() -> Result {
    programs()?;
    java_provider()
}

/// Builds the Java provider's library and its jar.
pub(crate) fn java_provider() -> Result {
    run(&mut with_java())?;
    java::jar(&release())
}

/// Builds the same on the validated module, in a folder of its own.
fn fips() -> Result {
    let tools =
        [("go", "version"), ("cmake", "--version"), ("c++", "--version"), ("perl", "--version")];
    if let Some((tool, _)) = tools.iter().find(|(tool, question)| !answers(tool, &[question])) {
        return Err(format!("the FIPS module's build needs {tool} on the PATH"));
    }
    let (compiler, target) = (toolchains::fips_compiler()?, root().join("target/fips"));
    // With another compiler, CMake drops its cache and the module's options with it, and then fails.
    let record = target.join("compiler");
    if !fs::read(&record).is_ok_and(|last| last == compiler.as_encoded_bytes()) {
        clear(&target)?;
        make(&target)?;
        fs::write(&record, compiler.as_encoded_bytes()).map_err(at(&record))?;
    }
    run(with_java().env(toolchains::FIPS_COMPILER, compiler).args([
        "--locked",
        "--features",
        "strongroom/fips",
        "--target-dir",
        "target/fips",
    ]))?;
    let folder = target.join("release");
    add_names(&folder)?;
    java::jar(&folder)?;
    eprintln!("The FIPS build is in {}. SECURITY.md says what is validated.", folder.display());
    Ok(())
}

/// Cargo's build of the Java provider's library. With the others beside it, dependencies get the same features.
fn with_java() -> Command {
    let mut build = cargo(&["build", "--release"]);
    build.args(CRATES.into_iter().flat_map(|package| ["-p", package]));
    build
}

/// Builds the binary, the client libraries and the links.
pub(crate) fn programs() -> Result {
    product()?;
    add_names(&release())
}

/// Gives the built files the names that users know.
pub(crate) fn add_names(folder: &Path) -> Result {
    place(folder, "libstrongroom_ossl.so", PROVIDER)?;
    LINKS.into_iter().try_for_each(|name| link("strongroom", &folder.join(name)))?;
    link("../strongroom", &folder.join(SOFTHSM2_UTIL))
}

/// Makes `path` a link to `target`, and its directory.
pub(crate) fn link(target: &str, path: &Path) -> Result {
    if fs::read_link(path).is_ok_and(|to| to.as_os_str() == target) {
        return Ok(());
    }
    let replace = || {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        match fs::remove_file(path) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(e),
            _ => symlink(target, path),
        }
    };
    replace().map_err(|e| format!("{}: {e}", path.display()))
}

/// Builds the workspace's default members: the shipped product. On a terminal cargo shows the progress.
fn product() -> Result {
    let mut build = cargo(&["build", "--release"]);
    if is_verbose() && std::io::stderr().is_terminal() {
        return run(&mut build);
    }
    let packages = packages()?.len();
    eprintln!("Building {packages} packages, which takes minutes the first time.");
    let (mut built, mut progress) = (HashSet::new(), Progress::begin());
    messages(build.arg("--quiet"), |message| {
        built.extend(member(message, "package_id").map(str::to_owned));
        progress.update(format_args!("{} of {packages} packages", built.len()));
    })
}

/// The names and versions of all packages that the product is built from.
pub(crate) fn packages() -> Result<HashSet<String>> {
    let listed = stdout_of(&mut cargo(&["tree", "--edges", "normal,build", "--prefix", "none"]))?;
    // After those two comes a path, or a mark for a repeated package.
    let package = |line: &str| {
        let (name, rest) = line.split_once(" v")?;
        Some(format!("{name}@{}", rest.split(' ').next()?))
    };
    Ok(listed.lines().filter_map(package).collect())
}

/// The files for Windows: the key storage provider and its tools.
pub(crate) const FOR_WINDOWS: [&str; 4] =
    ["strongroom_ksp.dll", "ksp_config.exe", "configure-ksp.exe", "set_cloudhsm_credentials.exe"];

/// Rust's target for Windows.
pub(crate) const WINDOWS: &str = "x86_64-pc-windows-gnu";

/// The Windows build's output folder.
pub(crate) fn windows_release() -> PathBuf {
    root().join("target/windows").join(WINDOWS).join("release")
}

/// Builds the files for Windows. Only `rustup` ships the standard library for Windows, so Debian's compiler builds it
/// from source.
pub(crate) fn windows() -> Result {
    run(cargo(&["build", "--release", "-p", "strongroom-ksp", "--features", "tools"])
        .args(["-Zbuild-std=std,panic_unwind", "--target", WINDOWS])
        // Debian's compiler is older than `rust-version`.
        .args(["--ignore-rust-version", "--target-dir", "target/windows"])
        .env("RUSTC", "/usr/bin/rustc")
        .env("RUSTC_BOOTSTRAP", "1"))
}

/// Puts a library beside the binary under its users' name, by rename so that a running program keeps its own copy.
fn place(folder: &Path, built: &str, name: &str) -> Result {
    let built = folder.join(built);
    let place = folder.join(name);
    let fresh = folder.join(format!("{name}.new"));
    fs::copy(&built, &fresh)
        .and_then(|_| fs::rename(&fresh, &place))
        .map_err(|e| format!("{} to {}: {e}", built.display(), place.display()))
}
