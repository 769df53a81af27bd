//! The state that a node's parts share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use strongroom_store::{BootInfo, RootSecrets};
use strongroom_vault::{ReplicationError, SharedState, State};
use strongroom_wire::frame::FrameMessage as _;
use strongroom_wire::limits::CLOCK_APART_MS_MAX;
use strongroom_wire::peer::{PeerOperation, PeerReply, PeerRequest, PeerResult};
use strongroom_wire::position::DiskPosition;
use tokio::task::JoinSet;

use crate::applied::AppliedCount;
use crate::catch_up::CatchUpTracker;
use crate::contacts::PeerContacts;
use crate::delays::DelayTracker;
use crate::disk::DiskReader;
use crate::distance::PeerDistances;
use crate::options::{Clock, ExitReason, NodeObserver, RaftTiming};
use crate::overlay::WriteOverlay;
use crate::proposals::ProposalQueue;
use crate::raft::{LogId, Metrics};
use crate::random::Jitter;
use crate::sealing::EntrySealer;
use crate::storage::Storage;
use crate::{Error, Peer, Transport, TransportError, lock};

/// How often the cluster was recovered.
#[derive(Default)]
pub(crate) struct RecoveryFence(AtomicU64);

impl RecoveryFence {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn raise(&self, to: u64) {
        self.0.fetch_max(to, Ordering::AcqRel);
    }
}

/// The cluster's keys, and a sealer for the newest. Absent at a witness.
pub(crate) struct LogKeys {
    pub(crate) secrets: Arc<RootSecrets>,
    sealer: Mutex<EntrySealer>,
}

impl LogKeys {
    pub(crate) fn new(secrets: Arc<RootSecrets>, boot: BootInfo) -> Result<Self, Error> {
        let sealer = Mutex::new(EntrySealer::new(secrets.clone(), boot)?);
        Ok(Self { secrets, sealer })
    }

    pub(crate) fn seal(&self, plaintext: &[u8]) -> Result<Vec<u8>, Error> {
        lock(&self.sealer).seal(plaintext)
    }
}

pub(crate) struct NodeShared {
    pub(crate) node: u64,
    pub(crate) boot: BootInfo,
    pub(crate) state: SharedState,
    pub(crate) overlay: Arc<WriteOverlay>,
    pub(crate) storage: Arc<Storage>,
    pub(crate) reader: Arc<dyn DiskReader>,
    pub(crate) keys: Option<LogKeys>,
    pub(crate) proposals: Arc<ProposalQueue>,
    pub(crate) contacts: PeerContacts,
    pub(crate) catch_up: CatchUpTracker,
    pub(crate) comparer: crate::comparison::ReplicaComparer,
    pub(crate) distances: PeerDistances,
    pub(crate) delays: Arc<DelayTracker>,
    pub(crate) disk_rooms: crate::disk_room::DiskRoomTracker,
    pub(crate) fence: Arc<RecoveryFence>,
    pub(crate) jitter: Jitter,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) clock: Clock,
    pub(crate) timing: RaftTiming,
    /// The newest level of the log that this HSM's software knows.
    pub(crate) level: u32,
    pub(crate) observer: Option<Arc<dyn NodeObserver>>,
    pub(crate) fatal: Arc<dyn Fn(&Error) + Send + Sync>,
    /// The last Raft entry that is applied in memory, its index plus 1.
    pub(crate) applied: AppliedCount,
    /// The IP address and port on which it listens to its peers.
    pub(crate) address: String,
    /// How far the disk had come, if it is an older copy.
    pub(crate) older_than: OnceLock<DiskPosition>,
    /// A sole voter takes no part while this is set: see [`crate::Node::wait_for_introductions`].
    pub(crate) awaits_introductions: AtomicBool,
    /// The last entry that a leader has said to be committed.
    pub(crate) leader_committed: AtomicU64,
    /// It was compared with its peers, and may vote.
    pub(crate) cleared: AtomicBool,
    /// The leaders whose requests it has refused since the startup check last asked the peers.
    pub(crate) refused_leaders: Mutex<BTreeSet<u64>>,
    /// If it started with an empty log: the fence and the end of the leader's log then. It may once have acknowledged
    /// that much.
    pub(crate) candidate_log_min: OnceLock<(u64, Option<LogId>)>,
    /// Set once it must give up its membership.
    pub(crate) ended: OnceLock<ExitReason>,
    /// It learned the current members from outside, and its log may know none of them.
    pub(crate) strangers: AtomicBool,
    /// A leader that hands over proposes nothing.
    pub(crate) yielding: AtomicBool,
    /// It takes part in an election that is waiting for slow machines.
    pub(crate) in_slow_election: AtomicBool,
    /// Milliseconds since the last contact with the majority, 0 while there is some: kept by
    /// [`crate::elections`].
    pub(crate) cut_off_ms: AtomicU64,
    /// The same, but never rounded to 0. A leader sends it with each append.
    pub(crate) silence_ms: AtomicU64,
    pub(crate) entries: AtomicU64,
    pub(crate) batches: AtomicU64,
}

