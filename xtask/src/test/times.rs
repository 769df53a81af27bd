//! The time that each part of a long command took, and how much of it the cores were idle.

use std::time::Instant;

/// The parts that have ended, and when the last one did.
pub(crate) struct Times {
    begun: Instant,
    last: Instant,
    last_ticks: (u64, u64),
    /// Each part's name, seconds, and idle share in percent.
    parts: Vec<(&'static str, f64, u64)>,
}

impl Times {
    pub(crate) fn begin() -> Self {
        let now = Instant::now();
        Self { begun: now, last: now, last_ticks: ticks(), parts: Vec::new() }
    }

    /// Records the end of a part.
    pub(crate) fn end_of(&mut self, part: &'static str) {
        let (idle, all) = ticks();
        let idle_percent = 100 * idle.saturating_sub(self.last_ticks.0)
            / all.saturating_sub(self.last_ticks.1).max(1);
        self.parts.push((part, self.last.elapsed().as_secs_f64(), idle_percent));
        (self.last, self.last_ticks) = (Instant::now(), (idle, all));
    }

    pub(crate) fn print(&self) {
        eprintln!("\nWhere the time went:");
        for (part, seconds, idle_percent) in &self.parts {
            eprintln!("{seconds:7.1} s  {part} (cores {idle_percent} % idle)");
        }
        eprintln!("{:7.1} s  in all", self.begun.elapsed().as_secs_f64());
    }
}

/// The machine's idle clock ticks, and all of them. `time` would miss the HSMs, which detach from their tests.
fn ticks() -> (u64, u64) {
    let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    // proc_stat(5): user, nice, system, idle, iowait, irq, softirq, steal.
    let ticks = || stat.split_whitespace().skip(1).take(8).filter_map(|n| n.parse::<u64>().ok());
    (ticks().skip(3).take(2).sum(), ticks().sum())
}
