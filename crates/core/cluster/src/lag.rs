//! Measures how far a follower's state is behind its leader's, in time.
//!
//! Hearing the leader is not enough. Heartbeats are small and keepalives have another connection, so both can arrive
//! while entries don't: on a link that flaps, or on one that drops large packets.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// A leader's report that `count` entries were committed `at` some time.
struct CommitReport {
    count: u64,
    at: Instant,
}

/// Compares the leader's reports with the entries that are applied here.
pub(crate) struct LagMeter {
    /// Reports whose entries may not be applied yet, in order of arrival.
    pending: VecDeque<CommitReport>,
    /// All that was committed by then is applied.
    current_at: Instant,
}

impl LagMeter {
    pub(crate) fn new() -> Self {
        Self { pending: VecDeque::new(), current_at: Instant::now() }
    }

    /// Records the report of a leader that heard a majority `silence` ago.
    pub(crate) fn record(&mut self, count: u64, silence: Duration) {
        if let Some(at) = Instant::now().checked_sub(silence) {
            self.pending.push_back(CommitReport { count, at });
        }
    }

    pub(crate) fn was_current_at(&mut self, at: Instant) {
        self.current_at = self.current_at.max(at);
    }

    /// When the state was last current, if it lacks reported entries and that was at least `limit` ago.
    pub(crate) fn overdue_since(
        &mut self,
        applied: u64,
        silence: Duration,
        limit: Duration,
    ) -> Option<Instant> {
        while let Some(report) = self.pending.front().filter(|report| report.count <= applied) {
            self.was_current_at(report.at);
            self.pending.pop_front();
        }
        if self.pending.is_empty() {
            // A leader gets no reports, and must not seem to lag when its successor's first one arrives.
            self.was_current_at(Instant::now().checked_sub(silence)?);
            return None;
        }
        // An older report can't make the state current any more. This bounds the queue.
        while self.pending.front().is_some_and(|report| report.at.elapsed() >= limit) {
            self.pending.pop_front();
        }
        Some(self.current_at).filter(|at| at.elapsed() >= limit)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);
    const NONE: Duration = Duration::ZERO;

    #[tokio::test(start_paused = true)]
    async fn steady_lag_below_the_limit_is_not_overdue() {
        let mut meter = LagMeter::new();
        for applied in 0..100 {
            meter.record(applied + 9, NONE);
            assert_eq!(meter.overdue_since(applied, NONE, LIMIT), None);
            advance(LIMIT / 10).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lag_counts_from_the_last_applied_report() {
        let mut meter = LagMeter::new();
        advance(LIMIT * 5).await;
        let current_at = Instant::now();
        meter.record(3, NONE);
        for tenths in 1..100 {
            advance(LIMIT / 10).await;
            meter.record(4, NONE);
            assert_eq!(meter.overdue_since(3, NONE, LIMIT), (tenths >= 10).then_some(current_at));
        }
        assert_eq!(meter.pending.len(), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn lower_count_does_not_hide_missing_entries() {
        let mut meter = LagMeter::new();
        advance(LIMIT).await;
        let current_at = Instant::now() - LIMIT / 2;
        meter.record(3, LIMIT / 2);
        meter.record(4, LIMIT / 2);
        advance(LIMIT / 2).await;
        meter.record(0, NONE);
        assert_eq!(meter.overdue_since(3, NONE, LIMIT), Some(current_at));
    }

    #[tokio::test(start_paused = true)]
    async fn former_leader_is_not_overdue_at_its_first_report() {
        let mut meter = LagMeter::new();
        advance(LIMIT * 60).await;
        meter.overdue_since(3, NONE, LIMIT);
        meter.record(4, NONE);
        assert_eq!(meter.overdue_since(3, NONE, LIMIT), None);
    }
}
