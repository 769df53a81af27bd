//! A node as its engine sees it: changes and reads, and how long they wait for the majority.

use std::sync::atomic::Ordering;
use std::time::Duration;

use strongroom_vault::{
    Actor, CommittedEntry, Entry, LogIndex, MajorityContact, NodeId, ObjectId, ReplicationError,
    Replicator, SharedState,
};
use strongroom_wire::limits::{IN_DOUBT_MS, PROPOSAL_MS_MAX, READ_BARRIER_MS_MAX};

use super::Node;
use crate::elections::pause_allowance;
use crate::overlay::OverlayLookup;
use crate::proposals::PendingResult;
use crate::shared::voters;

/// A caller that waits for the majority looks this often whether it is still in touch.
const WAIT_SLICE: Duration = Duration::from_millis(50);

impl Replicator for Node {
    fn propose(&self, entry: Entry) -> Result<CommittedEntry, ReplicationError> {
        if let MajorityContact::CutOff { .. } = self.contact() {
            self.shared.storage.is_open()?;
            return Err(ReplicationError::CutOff);
        }
        if entry.command.depends_on_lost_entries() {
            self.log_loss()?;
        }
        // A client can ask another HSM; this HSM's own entries have nowhere else to go.
        let of_client = entry.actor != Actor::System;
        if of_client && self.is_in_doubt() {
            return Err(ReplicationError::NoQuorum);
        }
        let (counter, answer) = self.shared.proposals.add(entry)?;
        let answer = if of_client {
            self.wait_in_touch(&answer, PROPOSAL_MS_MAX)
        } else {
            self.wait_for(&answer, Duration::from_millis(PROPOSAL_MS_MAX), || true)
        };
        answer.unwrap_or_else(|| {
            self.shared.proposals.forget(counter);
            Err(ReplicationError::NoQuorum)
        })
    }

    fn read_barrier(&self) -> Result<LogIndex, ReplicationError> {
        self.shared.storage.is_open()?;
        if self.is_alone() {
            return Ok(self.shared.state.durable());
        }
        if let MajorityContact::CutOff { .. } = self.contact() {
            return Err(ReplicationError::CutOff);
        }
        let answer = self.reads.add();
        self.wait_in_touch(&answer, READ_BARRIER_MS_MAX).unwrap_or(Err(ReplicationError::NoQuorum))
    }

    fn state(&self) -> &SharedState {
        &self.shared.state
    }

    fn blob(&self, id: ObjectId) -> Result<Option<Vec<u8>>, ReplicationError> {
        match self.shared.overlay.find(id) {
            OverlayLookup::Blob(blob) => return Ok(Some(blob)),
            OverlayLookup::Gone => return Ok(None),
            OverlayLookup::OnDisk => {}
        }
        self.shared.reader.blob(id).map_err(|error| match error {
            strongroom_store::Error::Closed => ReplicationError::Stopping,
            error @ strongroom_store::Error::Tampered { .. } => {
                self.shared.damaged(&error.to_string());
                ReplicationError::Damaged(error.to_string())
            }
            error => {
                tracing::error!(%error, "cannot read an object from the store");
                ReplicationError::Storage(error.to_string())
            }
        })
    }

    fn contact(&self) -> MajorityContact {
        match self.shared.cut_off_ms.load(Ordering::Acquire) {
            0 if !self.disk_is_full() => MajorityContact::Connected,
            ms => MajorityContact::CutOff { for_: Duration::from_millis(ms) },
        }
    }

    fn stale_for(&self) -> Option<Duration> {
        let missed = self.shared.catch_up.stale_for().filter(|_| !self.is_alone());
        self.contact().cut_off_for().max(missed)
    }

    fn leader(&self) -> Option<String> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow();
        let leader = metrics.current_leader?;
        let peer = metrics.membership_config.membership().get_node(&leader)?;
        Some(peer.hsm_id.clone())
    }

    fn leads(&self) -> bool {
        self.raft.server_metrics().borrow().current_leader == Some(self.shared.node)
            && self.contact() == MajorityContact::Connected
    }

    fn counts_on_removed_member(&self) -> bool {
        let voters = voters(&self.metrics());
        let state = self.shared.state.read();
        voters.into_iter().any(|voter| state.member(NodeId(voter)).is_none())
    }

    fn damaged(&self, what: &str) {
        self.shared.damaged(what);
    }
}

impl Node {
    /// Waits for the majority's answer to a client, but not once the others may have elected another leader.
    fn wait_in_touch<T>(&self, answer: &PendingResult<T>, timeout_ms: u64) -> Option<T> {
        self.wait_for(answer, Duration::from_millis(timeout_ms), || !self.is_in_doubt())
    }

    /// Waits for the majority's answer while `may_wait`. As long as this node is in touch, the time-out grows for distant
    /// and slow members.
    pub(super) fn wait_for<T>(
        &self,
        answer: &PendingResult<T>,
        timeout: Duration,
        may_wait: impl Fn() -> bool,
    ) -> Option<T> {
        // A read may wait for the round before its own.
        let allowance = || match self.contact() {
            MajorityContact::Connected => 2 * self.shared.majority_allowance(),
            MajorityContact::CutOff { .. } => Duration::ZERO,
        };
        let is_within = |waited| waited < timeout || waited < timeout + allowance();
        let slices = (0..).take_while(|slice| is_within(WAIT_SLICE * *slice) && may_wait());
        slices.filter_map(|_| answer.wait(WAIT_SLICE)).next()
    }

    fn is_in_doubt(&self) -> bool {
        let silence = Duration::from_millis(self.shared.silence_ms.load(Ordering::Acquire));
        let beyond = silence.checked_sub(Duration::from_millis(IN_DOUBT_MS));
        beyond.is_some_and(|beyond| beyond >= pause_allowance(&self.shared))
    }

    /// Whether this node is the only member and leads, so it knows every acknowledged change.
    pub(super) fn is_alone(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let term = metrics.last_applied.map(|id| id.leader_id.term);
        metrics.current_leader == Some(self.shared.node)
            && term == Some(metrics.current_term)
            && metrics.membership_config.membership().nodes().count() == 1
    }
}
