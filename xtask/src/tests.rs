//! Running the test programs that cargo builds, in many processes at once: most tests wait for servers and clients
//! of their own, and one after another they would leave the cores idle.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use crate::build;
use crate::run::{Result, cargo, member, messages, root};
use crate::wanted::Wanted;

/// A process counts as hung and is killed after this many seconds. The long forms have no such limit.
const LIMIT_S: &str = "900";

/// How many processes run for each core: most tests wait for others for half of their time.
const PER_CORE: usize = 2;

/// The program of whole-system tests. Each of them has a process of its own, since a process has one PKCS#11
/// module with one configuration; but these modules' tests share one.
const SYSTEM: &str = "system";
const SHARED: [&str; 4] = ["asymmetric", "bad_input", "symmetric", "tools"];

/// Programs whose tests take long, and so have a process each too.
const APART: [&str; 2] = [SYSTEM, "seeds"];

/// The longest tests begin first, or the cores would wait for them in the end.
const LONG: [&str; 1] = ["strongroom_crypto"];

/// The number of slowest tests in the summary.
const SLOWEST: usize = 15;

/// One of cargo's test programs.
#[derive(Clone)]
struct Program {
    path: PathBuf,
    /// Its package's folder, where cargo would run it.
    folder: PathBuf,
}

/// The tests of one process.
#[derive(Clone)]
struct Group {
    program: Program,
    name: String,
    tests: Vec<String>,
}

/// One process's result.
struct Outcome {
    passed: usize,
    failed: Vec<String>,
    seconds: f64,
}

/// The result of all tests.
pub(crate) struct Summary {
    pub(crate) passed: usize,
    /// Tests that failed twice.
    pub(crate) failed: BTreeSet<String>,
    /// Tests that failed once and then passed alone. Investigate them: users' machines are busy too.
    pub(crate) unsteady: BTreeSet<String>,
    /// The longest first.
    pub(crate) slowest: Vec<(f64, String)>,
}

/// Builds the test programs and finds the selected tests.
///
/// # Errors
/// If something does not build.
pub(crate) fn build(wanted: &Wanted, full: bool) -> Result<Tests> {
    let (mut programs, mut again) = (Vec::new(), BTreeSet::new());
    let product = if wanted.product { build::packages()? } else { HashSet::new() };
    let mut build = cargo(&["test", "--release", "--no-run"]);
    if std::env::var_os("RUSTC_WRAPPER").is_none() {
        build.env("RUSTC_WRAPPER", root().join("xtask/rustc-for-tests"));
    }
    messages(build.args(wanted.selection()), |message| {
        programs.extend(program(message));
        again.extend(library_built(message).filter(|library| product.contains(library)));
    })?;
    if !again.is_empty() {
        let again: Vec<String> = again.into_iter().collect();
        return Err(format!(
            "the tests want other features than the product of one of these, so that they were all built twice: {}; \
             `cargo tree -e features -i NAME` says who wants what, and a line in crates/strongroom/Cargo.toml makes \
             them equal",
            again.join(", ")
        ));
    }
    let mut groups = Vec::new();
    for program in programs {
        groups.extend(program.groups(wanted, full)?);
    }
    groups.sort_by_key(|group| !LONG.iter().any(|long| group.name.starts_with(long)));
    Ok(Tests { groups })
}

/// Tests that are built.
pub(crate) struct Tests {
    groups: Vec<Group>,
}

impl Tests {
    /// Runs them all. A failed test runs once more, alone.
    pub(crate) fn run(self, full: bool) -> Summary {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let waiting = Mutex::new(VecDeque::from(self.groups));
        let done = Mutex::new(Vec::new());
        let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
        std::thread::scope(|scope| {
            for _ in 0..cores * PER_CORE {
                scope.spawn(|| {
                    while let Some(group) = next() {
                        let outcome = group.run(full);
                        done.lock().unwrap_or_else(PoisonError::into_inner).push((group, outcome));
                    }
                });
            }
        });

        let mut summary = Summary {
            passed: 0,
            failed: BTreeSet::new(),
            unsteady: BTreeSet::new(),
            slowest: Vec::new(),
        };
        for (group, outcome) in done.into_inner().unwrap_or_else(PoisonError::into_inner) {
            summary.passed += outcome.passed;
            summary.slowest.push((outcome.seconds, group.name.clone()));
            for test in outcome.failed {
                let name = format!("{}::{test}", group.program.name());
                eprintln!("{name} once more, by itself");
                let again = Group { tests: vec![test], name: name.clone(), ..group.clone() };
                if again.run(full).failed.is_empty() {
                    summary.passed += 1;
                    summary.unsteady.insert(name);
                } else {
                    summary.failed.insert(name);
                }
            }
        }
        summary.slowest.sort_by(|a, b| b.0.total_cmp(&a.0));
        summary.slowest.truncate(SLOWEST);
        summary
    }
}

