//! The time that each part of a long command took.

use std::time::Instant;

/// The parts that have ended, and when the last one did.
pub(crate) struct Times {
    begun: Instant,
    last: Instant,
    parts: Vec<(&'static str, f64)>,
}

impl Times {
    pub(crate) fn begin() -> Self {
        let now = Instant::now();
        Self { begun: now, last: now, parts: Vec::new() }
    }

    /// Records the end of a part.
    pub(crate) fn end_of(&mut self, part: &'static str) {
        self.parts.push((part, self.last.elapsed().as_secs_f64()));
        self.last = Instant::now();
    }

    pub(crate) fn tell(&self) {
        eprintln!("\nWhere the time went:");
        for (part, seconds) in &self.parts {
            eprintln!("{seconds:7.1} s  {part}");
        }
        eprintln!("{:7.1} s  in all", self.begun.elapsed().as_secs_f64());
    }
}
