//! openraft's messages over the [`crate::Transport`].

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::error::{
    Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{RaftNetwork, RaftNetworkFactory, Snapshot};
use strongroom_wire::peer::{AppendEntries, PeerOperation, PeerResult};
use tokio::time::Instant;

use crate::raft::{LogId, Metrics, TypeConfig, Vote};
use crate::shared::NodeShared;
use crate::{Error, Peer, TransportError, convert, snapshot};

type RpcError = RPCError<u64, Peer, RaftError<u64>>;

/// A peer that is unreachable is tried again after this long. We wait ourselves: openraft's back-off picks at random
/// between its timer and new entries, which would make the simulation unrepeatable.
const BACKOFF: Duration = Duration::from_millis(50);
/// The time-out of an append to a fast disk. A much longer one would delay entries to a returning peer.
const APPEND_TIMEOUT: Duration = Duration::from_millis(250);
/// Extra time for each MiB of entries, allowing for a slow network.
const APPEND_TIMEOUT_PER_MIB: Duration = Duration::from_millis(500);
/// The time-out of a vote. A late one does no harm, and the voter may not know yet that its disk is slow.
const VOTE_TIMEOUT: Duration = Duration::from_secs(2);
/// A distant peer is told the same commit index again after this long, because a restart may have lost it.
const COMMIT_REPEAT: Duration = Duration::from_secs(1);

impl RaftNetworkFactory<TypeConfig> for Arc<NodeShared> {
    type Network = PeerLink;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> PeerLink {
        PeerLink {
            shared: self.clone(),
            to: target,
            peer: peer.clone(),
            acknowledged: None,
            commit_sent: Instant::now(),
            #[cfg(feature = "early-ack")]
            on_its_way: Arc::default(),
        }
    }
}

/// One peer.
pub(crate) struct PeerLink {
    shared: Arc<NodeShared>,
    to: u64,
    peer: Peer,
    /// The last entry that the peer acknowledged on this link, and the commit index that it was told last.
    acknowledged: Option<(Option<LogId>, Option<LogId>)>,
    /// When a repeated heartbeat last went out.
    commit_sent: Instant,
    /// Keeps the mutant's appends in order.
    #[cfg(feature = "early-ack")]
    on_its_way: Arc<tokio::sync::Mutex<()>>,
}

fn append_timeout(append: &AppendEntries) -> Duration {
    let bytes: usize = append.entries.iter().map(|entry| entry.payload.len()).sum();
    let mib = u32::try_from(bytes >> 20).unwrap_or(u32::MAX);
    APPEND_TIMEOUT + APPEND_TIMEOUT_PER_MIB.saturating_mul(mib)
}

/// Never [`RPCError::Unreachable`]: see [`BACKOFF`].
fn rpc(error: &TransportError) -> RpcError {
    RPCError::Network(NetworkError::new(error))
}

#[expect(clippy::result_large_err, reason = "openraft sets the type")]
async fn append(
    shared: &NodeShared,
    to: u64,
    peer: &Peer,
    request: AppendEntriesRequest<TypeConfig>,
) -> Result<AppendEntriesResponse<u64>, RpcError> {
    let vote = request.vote;
    // openraft 0.9 goes on replicating after its leader has stepped down, and reads entries by their index. They may be
    // the successor's by now. A peer that still follows us would append them to ours, and its log would match neither.
    if shared.storage.durable().vote.leader_id > vote.leader_id {
        tokio::time::sleep(BACKOFF).await;
        return Err(rpc(&TransportError::Unreachable("this node no longer leads".to_owned())));
    }
    let last: Option<LogId> =
        request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
    let silence_ms = shared.silence_ms.load(Ordering::Acquire);
    let append = convert::to_append(request, shared.storage.kept(), silence_ms);
    let timeout = append_timeout(&append);
    let result = match shared.call(to, peer, PeerOperation::Append(append), timeout).await {
        Err(error @ TransportError::Unreachable(_)) => {
            tokio::time::sleep(BACKOFF).await;
            return Err(rpc(&error));
        }
        result => result.map_err(|error| rpc(&error))?,
    };
    let PeerResult::Append(reply) = result else { return Err(unexpected_reply()) };
    shared.contacts.took_part(to);
    let response = convert::from_append_reply(&reply);
    if response.is_success() {
        if let Some(last) = &last {
            let term = vote.leader_id.term;
            shared.contacts.acknowledged(to, term, convert::to_wire_log_id(last));
        }
        shared.contacts.voted(to, convert::to_wire_vote(&vote));
    } else if let AppendEntriesResponse::HigherVote(_) = response {
        shared.contacts.rejected(to, vote.leader_id.term);
    }
    Ok(response)
}

/// Sends a heartbeat to each distant member, without waiting for the last one's answer. openraft has one request under
/// way for each peer, so it would leave a distant one without news for longer than the election time-out.
pub(crate) fn send_distant_heartbeats(shared: &Arc<NodeShared>, metrics: &Metrics) {
    if !metrics.vote.committed || metrics.vote.leader_id.node_id != shared.node {
        return;
    }
    let members = metrics.membership_config.membership().nodes();
    for (to, peer) in members.filter(|(node, _)| !shared.distances.of(**node).is_zero()) {
        // It matches any log. The peer commits no more than it has accepted from this leader.
        let heartbeat = AppendEntriesRequest {
            vote: metrics.vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: metrics.last_applied,
        };
        spawn_append(shared, *to, peer, heartbeat);
    }
}

fn spawn_append(
    shared: &Arc<NodeShared>,
    to: u64,
    peer: &Peer,
    request: AppendEntriesRequest<TypeConfig>,
) {
    let (shared, peer) = (shared.clone(), peer.clone());
    // The contacts keep what matters of the answer.
    tokio::spawn(async move { drop(append(&shared, to, &peer, request).await) });
}

/// A mutant for the simulation to catch: a peer is believed to have entries that were only sent, so that a change is
/// answered before a majority has it.
#[cfg(feature = "early-ack")]
async fn early_ack(
    shared: Arc<NodeShared>,
    to: u64,
    peer: Peer,
    request: AppendEntriesRequest<TypeConfig>,
    _turn: tokio::sync::OwnedMutexGuard<()>,
) {
    // It is sent again as long as the leader might.
    for _ in 0..100 {
        if append(&shared, to, &peer, request.clone()).await.is_ok() {
            return;
        }
    }
}

fn unexpected_reply() -> RpcError {
    RPCError::Network(NetworkError::new(&Error::Peer(
        "unexpected reply type; check that the HSMs' versions match",
    )))
}

impl PeerLink {
    /// Whether this is a heartbeat whose answer is known, to a distant peer. New entries would wait a round trip behind
    /// it, and [`send_distant_heartbeats`] does its work. openraft confirms reads over new links, so never by this.
    fn is_repeated_heartbeat(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        request.entries.is_empty()
            && self.acknowledged.is_some_and(|(last, _)| last == request.prev_log_id)
            && !self.shared.distances.of(self.to).is_zero()
            && !self.shared.contacts.has_rejected(self.to, request.vote.leader_id.term)
    }

    /// A new leader finds the end of each peer's log by bisection, a round trip for each step. A distant peer's vote
    /// has answered most steps already. Such entries are of earlier terms, so the answer commits nothing.
    fn is_known_to_have(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let Some(last) = request.entries.last() else { return false };
        !self.shared.distances.of(self.to).is_zero()
            && (self.shared.contacts.shared_log(self.to, request.vote.leader_id.term))
                .is_some_and(|index| last.log_id.index <= index)
    }
}

impl RaftNetwork<TypeConfig> for PeerLink {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcError> {
        #[cfg(feature = "early-ack")]
        {
            let turn = self.on_its_way.clone().lock_owned().await;
            if !request.entries.is_empty() {
                let (shared, peer) = (self.shared.clone(), self.peer.clone());
                tokio::spawn(early_ack(shared, self.to, peer, request, turn));
                return Ok(AppendEntriesResponse::Success);
            }
        }
        if self.is_known_to_have(&request) {
            return Ok(AppendEntriesResponse::Success);
        }
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let sent = (last, request.leader_commit);
        let response = if self.is_repeated_heartbeat(&request) {
            if self.acknowledged != Some(sent) || self.commit_sent.elapsed() >= COMMIT_REPEAT {
                self.commit_sent = Instant::now();
                spawn_append(&self.shared, self.to, &self.peer, request);
            }
            AppendEntriesResponse::Success
        } else {
            append(&self.shared, self.to, &self.peer, request).await?
        };
        self.acknowledged = response.is_success().then_some(sent);
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _option: RPCOption,
    ) -> Result<VoteResponse<u64>, RpcError> {
        let vote = PeerOperation::Vote(convert::to_request_vote(&request));
        let result = self.shared.call(self.to, &self.peer, vote, VOTE_TIMEOUT).await;
        let PeerResult::Vote(reply) = result.map_err(|error| rpc(&error))? else {
            return Err(unexpected_reply());
        };
        if let Some(vote) = reply.vote {
            self.shared.contacts.voted(self.to, vote);
        }
        let response = convert::from_vote_reply(&reply).map_err(|_| unexpected_reply())?;
        // Of two logs that end with one leader's entries, the shorter is a prefix of the longer.
        if let (true, Some(theirs), Some(ours)) =
            (response.vote_granted, response.last_log_id, request.last_log_id)
            && theirs.leader_id == ours.leader_id
        {
            let index = theirs.index.min(ours.index);
            self.shared.contacts.shares_log(self.to, request.vote.leader_id.term, index);
        }
        Ok(response)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        let (last, term) = (snapshot.meta.last_log_id, vote.leader_id.term);
        let sending = async {
            let sent = snapshot::send(&self.shared, self.to, &self.peer, vote, snapshot).await;
            if let Err(error) = &sent {
                tracing::warn!(%error, to = self.to, "cannot send a snapshot to another HSM; will retry");
                tokio::time::sleep(BACKOFF).await;
            }
            sent
        };
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = sending => {
                let vote = sent
                    .map_err(|error| StreamingError::Network(NetworkError::new(&error)))?;
                if let Some(last) = &last {
                    let place = convert::to_wire_log_id(last);
                    self.shared.contacts.acknowledged(self.to, term, place);
                }
                Ok(SnapshotResponse::new(vote))
            }
        }
    }
}