impl Program {
    fn name(&self) -> String {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        // Drop cargo's hash suffix.
        name.rsplit_once('-').map_or(name.as_ref(), |(name, _)| name).to_owned()
    }

    /// Its selected tests, grouped by process.
    fn groups(&self, wanted: &Wanted, full: bool) -> Result<Vec<Group>> {
        let list = |more: &[&str]| {
            let mut list = Command::new(&self.path);
            list.args(["--list", "--format", "terse"]).args(more).current_dir(&self.folder);
            crate::run::said(&mut list)
        };
        let listed = list(&[])?;
        // The tests marked as long forms.
        let left_out = if full { String::new() } else { list(&["--ignored"])? };
        let left_out: HashSet<&str> = left_out.lines().collect();
        let program = self.name();
        let package = self.folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut groups: Vec<Group> = Vec::new();
        for test in listed
            .lines()
            .filter(|line| !left_out.contains(line))
            .filter_map(|line| line.strip_suffix(": test"))
        {
            if !wanted.has(&package, test) {
                continue;
            }
            let module = test.split("::").next().unwrap_or_default();
            let name = match (APART.contains(&program.as_str()), SHARED.contains(&module)) {
                (false, _) => program.clone(),
                (true, true) => format!("{program}::{module}"),
                (true, false) => format!("{program}::{test}"),
            };
            match groups.iter_mut().find(|group| group.name == name) {
                Some(group) => group.tests.push(test.to_owned()),
                None => {
                    let tests = vec![test.to_owned()];
                    groups.push(Group { program: self.clone(), name, tests });
                }
            }
        }
        Ok(groups)
    }
}

impl Group {
    /// Runs the group. Prints one line, or the whole output on failure.
    fn run(&self, full: bool) -> Outcome {
        let begin = Instant::now();
        // Two programs may have one name; their files differ by cargo's hash.
        let program = self.program.path.file_name().unwrap_or_default();
        let log = root().join("target/test-logs").join(program).join(self.name.replace("::", "."));
        let ended = self.run_into(&log, full);
        let seconds = begin.elapsed().as_secs_f64();
        let said = std::fs::read(&log).unwrap_or_default();
        let said = String::from_utf8_lossy(&said);
        let results =
            said.lines().filter_map(|line| line.strip_prefix("test ")?.rsplit_once(" ... "));
        // With --nocapture a test's output may come before its result; one without any has failed.
        let ok: BTreeSet<&str> =
            results.filter(|(_, said)| *said == "ok").map(|(test, _)| test).collect();
        let all = matches!(ended, Ok(true));
        let failed: Vec<String> =
            self.tests.iter().filter(|test| !all && !ok.contains(test.as_str())).cloned().collect();
        let passed = self.tests.len() - failed.len();
        if failed.is_empty() {
            eprintln!("{seconds:7.1} s  {}: {passed} passed", self.name);
        } else {
            let why = ended.err().unwrap_or_default();
            eprintln!("{said}\n{seconds:7.1} s  {}: {} failed {why}", self.name, failed.len());
        }
        Outcome { passed, failed, seconds }
    }

    fn run_into(&self, log: &Path, full: bool) -> Result<bool> {
        let failed = |e: std::io::Error| format!("{}: {e}", log.display());
        std::fs::create_dir_all(log.parent().unwrap_or(log)).map_err(failed)?;
        let output = File::create(log).map_err(failed)?;
        let errors = output.try_clone().map_err(failed)?;
        let status = Command::new("timeout")
            .args(["--foreground", if full { "0" } else { LIMIT_S }])
            .arg(&self.program.path)
            .args(["--test-threads", "1", "--include-ignored", "--exact"])
            .args(&self.tests)
            .current_dir(&self.program.folder)
            .env("CARGO_MANIFEST_DIR", &self.program.folder)
            .env("STRONGROOM_FULL", if full { "1" } else { "0" })
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(errors)
            .status()
            .map_err(failed)?;
        Ok(status.success())
    }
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
