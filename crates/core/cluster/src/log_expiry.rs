//! Purges log entries before their keys are dropped.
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

/// Runs until the node ends. A witness has no state that could replace its log.
pub(crate) async fn run(shared: Arc<NodeShared>, raft: Raft, log: RaftLog) {
    let Some(keys) = &shared.keys else { return };
    let mut checked_epoch = MAX_AGE_IN_EPOCHS;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let epoch = keys.secrets.cluster().map_or(0, |secrets| secrets.epoch());
        if epoch <= checked_epoch {
            continue;
        }
        let Some(oldest) = log.oldest_epoch() else { continue };
        if oldest >= epoch - MAX_AGE_IN_EPOCHS {
            checked_epoch = epoch;
            continue;
        }
        // Raft purges only what a finished snapshot covers, so this takes two rounds.
        let trigger = raft.trigger();
        if trigger.snapshot().await.is_err() || trigger.purge_log(u64::MAX).await.is_err() {
            return;
        }
    }
}
