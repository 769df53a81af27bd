//! How long the disk's transactions take, for `status` and the metrics.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The median is taken over this many transactions.
const SAMPLES_MAX: usize = 15;
/// Fewer say too little about the disk.
const SAMPLES_MIN: usize = 5;
/// A transaction that has run for this long is reported before it ends.
const HANGING: Duration = Duration::from_secs(5);

/// The durations of the last transactions.
#[derive(Default)]
pub(super) struct WriteTimes {
    samples: VecDeque<Duration>,
    running_since: Option<Instant>,
}

impl WriteTimes {
    pub(super) fn begin(&mut self, now: Instant) {
        self.running_since = Some(now);
    }

    pub(super) fn end(&mut self, now: Instant) {
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.extend(self.running_since.take().map(|since| now - since));
    }

    /// The median, or the time of a transaction that hangs.
    pub(super) fn typical(&self, now: Instant) -> Option<Duration> {
        let running = self.running_since.map(|since| now.saturating_duration_since(since));
        let mut samples = Vec::from(self.samples.clone());
        samples.sort_unstable();
        let median = (samples.len() >= SAMPLES_MIN).then(|| samples[samples.len() / 2]);
        median.max(running.filter(|running| *running >= HANGING))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outlier_is_ignored_and_hanging_write_is_reported() {
        let (mut times, now) = (WriteTimes::default(), Instant::now());
        for ms in [2, 900, 3, 4, 1] {
            assert_eq!(times.typical(now), None);
            times.begin(now);
            times.end(now + Duration::from_millis(ms));
        }
        times.begin(now);
        assert_eq!(times.typical(now + HANGING / 2), Some(Duration::from_millis(3)));
        assert_eq!(times.typical(now + HANGING), Some(HANGING));
    }
}
