//! Runs test programs in many processes at once: most tests wait for servers and clients of their own, and one after
//! another they would leave the cores idle. Each test runs exactly once.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::Scope;
use super::ordinary_user::OrdinaryUser;
use super::process::{self, TestResult};
use super::programs::Program;
use super::summary::{Counts, Summary};
use super::times::CpuTicks;
use crate::debian::Environment;
use crate::progress::Progress;
use crate::released;
use crate::run::{Result, cores, is_verbose, stdout_of};
use crate::supervisor::{self, Outcome};

/// A process counts as hung and is killed after this time.
const TIMEOUT: Duration = Duration::from_secs(900);
/// The same with the long forms.
pub(crate) const FULL_TIMEOUT: Duration = Duration::from_secs(4 * 3600);

/// At most this many processes run for each core: most tests wait for others for about half of their time.
const PER_CORE_MAX: usize = 4;

/// Beyond one process for each core and one more, another starts only after the cores were this idle for a moment. More
/// processes than needed cost a fifth of the processor's speed, since they displace each other from its caches.
const IDLE_PERCENT_MIN: u64 = 10;
const IDLE_SAMPLE: Duration = Duration::from_millis(200);

/// The program of whole-system tests. Each of them has a process of its own, since a process has one PKCS#11
/// module with one configuration; but these modules' tests share one.
pub(crate) const SYSTEM: &str = "system";
const SHARED: [&str; 4] = ["asymmetric", "bad_input", "symmetric", "tools"];

/// Programs whose tests take long, and so have a process each too.
const APART: [&str; 2] = [SYSTEM, "seeds"];

/// The processes whose names begin like this take longest. They start first, or the cores would wait for them in the end.
const LONG: [&str; 12] = [
    "client",
    "cluster",
    "system::control::hsms_on_other_machines",
    "system::jce",
    "system::kms",
    "system::manual",
    "system::packages",
    "system::servers",
    "system::slow_machines",
    "system::token_suites",
    "system::tools",
    "system::virtual_machines",
];

/// The settings of one run.
pub(crate) struct TestRunner {
    scope: Scope,
    environment: Environment,
    logs: PathBuf,
    timeout: Duration,
    /// The highest number of processes at once.
    jobs: usize,
    /// When the run ends, whether all tests have a result or not.
    deadline: Option<Instant>,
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

/// What one process did.
struct GroupResult {
    /// In the order of the group's tests.
    results: Vec<TestResult>,
    cpu_seconds: f64,
    /// The lines to print about it.
    report: String,
}

impl TestRunner {
    pub(crate) fn new(scope: Scope, environment: Environment, logs: PathBuf) -> Self {
        let timeout = if scope.full { FULL_TIMEOUT } else { TIMEOUT };
        let jobs = cores() * PER_CORE_MAX;
        Self { scope, environment, logs, timeout, jobs, deadline: None, ordinary_user: None }
    }

    /// Has this user run the tests that are not marked for `--system`.
    pub(super) fn with_user(self, ordinary_user: Option<OrdinaryUser>) -> Self {
        Self { ordinary_user, ..self }
    }

    /// Runs one process at a time, without reports of progress, and none beyond the deadline.
    pub(crate) fn in_sequence_until(self, deadline: Option<Instant>) -> Self {
        Self { jobs: 1, deadline, ..self }
    }

    /// Runs the tests for which `is_wanted(package, test)` holds.
    ///
    /// # Errors
    /// If a program can't list its tests.
    pub(crate) fn run<'a>(
        &self,
        programs: impl IntoIterator<Item = &'a Program>,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> Result<Summary> {
        let (mut summary, mut groups) = (Summary::default(), Vec::new());
        for program in programs {
            groups.extend(self.groups(program, &is_wanted, &mut summary)?);
        }
        groups.sort_by_key(|group| !LONG.iter().any(|long| group.name.starts_with(long)));

        let total = summary.results.len() + groups.iter().map(|it| it.tests.len()).sum::<usize>();
        let (mut waiting, mut running) = (VecDeque::from(groups), 0);
        let (sender, finished) = mpsc::channel();
        let mut progress = Progress::begin();
        std::thread::scope(|scope| {
            let mut is_idle = false;
            while running > 0 || !waiting.is_empty() {
                let may_start =
                    running < self.jobs && (running <= cores() || std::mem::take(&mut is_idle));
                if let Some(group) = waiting.pop_front_if(|_| may_start) {
                    let sender = sender.clone();
                    scope.spawn(move || sender.send((self.run_group(&group), group)));
                    running += 1;
                    continue;
                }
                let sample = CpuTicks::now();
                let Ok((result, group)) = finished.recv_timeout(IDLE_SAMPLE) else {
                    is_idle = sample.idle_percent_since() >= IDLE_PERCENT_MIN;
                    continue;
                };
                running -= 1;
                let Some(GroupResult { results, cpu_seconds, report }) = result else {
                    summary.is_interrupted = true;
                    continue;
                };
                let names = group.tests.iter().map(|test| group.program.qualified(test));
                summary.results.extend(names.zip(results));
                summary.costs.push((cpu_seconds, group.name));
                progress.erase();
                eprint!("{report}");
                if self.jobs > 1 {
                    progress.update(format_args!("{} of {total} tests", summary.results.len()));
                }
            }
        });
        Ok(summary)
    }

