//! `cargo xtask fuzz`: the targets of `fuzz/`, for longer than a test run can.

mod coverage;
mod release;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::{fs, thread};

use crate::build;
use crate::run::{Result, answers, at, cargo, clear, cores, entries, make, release, root, run};
use crate::rust::Rust;

/// The counters that guide libFuzzer on the stable toolchain, and those for the lines' coverage.
const INSTRUMENTATION: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares -Cinstrument-coverage -Ccodegen-units=1 -Cdebug-assertions";
const OPTIMISED: &str = "--config=profile.release.package.strongroom-fuzz.opt-level=3";
/// fatfs computes a sector from a reserved cluster's number, which wraps as shipped, and our reader is bounded. With this,
/// cargo turns the overflow checks of that crate off again.
const FATFS_AS_SHIPPED: &str = "--config=profile.release.package.fatfs.debug-assertions=true";
/// libFuzzer's own limit for one case is 20 minutes.
const CASE_TIMEOUT: &str = "-timeout=60";

/// `model`, `coverage`, `release`, or `[--seconds N] [--blind | --keep] [TARGET…]`.
///
/// Guided by coverage if a C++ compiler is there to build libFuzzer, else (or with `--blind`) by the same seeded
/// mutations as in the tests.
pub(crate) fn fuzz(arguments: &[String]) -> Result {
    // Coverage needs LLVM's tools of the compiler's own version, and conda-forge lags behind the newest Rust.
    let with_coverage = || LibFuzzer::build(Rust::oldest()?);
    match arguments {
        [word] if word == "model" => return model(),
        [word] if word == "coverage" => return coverage::check(&with_coverage()?),
        [word] if word == "release" => return release::run(&with_coverage()?),
        _ => {}
    }
    let (mut seconds, mut is_blind, mut keeps, mut names) = (60u32, false, false, Vec::new());
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--seconds" => {
                let number = words.next().and_then(|it| it.parse().ok());
                seconds = number.filter(|it| *it > 0).ok_or("--seconds wants a number above 0")?;
            }
            "--blind" => is_blind = true,
            "--keep" => keeps = true,
            _ => names.push(word.clone()),
        }
    }
    if is_blind || !answers("c++", &["--version"]) {
        if keeps {
            return Err(
                "--keep needs libFuzzer: install a C++ compiler, and leave out --blind".into()
            );
        }
        run(build_driver().arg(OPTIMISED))?;
        return run(driver().args(["--seconds", &seconds.to_string()]).args(names));
    }
    let fuzzer = LibFuzzer::build(Rust::Installed)?;
    fuzzer.for_each_target(&names, |name| {
        fuzzer.search(name, seconds)?;
        if keeps { fuzzer.keep_minimised(name) } else { Ok(()) }
    })
}

fn build_driver() -> Command {
    cargo(&["build", "--release", "--workspace", "--bin", "strongroom-fuzz"])
}

/// The program that knows the targets and their corpora.
fn driver() -> Command {
    let mut command = Command::new(release().join("strongroom-fuzz"));
    command.current_dir(root());
    command
}

/// The instrumented program, with each target's cases as files.
struct LibFuzzer {
    rust: Rust,
    program: PathBuf,
    /// Has `seeds/TARGET` and `minimised/TARGET`. Each run has its own, since the release check starts several at once.
    cases: PathBuf,
}

impl LibFuzzer {
    fn build(rust: Rust) -> Result<Self> {
        let (target_dir, triple) = (root().join("target/fuzz"), rust.property("host")?);
        run(&mut build_driver())?;
        // With --target the flags hold for the fuzz program alone, not for build scripts.
        run(rust
            .cargo(&["build", "--release", "-p", "strongroom-fuzz", "--features", "libfuzzer"])
            .args([OPTIMISED, FATFS_AS_SHIPPED])
            .args(["--bin", "strongroom-libfuzzer", "--target", &triple, "--target-dir"])
            .arg(&target_dir)
            .env("RUSTFLAGS", INSTRUMENTATION))?;
        let fuzzer = Self {
            rust,
            program: target_dir.join(triple).join("release/strongroom-libfuzzer"),
            cases: target_dir.join(format!("cases-{}", std::process::id())),
        };
        clear(&fuzzer.cases)?;
        run(driver().arg("--unpack").arg(&fuzzer.cases))?;
        Ok(fuzzer)
    }

