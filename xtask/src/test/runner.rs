//! Runs test programs in many processes at once: most tests wait for servers and clients of their own, and one after
//! another they would leave the cores idle. Each test runs exactly once.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use super::Scope;
use super::ordinary_user::OrdinaryUser;
use super::process::{self, TestResult};
use super::programs::Program;
use crate::debian::Environment;
use crate::run::{Result, stdout_of};

/// A process counts as hung and is killed after this many seconds.
const TIMEOUT_S: u32 = 900;
/// The same with the long forms.
const FULL_TIMEOUT_S: u32 = 4 * 3600;

/// How many processes run for each core: most tests wait for others for half of their time.
const PER_CORE: usize = 2;

/// The program of whole-system tests. Each of them has a process of its own, since a process has one PKCS#11
/// module with one configuration; but these modules' tests share one.
const SYSTEM: &str = "system";
const SHARED: [&str; 4] = ["asymmetric", "bad_input", "symmetric", "tools"];

/// Programs whose tests take long, and so have a process each too.
const APART: [&str; 2] = [SYSTEM, "seeds"];

/// The processes whose names begin like this take longest. They start first, or the cores would wait for them in the end.
const LONG: [&str; 13] = [
    "strongroom_crypto",
    "client",
    "cluster",
    "crypto",
    "untrusted",
    "system::manual",
    "system::old_kernels",
    "system::power_loss",
    "system::released",
    "system::slow_machines",
    "system::tools",
    "system::virtual_machines",
    "system::wycheproof",
];

/// The number of slowest tests in the summary.
const SLOWEST: usize = 15;

/// The settings of one run.
pub(super) struct TestRunner {
    scope: Scope,
    environment: Environment,
    logs: PathBuf,
    timeout_s: u32,
    /// Who runs the tests that need no root, if not this process's user.
    ordinary_user: Option<OrdinaryUser>,
}

/// The tests of one process.
struct Group<'a> {
    program: &'a Program,
    name: String,
    tests: Vec<String>,
    /// Whether they are marked for `--system`.
    needs_root: bool,
}

/// The results of all tests.
#[derive(Default)]
pub(super) struct Summary {
    /// By `program::test`.
    results: Vec<(String, TestResult)>,
    /// The seconds that each process took.
    durations: Vec<(f64, String)>,
}

impl TestRunner {
    pub(super) fn new(scope: Scope, environment: Environment, logs: PathBuf) -> Self {
        let timeout_s = if scope.full { FULL_TIMEOUT_S } else { TIMEOUT_S };
        Self { scope, environment, logs, timeout_s, ordinary_user: None }
    }

    /// Has this user run the tests that are not marked for `--system`.
    pub(super) fn with_user(self, ordinary_user: Option<OrdinaryUser>) -> Self {
        Self { ordinary_user, ..self }
    }

    /// Runs the tests for which `is_wanted(package, test)` holds.
    ///
    /// # Errors
    /// If a program can't list its tests.
    pub(super) fn run(
        &self,
        programs: &[Program],
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> Result<Summary> {
        let (mut summary, mut groups) = (Summary::default(), Vec::new());
        for program in programs {
            let package = program.folder.file_name().unwrap_or_default().to_string_lossy();
            let mut tests = list(program, &[])?;
            tests.retain(|test| is_wanted(&package, test));
            let mut root_tests = Vec::new();
            for (test, reason) in ignored(program)? {
                let Some(at) = tests.iter().position(|wanted| *wanted == test) else { continue };
                if !self.scope.covers(&reason) {
                    summary.add(program, &tests.remove(at), TestResult::Skipped(reason));
                } else if reason.contains("--system") {
                    root_tests.push(tests.remove(at));
                }
            }
            let mut own = Group::split(program, tests, false);
            own.extend(Group::split(program, root_tests, true));
            own.sort_by(|a, b| a.name.cmp(&b.name));
            groups.extend(own);
        }
        groups.sort_by_key(|group| !LONG.iter().any(|long| group.name.starts_with(long)));

        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let (waiting, summary) = (Mutex::new(VecDeque::from(groups)), Mutex::new(summary));
        let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
        std::thread::scope(|scope| {
            for _ in 0..cores * PER_CORE {
                scope.spawn(|| {
                    while let Some(group) = next() {
                        let (seconds, results) = self.run_group(&group);
                        let mut summary = summary.lock().unwrap_or_else(PoisonError::into_inner);
                        for (test, result) in group.tests.iter().zip(results) {
                            summary.add(group.program, test, result);
                        }
                        summary.durations.push((seconds, group.name));
                    }
                });
            }
        });
        Ok(summary.into_inner().unwrap_or_else(PoisonError::into_inner))
    }

    /// Runs one process. Prints one line, and the whole output on failure.
    fn run_group(&self, group: &Group) -> (f64, Vec<TestResult>) {
        // Two programs may have one name; their files differ by cargo's hash.
        let program = group.program.path.file_name().unwrap_or_default();
        let log = self.logs.join(program).join(group.name.replace("::", "."));
        let begin = Instant::now();
        let status = self.execute(group, &log);
        let seconds = begin.elapsed().as_secs_f64();
        let output = String::from_utf8_lossy(&fs::read(&log).unwrap_or_default()).into_owned();
        let results = match status {
            Ok(status) => process::results(&group.tests, &output, status),
            Err(e) => {
                vec![TestResult::Failed(format!("{}: {e}", log.display())); group.tests.len()]
            }
        };
        let results: Vec<_> = results.into_iter().map(|result| self.judge(result)).collect();
        let counts = Counts::of(results.iter());
        let output = if counts.failed == 0 { "" } else { &output };
        eprintln!("{output}{seconds:7.1} s  {}: {counts}", group.name);
        (seconds, results)
    }

    /// `--system` provides all that tests need, so there only a long form may skip itself.
    fn judge(&self, result: TestResult) -> TestResult {
        match result {
            TestResult::Skipped(reason) if self.scope.system && self.scope.covers(&reason) => {
                TestResult::Failed(format!("it was skipped under --system: {reason}"))
            }
            result => result,
        }
    }

    fn execute(&self, group: &Group, log: &Path) -> std::io::Result<ExitStatus> {
        fs::create_dir_all(log.parent().unwrap_or(log))?;
        let output = File::create(log)?;
        let mut timeout = match self.ordinary_user.as_ref().filter(|_| !group.needs_root) {
            Some(user) => user.command("timeout", &group.program.folder),
            None => Command::new("timeout"),
        };
        timeout
            .args(["--foreground", "--kill-after=10", &self.timeout_s.to_string()])
            .arg(&group.program.path)
            .args(["--test-threads", "1", "--show-output", "--include-ignored", "--exact"])
            .args(&group.tests)
            .current_dir(&group.program.folder)
            .envs(self.environment.iter().cloned())
            .env("CARGO_MANIFEST_DIR", &group.program.folder)
            .env("STRONGROOM_FULL", if self.scope.full { "1" } else { "0" })
            // Skips are found in the captured output.
            .env_remove("RUST_TEST_NOCAPTURE")
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .status()
    }
}

impl<'a> Group<'a> {
    /// Divides a program's tests among processes.
    fn split(program: &'a Program, tests: Vec<String>, needs_root: bool) -> Vec<Self> {
        let name = program.name();
        // A group's name is also its log's.
        let suffix = if needs_root { "::as_root" } else { "" };
        let mut groups = BTreeMap::<String, Vec<String>>::new();
        for test in tests {
            let module = test.split("::").next().unwrap_or_default();
            let group = match (APART.contains(&name.as_str()), SHARED.contains(&module)) {
                (false, _) => format!("{name}{suffix}"),
                (true, true) => format!("{name}::{module}{suffix}"),
                (true, false) => format!("{name}::{test}"),
            };
            groups.entry(group).or_default().push(test);
        }
        groups.into_iter().map(|(name, tests)| Self { program, name, tests, needs_root }).collect()
    }
}

impl Summary {
    fn add(&mut self, program: &Program, test: &str, result: TestResult) {
        self.results.push((format!("{}::{test}", program.name()), result));
    }

