//! How long operations report what they have done. The caller decides where the lines go.

use std::cell::Cell;
use std::fmt::Display;
use std::time::Instant;

/// Receives the lines of one command, and times its steps.
pub struct Progress {
    output: fn(&dyn Display),
    started: Instant,
    step_started: Cell<Instant>,
}

impl Progress {
    /// Passes each line to `output`.
    pub fn new(output: fn(&dyn Display)) -> Self {
        let now = Instant::now();
        Self { output, started: now, step_started: Cell::new(now) }
    }

    /// Reports a finished step, with its duration.
    pub fn step(&self, what: impl Display) {
        let elapsed = self.step_started.replace(Instant::now()).elapsed();
        self.line(format_args!("  {:>6} ms  {what}", elapsed.as_millis()));
    }

    /// Reports a line that is not a step.
    pub fn line(&self, line: impl Display) {
        (self.output)(&line);
    }

    /// The duration of all steps, in milliseconds.
    pub fn total_ms(&self) -> u128 {
        self.started.elapsed().as_millis()
    }
}
