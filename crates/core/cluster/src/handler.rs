//! Answers a node's peers.
//!
//! The caller has proved a device key, and its request was decoded within the limits. Everything else is checked here,
//! and nothing that a peer sends makes this node panic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use strongroom_wire::peer::{
    AppendEntries, FencedResponse, ForwardProposals, ForwardReply, LogPositionReply, PeerOperation,
    PeerRefusal, PeerReply, PeerRequest, PeerResult, PreVote, PreVoteReply, ReadIndexReply,
    RequestVote, SnapshotAck, SnapshotBegin, SnapshotChunk, SnapshotEnd, SnapshotInstalled,
    StartupProbe, StartupProbeReply, TimeoutNow, TimeoutNowResponse, VoteReply,
};
use tokio::sync::Mutex;

use crate::convert::{
    from_append, from_request_vote, from_wire_log_id, from_wire_vote, to_append_reply,
    to_vote_reply, to_wire_log_id, to_wire_vote,
};
use crate::log::RaftLog;
use crate::options::ExitReason;
use crate::raft::{Metrics, Raft, TypeConfig};
use crate::shared::NodeShared;
use crate::snapshot::{SnapshotData, SnapshotReceiver};
use crate::storage::DiskJob;
use crate::{DeviceKeyHash, Error, Peer, elections, keepalive, lock, proposer};

/// Answers peers.
pub(crate) struct PeerHandler {
    pub(crate) shared: Arc<NodeShared>,
    pub(crate) raft: Raft,
    pub(crate) log: RaftLog,
    /// Snapshots on their way in, by sender.
    pub(crate) inboxes: Mutex<BTreeMap<u64, SnapshotReceiver>>,
}

fn refused(reason: &str) -> PeerResult {
    PeerResult::Refused(PeerRefusal { reason: reason.to_owned(), leader: 0 })
}

fn refuse(reason: &str) -> Box<PeerResult> {
    Box::new(refused(reason))
}

impl PeerHandler {
    /// Answers one request.
    pub(crate) async fn handle(&self, device: &DeviceKeyHash, request: PeerRequest) -> PeerReply {
        let result = match self.admit(device, &request) {
            Ok(()) => {
                let from = request.from;
                self.shared.delays.reported(from, request.delays);
                self.shared.disk_rooms.reported(from, request.disk_room);
                let result = match request.operation {
                    Some(operation) => self.answer(device, from, operation).await,
                    None => Ok(refused("the request has no operation that this version supports")),
                };
                result.unwrap_or_else(|error| {
                    if !matches!(error, Error::Stopped) {
                        tracing::warn!(from, %error, "refused a request from another HSM");
                    }
                    refused(&error.to_string())
                })
            }
            Err(result) => *result,
        };
        let (clock_ms, delays) = ((self.shared.clock)(), self.shared.delays.report());
        let disk_room = self.shared.disk_rooms.report();
        PeerReply {
            fence: self.shared.fence.get(),
            clock_ms,
            delays,
            disk_room,
            result: Some(result),
        }
    }

    fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow().clone()
    }

    /// Checks that the sender is a member under the same fence, and means this node.
    fn admit(&self, device: &DeviceKeyHash, request: &PeerRequest) -> Result<(), Box<PeerResult>> {
        // Former members get this answer too: the old majority must learn of the fence.
        let fence = self.shared.fence.get();
        if request.fence < fence {
            return Err(Box::new(PeerResult::Fenced(FencedResponse { fence })));
        }
        let metrics = self.metrics();
        let membership = metrics.membership_config.membership();
        let newcomer = membership.nodes().next().is_none();
        // Either side may have rejoined under a new number. This question is how the other one finds that out.
        let by_device = matches!(request.operation, Some(PeerOperation::Seen(_)));
        let is_sender = |(node, peer): (&u64, &Peer)| {
            peer.device_key == *device && (by_device || *node == request.from)
        };
        // A number that this log has passed and does not list was removed.
        let is_newer = || {
            membership.nodes().all(|(node, _)| *node < request.from)
                && self.shared.contacts.is_introduced(request.from, device)
        };
        // A newcomer knows nobody yet; its listener decides whom it lets in.
        if !newcomer && !membership.nodes().any(is_sender) && !is_newer() {
            return Err(refuse("the caller is not a member of the cluster"));
        }
        if request.fence > fence {
            if newcomer {
                self.shared.fence.raise(request.fence);
            } else {
                self.shared.end(ExitReason::Fenced { fence: request.fence });
            }
        }
        if request.to != self.shared.node && !by_device {
            return Err(refuse("the request is addressed to another node"));
        }
        match self.shared.abstains() {
            // That answer writes nothing.
            Some(_) if by_device && self.shared.ended.get().is_none() => Ok(()),
            Some(reason) => Err(refuse(reason)),
            None => Ok(()),
        }
    }

    async fn answer(
        &self,
        device: &DeviceKeyHash,
        from: u64,
        operation: PeerOperation,
    ) -> Result<PeerResult, Error> {
        match operation {
            // An older disk must not acknowledge entries after those that it has lost, and a newer one must not be
            // replaced.
            PeerOperation::Append(_)
            | PeerOperation::SnapshotBegin(_)
            | PeerOperation::Stand(_)
                if !self.shared.cleared.load(Ordering::Acquire) =>
            {
                lock(&self.shared.refused_leaders).insert(from);
                Ok(refused("this node has not finished its startup check; retry shortly"))
            }
            PeerOperation::Append(append) => self.append(from, append).await,
            PeerOperation::Vote(vote) => self.vote(from, &vote).await,
            PeerOperation::PreVote(question) => Ok(self.pre_vote(from, &question)),
            PeerOperation::Seen(question) => Ok(self.seen(device, from, &question)),
            PeerOperation::Forward(forward) => self.forward(from, forward),
            PeerOperation::ReadIndex(_) => self.read_index().await,
            PeerOperation::SnapshotBegin(begin) => self.snapshot_begin(from, begin).await,
            PeerOperation::SnapshotChunk(chunk) => self.snapshot_chunk(from, &chunk).await,
            PeerOperation::SnapshotEnd(end) => self.snapshot_end(from, &end).await,
            PeerOperation::Stand(stand) => self.stand(&stand).await,
            PeerOperation::Survey(request) => {
                let digest =
                    self.shared.keys.as_ref().map(|_| self.shared.comparer.answer(&request));
                Ok(PeerResult::Survey(LogPositionReply { digest, ..LogPositionReply::default() }))
            }
            // The `hsm` crate answers those before they come here.
            PeerOperation::Welcome(_) | PeerOperation::Leave(_) | PeerOperation::Rejoin(_) => {
                Ok(refused("internal error: this request is not for the Raft node"))
            }
        }
    }

    async fn append(&self, from: u64, append: AppendEntries) -> Result<PeerResult, Error> {
        let (kept, silence) = (append.kept, Duration::from_millis(append.silence_ms));
        let (is_keepalive, committed_count) = (append.is_keepalive, append.committed_count);
        let request = from_append(append)?;
        if request.vote.leader_id.node_id != from || !request.vote.committed {
            return Err(Error::Peer(
                "the sender of the log entries is not the leader that they name",
            ));
        }
        self.shared.contacts.took_part(from);
        let vote = request.vote;
        if vote >= self.raft.metrics().borrow().vote {
            self.check_history(&request)?;
            self.shared.contacts.heard_leader(silence);
            let committed = request.leader_commit.map_or(0, |id| id.index);
            self.shared.leader_committed.fetch_max(committed, Ordering::AcqRel);
            let count =
                request.leader_commit.map_or(committed_count, |id| id.index.saturating_add(1));
            self.shared.catch_up.heard_commit(count, silence);
        }
        if is_keepalive {
            return Ok(PeerResult::Append(keepalive::reply(&vote, self.log.vote())));
        }
        // A leader's own disk counts like an acknowledgement.
        if let Some(kept) = kept {
            self.shared.contacts.acknowledged(from, vote.leader_id.term, kept);
        }
        let response = self.raft.append_entries(request).await.map_err(Error::raft)?;
        Ok(PeerResult::Append(to_append_reply(&response)))
    }

    /// Ends this node if a leader lacks entries committed before its term. Raft would panic, or drop the entries.
    fn check_history(&self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), Error> {
        let ids = request.entries.iter().map(|entry| entry.log_id);
        if let Some(first) = self.log.contradicted_by(request.prev_log_id.into_iter().chain(ids))
            && let Some(committed) = self.log.committed()
            && request.vote.leader_id >= self.shared.storage.durable().vote.leader_id
        {
            self.shared.end(ExitReason::Ahead { first, last: committed.index });
            return Err(Error::Peer(
                "the leader's log entries conflict with entries that this node has committed",
            ));
        }
        Ok(())
    }

    async fn vote(&self, from: u64, vote: &RequestVote) -> Result<PeerResult, Error> {
        let request = from_request_vote(vote)?;
        if request.vote.leader_id.node_id != from {
            return Err(Error::Peer("the sender requested a vote for a different node"));
        }
        self.shared.contacts.voted(from, to_wire_vote(&request.vote));
        if !self.shared.may_vote_for(request.last_log_id) {
            let own = self.raft.metrics().borrow().vote;
            let last = self.log.last().as_ref().map(to_wire_log_id);
            let reply = VoteReply { vote: Some(to_wire_vote(&own)), granted: false, last };
            return Ok(PeerResult::Vote(reply));
        }
        let mut response = self.raft.vote(request.clone()).await.map_err(Error::raft)?;
        // After a slow write, Raft handles the leader's queued messages and renews its lease, although the leader may be
        // long dead. On slow disks clients give up before a second election, so ask again once the lease has run out.
        let expiry = self.shared.timing.lease_expiry();
        let is_denied_by_lease = !response.vote_granted
            && response.vote.committed
            && request.vote.leader_id > response.vote.leader_id
            && request.last_log_id >= response.last_log_id;
        if is_denied_by_lease && self.shared.contacts.leader_silence() >= Some(expiry) {
            tokio::time::sleep(expiry).await;
            response = self.raft.vote(request).await.map_err(Error::raft)?;
        }
        Ok(PeerResult::Vote(to_vote_reply(&response)))
    }

    fn pre_vote(&self, from: u64, question: &PreVote) -> PeerResult {
        let metrics = self.metrics();
        let last = self.log.last();
        let granted = elections::would_grant(&self.shared, &metrics, last, from, question);
        let last = last.as_ref().map(to_wire_log_id);
        PeerResult::PreVote(PreVoteReply { granted, term: metrics.current_term, last })
    }

    fn seen(&self, device: &DeviceKeyHash, from: u64, question: &StartupProbe) -> PeerResult {
        let metrics = self.metrics();
        let membership = metrics.membership_config.membership();
        let seen = self.shared.contacts.seen(from);
        let runs_elsewhere = self.runs_elsewhere(&metrics, device, &question.address);
        if !runs_elsewhere
            && membership.get_node(&from).is_none_or(|peer| peer.device_key == *device)
        {
            self.shared.contacts.started(from, question.boot);
        }
        let compared = question.compare.min(self.log.committed().map(|id| id.index));
        let leads_to = self.log.last().filter(|last| {
            metrics.current_leader == Some(self.shared.node)
                && last.leader_id == metrics.vote.leader_id
        });
        PeerResult::Seen(StartupProbeReply {
            runs_elsewhere,
            cut_off: self.shared.cut_off_ms.load(Ordering::Acquire) > 0,
            compared: compared.and_then(|index| self.log.digest(index)),
            leads_to: leads_to.as_ref().map(to_wire_log_id),
            boot: seen.boot,
            vote: seen.vote,
            acknowledged: seen.acknowledged.map(|(_, place)| place),
            acknowledged_term: seen.acknowledged.map_or(0, |(term, _)| term),
            leader: self.heard_leader(&metrics),
            membership: metrics.membership_config.log_id().as_ref().map(to_wire_log_id),
            members: membership.nodes().map(|(node, peer)| peer.to_member(*node)).collect(),
        })
    }

    /// Whether an HSM with this device key runs at another address: this one, or a member that takes part.
    fn runs_elsewhere(&self, metrics: &Metrics, device: &DeviceKeyHash, address: &str) -> bool {
        let members = metrics.membership_config.membership().nodes();
        match members.filter(|(_, peer)| peer.device_key == *device).last() {
            _ if address.is_empty() || address == self.shared.address => false,
            Some((node, _)) if *node == self.shared.node => {
                self.shared.contacts.met_twin(address);
                true
            }
            Some((node, peer)) => peer.address != address && self.shared.contacts.takes_part(*node),
            None => false,
        }
    }

    /// The leader, if it was heard recently.
    fn heard_leader(&self, metrics: &Metrics) -> u64 {
        let silence = self.shared.contacts.leader_silence();
        let heard = silence.is_some_and(|silence| silence < self.shared.timing.election_max);
        match metrics.current_leader {
            Some(leader) if heard || leader == self.shared.node => leader,
            _ => 0,
        }
    }

    fn forward(&self, from: u64, forward: ForwardProposals) -> Result<PeerResult, Error> {
        let leads = self.raft.metrics().borrow().current_leader == Some(self.shared.node);
        if !leads || self.shared.yielding.load(Ordering::Acquire) {
            return Ok(refused("this node is not the leader"));
        }
        if proposer::take_over(&self.shared, from, forward)? {
            Ok(PeerResult::Forward(ForwardReply {}))
        } else {
            Ok(refused("the leader's queue of changes is full; retry shortly"))
        }
    }

    async fn read_index(&self) -> Result<PeerResult, Error> {
        let Ok((read, _)) = self.raft.get_read_log_id().await else {
            return Ok(refused("this node is not the leader, or cannot reach a majority"));
        };
        Ok(PeerResult::ReadIndex(ReadIndexReply { place: read.as_ref().map(to_wire_log_id) }))
    }

    async fn snapshot_begin(&self, from: u64, begin: SnapshotBegin) -> Result<PeerResult, Error> {
        if begin.secrets_epoch > 0 {
            // The chunks are sealed under these secrets. Known ones change nothing.
            let (Some(_), Some(observer)) = (&self.shared.keys, &self.shared.observer) else {
                return Err(Error::Peer(
                    "the snapshot carries cluster secrets, which this node cannot decrypt",
                ));
            };
            observer.secrets_rotated(begin.secrets_epoch, None, &begin.secrets)?;
        }
        let spool = self.shared.reader.spool()?;
        let inbox = SnapshotReceiver::open(begin, spool)?;
        self.inboxes.lock().await.insert(from, inbox);
        Ok(PeerResult::Received(SnapshotAck {}))
    }

    async fn snapshot_chunk(&self, from: u64, chunk: &SnapshotChunk) -> Result<PeerResult, Error> {
        let mut inboxes = self.inboxes.lock().await;
        inboxes
            .get_mut(&from)
            .ok_or(Error::Peer("received a snapshot chunk, but no transfer is in progress"))?
            .push(chunk)?;
        Ok(PeerResult::Received(SnapshotAck {}))
    }

    async fn snapshot_end(&self, from: u64, end: &SnapshotEnd) -> Result<PeerResult, Error> {
        let inbox = self.inboxes.lock().await.remove(&from);
        let inbox = inbox
            .ok_or(Error::Peer("received the end of a snapshot, but no transfer is in progress"))?;
        let (vote, snapshot) = inbox.finish(end)?;
        if vote.leader_id.node_id != from || !vote.committed {
            return Err(Error::Peer("the sender of the snapshot is not the leader that it names"));
        }
        if self.shared.keys.is_none() && snapshot.meta.last_log_id <= self.log.committed() {
            return self.keep(snapshot).await;
        }
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        let vote = installed.map_err(Error::fatal)?.vote;
        Ok(PeerResult::Installed(SnapshotInstalled { vote: Some(to_wire_vote(&vote)) }))
    }

    /// Stores a witness's snapshot, so that its log can be purged.
    async fn keep(&self, snapshot: openraft::Snapshot<TypeConfig>) -> Result<PeerResult, Error> {
        let SnapshotData::Received(inbox) = *snapshot.snapshot else {
            return Err(Error::Peer("the snapshot is malformed"));
        };
        let (position, keep) = (inbox.position(), inbox.kept()?);
        // Applied entries must be on disk first, or the snapshot would be ahead of it.
        self.shared.storage.request(DiskJob::Flush).await.map_err(|_| Error::Stopped)?;
        let kept = self.shared.storage.request(|done| DiskJob::Install(position, keep, done));
        kept.await.map_err(|_| Error::Stopped)??;
        self.raft.trigger().snapshot().await.map_err(Error::fatal)?;
        let vote = self.raft.metrics().borrow().vote;
        Ok(PeerResult::Installed(SnapshotInstalled { vote: Some(to_wire_vote(&vote)) }))
    }

    /// The leader is handing over: stand at once, without a pre-vote.
    async fn stand(&self, stand: &TimeoutNow) -> Result<PeerResult, Error> {
        let theirs = stand.vote.as_ref().map(from_wire_vote);
        let (own, last) = (self.raft.metrics().borrow().vote, self.log.last());
        if theirs != Some(own) || last < stand.last.as_ref().map(from_wire_log_id) {
            return Ok(refused("behind"));
        }
        self.raft.trigger().elect().await.map_err(Error::fatal)?;
        Ok(PeerResult::Standing(TimeoutNowResponse {}))
    }
}