    /// Counts a failed check like a failed test.
    pub(super) fn add_failure(&mut self, check: &str, reason: String) {
        self.results.push((check.to_owned(), TestResult::Failed(reason)));
    }

    fn counts(&self) -> Counts {
        Counts::of(self.results.iter().map(|(_, result)| result))
    }

    pub(super) fn is_success(&self) -> bool {
        self.counts().failed == 0
    }

    pub(super) fn print_slowest(&self) {
        let mut durations: Vec<_> = self.durations.iter().collect();
        durations.sort_by(|a, b| b.0.total_cmp(&a.0));
        eprintln!("\nThe slowest:");
        for (seconds, name) in durations.into_iter().take(SLOWEST) {
            eprintln!("{seconds:7.1} s  {name}");
        }
    }

    /// Prints the skipped tests under their reasons, then the failed ones.
    pub(super) fn print_exceptions(&self) {
        let mut skipped = BTreeMap::<&str, Vec<&str>>::new();
        for (test, result) in &self.results {
            if let TestResult::Skipped(reason) = result {
                skipped.entry(reason).or_default().push(test);
            }
        }
        for (reason, tests) in skipped {
            eprintln!("\nSkipped, {reason}\n  {}", tests.join("\n  "));
        }
        eprintln!();
        for (test, result) in &self.results {
            if let TestResult::Failed(reason) = result {
                eprintln!("FAILED {test}: {reason}");
            }
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.counts().fmt(formatter)
    }
}

#[derive(Default)]
struct Counts {
    passed: usize,
    failed: usize,
    skipped: usize,
}

impl Counts {
    fn of<'a>(results: impl Iterator<Item = &'a TestResult>) -> Self {
        let mut counts = Self::default();
        for result in results {
            match result {
                TestResult::Passed => counts.passed += 1,
                TestResult::Failed(_) => counts.failed += 1,
                TestResult::Skipped(_) => counts.skipped += 1,
            }
        }
        counts
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} passed, {} failed, {} skipped",
            self.passed, self.failed, self.skipped
        )
    }
}

/// The names of a program's tests.
fn list(program: &Program, options: &[&str]) -> Result<Vec<String>> {
    let listed = stdout_of(program.command().args(["--list", "--format", "terse"]).args(options))?;
    Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

/// A program's `#[ignore]` tests, each with its reason.
fn ignored(program: &Program) -> Result<Vec<(String, String)>> {
    let tests = list(program, &["--ignored"])?;
    if tests.is_empty() {
        return Ok(Vec::new());
    }
    // A list has no reasons. Asked to run these tests, the program prints the reasons instead.
    let output = stdout_of(program.command().arg("--exact").args(&tests))?;
    let with_reason = |test: String| {
        let start = format!("test {test} ... ignored, ");
        let reason = output.lines().find_map(|line| line.strip_prefix(&start));
        let reason = reason.ok_or_else(|| format!("{test} is ignored without a reason"))?;
        Ok((test, reason.to_owned()))
    };
    tests.into_iter().map(with_reason).collect()
}

#[cfg(test)]
mod tests;
