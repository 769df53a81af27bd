//! Derives each test's result from the output and the exit status of the process that ran it.

use std::collections::BTreeSet;
use std::process::ExitStatus;

use crate::run::last_lines;
use crate::supervisor::CHILDREN;

/// A test that can't run prints a line with this prefix and its reason, then returns.
const SKIPPED: &str = "SKIPPED: ";

/// One test's result, with the reason if it did not pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TestResult {
    Passed,
    Failed(String),
    Skipped(String),
}

/// The results of `tests`, which a test program ran in this order with `--show-output`. Without a status, the
/// program was killed at the time limit.
pub(super) fn results(
    tests: &[String],
    output: &str,
    status: Option<ExitStatus>,
) -> Vec<TestResult> {
    let ending = match status {
        None => "was killed at the time limit".to_owned(),
        Some(status) => format!("ended with {status}"),
    };
    let has_report = output.lines().any(|line| line.starts_with("test result: "));
    let last_started = tests.iter().rfind(|test| output.contains(&format!("test {test} ... ")));
    let last_started = last_started.map_or("its start-up", String::as_str);
    let children = output.lines().last().filter(|line| line.starts_with(CHILDREN));
    let children = children.map(|line| format!("; {line}")).unwrap_or_default();
    let successes = listed_successes(output);
    let result = |test: &String| {
        if successes.contains(test.as_str()) {
            skip_reason(output, test).map_or(TestResult::Passed, TestResult::Skipped)
        } else if has_report {
            TestResult::Failed("it failed".to_owned())
        } else {
            // Only the report shows which tests were skipped, so none counts as passed without it.
            TestResult::Failed(format!(
                "the program {ending} before its report, in {last_started}{children}"
            ))
        }
    };
    let mut results: Vec<TestResult> = tests.iter().map(result).collect();
    let has_failure = results.iter().any(|result| matches!(result, TestResult::Failed(_)));
    let succeeded = status.is_some_and(|status| status.success());
    if let Some(last) = results.last_mut().filter(|_| !succeeded && !has_failure) {
        *last = TestResult::Failed(format!("the program {ending} after its last test{children}"));
    }
    results
}

/// The part of a failed program's output that is worth reading: its report on the failures, or else its last lines.
pub(super) fn failures(output: &str) -> &str {
    output
        .find("\nfailures:\n")
        .map_or_else(|| last_lines(output), |at| &output[at + 1..])
        .trim_end()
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