    fn directory(&self, kind: &str, name: &str) -> PathBuf {
        self.cases.join(kind).join(name)
    }

    /// The cases that this and earlier runs have found.
    fn found(name: &str) -> Result<PathBuf> {
        make(&root().join("target/fuzz/found").join(name))
    }

    /// The cases that have failed in this and earlier runs.
    fn artifacts(name: &str) -> Result<PathBuf> {
        make(&root().join("fuzz/artifacts").join(name))
    }

    fn command(&self, name: &str) -> Result<Command> {
        let artifacts = Self::artifacts(name)?;
        let mut command = Command::new(&self.program);
        command.env("STRONGROOM_FUZZ_TARGET", name).env("LLVM_PROFILE_FILE", "/dev/null");
        command.args([CASE_TIMEOUT, &format!("-artifact_prefix={}/", artifacts.display())]);
        command.args(["-verbosity=0", "-print_funcs=0"]);
        Ok(command)
    }

    /// Works on the named targets, or else on all, one for each core. A failure does not stop the others.
    fn for_each_target(&self, names: &[String], work: impl Fn(&str) -> Result + Sync) -> Result {
        let all = file_names(&self.cases.join("seeds"))?;
        if let Some(name) = names.iter().find(|it| !all.contains(it)) {
            return Err(format!("there is no target {name}; there are {}", all.join(", ")));
        }
        let queue = Mutex::new(if names.is_empty() { &all[..] } else { names }.iter());
        let next = || queue.lock().ok()?.next();
        let failure = |name: &String| work(name).err().map(|it| format!("{name}: {it}"));
        let worker = || std::iter::from_fn(next).filter_map(failure).collect::<Vec<_>>();
        let failures: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = (0..cores()).map(|_| scope.spawn(worker)).collect();
            threads.into_iter().flat_map(|it| it.join().expect("a worker's result")).collect()
        });
        if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
    }

    /// Begins with the cases that have failed, so that a fault is not lost with an interrupted run.
    fn search(&self, name: &str, seconds: u32) -> Result {
        run(self
            .command(name)?
            .args([
                Self::found(name)?,
                Self::artifacts(name)?,
                self.directory("seeds", name),
                self.directory("minimised", name),
            ])
            .args([&format!("-max_total_time={seconds}"), "-print_final_stats=1"]))
    }

    /// Stores few cases that together reach all the edges which the seeds don't.
    fn keep_minimised(&self, name: &str) -> Result {
        let (seeds, merged) =
            (self.directory("seeds", name), make(&self.directory("merged", name))?);
        let seed_names = file_names(&seeds)?;
        for file in &seed_names {
            fs::copy(seeds.join(file), merged.join(file)).map_err(at(&merged))?;
        }
        run(self.command(name)?.args(["-set_cover_merge=1", "-use_counters=0"]).args([
            &merged,
            &self.directory("minimised", name),
            &Self::found(name)?,
        ]))?;
        for file in &seed_names {
            fs::remove_file(merged.join(file)).map_err(at(&merged))?;
        }
        run(driver().arg("--pack").arg(&merged).arg(name))
    }
}

impl Drop for LibFuzzer {
    fn drop(&mut self) {
        let _ = clear(&self.cases);
    }
}

/// A million random calls of the module, checked against the tests' reference model of it.
fn model() -> Result {
    build::all()?;
    let steps = std::env::var("STRONGROOM_MODEL_STEPS").unwrap_or_else(|_| "1000000".into());
    run(cargo(&[
        "test",
        "--release",
        "-p",
        "strongroom-tests",
        "-p",
        "strongroom",
        "--test",
        "system",
    ])
    .args(["--", "--nocapture", "model::"])
    .env("STRONGROOM_MODEL_STEPS", steps))
}

fn file_names(path: &Path) -> Result<Vec<String>> {
    let name = |entry: &PathBuf| Some(entry.file_name()?.to_string_lossy().into_owned());
    Ok(entries(path)?.iter().filter_map(name).collect())
}
