//! Rotates the keys that are due. One that can't rotate is skipped and reported, and stops no other.

use std::collections::BTreeMap;
use std::sync::Mutex;

use strongroom_vault::whole_key::has_public_key;
use strongroom_vault::{Command, Handle, State};

use crate::engine::Engine;
use crate::error::Error;
use crate::lock;

/// The keys that one housekeeping tries.
const ATTEMPTS_MAX: usize = 64;
/// A key that has failed is tried again after this time.
const RETRY_MS: u64 = 5_000;

/// The due keys that this HSM, as the leader, could not rotate.
#[derive(Default)]
pub(crate) struct RotationFailures(Mutex<BTreeMap<Handle, RotationFailure>>);

struct RotationFailure {
    time_ms: u64,
    reason: String,
}

impl Engine {
    /// The keys whose scheduled rotation has failed and is still due, each with the reason. Only the leader knows them.
    #[must_use]
    pub fn failed_rotations(&self, state: &State) -> Vec<(Handle, String)> {
        let (failures, now_ms) = (lock(&self.rotation_failures.0), (self.clock)());
        let due = failures.iter().filter(|(handle, _)| is_due(state, **handle, now_ms));
        due.map(|(handle, failure)| (*handle, failure.reason.clone())).collect()
    }

    /// Makes the next version of one key that is due, if this HSM leads. Only one, because a long key must not keep housekeeping
    /// from the rest.
    pub(crate) fn rotate_due(&self) -> Result<(), Error> {
        if !self.replicator.leads() {
            lock(&self.rotation_failures.0).clear();
            return Ok(());
        }
        for handle in self.keys_to_rotate() {
            match self.rotate_scheduled(handle) {
                Ok(()) => {
                    lock(&self.rotation_failures.0).remove(&handle);
                    tracing::info!(%handle, "rotated a key");
                    break;
                }
                Err(error @ (Error::Replication(_) | Error::CutOff(_) | Error::Behind)) => {
                    return Err(error);
                }
                Err(error) => {
                    let failure =
                        RotationFailure { time_ms: (self.clock)(), reason: error.to_string() };
                    if lock(&self.rotation_failures.0).insert(handle, failure).is_none() {
                        tracing::warn!(%handle, "skipped a scheduled rotation: {error}");
                    }
                }
            }
        }
        Ok(())
    }

    /// The due keys that have not failed, and then those that have waited longest since.
    fn keys_to_rotate(&self) -> Vec<Handle> {
        let (state, now_ms) = (self.replicator.state().read(), (self.clock)());
        let mut failures = lock(&self.rotation_failures.0);
        failures.retain(|handle, _| is_due(&state, *handle, now_ms));
        let mut retries = Vec::from_iter(failures.iter().map(|(handle, it)| (it.time_ms, *handle)));
        retries.retain(|(time_ms, _)| time_ms.abs_diff(now_ms) >= RETRY_MS);
        retries.sort_unstable();
        let is_linking = state.is_linking();
        let must_wait = |it: &Handle| {
            is_linking && state.object(*it).is_some_and(|it| has_public_key(&it.meta))
        };
        let untried = state.due_rotations(now_ms).filter(|it| !failures.contains_key(it));
        let all = untried.chain(retries.into_iter().map(|(_, handle)| handle));
        all.filter(|it| !must_wait(it)).take(ATTEMPTS_MAX).collect()
    }

    fn rotate_scheduled(&self, handle: Handle) -> Result<(), Error> {
        let Some(object) = self.replicator.state().read().object(handle).cloned() else {
            return Ok(());
        };
        let keys = self.successors(&object)?;
        self.propose_own(Command::RotateKeys { keys }).map(drop)
    }
}

fn is_due(state: &State, key: Handle, now_ms: u64) -> bool {
    state.rules(key).is_some_and(|rules| (1..=now_ms).contains(&rules.rotate_at_ms))
}
