//! Masks all objects again after a rotation of the cluster's secrets.
//!
//! The leader re-masks older blobs, a few at a time. Every HSM checks that none is left before it forgets the older
//! keys.
//!
//! An HSM may go on masking under the old key for a moment after the new one has come. So a pass counts only if it
//! began [`SETTLED_MS`] after the new key came, and found no older blob.

use std::sync::Mutex;

use strongroom_vault::{Command, Handle, Object, ReplicationError, State, limits};

use crate::engine::Engine;
use crate::error::Error;
use crate::lock;

/// This long after a new key has come no HSM masks under the older one, in milliseconds.
const SETTLED_MS: u64 = 60_000;
/// A pass that found something that this HSM could not change is repeated after this, in milliseconds.
const AGAIN_MS: u64 = 10 * 60_000;
/// Objects looked at in one step.
pub(crate) const SCANNED_MAX: usize = 512;

/// How far the passes have come.
#[derive(Default)]
pub(crate) struct RemaskTask(Mutex<RemaskProgress>);

#[derive(Clone, Copy, Default)]
struct RemaskProgress {
    /// The newest epoch, and when it was first seen here.
    epoch: u64,
    since_ms: u64,
    /// The current pass continues after this handle; the first handle is above 0.
    after: Handle,
    pass_began_ms: u64,
    /// No pass begins before this.
    pause_until_ms: u64,
    /// The present pass has met an older blob.
    found: bool,
    /// And one that this HSM could not change.
    stuck: bool,
    /// No blob is older than `epoch`.
    done: bool,
}

impl Engine {
    /// No object is masked under a key of an older epoch than this, as far as this HSM knows: older
    /// masking keys may be forgotten.
    #[must_use]
    pub fn masked_from(&self) -> u64 {
        let progress = *lock(&self.remasking.0);
        if progress.done && progress.epoch == self.masking.newest_epoch() {
            progress.epoch
        } else {
            1
        }
    }

    /// Looks at the next objects and, on the leader, re-masks those whose blob is from an older epoch. Called by
    /// housekeeping alone.
    pub(crate) fn remask_step(&self, scanned_max: usize) -> Result<(), Error> {
        let epoch = self.masking.newest_epoch();
        if epoch <= 1 {
            return Ok(());
        }
        let now_ms = (self.clock)();
        let mut progress = *lock(&self.remasking.0);
        // After the clock was set back, the pause would last until the old time comes again.
        let is_set_back = progress.pause_until_ms > now_ms.saturating_add(SETTLED_MS.max(AGAIN_MS));
        if progress.epoch != epoch || (is_set_back && !progress.done) {
            progress = RemaskProgress { epoch, since_ms: now_ms, ..RemaskProgress::default() };
        }
        if !progress.done && now_ms >= progress.pause_until_ms {
            // If this fails, the same objects are looked at again.
            progress = self.scan(progress, now_ms, scanned_max)?;
        }
        *lock(&self.remasking.0) = progress;
        Ok(())
    }

    fn scan(
        &self,
        mut progress: RemaskProgress,
        now_ms: u64,
        scanned_max: usize,
    ) -> Result<RemaskProgress, Error> {
        if progress.after == Handle(0) {
            progress.pass_began_ms = now_ms;
            (progress.found, progress.stuck) = (false, false);
        }
        let (domain, objects) = {
            let state = self.replicator.state().read();
            let objects = state.stored_objects_after(progress.after).take(scanned_max).cloned();
            (State::masking_domain(&state), objects.collect::<Vec<Object>>())
        };
        let leads = self.replicator.leads();
        let (mut masked, mut bytes) = (Vec::new(), 0);
        for object in &objects {
            let full = bytes + limits::BLOB_BYTES_MAX > limits::REMASK_BYTES_MAX
                || masked.len() >= limits::REMASK_OBJECTS_MAX;
            if full {
                break;
            }
            progress.after = object.handle;
            // Skip a deleted object. The next pass handles one that is not on this disk yet.
            let blob = match self.replicator.blob(object.id) {
                Ok(Some(blob)) => blob,
                Ok(None) => continue,
                // It is looked at again when it has come from another HSM.
                Err(ReplicationError::Damaged(_)) => {
                    (progress.found, progress.stuck) = (true, true);
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            if self.masking.is_of(&blob, progress.epoch) {
                continue;
            }
            progress.found = true;
            if !leads {
                progress.stuck = true;
                continue;
            }
            let content = match self.masking.unmask(&domain, object.id, &object.meta, &blob) {
                Ok(content) => content,
                Err(error) => {
                    tracing::error!(
                        handle = object.handle.0,
                        "cannot re-encrypt an object: {error}"
                    );
                    progress.stuck = true;
                    continue;
                }
            };
            let blob = self.masking.mask(&domain, object.id, &content)?;
            bytes += blob.len();
            masked.push((object.handle, object.id, blob));
        }
        if !masked.is_empty() {
            self.propose_own(Command::Remask { objects: masked })?;
        }
        if objects.is_empty() {
            progress.after = Handle(0);
            let settled_ms = progress.since_ms.saturating_add(SETTLED_MS);
            progress.done = !progress.found && progress.pass_began_ms >= settled_ms;
            progress.pause_until_ms =
                if progress.stuck { now_ms.saturating_add(AGAIN_MS) } else { settled_ms };
        }
        Ok(progress)
    }
}
