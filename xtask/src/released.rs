//! The programs of earlier releases, for tests of mixed versions and for benchmarks. They are too large to commit.
//!
//! They come from the directory in `STRONGROOM_RELEASED`, or else from a build of the release's commit. Either way they
//! are kept in `target/released/VERSION`, which is the only place where tests and benchmarks look.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::build::{MODULE, PROVIDER, SOFTHSM2_MODULE};
use crate::run::{Result, at, clear, entries, make, root, run};
use crate::rust::Rust;

/// Tests name this command when they are skipped for lack of a release's programs.
pub(crate) const COMMAND: &str = "cargo xtask released";
/// The directory in `target` that keeps the programs.
pub(crate) const DIRECTORY: &str = "released";
/// Names a directory with `VERSION/bin.tar.xz`, an archive of a directory `bin`, or with that `VERSION/bin` itself.
/// A relative path starts at the repository's root.
const VARIABLE: &str = "STRONGROOM_RELEASED";

/// `cargo xtask released VERSION…`: prints the directory of each release's programs.
pub(crate) fn released(arguments: &[String]) -> Result {
    if arguments.is_empty() {
        return Err(format!("released takes one or more of {}", versions()?.join(", ")));
    }
    for version in arguments {
        println!("{}", programs(version)?.display());
    }
    Ok(())
}

/// The directory of a release's programs. They are built if they are neither kept nor provided.
pub(crate) fn programs(version: &str) -> Result<PathBuf> {
    let known = versions()?;
    if !known.iter().any(|it| it == version) {
        return Err(format!("{version} is not a release: name one of {}", known.join(", ")));
    }
    match provided(version)? {
        Some(source) => keep(&kept(), version, |work| copy_or_unpack(&source, work))
            .map_err(|e| format!("{e}. Correct {VARIABLE}, or unset it to build the programs")),
        None => keep(&kept(), version, |work| build(version, work)),
    }
}

/// Keeps the programs of each release that the variable provides. It builds none.
pub(crate) fn keep_provided() -> Result {
    for version in versions()? {
        if provided(&version)?.is_some() {
            programs(&version)?;
        }
    }
    Ok(())
}

/// The newest release.
pub(crate) fn last_version() -> Result<String> {
    versions()?.pop().ok_or_else(|| "tests/released has no release".to_owned())
}

/// The commit of a release.
pub(crate) fn commit(version: &str) -> Result<String> {
    let file = root().join("tests/released").join(version).join("commit");
    Ok(fs::read_to_string(&file).map_err(at(&file))?.trim().to_owned())
}

/// All releases, oldest first.
fn versions() -> Result<Vec<String>> {
    let directories = entries(&root().join("tests/released"))?;
    let releases = directories.iter().filter(|it| it.join("commit").is_file());
    let mut versions: Vec<String> =
        releases.filter_map(|it| Some(it.file_name()?.to_str()?.to_owned())).collect();
    versions.sort_by_key(|it| Vec::from_iter(it.split('.').map(|n| n.parse::<u32>().ok())));
    Ok(versions)
}

fn kept() -> PathBuf {
    root().join("target").join(DIRECTORY)
}

/// The release's archive or directory, if the variable provides one.
fn provided(version: &str) -> Result<Option<PathBuf>> {
    let Some(directory) = std::env::var_os(VARIABLE).filter(|it| !it.is_empty()) else {
        return Ok(None);
    };
    // Tests call this program from other directories.
    let directory = root().join(directory);
    let source = |version: &str| {
        let candidates = ["bin", "bin.tar.xz"].map(|name| directory.join(version).join(name));
        candidates.into_iter().find(|it| it.exists())
    };
    if versions()?.iter().all(|it| source(it).is_none()) {
        return Err(format!(
            "{VARIABLE} names {}, which has no VERSION/bin and no VERSION/bin.tar.xz: correct it, or unset it",
            directory.display()
        ));
    }
    Ok(source(version))
}

/// Returns `VERSION` in `kept`. If it is incomplete, `fill` puts a directory `bin` into an empty working directory, and
/// only a `bin` whose program runs and is complete gets the name.
fn keep(kept: &Path, version: &str, fill: impl FnOnce(&Path) -> Result) -> Result<PathBuf> {
    let programs = make(kept)?.join(version);
    let is_complete = || missing_file(&programs, version).is_none();
    if is_complete() {
        return Ok(programs);
    }
    let lock_path = kept.join(format!("{version}.lock"));
    let lock = File::create(&lock_path).map_err(at(&lock_path))?;
    lock.lock().map_err(at(&lock_path))?;
    // Another process may have filled it meanwhile.
    if !is_complete() {
        let work = kept.join(format!("{version}.partial"));
        clear(&work)?;
        fill(&make(&work)?)?;
        let bin = work.join("bin");
        check(&bin, version)?;
        // Under `test --system` another user runs them.
        run(Command::new("chmod").args(["-R", "u+w,go+rX"]).arg(&bin))?;
        clear(&programs)?;
        fs::rename(&bin, &programs).map_err(at(&programs))?;
        clear(&work)?;
    }
    Ok(programs)
}

