//! Reads that must not be stale: the leader makes sure that it still leads, says how far the log is committed, and this
//! node applies up to there (Raft's ReadIndex). Concurrent readers share one round.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_vault::{LogIndex, ReplicationError};
use strongroom_wire::peer::{PeerOperation, PeerResult, ReadIndex};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::lock;
use crate::proposals::PendingResult;
use crate::raft::Raft;
use crate::shared::NodeShared;

/// A round that failed is tried again after this long.
const RETRY: Duration = Duration::from_millis(20);
/// The time-out of a round among near and fast members.
const ROUND: Duration = Duration::from_millis(400);

pub(crate) type ReadIndexResult = Result<LogIndex, ReplicationError>;

/// A reader that waits for a round.
#[derive(Default)]
pub(crate) struct PendingReads {
    waiting: Mutex<Vec<Arc<PendingResult<ReadIndexResult>>>>,
    arrived: Notify,
}

impl PendingReads {
    pub(crate) fn add(&self) -> Arc<PendingResult<ReadIndexResult>> {
        let answer = PendingResult::new();
        lock(&self.waiting).push(answer.clone());
        self.arrived.notify_one();
        answer
    }

    fn take(&self) -> Vec<Arc<PendingResult<ReadIndexResult>>> {
        std::mem::take(&mut *lock(&self.waiting))
    }

    /// Answers all that wait.
    pub(crate) fn close(&self, reason: &ReplicationError) {
        for answer in self.take() {
            answer.give(Err(reason.clone()));
        }
    }

    /// Runs until the node ends.
    pub(crate) async fn run(self: Arc<Self>, shared: Arc<NodeShared>, raft: Raft) {
        loop {
            self.arrived.notified().await;
            let mut waiting = self.take();
            while !waiting.is_empty() {
                if let Some(index) = confirm_in_time(&shared, &raft).await {
                    for answer in waiting.drain(..) {
                        answer.give(Ok(index));
                    }
                } else {
                    tokio::time::sleep(RETRY).await;
                    // Readers that left need no answer. New ones share the next round.
                    waiting.retain(|answer| Arc::strong_count(answer) > 1);
                    waiting.extend(self.take());
                }
            }
        }
    }
}

/// Gives a round more time for distant and slow members, unless another leader has come meanwhile.
async fn confirm_in_time(shared: &NodeShared, raft: &Raft) -> Option<LogIndex> {
    let vote = || raft.server_metrics().borrow().vote;
    let (began_under, extra) = (vote(), shared.majority_allowance());
    let mut round = std::pin::pin!(confirm(shared, raft, ROUND + extra));
    for _ in 0..=extra.as_millis().div_ceil(ROUND.as_millis()) {
        match tokio::time::timeout(ROUND, &mut round).await {
            Ok(confirmed) => return confirmed,
            Err(_) if vote() != began_under => break,
            Err(_) => {}
        }
    }
    None
}

/// One round: everything acknowledged before it is applied here.
async fn confirm(shared: &NodeShared, raft: &Raft, timeout: Duration) -> Option<LogIndex> {
    let began = Instant::now();
    let next = read_index(shared, raft, timeout).await?;
    shared.applied.wait_for(next).await;
    shared.catch_up.confirmed(began, shared.majority_allowance());
    // The majority was in touch just now.
    shared.cut_off_ms.store(0, std::sync::atomic::Ordering::Release);
    shared.silence_ms.store(0, std::sync::atomic::Ordering::Release);
    Some(shared.state.durable())
}

/// The number of committed entries, from a leader that has made sure that it still leads.
async fn read_index(shared: &NodeShared, raft: &Raft, timeout: Duration) -> Option<u64> {
    let (leader, peer) = {
        let metrics = raft.server_metrics().borrow().clone();
        let leader = metrics.current_leader?;
        (leader, metrics.membership_config.membership().get_node(&leader).cloned()?)
    };
    if leader == shared.node {
        let (read, _) = raft.get_read_log_id().await.ok()?;
        return Some(read.map_or(0, |id| id.index + 1));
    }
    let ask = PeerOperation::ReadIndex(ReadIndex {});
    let PeerResult::ReadIndex(reply) = shared.call(leader, &peer, ask, timeout).await.ok()? else {
        return None;
    };
    Some(reply.place.map_or(0, |place| place.index + 1))
}

/// Runs the rounds that show when this node has caught up, until the node ends.
pub(crate) async fn confirm_catch_up(shared: Arc<NodeShared>, raft: Raft) {
    loop {
        shared.catch_up.round_needed.notified().await;
        if shared.catch_up.stale_for().is_some() && catch_up_round(&shared, &raft).await.is_none() {
            tokio::time::sleep(RETRY).await;
        }
    }
}

/// Waits for the entries as long as the leader stays. With a time-out, a node that lags under load would never finish.
async fn catch_up_round(shared: &NodeShared, raft: &Raft) -> Option<()> {
    let vote = || raft.server_metrics().borrow().vote;
    let (began, began_under, timeout) =
        (Instant::now(), vote(), ROUND + shared.majority_allowance());
    let next = tokio::time::timeout(timeout, read_index(shared, raft, timeout)).await.ok()??;
    while tokio::time::timeout(ROUND, shared.applied.wait_for(next)).await.is_err() {
        if vote() != began_under {
            return None;
        }
    }
    shared.catch_up.confirmed(began, shared.majority_allowance());
    Some(())
}
