//! A line on the terminal that shows how far a search has come.

use std::io::{IsTerminal as _, stderr};
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_millis(500);
/// Returns to the line's start and erases it.
const ERASE_LINE: &str = "\r\x1b[K";

/// Counts records. It writes nothing unless standard error is a terminal, and erases its line when dropped.
pub(super) struct SearchProgress {
    records: u64,
    /// `None` without a terminal.
    updated: Option<Instant>,
    is_shown: bool,
}

impl SearchProgress {
    pub(super) fn new() -> Self {
        Self { records: 0, updated: stderr().is_terminal().then(Instant::now), is_shown: false }
    }

    /// Counts a record. If it `is_match`, it makes room for its output.
    pub(super) fn advance(&mut self, is_match: bool) {
        self.records += 1;
        if is_match {
            self.erase();
        } else if self.updated.is_some_and(|updated| updated.elapsed() >= INTERVAL) {
            eprint!("{ERASE_LINE}searched {} records", self.records);
            (self.updated, self.is_shown) = (Some(Instant::now()), true);
        }
    }

    fn erase(&mut self) {
        if std::mem::take(&mut self.is_shown) {
            eprint!("{ERASE_LINE}");
        }
    }
}

impl Drop for SearchProgress {
    fn drop(&mut self) {
        self.erase();
    }
}
