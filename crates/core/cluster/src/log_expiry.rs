//! Purges log entries before their keys are dropped, or when the disk needs their room.
//!
//! The secrets have the log keys of the last 32 epochs. Raft purges by the number of entries, so a quiet cluster could
//! keep an older entry, and a new member would stop at it. After a purge, that member gets a snapshot instead.

use std::sync::Arc;
use std::time::Duration;

use crate::log::RaftLog;
use crate::raft::Raft;
use crate::shared::NodeShared;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Half of the epochs that are kept.
const MAX_AGE_IN_EPOCHS: u64 = 16;
/// A log that is too large keeps the entries of this many checks, so that a running follower needs no snapshot.
const CHECKS_KEPT: usize = 3;

/// Runs until the node ends. A witness has no state that could replace its log.
pub(crate) async fn run(shared: Arc<NodeShared>, raft: Raft, log: RaftLog) {
    let Some(keys) = &shared.keys else { return };
    let mut checked_epoch = MAX_AGE_IN_EPOCHS;
    let mut applied = [0; CHECKS_KEPT];
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let earlier = std::mem::replace(&mut applied[0], shared.applied.get());
        applied.rotate_left(1);
        if earlier > 0 && shared.disk_rooms.is_log_too_large() && !purge(&raft, earlier - 1).await {
            return;
        }
        let epoch = keys.secrets.cluster().map_or(0, |secrets| secrets.epoch());
        if epoch <= checked_epoch {
            continue;
        }
        let Some(oldest) = log.oldest_epoch() else { continue };
        if oldest >= epoch - MAX_AGE_IN_EPOCHS {
            checked_epoch = epoch;
            continue;
        }
        if !purge(&raft, u64::MAX).await {
            return;
        }
    }
}

/// Returns whether Raft still runs. It purges only what a finished snapshot covers, so this may take two calls.
async fn purge(raft: &Raft, up_to: u64) -> bool {
    let trigger = raft.trigger();
    trigger.snapshot().await.is_ok() && trigger.purge_log(up_to).await.is_ok()
}
