//! Keeps a leader and its followers in touch while one of them waits for its disk.
//!
//! openraft neither sends nor answers a heartbeat during a write, so on a slow disk each write would cause an election.
//! A keepalive is a heartbeat that bypasses openraft on both sides. It goes only to a member that is overdue, so fast
//! disks need none. A node whose disk has stalled abstains, and so is replaced like one that has died.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::LogIdOptionExt;
use openraft::raft::AppendEntriesResponse;
use strongroom_wire::peer::{AppendEntries, AppendReply, PeerOperation};
use tokio::time::Instant;

use crate::convert::{to_append_reply, to_wire_vote};
use crate::raft::{LogId, Metrics, Vote};
use crate::shared::NodeShared;

/// The leader's side.
#[derive(Default)]
pub(crate) struct KeepaliveSender {
    /// When the last one went to each overdue member.
    sent: BTreeMap<u64, Instant>,
}

impl KeepaliveSender {
    /// Sends the keepalives that are due. `vote` is this node's, as the leader.
    pub(crate) fn send_due(
        &mut self,
        shared: &Arc<NodeShared>,
        metrics: &Metrics,
        vote: &Vote,
        committed: Option<LogId>,
    ) {
        if shared.yielding.load(Ordering::Acquire) || shared.abstains().is_some() {
            return;
        }
        let heartbeat = shared.timing.heartbeat;
        self.sent.retain(|_, sent| sent.elapsed() < heartbeat);
        for (&node, peer) in metrics.membership_config.membership().nodes() {
            let is_overdue =
                shared.contacts.silence(node).is_none_or(|silence| silence >= heartbeat * 3 / 2);
            if node == shared.node || !is_overdue || self.sent.contains_key(&node) {
                continue;
            }
            self.sent.insert(node, Instant::now());
            // Version 0.3.0 and earlier take it for a heartbeat that matches any log.
            let keepalive = PeerOperation::Append(AppendEntries {
                vote: Some(to_wire_vote(vote)),
                silence_ms: shared.silence_ms.load(Ordering::Acquire),
                is_keepalive: true,
                committed_count: committed.next_index(),
                ..AppendEntries::default()
            });
            let (shared, peer) = (shared.clone(), peer.clone());
            // The call records that the member has answered.
            tokio::spawn(async move {
                drop(shared.call(node, &peer, keepalive, shared.timing.answer).await)
            });
        }
    }
}

/// The follower's answer to a keepalive under `leader`'s vote. It promises nothing about the disk.
pub(crate) fn reply(leader: &Vote, own: Vote) -> AppendReply {
    to_append_reply(&if *leader >= own {
        AppendEntriesResponse::Success
    } else {
        AppendEntriesResponse::HigherVote(own)
    })
}
