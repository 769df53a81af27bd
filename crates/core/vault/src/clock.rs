//! The cluster's two clocks, and what the state does when the wall clock jumps (from level 2 on).
//!
//! *Wall time* is the leader's stamp on each entry. It can be wrong in both directions, so the state follows it back
//! when it is corrected. *Running time* is a counter that HSMs advance with [`Command::Tick`](crate::Command::Tick),
//! by their monotonic clocks. It never runs faster than real time, and stands still while the cluster is down.
//!
//! A scheduled destruction has a deadline on both, and happens when both are reached. Whatever grants something, such
//! as a quorum token, expires by wall time alone.

use crate::State;
use crate::level::HAS_RUNNING_TIME;
use crate::user_records::UserRecord;

/// A stamp that is more than this before the state's time is a correction of the clock. Less is the difference between
/// two leaders, and the state's time waits for it.
pub const CLOCK_STEP_MS_MIN: u64 = 60_000;
/// The most that one tick adds to the running time, so that a jump of a monotonic clock has little effect.
pub const TICK_MS_MAX: u64 = 15 * 60_000;
/// The new waiting period of a scheduled deletion after a restore or a recovery. It is the longest that KMS allows.
pub const RESTORED_WAIT_MS: u64 = 30 * 24 * 3_600_000;

/// A moment on both clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterTime {
    /// Milliseconds since 1970.
    pub wall_ms: u64,
    /// The cluster's running time, in milliseconds.
    pub running_ms: u64,
}

impl ClusterTime {
    /// Whether a deadline is set, and reached on both clocks.
    pub(crate) fn has_reached(self, wall_ms: u64, running_ms: u64) -> bool {
        wall_ms != 0 && wall_ms <= self.wall_ms && running_ms <= self.running_ms
    }
}

impl State {
    /// The applied time on both clocks.
    #[must_use]
    pub fn now(&self) -> ClusterTime {
        ClusterTime { wall_ms: self.progress.time_ms, running_ms: self.progress.running_ms }
    }

    /// Whether the log's level has ticks and running time.
    #[must_use]
    pub fn has_running_time(&self) -> bool {
        self.level() >= HAS_RUNNING_TIME
    }

    /// Whether a scheduled destruction still needs running time.
    #[must_use]
    pub fn needs_running_time(&self) -> bool {
        self.user_records.last_running_deadline_ms().max(self.deleted.last_running_deadline_ms())
            > self.progress.running_ms
    }

    /// Whether the wall time `wall_ms` would change something: it corrects the state's time, or ends a quorum token.
    #[must_use]
    pub fn needs_wall_time(&self, wall_ms: u64) -> bool {
        let lifetime_ms = u64::from(self.token_timeouts().generated) * 1000;
        self.is_clock_correction(wall_ms)
            || self.quorum_tokens().any(|it| wall_ms.saturating_sub(it.created_ms) > lifetime_ms)
    }

    /// The records with a destruction that is due by the wall clock alone, each with the running time that it lacks.
    pub fn held_records(&self, now: ClusterTime) -> impl Iterator<Item = (&UserRecord, u64)> {
        self.user_records.due_by(now.wall_ms).filter_map(move |record| {
            let due = record.deadlines().filter(|(wall_ms, _)| *wall_ms <= now.wall_ms);
            let missing = due.map(|(_, running_ms)| running_ms.saturating_sub(now.running_ms));
            Some((record, missing.filter(|ms| *ms > 0).min()?))
        })
    }

    /// The number of records whose deletion is scheduled.
    #[must_use]
    pub fn scheduled_deletions(&self) -> usize {
        self.user_records.due_by(u64::MAX).filter(|record| record.content.ends_ms != 0).count()
    }

    /// Whether the state's time is ahead of the wall time `wall_ms`, at a level that cannot set it back.
    #[must_use]
    pub fn is_time_stuck(&self, wall_ms: u64) -> bool {
        !self.has_running_time() && self.is_clock_correction(wall_ms)
    }

    /// An entry without a stamp has the time 0.
    pub(crate) fn is_clock_correction(&self, stamp_ms: u64) -> bool {
        stamp_ms != 0 && self.progress.time_ms.saturating_sub(stamp_ms) > CLOCK_STEP_MS_MIN
    }

    /// The running time at which the wall clock will show `wall_ms`, if it is right now. 0 if there is no such deadline.
    pub(crate) fn running_deadline_ms(&self, wall_ms: u64) -> u64 {
        if wall_ms == 0 || !self.has_running_time() {
            return 0;
        }
        self.progress.running_ms.saturating_add(wall_ms.saturating_sub(self.progress.time_ms))
    }
}
