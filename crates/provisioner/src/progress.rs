//! Prints each finished step and its time.

use std::fmt::Display;
use std::io::Write;
use std::time::Instant;

/// Prints a line, without the control characters that users' text may have. Nobody may be there to read it (`strongroom up | head`): that stops nothing.
pub(crate) fn say(line: impl Display) {
    let _ = writeln!(std::io::stdout(), "{}", strongroom_files::escape::lines(&line.to_string()));
}

/// The steps of one command.
pub(crate) struct Steps {
    began: Instant,
    step: Instant,
    silent: bool,
}

impl Steps {
    pub(crate) fn begin() -> Self {
        let now = Instant::now();
        Self { began: now, step: now, silent: false }
    }

    /// Prints nothing.
    pub(crate) fn silent() -> Self {
        Self { silent: true, ..Self::begin() }
    }

    /// Prints that a step is done, with its time.
    pub(crate) fn done(&mut self, what: impl Display) {
        if !self.silent {
            say(format_args!("  {:>6} ms  {what}", self.step.elapsed().as_millis()));
        }
        self.step = Instant::now();
    }

    /// The time of all steps, in milliseconds.
    pub(crate) fn total_ms(&self) -> u128 {
        self.began.elapsed().as_millis()
    }
}