impl NodeShared {
    /// Asks another member. `timeout` holds for a near and fast one.
    pub(crate) async fn call(
        &self,
        to: u64,
        peer: &Peer,
        operation: PeerOperation,
        timeout: Duration,
    ) -> Result<PeerResult, TransportError> {
        if let Some(reason) = self.abstains() {
            return Err(TransportError::Unreachable(reason.to_owned()));
        }
        let request = self.request(to, operation);
        let timeout = timeout + self.request_allowance(to, request.payload_len());
        let sent = tokio::time::Instant::now();
        let call = self.transport.call(strongroom_vault::NodeId(to), peer, request, timeout);
        let reply =
            tokio::time::timeout(timeout, call).await.unwrap_or(Err(TransportError::TimedOut));
        match &reply {
            Ok(_) => self.distances.answered(to, sent.elapsed()),
            Err(TransportError::TimedOut) => self.distances.timed_out(to, peer),
            Err(_) => {}
        }
        self.take(to, reply?)
    }

    /// Asks several members at once.
    pub(crate) fn ask(
        self: &Arc<Self>,
        peers: BTreeMap<u64, Peer>,
        question: &PeerOperation,
    ) -> JoinSet<(u64, Option<PeerResult>)> {
        let mut answers = JoinSet::new();
        for (node, peer) in peers.into_iter().filter(|(node, _)| *node != self.node) {
            let (shared, question) = (self.clone(), question.clone());
            answers.spawn(async move {
                (node, shared.call(node, &peer, question, shared.timing.answer).await.ok())
            });
        }
        answers
    }

    pub(crate) fn request(&self, to: u64, operation: PeerOperation) -> PeerRequest {
        let (fence, delays) = (self.fence.get(), self.delays.report());
        let disk_room = self.disk_rooms.report();
        PeerRequest { fence, from: self.node, to, delays, disk_room, operation: Some(operation) }
    }

    /// The time to add to the time-out of a request of this size. It may wait for a write before its own.
    pub(crate) fn request_allowance(&self, to: u64, bytes: usize) -> Duration {
        self.distances.allowance(to, bytes) + self.delays.of_request(to).steps(2)
    }

    /// The time to add to the time-out of a change or a read. The leader and then a majority write the batch before it,
    /// and then its own. This node may be two more writes behind them.
    pub(crate) fn majority_allowance(&self) -> Duration {
        self.distances.majority_allowance() + self.delays.worst().steps(6)
    }

    /// Takes a list of members from outside the log, which may know none of them.
    pub(crate) fn introduce(&self, members: BTreeMap<u64, Peer>) {
        self.contacts.introduce(members);
        self.strangers.store(true, Ordering::Release);
    }

    /// Whether the startup check allows a vote for a candidate whose log ends at `last`.
    pub(crate) fn may_vote_for(&self, last: Option<LogId>) -> bool {
        // A recovery may have given up the entries of an earlier fence.
        let min = self.candidate_log_min.get().filter(|(fence, _)| *fence == self.fence.get());
        // A new member loses no vote by this: whoever counts it as a voter has its promotion, which is a later entry.
        self.cleared.load(Ordering::Acquire) && min.is_none_or(|(_, end)| last >= *end)
    }

