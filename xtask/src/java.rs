//! `strongroom-jce.jar`: the JCE provider's classes, with its native half inside.
//!
//! `javac` and `jar` are enough, and fetch nothing; `clients/java/pom.xml` says the same to Maven.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use crate::run::{Result, answers, files_below, root, run};
use crate::toolchains::JDK_VERSION;

/// The provider's file.
pub(crate) const JAR: &str = "strongroom-jce.jar";
/// Its native half.
pub(crate) const LIBRARY: &str = "libstrongroom_jce.so";
/// The oldest Java that it runs on, as in every release: applications choose their JVM.
const RELEASE: &str = "17";
/// The time of every entry, so that two builds give the same bytes.
const DATE: &str = "2000-01-01T00:00:00Z";

/// Builds the jar around the native library in `release`, if a JDK is there.
pub(crate) fn jar(release: &Path) -> Result {
    jar_with(release, &[(std::env::consts::ARCH, release.to_owned())])
}

/// Builds it in `release`, with the native library from each architecture's folder.
pub(crate) fn jar_with(release: &Path, builds: &[(&str, PathBuf)]) -> Result {
    if !answers("javac", &["--release", &JDK_VERSION.to_string(), "-version"]) {
        eprintln!("xtask: no JDK {JDK_VERSION} or later on the PATH, so {JAR} was NOT built");
        return Ok(());
    }
    let main = root().join("clients/java/src/main");
    let files = files_below(&main)?;
    let place = release.join(JAR);
    let libraries = builds.iter().map(|(_, folder)| changed(&folder.join(LIBRARY)));
    let newest = files.iter().map(|file| changed(file)).chain(libraries).max();
    if changed(&place) > newest.unwrap_or(SystemTime::UNIX_EPOCH) {
        return Ok(());
    }

    let folder = release.with_file_name("java");
    let (classes, native) = (folder.join("classes"), folder.join("native"));
    for old in [&classes, &native] {
        let _ = fs::remove_dir_all(old);
    }
    let fault = |e: std::io::Error| format!("{}: {e}", folder.display());
    fs::create_dir_all(&classes).map_err(fault)?;
    for (architecture, built) in builds {
        let carried = native.join(format!("strongroom/jce/linux-{architecture}"));
        fs::create_dir_all(&carried).map_err(fault)?;
        fs::copy(built.join(LIBRARY), carried.join(LIBRARY)).map_err(fault)?;
    }

    let sources = files.iter().filter(|file| file.extension() == Some(OsStr::new("java")));
    run(Command::new("javac")
        // Otherwise the JVM generates code for each shape of `a + b` at each start.
        .arg("-XDstringConcat=inline")
        // Declarations of the KEM API, which javac lacks for this release. They stay out of the jar.
        .args(["-implicit:none", "--patch-module"])
        .arg(format!("java.base={}", main.with_file_name("compile-only").display()))
        .args(["--release", RELEASE, "-encoding", "UTF-8", "-Xlint:all", "-Werror", "-d"])
        .arg(&classes)
        .args(sources))?;
    let fresh = folder.join(JAR);
    run(archiver(release, &fresh, &[]).arg("-C").arg(&native).arg("."))?;
    fs::rename(&fresh, &place).map_err(|e| format!("{}: {e}", place.display()))
}

/// Packs the built classes for a quick start: uncompressed, and without the native half.
pub(crate) fn bare_jar(release: &Path, file: &Path) -> Result {
    run(&mut archiver(release, file, &["--no-compress"]))
}

fn archiver(release: &Path, file: &Path, options: &[&str]) -> Command {
    let java = root().join("clients/java");
    let mut jar = Command::new("jar");
    jar.args(["--create", "--date", DATE]).args(options).arg("--file").arg(file);
    jar.arg("--manifest").arg(java.join("manifest"));
    for folder in [release.with_file_name("java").join("classes"), java.join("src/main/resources")]
    {
        jar.arg("-C").arg(folder).arg(".");
    }
    jar
}

fn changed(file: &Path) -> SystemTime {
    fs::metadata(file).and_then(|file| file.modified()).unwrap_or(SystemTime::UNIX_EPOCH)
}
