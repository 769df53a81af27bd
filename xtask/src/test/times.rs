//! The time that each part of a long command took, and how much of it the cores were idle.

use std::time::Instant;

/// When the command began, and when its last part ended.
pub(crate) struct Times {
    begun: Instant,
    last: Instant,
    last_ticks: CpuTicks,
}

impl Times {
    pub(crate) fn begin() -> Self {
        let now = Instant::now();
        Self { begun: now, last: now, last_ticks: CpuTicks::now() }
    }

    /// Prints the time of a part that has just ended.
    pub(crate) fn end_of(&mut self, part: &str) {
        let idle_percent = self.last_ticks.idle_percent_since();
        let seconds = self.last.elapsed().as_secs_f64();
        eprintln!("{seconds:7.1} s  {part} (cores {idle_percent} % idle)");
        (self.last, self.last_ticks) = (Instant::now(), CpuTicks::now());
    }

    pub(crate) fn print_total(&self) {
        eprintln!("{:7.1} s  in all", self.begun.elapsed().as_secs_f64());
    }
}

/// The clock ticks of all cores since the machine's start.
pub(super) struct CpuTicks {
    idle: u64,
    all: u64,
}

impl CpuTicks {
    pub(super) fn now() -> Self {
        let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
        // proc_stat(5): user, nice, system, idle, iowait, irq, softirq, steal.
        let ticks =
            || stat.split_whitespace().skip(1).take(8).filter_map(|n| n.parse::<u64>().ok());
        Self { idle: ticks().skip(3).take(2).sum(), all: ticks().sum() }
    }

    /// The idle share of the time since these were read.
    pub(super) fn idle_percent_since(&self) -> u64 {
        let now = Self::now();
        100 * now.idle.saturating_sub(self.idle) / now.all.saturating_sub(self.all).max(1)
    }
}