    /// Why this node neither speaks nor listens to the others now.
    pub(crate) fn abstains(&self) -> Option<&'static str> {
        if self.ended.get().is_some() {
            return Some("this node no longer takes part in the cluster");
        }
        if self.storage.is_full() {
            return Some("disk full");
        }
        self.delays.is_stalled().then_some("the disk does not respond")
    }

    fn take(&self, from: u64, reply: PeerReply) -> Result<PeerResult, TransportError> {
        self.delays.reported(from, reply.delays);
        self.disk_rooms.reported(from, reply.disk_room);
        match reply.result {
            Some(PeerResult::Fenced(fenced)) => {
                if self.storage.durable().last.is_none() {
                    // A newcomer has no history that a recovery could have given up.
                    self.fence.raise(fenced.fence);
                } else if fenced.fence > self.fence.get() {
                    self.end(ExitReason::Fenced { fence: fenced.fence });
                }
                Err(TransportError::Unreachable(
                    "that HSM is not part of the recovered cluster".to_owned(),
                ))
            }
            Some(PeerResult::Removed(_)) => {
                self.end(ExitReason::Removed);
                Err(TransportError::Unreachable(
                    "this node was removed from the cluster".to_owned(),
                ))
            }
            Some(PeerResult::Refused(refused)) => Err(TransportError::Unreachable(refused.reason)),
            Some(result) => {
                self.contacts.answered(from, reply.clock_ms);
                Ok(result)
            }
            None => Err(TransportError::Broken("the other HSM sent an empty reply".to_owned())),
        }
    }

    /// Whether this node's clock is near the other members': else a leader stamps nothing.
    pub(crate) fn clock_is_right(&self, metrics: &Metrics) -> bool {
        let members = metrics.membership_config.membership().nodes().map(|(node, _)| *node);
        let apart = self.contacts.clock_apart_ms(members, self.node, (self.clock)());
        apart.unsigned_abs() <= CLOCK_APART_MS_MAX
    }

    /// This node takes no part any more.
    pub(crate) fn end(&self, why: ExitReason) {
        if self.ended.set(why).is_ok() {
            tracing::error!(?why, "this node's cluster membership has ended");
            self.proposals.close(&ReplicationError::CutOff);
            if let Some(observer) = &self.observer {
                observer.ended(why);
            }
        }
    }

    /// Reports a record that failed its check on a read.
    pub(crate) fn damaged(&self, what: &str) {
        tracing::error!("a record of the store failed its integrity check: {what}");
        if let Some(observer) = &self.observer {
            observer.damaged(what);
        }
    }

    /// The store failed, or an entry can't be opened.
    pub(crate) fn fail(&self, error: &Error) {
        (self.fatal)(error);
    }

    pub(crate) fn applied_to(&self, id: &LogId) {
        self.applied.set(id.index + 1);
    }
}

/// Whether software that knows the log up to a level can go on with a state.
pub(crate) fn check_level(state: &State, known: u32) -> Result<(), Error> {
    let level = state.level();
    if level > known { Err(Error::Outdated { level, known }) } else { Ok(()) }
}

/// Whether `nodes` are a majority of each of the sets of voters.
pub(crate) fn is_quorum(metrics: &Metrics, nodes: &BTreeSet<u64>) -> bool {
    let sets = metrics.membership_config.membership().get_joint_config();
    !sets.is_empty() && sets.iter().all(|set| set.intersection(nodes).count() * 2 > set.len())
}

/// Whether `node` alone is a majority.
pub(crate) fn is_sole_voter(metrics: &Metrics, node: u64) -> bool {
    is_quorum(metrics, &BTreeSet::from([node]))
}

pub(crate) fn voters(metrics: &Metrics) -> BTreeSet<u64> {
    metrics.membership_config.membership().voter_ids().collect()
}

/// Whether the membership lists `node` as a witness.
pub(crate) fn is_witness(metrics: &Metrics, node: u64) -> bool {
    metrics.membership_config.membership().get_node(&node).is_some_and(|peer| peer.witness)
}

/// The voters, as this node's log has them.
pub(crate) fn known_voters(metrics: &Metrics) -> BTreeMap<u64, Peer> {
    let membership = metrics.membership_config.membership();
    let peer = |node: u64| Some((node, membership.get_node(&node)?.clone()));
    voters(metrics).into_iter().filter_map(peer).collect()
}
