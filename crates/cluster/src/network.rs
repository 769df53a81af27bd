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
use tokio::sync::Mutex;

use crate::raft::{LogId, TypeConfig, Vote};
use crate::shared::NodeShared;
use crate::{Error, Peer, TransportError, convert, snapshot};

type RpcError = RPCError<u64, Peer, RaftError<u64>>;

/// A peer that is unreachable is tried again after this long. We wait ourselves: openraft's back-off picks at random
/// between its timer and new entries, which would make the simulation unrepeatable.
const BACKOFF: Duration = Duration::from_millis(50);
/// The time-out of an append, allowing for a slow disk. A much longer one would delay heartbeats to a returning peer.
const APPEND_TIMEOUT: Duration = Duration::from_millis(250);
/// Extra time for each MiB of entries, allowing for a slow network.
const APPEND_TIMEOUT_PER_MIB: Duration = Duration::from_millis(500);

impl RaftNetworkFactory<TypeConfig> for Arc<NodeShared> {
    type Network = PeerLink;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> PeerLink {
        PeerLink {
            shared: self.clone(),
            to: target,
            peer: peer.clone(),
            on_its_way: Arc::default(),
        }
    }
}

/// One peer.
pub(crate) struct PeerLink {
    shared: Arc<NodeShared>,
    to: u64,
    peer: Peer,
    /// openraft gives an append up after a time and sends it again. The first one goes on, and the
    /// second waits for it: a long entry over a slow network arrives once.
    on_its_way: Arc<Mutex<()>>,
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

async fn append(
    shared: &NodeShared,
    to: u64,
    peer: &Peer,
    request: AppendEntriesRequest<TypeConfig>,
) -> Result<AppendEntriesResponse<u64>, RpcError> {
    let last: Option<LogId> =
        request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
    let vote = request.vote;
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
    }
    Ok(response)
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

impl RaftNetwork<TypeConfig> for PeerLink {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcError> {
        let turn = self.on_its_way.clone().lock_owned().await;
        let (shared, to, peer) = (self.shared.clone(), self.to, self.peer.clone());
        #[cfg(feature = "early-ack")]
        if !request.entries.is_empty() {
            tokio::spawn(early_ack(shared, to, peer, request, turn));
            return Ok(AppendEntriesResponse::Success);
        }
        let call = tokio::spawn(async move {
            let _turn = turn;
            append(&shared, to, &peer, request).await
        });
        call.await.map_err(|_| unexpected_reply())?
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>, RpcError> {
        let vote = PeerOperation::Vote(convert::to_request_vote(&request));
        let result = self.shared.call(self.to, &self.peer, vote, option.hard_ttl()).await;
        let PeerResult::Vote(reply) = result.map_err(|error| rpc(&error))? else {
            return Err(unexpected_reply());
        };
        if let Some(vote) = reply.vote {
            self.shared.contacts.voted(self.to, vote);
        }
        convert::from_vote_reply(&reply).map_err(|_| unexpected_reply())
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
