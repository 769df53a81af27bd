//! The results of a test run, and its closing report.

use std::collections::BTreeMap;
use std::fmt;

use super::process::TestResult;
use crate::run::is_verbose;

/// How many of the most expensive processes the report names, and how many with `--verbose`.
const EXPENSIVE: (usize, usize) = (3, 45);

/// The results of all tests.
#[derive(Default)]
pub(crate) struct Summary {
    /// By `program::test`.
    pub(super) results: Vec<(String, TestResult)>,
    /// The processor seconds that each test process took, with all that it started.
    pub(super) costs: Vec<(f64, String)>,
    /// Whether the run's deadline has left tests without a result.
    pub(crate) is_interrupted: bool,
}

impl Summary {
    /// Counts a failed check like a failed test.
    pub(super) fn add_failure(&mut self, check: &str, reason: String) {
        self.results.push((check.to_owned(), TestResult::Failed(reason)));
    }

    pub(crate) fn counts(&self) -> Counts {
        Counts::of(self.results.iter().map(|(_, result)| result))
    }

    pub(super) fn is_success(&self) -> bool {
        self.counts().failed == 0
    }

    /// The failed tests, each with its reason.
    pub(crate) fn failures(&self) -> impl Iterator<Item = (&str, &str)> {
        self.results.iter().filter_map(|(test, result)| match result {
            TestResult::Failed(reason) => Some((test.as_str(), reason.as_str())),
            _ => None,
        })
    }

    /// The skipped tests, each with its reason.
    pub(crate) fn skips(&self) -> impl Iterator<Item = (&str, &str)> {
        self.results.iter().filter_map(|(test, result)| match result {
            TestResult::Skipped(reason) => Some((test.as_str(), reason.as_str())),
            _ => None,
        })
    }

    pub(super) fn print_costs(&self) {
        let mut costs: Vec<_> = self.costs.iter().collect();
        costs.sort_by(|a, b| b.0.total_cmp(&a.0));
        let total: f64 = costs.iter().map(|(seconds, _)| seconds).sum();
        eprintln!("\nThe tests took {total:.0} s of processor time, these the most:");
        let shown = if is_verbose() { EXPENSIVE.1 } else { EXPENSIVE.0 };
        for (seconds, name) in costs.into_iter().take(shown) {
            eprintln!("{seconds:7.1} s  {name}");
        }
    }

    /// Prints the skipped tests by their reasons, then the failed ones.
    pub(super) fn print_exceptions(&self) {
        let mut skipped = BTreeMap::<&str, Vec<&str>>::new();
        for (test, reason) in self.skips() {
            let reason = if is_verbose() { reason } else { short_reason(reason) };
            skipped.entry(reason).or_default().push(test);
        }
        eprintln!();
        for (reason, tests) in skipped {
            eprintln!("Skipped {}, {reason}", tests.len());
            if is_verbose() {
                eprintln!("  {}", tests.join("\n  "));
            }
        }
        for (test, reason) in self.failures() {
            eprintln!("FAILED {test}: {reason}");
        }
    }
}

/// One reason for all tests that the same command runs.
fn short_reason(reason: &str) -> &str {
    if reason.contains("--full") {
        "long forms: cargo xtask release-check"
    } else if reason.contains("--system") {
        "for root or installed packages: cargo xtask test --system"
    } else {
        reason
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.counts().fmt(formatter)
    }
}

/// How many tests had each result.
#[derive(Default)]
pub(crate) struct Counts {
    pub(crate) passed: usize,
    pub(crate) failed: usize,
    pub(crate) skipped: usize,
}

impl Counts {
    pub(super) fn of<'a>(results: impl Iterator<Item = &'a TestResult>) -> Self {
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
        let Self { passed, failed, skipped } = self;
        write!(formatter, "{passed} passed, {failed} failed, {skipped} skipped")
    }
}
