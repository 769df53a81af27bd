//! Shows that long work goes on: one changing line on a terminal, and an occasional line elsewhere.

use std::fmt::Display;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

/// The time between two lines in a log.
const INTERVAL: Duration = Duration::from_secs(60);

/// Returns to the start of a terminal's line, and erases it.
const ERASE_LINE: &str = "\r\x1b[K";

/// The progress of one piece of work. Dropping it erases its line.
pub(crate) struct Progress {
    begun: Instant,
    printed: Instant,
}

impl Progress {
    pub(crate) fn begin() -> Self {
        Self { begun: Instant::now(), printed: Instant::now() }
    }

    /// Reports how much is done, as in "3 of 5 packages".
    pub(crate) fn update(&mut self, done: impl Display) {
        let line = format!("  {done} after {} s", self.begun.elapsed().as_secs());
        if std::io::stderr().is_terminal() {
            eprint!("{ERASE_LINE}{line}\r");
        } else if self.printed.elapsed() >= INTERVAL {
            self.printed = Instant::now();
            eprintln!("{line}");
        }
    }

    /// Makes room for other output.
    pub(crate) fn erase(&self) {
        if std::io::stderr().is_terminal() {
            eprint!("{ERASE_LINE}");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.erase();
    }
}
