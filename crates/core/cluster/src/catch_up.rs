//! Tracks how old a node's state is, from its start, a cut-off, a freeze or a long lag until it has the missed entries.
//!
//! Contact with the majority returns with the first heartbeat, and the entries may take much longer. Until then the
//! node still has keys and logins that the cluster has destroyed, so the cut-off policy must go on counting.
//!
//! Only a round of [`crate::reads`] ends that. A heartbeat's commit index proves nothing: the heartbeat may have waited
//! in a socket's buffer, or come from a leader that does not know of its successor.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use strongroom_wire::limits::CUT_OFF_MS;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::lag::LagMeter;
use crate::options::Clock;
use crate::{lock, ms};

/// A node that misses this much time may have missed entries.
pub(crate) const GAP_MIN: Duration = Duration::from_millis(CUT_OFF_MS);

/// The time in which a node may have missed entries.
#[derive(Clone, Copy)]
struct ContactGap {
    from: Instant,
    until: Instant,
}

/// Whether a node has caught up.
pub(crate) struct CatchUpTracker {
    /// `None` once it has.
    gap: Mutex<Option<ContactGap>>,
    lag: Mutex<LagMeter>,
    /// The state's age at the last tick, or 0 if it is current. Each key use reads it.
    age_ms: AtomicU64,
    /// The wall clock finds a freeze, because the monotonic one stands still while a machine is suspended. If somebody
    /// sets it forward, that costs one round.
    clock: Clock,
    last_tick_ms: AtomicU64,
    /// Wakes the task that runs a round.
    pub(crate) round_needed: Notify,
}

impl CatchUpTracker {
    /// A node does not know how long it was down, so the age counts from now.
    pub(crate) fn new(clock: Clock) -> Self {
        let gap = ContactGap { from: Instant::now(), until: Instant::now() };
        Self {
            gap: Mutex::new(Some(gap)),
            lag: Mutex::new(LagMeter::new()),
            age_ms: 1.into(),
            last_tick_ms: clock().into(),
            clock,
            round_needed: Notify::new(),
        }
    }

    /// The state's age, until the node has caught up.
    pub(crate) fn stale_for(&self) -> Option<Duration> {
        // After a freeze, a client's request may run before the next tick.
        let frozen_for = Some(self.since_last_tick((self.clock)())).filter(|it| *it >= GAP_MIN);
        let age_ms = self.age_ms.load(Ordering::Acquire);
        frozen_for.max((age_ms > 0).then(|| Duration::from_millis(age_ms)))
    }

    fn since_last_tick(&self, now_ms: u64) -> Duration {
        Duration::from_millis(now_ms.saturating_sub(self.last_tick_ms.load(Ordering::Acquire)))
    }

    /// A leader that heard a majority `silence` ago has committed `count` entries.
    pub(crate) fn heard_commit(&self, count: u64, silence: Duration) {
        lock(&self.lag).record(count, silence);
    }

    /// Opens a gap if the `applied` entries are too far behind the leader's. Distant and slow members get an `allowance`.
    pub(crate) fn check_lag(&self, applied: u64, silence: Duration, allowance: Duration) {
        let mut gap = lock(&self.gap);
        if let Some(from) = lock(&self.lag).overdue_since(applied, silence, GAP_MIN + allowance) {
            // Unlike a silence, a lag does not void the round under way, which waits for these very entries.
            gap.get_or_insert(ContactGap { from, until: from });
        }
    }

    /// Updates the age, given the majority's `silence`. Asks for a round if one may succeed.
    pub(crate) fn tick(&self, silence: Duration) {
        let (now, now_ms, mut gap) = (Instant::now(), (self.clock)(), lock(&self.gap));
        // A process that was frozen reads old messages first, which hide its silence.
        let missed = silence.max(self.since_last_tick(now_ms));
        if missed >= GAP_MIN {
            // An open gap keeps its start. Without a majority, no round could undo the effect of a wrong clock.
            let from = gap.map_or(now.checked_sub(missed).unwrap_or(now), |gap| gap.from);
            *gap = Some(ContactGap { from, until: now });
        }
        if let Some(ContactGap { from, .. }) = *gap {
            self.age_ms.store(ms(from.elapsed()).max(1), Ordering::Release);
            if silence < GAP_MIN {
                self.round_needed.notify_one();
            }
        }
        self.last_tick_ms.store(now_ms, Ordering::Release);
    }

    /// The node has applied all that was committed when a round `began`. It is current, unless the round took longer than
    /// a healthy node lags. Distant and slow members get an `allowance`.
    pub(crate) fn confirmed(&self, began: Instant, allowance: Duration) {
        let mut gap = lock(&self.gap);
        lock(&self.lag).was_current_at(began);
        if gap.is_none_or(|gap| began < gap.until) {
            return;
        }
        if began.elapsed() < GAP_MIN + allowance {
            *gap = None;
            self.age_ms.store(0, Ordering::Release);
        } else {
            *gap = Some(ContactGap { from: began, until: began });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const NONE: Duration = Duration::ZERO;

    /// A tracker, and its wall clock.
    fn started() -> (CatchUpTracker, Arc<AtomicU64>) {
        let now_ms = Arc::new(AtomicU64::new(0));
        let clock = now_ms.clone();
        (CatchUpTracker::new(Arc::new(move || clock.load(Ordering::Relaxed))), now_ms)
    }

    #[tokio::test(start_paused = true)]
    async fn age_counts_from_the_start_across_later_gaps() {
        let (tracker, _) = started();
        assert!(tracker.stale_for().is_some());
        advance(10 * SECOND).await;
        tracker.tick(SECOND);
        tracker.tick(NONE);
        assert_eq!(tracker.stale_for(), Some(10 * SECOND));
        tracker.confirmed(Instant::now(), NONE);
        tracker.tick(NONE);
        assert_eq!(tracker.stale_for(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn freeze_counts_before_the_next_tick_and_voids_earlier_rounds() {
        let (tracker, now_ms) = started();
        let began = Instant::now();
        tracker.confirmed(began, NONE);
        advance(SECOND / 100).await;
        now_ms.store(50_000, Ordering::Relaxed);
        assert_eq!(tracker.stale_for(), Some(50 * SECOND));
        tracker.tick(NONE);
        tracker.confirmed(began, NONE);
        assert_eq!(tracker.stale_for(), Some(50 * SECOND));
    }

    #[tokio::test(start_paused = true)]
    async fn lag_beyond_the_allowance_counts_until_a_round_succeeds() {
        let (tracker, _) = started();
        tracker.confirmed(Instant::now(), NONE);
        let age_after_heartbeat = |committed, applied| {
            tracker.heard_commit(committed, NONE);
            tracker.check_lag(applied, NONE, SECOND);
            tracker.tick(NONE);
            tracker.stale_for()
        };
        advance(SECOND).await;
        assert_eq!(age_after_heartbeat(5, 4), None);
        advance(SECOND).await;
        let began = Instant::now();
        assert_eq!(age_after_heartbeat(6, 4), Some(2 * SECOND));
        advance(SECOND).await;
        assert_eq!(age_after_heartbeat(7, 4), Some(3 * SECOND));
        tracker.confirmed(began, SECOND);
        assert_eq!(age_after_heartbeat(7, 5), None);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_round_lowers_the_age_to_its_duration() {
        let (tracker, _) = started();
        advance(60 * SECOND).await;
        let began = Instant::now();
        advance(3 * SECOND).await;
        tracker.confirmed(began, SECOND);
        tracker.tick(NONE);
        assert_eq!(tracker.stale_for(), Some(3 * SECOND));
    }
}
