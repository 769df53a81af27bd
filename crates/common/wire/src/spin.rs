//! Waiting for a message without sleeping, for as long as that pays.
//!
//! Two wake-ups take longer than a signature. So a lone caller and its HSM look for the next message in a loop first.
//! That does harm if the message is slow, or if another program needs the core. So each end keeps an account of time
//! saved and lost, and rests when it is overdrawn.

use std::time::{Duration, Instant};

/// The longest loop.
const SPIN_MAX: Duration = Duration::from_micros(100);
/// The time that a message within the loop saves: one wake-up.
const SAVED: Duration = Duration::from_micros(10);
/// The credit after a rest.
const CREDIT_FIRST: Duration = Duration::from_micros(250);
/// The most credit. It covers one lost time slice.
const CREDIT_MAX: Duration = Duration::from_millis(5);
/// The first rest. Each further one is four times as long, until the credit has been full.
const REST_MIN: Duration = Duration::from_millis(1);
const REST_MAX: Duration = Duration::from_secs(1);

/// One connection's account.
#[derive(Debug)]
pub struct SpinBudget {
    credit: Duration,
    next_rest: Duration,
    rests_until: Option<Instant>,
}

impl Default for SpinBudget {
    fn default() -> Self {
        Self { credit: CREDIT_FIRST, next_rest: REST_MIN, rests_until: None }
    }
}

impl SpinBudget {
    /// Whether to spin now.
    #[must_use]
    pub fn pays(&self, now: Instant) -> bool {
        self.rests_until.is_none_or(|until| now >= until)
    }

    /// Repeats a read that does not block, until it has a result or it is time to sleep. Polling first would put a
    /// second system call between the message and its handling.
    pub fn wait<T>(begun: Instant, mut read: impl FnMut() -> Option<T>) -> Option<T> {
        loop {
            let result = read();
            if result.is_some() || begun.elapsed() >= SPIN_MAX {
                return result;
            }
            std::hint::spin_loop();
        }
    }

    /// Books a wait.
    pub fn book(&mut self, begun: Instant, ended: Instant) {
        let waited = ended - begun;
        if waited < SPIN_MAX {
            self.credit = (self.credit + SAVED).min(CREDIT_MAX);
            if self.credit == CREDIT_MAX {
                self.next_rest = REST_MIN;
            }
        } else if let Some(left) = self.credit.checked_sub(waited) {
            self.credit = left;
        } else {
            self.credit = CREDIT_FIRST;
            self.rests_until = Some(ended + self.next_rest);
            self.next_rest = (self.next_rest * 4).min(REST_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 100,000 waits spin, if every `period`th loses a time slice.
    fn spinning(spin: &mut SpinBudget, now: &mut Instant, period: usize) -> usize {
        let spins = |call: &usize| {
            let begun = *now;
            *now += Duration::from_micros(if call.is_multiple_of(period) { 3000 } else { 40 });
            spin.pays(begun).then(|| spin.book(begun, *now)).is_some()
        };
        (1..=100_000).filter(spins).count()
    }

    #[test]
    fn spinning_stops_beside_busy_programs_and_starts_again_without_them() {
        let (mut spin, mut now) = (SpinBudget::default(), Instant::now());
        assert_eq!(spinning(&mut spin, &mut now, 5000), 100_000);
        assert!(spinning(&mut spin, &mut now, 75) < 2000);
        assert!(spinning(&mut spin, &mut now, 5000) > 70_000);
    }
}