/// Refuses programs of another version or for another processor, which would otherwise be kept.
fn check(bin: &Path, version: &str) -> Result {
    // The programs of 0.2.0 report 0.1.0.
    let reported = if version == "0.2.0" { "0.1.0" } else { version };
    let output = Command::new(bin.join("strongroom")).arg("--version").output();
    let output =
        output.map_or_else(|e| e.to_string(), |it| String::from_utf8_lossy(&it.stdout).into());
    let problem = match missing_file(bin, version) {
        Some(name) => format!("{name} is missing"),
        None if output.split_whitespace().nth(1) == Some(reported) => return Ok(()),
        None => format!("`strongroom --version` gives \"{}\"", output.trim()),
    };
    Err(format!("these are not the programs of {version}: {problem}"))
}

fn has_drop_in_module(version: &str) -> bool {
    !["0.1.0", "0.2.0"].contains(&version)
}

fn missing_file(bin: &Path, version: &str) -> Option<&'static str> {
    let drop_in = has_drop_in_module(version).then_some(SOFTHSM2_MODULE);
    ["strongroom", MODULE, PROVIDER]
        .into_iter()
        .chain(drop_in)
        .find(|name| !bin.join(name).is_file())
}

fn copy_or_unpack(source: &Path, work: &Path) -> Result {
    if source.is_dir() {
        run(Command::new("cp").arg("-RL").arg(source).arg(work))
    } else {
        run(Command::new("tar").arg("-C").arg(work).args(["--no-same-owner", "-xJf"]).arg(source))
    }
}

fn build(version: &str, work: &Path) -> Result {
    let commit = commit(version)?;
    eprintln!("Building {version} from its commit, which takes minutes, once.");
    let archive = work.join("sources.tar");
    run(Command::new("git").args(["archive", &commit, "-o"]).arg(&archive).current_dir(root()))
        .map_err(|e| {
            format!("{e}. A shallow clone lacks that commit: run `git fetch --unshallow`")
        })?;
    run(Command::new("tar").arg("-xf").arg(&archive).current_dir(work))?;
    // The releases up to 0.5.0 rely on a layout of `target` that cargo 1.100 no longer has.
    run(Rust::oldest()?
        .cargo(&["build", "--release", "--locked", "--target-dir", "target"])
        .env("CARGO_INCREMENTAL", "0")
        .current_dir(work))?;

    let bin = make(&work.join("bin"))?;
    let same = |name| (name, name);
    for (built, name) in [
        same("strongroom"),
        same(MODULE),
        same(SOFTHSM2_MODULE),
        ("libstrongroom_ossl.so", PROVIDER),
    ] {
        let built = work.join("target/release").join(built);
        if name != SOFTHSM2_MODULE || has_drop_in_module(version) {
            fs::copy(&built, bin.join(name)).map_err(at(&built))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::run::write;

    fn fill_with(version: &str) -> impl FnOnce(&Path) -> Result {
        move |work| {
            let bin = make(&work.join("bin"))?;
            for name in [MODULE, PROVIDER, SOFTHSM2_MODULE] {
                write(&bin.join(name), "")?;
            }
            write(&bin.join("strongroom"), &format!("#!/bin/sh\necho strongroom {version}\n"))?;
            fs::set_permissions(bin.join("strongroom"), fs::Permissions::from_mode(0o700))
                .map_err(at(&bin))
        }
    }

    #[test]
    fn only_complete_programs_of_the_right_version_are_kept() {
        let kept = std::env::temp_dir().join(format!("xtask-released-{}", std::process::id()));
        let interrupted = |work: &Path| fill_with("0.5.0")(work).and(Err("killed".to_owned()));
        assert_eq!(keep(&kept, "0.5.0", interrupted), Err("killed".to_owned()));
        let refusal = keep(&kept, "0.5.0", fill_with("0.4.0")).unwrap_err();
        assert!(refusal.contains("gives \"strongroom 0.4.0\""), "{refusal}");
        assert!(!kept.join("0.5.0").exists());

        let programs = keep(&kept, "0.5.0", fill_with("0.5.0")).unwrap();
        assert!(programs.join("strongroom").is_file());
        assert_eq!(keep(&kept, "0.5.0", |_| panic!("filled twice")), Ok(programs.clone()));

        for name in [MODULE, SOFTHSM2_MODULE] {
            fs::remove_file(programs.join(name)).unwrap();
            keep(&kept, "0.5.0", fill_with("0.5.0")).unwrap();
            assert!(programs.join(name).is_file());
        }
        clear(&kept).unwrap();
    }
}
