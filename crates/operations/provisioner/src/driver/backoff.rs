//! Exponential back-off between the starts of a process that keeps failing.

use std::time::{Duration, Instant};

/// The least time from one attempt to the next. It doubles with each attempt, up to a limit.
pub struct Backoff {
    min: Duration,
    max: Duration,
    reset: BackoffReset,
    /// The last attempt, and the pause after it.
    last: Option<(Instant, Duration)>,
}

/// How long a process must run until its pauses begin anew.
#[derive(Clone, Copy)]
pub enum BackoffReset {
    /// This long from the last attempt.
    AfterAttempt(Duration),
    /// This long from the end of the last pause. If the longest pause is as long as this, waiting alone resets nothing.
    AfterPause(Duration),
}

impl Backoff {
    /// The first attempt is due at once.
    pub const fn new(min: Duration, max: Duration, reset: BackoffReset) -> Self {
        Self { min, max, reset, last: None }
    }

    /// Whether the pause is over.
    pub fn is_due(&self, now: Instant) -> bool {
        self.last.is_none_or(|(at, pause)| now >= at + pause)
    }

    /// Begins the next pause.
    pub fn record_attempt(&mut self, now: Instant) {
        let recent = self.last.filter(|&(at, pause)| match self.reset {
            BackoffReset::AfterAttempt(time) => now < at + time,
            BackoffReset::AfterPause(time) => now < at + pause + time,
        });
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
    fn pause_after(reset: BackoffReset, attempts: &[u32]) -> u32 {
        let (mut backoff, mut now) = (Backoff::new(SECOND, SECOND * 4, reset), Instant::now());
        let start = now;
        for &second in attempts {
            now = start + SECOND * second;
            backoff.record_attempt(now);
        }
        (0..).find(|&seconds| backoff.is_due(now + SECOND * seconds)).unwrap()
    }

    #[test]
    fn pauses_double_up_to_the_limit() {
        let (reset, attempts) = (BackoffReset::AfterAttempt(SECOND * 10), [0, 1, 3, 7]);
        let pauses = [0, 1, 2, 3, 4].map(|count| pause_after(reset, &attempts[..count]));
        assert_eq!(pauses, [0, 1, 2, 4, 4]);
    }

    #[test]
    fn a_long_run_resets_the_pause() {
        let third_at = |reset, second| pause_after(reset, &[0, 1, second]);
        let reset = BackoffReset::AfterAttempt(SECOND * 10);
        assert_eq!([third_at(reset, 10), third_at(reset, 11)], [4, 1]);
        let reset = BackoffReset::AfterPause(SECOND * 10);
        assert_eq!([third_at(reset, 12), third_at(reset, 13)], [4, 1]);
    }

    #[test]
    fn a_cleared_backoff_is_due_at_once() {
        let mut backoff = Backoff::new(SECOND, SECOND, BackoffReset::AfterPause(SECOND));
        let now = Instant::now();
        backoff.record_attempt(now);
        assert!(!backoff.is_due(now));
        backoff.clear();
        assert!(backoff.is_due(now));
    }
}
