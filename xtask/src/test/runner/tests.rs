//! The runner on a real test program, `xtask/fixtures/misbehaving.rs`.

use std::os::unix::fs::PermissionsExt as _;

use super::*;
use crate::run::{root, run};

const ORDINARY: Scope = Scope { extended: false, full: false, system: false };
const SYSTEM_ONLY: Scope = Scope { extended: true, full: false, system: true };

/// The compiled program, in a folder of its own.
struct Fixture(Program);

impl Fixture {
    fn new(name: &str) -> Self {
        let folder =
            root().join("target/tmp").join(format!("runner-{name}-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let path = folder.join("fixture-0");
        let source = root().join("xtask/fixtures/misbehaving.rs");
        run(Command::new("rustc").args(["--edition=2024", "--test", "-o"]).arg(&path).arg(source))
            .unwrap();
        Self(Program { path, folder })
    }

    fn runner(&self, scope: Scope) -> TestRunner {
        TestRunner::new(scope, Vec::new(), self.0.folder.join("logs"))
    }

    fn run_with(&self, runner: &TestRunner, tests: &[&str]) -> Summary {
        runner.run(std::slice::from_ref(&self.0), |_, test| tests.contains(&test)).unwrap()
    }

    fn run(&self, scope: Scope, tests: &[&str]) -> Summary {
        self.run_with(&self.runner(scope), tests)
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0.folder);
    }
}

fn result<'a>(summary: &'a Summary, test: &str) -> &'a TestResult {
    &summary.results.iter().find(|(name, _)| *name == format!("fixture::{test}")).unwrap().1
}

fn assert_failed(summary: &Summary, test: &str, expected: &str) {
    assert!(!summary.is_success());
    let result = result(summary, test);
    assert!(
        matches!(result, TestResult::Failed(reason) if reason.contains(expected)),
        "{result:?}"
    );
}

#[test]
fn a_test_that_fails_once_fails_the_run() {
    let fixture = Fixture::new("once");
    let first = fixture.run(ORDINARY, &["fails_once", "passes"]);
    assert_eq!(first.to_string(), "1 passed, 1 failed, 0 skipped");
    assert_failed(&first, "fails_once", "it failed");
    assert!(fixture.run(ORDINARY, &["fails_once"]).is_success(), "a retry would have passed");
}

#[test]
fn a_crash_or_a_hang_at_exit_fails_the_run() {
    let fixture = Fixture::new("exit");
    let crashed = fixture.run(ORDINARY, &["crashes_at_exit"]);
    assert_eq!(crashed.to_string(), "0 passed, 1 failed, 0 skipped");
    assert_failed(&crashed, "crashes_at_exit", "after its last test");
    let impatient = TestRunner { timeout: Duration::from_secs(2), ..fixture.runner(ORDINARY) };
    assert_failed(&fixture.run_with(&impatient, &["hangs_at_exit"]), "hangs_at_exit", "time limit");
}

#[test]
fn time_limit_failure_names_the_running_children() {
    let fixture = Fixture::new("children");
    let runner = TestRunner { timeout: Duration::from_secs(5), ..fixture.runner(ORDINARY) };
    let summary = fixture.run_with(&runner, &["waits_for_a_child"]);
    assert_failed(&summary, "waits_for_a_child", "in waits_for_a_child; its children were: sleep");
}

#[test]
fn a_program_that_exits_early_with_success_fails_the_run() {
    let summary = Fixture::new("early").run(ORDINARY, &["exits_early", "passes"]);
    assert_failed(&summary, "passes", "before its report, in exits_early");
}

#[test]
fn skips_are_counted_with_their_reasons() {
    let fixture = Fixture::new("skips");
    let tests = ["is_long", "needs_root", "passes", "skips_itself"];
    let summary = fixture.run(ORDINARY, &tests);
    assert_eq!(summary.to_string(), "1 passed, 0 failed, 3 skipped");
    assert!(summary.is_success());
    for (test, reason) in [
        ("is_long", "a long form: cargo xtask test --full"),
        ("needs_root", "needs root: cargo xtask test --system"),
        ("skips_itself", "no terminal"),
    ] {
        assert_eq!(*result(&summary, test), TestResult::Skipped(reason.to_owned()));
    }

    let summary = fixture.run(SYSTEM_ONLY, &tests);
    assert_eq!(summary.to_string(), "2 passed, 1 failed, 1 skipped");
    assert_failed(&summary, "skips_itself", "skipped under --system");
}

#[test]
#[ignore = "needs root to act as another user: cargo xtask test --system"]
fn only_marked_tests_run_as_root_even_in_a_closed_directory() {
    let fixture = Fixture::new("users");
    let (closed, folder) = (&fixture.0.folder, fixture.0.folder.join("clone"));
    let (release, releases) = (folder.join("target/release"), folder.join("target/released"));
    for directory in [&release, &releases] {
        fs::create_dir_all(directory).unwrap();
    }
    let program = Program { path: release.join("fixture-0"), folder };
    fs::copy(&fixture.0.path, &program.path).unwrap();
    fs::write(program.folder.join("source"), "").unwrap();
    fs::write(releases.join("program"), "").unwrap();
    let private = [closed, &program.folder, &program.folder.join("source"), &program.path];
    for path in private {
        fs::set_permissions(path, fs::Permissions::from_mode(0o700)).unwrap();
    }

    let user = OrdinaryUser::prepare(&program.folder, &["source".into()]).unwrap();
    let runner = fixture.runner(SYSTEM_ONLY).with_user(Some(user));
    let is_wanted = |_: &str, test: &str| ["is_an_ordinary_user", "is_root"].contains(&test);
    let summary = runner.run(std::slice::from_ref(&program), is_wanted).unwrap();
    assert_eq!(summary.to_string(), "2 passed, 0 failed, 0 skipped");
    assert!(program.folder.join("target/suites/download").exists());
    for path in &private[..3] {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    }
}

#[test]
fn unit_tests_have_debug_assertions_and_overflow_checks() {
    assert!(std::panic::catch_unwind(|| debug_assert!(std::hint::black_box(false))).is_err());
    assert!(std::panic::catch_unwind(|| std::hint::black_box(u8::MAX) + 1).is_err());
}
