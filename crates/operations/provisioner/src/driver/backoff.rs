//! Exponential back-off between the starts of a process that keeps failing.

use std::time::{Duration, Instant};

/// The least time from one attempt to the next. It doubles with each attempt, up to a limit. It begins anew after a
/// process has run for twice that limit.
pub struct Backoff {
    min: Duration,
    max: Duration,
    /// The last attempt, and the pause after it.
    last: Option<(Instant, Duration)>,
}

impl Backoff {
    /// The first attempt is due at once.
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max, last: None }
    }

    /// Whether the pause is over.
    pub fn is_due(&self, now: Instant) -> bool {
        self.last.is_none_or(|(at, pause)| now >= at + pause)
    }

    /// Begins the next pause.
    pub fn record_attempt(&mut self, now: Instant) {
        let recent = self.last.filter(|&(at, _)| now < at + 2 * self.max);
        self.last = Some((now, recent.map_or(self.min, |(_, pause)| (pause * 2).min(self.max))));
    }

    /// Forgets all attempts, so that the next is due at once.
    pub fn clear(&mut self) {
        self.last = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Makes an attempt at each of these seconds, and returns the seconds of the last pause.
    fn pause_after(attempts: &[u32]) -> u32 {
        let (mut backoff, mut now) = (Backoff::new(SECOND, SECOND * 4), Instant::now());
        let start = now;
        for &second in attempts {
            now = start + SECOND * second;
            backoff.record_attempt(now);
        }
        (0..).find(|&seconds| backoff.is_due(now + SECOND * seconds)).unwrap()
    }

    #[test]
    fn pauses_double_up_to_the_limit() {
        let attempts = [0, 1, 3, 7];
        let pauses = [0, 1, 2, 3, 4].map(|count| pause_after(&attempts[..count]));
        assert_eq!(pauses, [0, 1, 2, 4, 4]);
    }

    #[test]
    fn a_long_run_resets_the_pause() {
        assert_eq!([8, 9].map(|third| pause_after(&[0, 1, third])), [4, 1]);
    }

    #[test]
    fn a_cleared_backoff_is_due_at_once() {
        let mut backoff = Backoff::new(SECOND, SECOND);
        let now = Instant::now();
        backoff.record_attempt(now);
        assert!(!backoff.is_due(now));
        backoff.clear();
        assert!(backoff.is_due(now));
    }
}