    /// Divides a program's wanted tests among processes, and adds those outside the scope to `summary`.
    fn groups<'a>(
        &self,
        program: &'a Program,
        is_wanted: impl Fn(&str, &str) -> bool,
        summary: &mut Summary,
    ) -> Result<Vec<Group<'a>>> {
        let (mut tests, package) = (list(program, &[])?, program.package());
        tests.retain(|test| is_wanted(&package, test));
        let mut root_tests = Vec::new();
        for (test, reason) in ignored(program)? {
            let Some(at) = tests.iter().position(|wanted| *wanted == test) else { continue };
            if !self.scope.covers(&reason) {
                let name = program.qualified(&tests.remove(at));
                summary.results.push((name, TestResult::Skipped(reason)));
            } else if reason.contains("--system") {
                root_tests.push(tests.remove(at));
            }
        }
        let mut groups = Group::split(program, tests, false);
        groups.extend(Group::split(program, root_tests, true));
        groups.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(groups)
    }

    /// Runs one process. `None` if the deadline came first.
    fn run_group(&self, group: &Group) -> Option<GroupResult> {
        let remaining = self.deadline.map(|it| it.saturating_duration_since(Instant::now()));
        let timeout = remaining.map_or(self.timeout, |remaining| remaining.min(self.timeout));
        if timeout.is_zero() {
            return None;
        }
        // Two programs may have one name; their files differ by cargo's hash.
        let program = group.program.path.file_name().unwrap_or_default();
        let log = self.logs.join(program).join(group.name.replace("::", "."));
        let Outcome { status, seconds, cpu_seconds } = match self.execute(group, timeout, &log) {
            Ok(outcome) => outcome,
            Err(e) => {
                let failure = TestResult::Failed(format!("{e}: see {}", log.display()));
                let results = vec![failure; group.tests.len()];
                return Some(GroupResult { results, cpu_seconds: 0.0, report: String::new() });
            }
        };
        if status.is_none() && timeout < self.timeout {
            return None;
        }
        let output = String::from_utf8_lossy(&fs::read(&log).unwrap_or_default()).into_owned();
        let results = process::results(&group.tests, &output, status);
        let results: Vec<_> = results.into_iter().map(|result| self.judge(result)).collect();
        let counts = Counts::of(results.iter());
        let line = format!(
            "{seconds:7.1} s {cpu_seconds:7.1} s CPU  {}: {counts}
",
            group.name
        );
        let report = match (counts.failed, is_verbose()) {
            (0, false) => String::new(),
            (0, true) => line,
            _ => format!(
                "
{line}{}
Its log: {}

",
                process::failures(&output),
                log.display()
            ),
        };
        Some(GroupResult { results, cpu_seconds, report })
    }

    /// `--system` provides all that tests need but the programs of releases. So there only a long form or a test of
    /// mixed versions may skip itself.
    fn judge(&self, result: TestResult) -> TestResult {
        match result {
            TestResult::Skipped(ref reason) if reason.contains(released::COMMAND) => result,
            TestResult::Skipped(reason) if self.scope.system && self.scope.covers(&reason) => {
                TestResult::Failed(format!("it was skipped under --system: {reason}"))
            }
            result => result,
        }
    }

    fn execute(&self, group: &Group, timeout: Duration, log: &Path) -> std::io::Result<Outcome> {
        fs::create_dir_all(log.parent().unwrap_or(log))?;
        let Program { path, folder } = group.program;
        let mut command = match self.ordinary_user.as_ref().filter(|_| !group.needs_root) {
            Some(user) => user.command(path, folder),
            None => Command::new(path),
        };
        command
            .args(["--test-threads", "1", "--show-output", "--include-ignored", "--exact"])
            .args(&group.tests)
            .current_dir(folder)
            .envs(self.environment.iter().cloned())
            .env("CARGO_MANIFEST_DIR", folder)
            .env("STRONGROOM_EXTENDED", if self.scope.extended { "1" } else { "0" })
            .env("STRONGROOM_FULL", if self.scope.full { "1" } else { "0" })
            // Skips are found in the captured output.
            .env_remove("RUST_TEST_NOCAPTURE");
        supervisor::run(&command, timeout, File::create(log)?)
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

/// The names of a program's tests.
pub(crate) fn list(program: &Program, options: &[&str]) -> Result<Vec<String>> {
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
