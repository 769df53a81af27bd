//! One HSM's load and health, which threads read without the load balancer's lock. Plain atomics on a cache line of
//! their own, so that a request costs two additions.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

/// One HSM's health, as its open connections see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Liveness {
    /// It answers.
    Good = 0,
    /// A connection broke, or the HSM redirected a request. Open connections stay; new ones prefer other HSMs.
    Doubtful = 1,
    /// The HSM is dead or has left the cluster. It gets no requests, and waiting ones move elsewhere.
    Gone = 2,
}

/// One HSM's load and standing.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct HsmLoad {
    /// Requests begun in the upper half, those under way in the lower.
    counts: AtomicU64,
    /// A [`Liveness`], at first [`Liveness::Good`].
    standing: AtomicU8,
}

const ONE_BEGUN: u64 = 1 << 32;
const ONE_UNDER_WAY: u64 = 1;

impl HsmLoad {
    /// Counts a new request; end it with [`HsmLoad::answered`] or [`HsmLoad::failed`]. Returns the answer count, for a
    /// [`super::StallDetector`].
    pub fn begin(&self) -> u32 {
        answers(self.counts.fetch_add(ONE_BEGUN + ONE_UNDER_WAY, Ordering::Relaxed))
    }

    /// A request has its answer, whatever it says.
    pub fn answered(&self) {
        self.counts.fetch_sub(ONE_UNDER_WAY, Ordering::Relaxed);
    }

    /// A request ends without an answer, as if it had not begun.
    pub fn failed(&self) {
        self.counts.fetch_sub(ONE_BEGUN + ONE_UNDER_WAY, Ordering::Relaxed);
    }

    /// The HSM's health.
    #[must_use]
    pub fn standing(&self) -> Liveness {
        match self.standing.load(Ordering::Acquire) {
            0 => Liveness::Good,
            1 => Liveness::Doubtful,
            _ => Liveness::Gone,
        }
    }

    pub(crate) fn set_standing(&self, standing: Liveness) {
        self.standing.store(standing as u8, Ordering::Release);
    }

    /// Requests under way.
    #[must_use]
    pub fn under_way(&self) -> u32 {
        self.counts.load(Ordering::Relaxed) as u32
    }

    /// Answers that came so far, over all threads; wraps around. A change is a sign of life.
    #[must_use]
    pub fn answers(&self) -> u32 {
        answers(self.counts.load(Ordering::Relaxed))
    }
}

fn answers(counts: u64) -> u32 {
    ((counts >> 32) as u32).wrapping_sub(counts as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_answers_are_signs_of_life() {
        let load = HsmLoad::default();
        load.begin();
        load.begin();
        assert_eq!((load.under_way(), load.answers()), (2, 0));
        load.failed();
        assert_eq!((load.under_way(), load.answers()), (1, 0));
        load.answered();
        assert_eq!((load.under_way(), load.answers()), (0, 1));
    }
}
