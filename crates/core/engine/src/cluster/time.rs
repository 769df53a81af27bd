//! Measures the cluster's running time, and keeps the state's clocks current while nothing else changes.
//! [`strongroom_vault::clock`] has the model.

use std::sync::Mutex;

use strongroom_vault::clock::{ClusterTime, TICK_MS_MAX};
use strongroom_vault::{Command, State};

use crate::engine::Engine;
use crate::error::Error;
use crate::lock;
use crate::options::Clock;

/// The time between two ticks while a destruction waits. A restart of all HSMs delays it by at most this much.
const TICK_INTERVAL_MS: u64 = TICK_MS_MAX / 3 * 2;
/// How far the state's running time may lag at a deletion. A jump of the wall clock shortens the period by at most this.
const DELETION_LAG_MS_MAX: u64 = 1000;

/// This HSM's estimate of the running time: the state's, and the time since this HSM first saw that value.
pub(crate) struct RunningClock {
    monotonic: Clock,
    /// The state's running time, and the monotonic time at which it was first seen.
    last_seen: Mutex<Option<(u64, u64)>>,
}

impl RunningClock {
    pub(crate) fn new(monotonic: Clock) -> Self {
        Self { monotonic, last_seen: Mutex::new(None) }
    }

    pub(crate) fn monotonic_ms(&self) -> u64 {
        (self.monotonic)()
    }

    fn now_ms(&self, state: &State) -> u64 {
        let (applied_ms, monotonic_ms) = (state.now().running_ms, self.monotonic_ms());
        let mut last_seen = lock(&self.last_seen);
        let unchanged = last_seen.filter(|(seen_ms, _)| *seen_ms == applied_ms);
        let (_, since_ms) = *last_seen.insert(unchanged.unwrap_or((applied_ms, monotonic_ms)));
        applied_ms.saturating_add(monotonic_ms.saturating_sub(since_ms).min(TICK_MS_MAX))
    }
}

impl Engine {
    /// The time on both of the cluster's clocks, as this HSM sees it.
    #[must_use]
    pub fn now(&self, state: &State) -> ClusterTime {
        ClusterTime { wall_ms: (self.clock)(), running_ms: self.running_clock.now_ms(state) }
    }

    /// As the leader: ticks if the state waits for the time. An idle cluster's log does not grow otherwise.
    pub(crate) fn tick_if_needed(&self) -> Result<(), Error> {
        let is_needed = {
            let state = self.replicator.state().read();
            // Followers measure too, so that a change of leader loses no time.
            let (now, applied) = (self.now(&state), state.now());
            let is_interval_over = now.running_ms - applied.running_ms >= TICK_INTERVAL_MS;
            let is_due = |now| state.due_record(now).is_some() || state.has_expired_deletions(now);
            let releases_record =
                || is_due(now) && !is_due(ClusterTime { wall_ms: now.wall_ms, ..applied });
            state.needs_wall_time(now.wall_ms)
                || (state.needs_running_time() && (is_interval_over || releases_record()))
        };
        if is_needed && self.replicator.leads() { self.tick() } else { Ok(()) }
    }

    /// A waiting period counts from the state's running time, so that must be current. Many deletions share one tick.
    pub(crate) fn tick_before_deletion(&self) -> Result<(), Error> {
        let is_needed = {
            let state = self.replicator.state().read();
            state.keeps_deleted_keys()
                && self.running_clock.now_ms(&state) - state.now().running_ms > DELETION_LAG_MS_MAX
        };
        if is_needed { self.tick() } else { Ok(()) }
    }

    /// Brings both clocks of the state up to date, if its level has ticks.
    pub(crate) fn tick(&self) -> Result<(), Error> {
        let running_ms = {
            let state = self.replicator.state().read();
            state.has_running_time().then(|| self.running_clock.now_ms(&state))
        };
        if let Some(running_ms) = running_ms {
            self.propose_own(Command::Tick { running_ms })?;
            // The next interval begins now, and not at the next housekeeping.
            self.running_clock.now_ms(&self.replicator.state().read());
        }
        Ok(())
    }
}
