//! Derives each test's result from the output and the exit status of the process that ran it.

use std::collections::BTreeSet;
use std::process::ExitStatus;

/// A test that can't run prints a line with this prefix and its reason, then returns.
const SKIPPED: &str = "SKIPPED: ";

/// `timeout` exits with this code when it has ended its command.
const TIMED_OUT: i32 = 124;

/// One test's result, with the reason if it did not pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TestResult {
    Passed,
    Failed(String),
    Skipped(String),
}

/// The results of `tests`, which a test program ran in this order with `--show-output`.
pub(super) fn results(tests: &[String], output: &str, status: ExitStatus) -> Vec<TestResult> {
    let ending = match status.code() {
        Some(TIMED_OUT) => "was killed at the time limit".to_owned(),
        _ => format!("ended with {status}"),
    };
    let has_report = output.lines().any(|line| line.starts_with("test result: "));
    let last_started = tests.iter().rfind(|test| output.contains(&format!("test {test} ... ")));
    let last_started = last_started.map_or("its start-up", String::as_str);
    let successes = listed_successes(output);
    let result = |test: &String| {
        if successes.contains(test.as_str()) {
            skip_reason(output, test).map_or(TestResult::Passed, TestResult::Skipped)
        } else if has_report {
            TestResult::Failed("it failed".to_owned())
        } else {
            // Only the report shows which tests were skipped, so none counts as passed without it.
            TestResult::Failed(format!("the program {ending} before its report, in {last_started}"))
        }
    };
    let mut results: Vec<TestResult> = tests.iter().map(result).collect();
    let has_failure = results.iter().any(|result| matches!(result, TestResult::Failed(_)));
    if let Some(last) = results.last_mut().filter(|_| !status.success() && !has_failure) {
        *last = TestResult::Failed(format!("the program {ending} after its last test"));
    }
    results
}

/// The names in the report's list of passed tests. The lines that end in "ok" are unreliable, because a test's child
/// processes write into them.
fn listed_successes(output: &str) -> BTreeSet<&str> {
    let list = output.rsplit_once("\nsuccesses:\n").map_or("", |(_, list)| list);
    list.lines().map_while(|line| line.strip_prefix("    ")).collect()
}

fn skip_reason(output: &str, test: &str) -> Option<String> {
    let (_, rest) = output.split_once(&format!("\n---- {test} stdout ----\n"))?;
    let is_own = |line: &&str| !line.ends_with(" stdout ----") && *line != "successes:";
    rest.lines().take_while(is_own).find_map(|line| line.strip_prefix(SKIPPED)).map(str::to_owned)
}
