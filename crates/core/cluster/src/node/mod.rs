//! One HSM's part in the cluster: the [`Replicator`] of its engine, and a peer of the others.

mod introduction;
mod replicator;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use crate::comparison::{self, ReplicaComparer, ReplicaComparison};
use strongroom_audit::uses::UseBlock;
use strongroom_store::audit::{ChangeRecord, Checkpoint, PruneRequest, Record, StoredRange};
use strongroom_store::{LogRow, RootSecrets, WriteBatch};
use strongroom_vault::level::ALLOWS_FOR_LOST_ENTRIES;
use strongroom_vault::{Command, Entry, NodeId, ReplicationError, Replicator, SharedState, State};
use strongroom_wire::limits::LOG_ENTRIES_CUT_MIN;
use strongroom_wire::peer::{self, LogPositionReply, LogPositionRequest};
use strongroom_wire::peer::{PeerMember, PeerReply, PeerRequest};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::applied::AppliedCount;
use crate::catch_up::CatchUpTracker;
use crate::contacts::PeerContacts;
use crate::delays::DelayTracker;
use crate::disk::Disk;
use crate::distance::{self, PeerDistances};
use crate::elections::ElectionDriver;
use crate::handler::PeerHandler;
use crate::log::RaftLog;
use crate::log_expiry;
use crate::options::{MemberRole, MemberStatus, NodeOptions, NodeStatus};
use crate::overlay::WriteOverlay;
use crate::proposals::ProposalQueue;
use crate::raft::{self, Membership, Metrics, Raft};
use crate::random::Jitter;
use crate::reads::{PendingReads, confirm_catch_up};
use crate::shared::{LogKeys, NodeShared, RecoveryFence, check_level, voters};
use crate::state_machine::StateMachine;
use crate::storage::{AuditWork, DiskJob, Storage};
use crate::{
    DeviceKeyHash, Error, Peer, Transport, lock, payload, proposer, startup_check, voter_selection,
};

/// A stop waits this long for pending proposals.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);
const STOP_POLL: Duration = Duration::from_millis(5);

/// Totals since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeCounters {
    /// The vault's entries that were applied.
    pub entries: u64,
    /// Raft entries that they came in.
    pub batches: u64,
    /// Transactions of the store, each with one fsync of its write-ahead log.
    pub fsyncs: u64,
}

/// A member of a cluster, running.
pub struct Node {
    pub(crate) shared: Arc<NodeShared>,
    raft: Raft,
    log: RaftLog,
    handler: PeerHandler,
    reads: Arc<PendingReads>,
    runtime: Handle,
    /// It started from an older disk whose loss was accepted, and the log does not say so yet.
    has_unlogged_loss: AtomicBool,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Node {
    /// Starts a node on an open disk, whose state is `state`, in the runtime that polls this.
    ///
    /// Without secrets it is a witness. On an empty disk that was not given its first members by
    /// [`Node::bootstrap`], it waits for a leader to take it in.
    ///
    /// # Errors
    /// [`Error::Outdated`] if the cluster needs newer software. Also fails if the log is inconsistent or no thread can
    /// be started.
    // The caller's crate would compile an `async fn` again, and all of openraft with it.
    #[inline(never)]
    pub fn open(
        disk: Box<dyn Disk>,
        state: State,
        secrets: Option<Arc<RootSecrets>>,
        transport: Arc<dyn Transport>,
        options: NodeOptions,
    ) -> Pin<Box<dyn Future<Output = Result<Arc<Self>, Error>> + Send>> {
        Box::pin(Self::start(disk, state, secrets, transport, options))
    }

    async fn start(
        mut disk: Box<dyn Disk>,
        state: State,
        secrets: Option<Arc<RootSecrets>>,
        transport: Arc<dyn Transport>,
        options: NodeOptions,
    ) -> Result<Arc<Self>, Error> {
        check_level(&state, options.level)?;
        let node = options.node.0;
        let kept = options.log_entries_kept;
        let config = raft::config(&options.timing, kept, LOG_ENTRIES_CUT_MIN, secrets.is_none())?;
        let older_than = startup_check::older_than(&mut *disk, node, options.remembered)?;
        let has_unlogged_loss = options.remembered.is_some_and(|noted| noted.loss_accepted).into();
        let fence = Arc::new(RecoveryFence::default());
        let delays = Arc::new(DelayTracker::default());
        let log = RaftLog::open(&*disk, fence.clone(), delays.clone())?;
        let applied = disk.applied();
        let members = applied.members.as_deref().map(payload::decode_stored);
        let members = members.transpose()?.unwrap_or_default();
        let applied = applied.position.as_ref().map(payload::log_id);
        let knows_no_peers = disk.log_state().last.is_none() && options.welcomed_by.is_empty();
        let awaits_introductions = options.awaits_introductions && state.members().count() == 1;
        let (boot, reader) = (disk.boot(), disk.reader());
        let proposals = Arc::new(ProposalQueue::default());
        let fatal: Arc<dyn Fn(&Error) + Send + Sync> = {
            let (told, proposals) = (options.fatal, proposals.clone());
            // Raft fails after the disk has, and reports that too.
            let first = std::sync::Once::new();
            Arc::new(move |error: &Error| {
                first.call_once(|| told(error));
                proposals.close(&ReplicationError::Storage(error.to_string()));
            })
        };
        let overlay = Arc::new(WriteOverlay::default());
        let is_simulated = matches!(options.storage, crate::StorageExecutor::Task(_));
        let storage =
            Storage::start(disk, options.storage, delays.clone(), overlay.clone(), fatal.clone());
        let storage = Arc::new(storage?);
        let log = log(storage.clone());
        let shared = Arc::new(NodeShared {
            node,
            boot,
            state: SharedState::new(state),
            overlay,
            storage,
            reader,
            keys: secrets.map(|secrets| LogKeys::new(secrets, boot)).transpose()?,
            proposals,
            contacts: PeerContacts::default(),
            comparer: ReplicaComparer::new(options.was_contradicted, is_simulated),
            catch_up: CatchUpTracker::new(options.clock.clone()),
            distances: PeerDistances::default(),
            delays,
            disk_rooms: Default::default(),
            fence,
            jitter: Jitter::new(options.seed, node)?,
            transport,
            clock: options.clock,
            timing: options.timing,
            level: options.level,
            observer: options.observer,
            fatal,
            applied: AppliedCount::new(applied.map_or(0, |id| id.index + 1)),
            older_than: older_than.map_or_else(OnceLock::new, OnceLock::from),
            awaits_introductions: awaits_introductions.into(),
            address: options.address,
            leader_committed: 0.into(),
            cleared: (knows_no_peers && older_than.is_none()).into(),
            refused_leaders: Default::default(),
            candidate_log_min: OnceLock::new(),
            ended: OnceLock::new(),
            strangers: false.into(),
            yielding: false.into(),
            in_slow_election: false.into(),
            cut_off_ms: 1.into(),
            silence_ms: 0.into(),
            entries: 0.into(),
            batches: 0.into(),
        });
        if members.membership().get_node(&node).is_none() && !options.welcomed_by.is_empty() {
            // The members at the log's beginning may all be gone.
            shared.introduce(
                options.welcomed_by.into_iter().map(|(node, peer)| (node.0, peer)).collect(),
            );
        }
        let machine = StateMachine { shared: shared.clone(), log: log.clone(), applied, members };
        let raft = Raft::new(node, config, shared.clone(), log.clone(), machine);
        let raft = raft.await.map_err(Error::fatal)?;
        let reads = Arc::new(PendingReads::default());
        let mut tasks = vec![
            tokio::spawn(proposer::run(shared.clone(), raft.clone())),
            tokio::spawn(reads.clone().run(shared.clone(), raft.clone())),
            tokio::spawn(confirm_catch_up(shared.clone(), raft.clone())),
            tokio::spawn(distance::run(shared.clone(), raft.clone())),
            tokio::spawn(log_expiry::run(shared.clone(), raft.clone(), log.clone())),
            tokio::spawn(ElectionDriver::new(shared.clone(), raft.clone(), log.clone()).run()),
        ];
        if shared.keys.is_some() {
            tasks.push(tokio::spawn(comparison::run(shared.clone(), raft.clone())));
        }
        if options.manage_membership {
            tasks.push(tokio::spawn(voter_selection::run(shared.clone(), raft.clone(), kept)));
        }
        let handler = PeerHandler {
            shared: shared.clone(),
            raft: raft.clone(),
            log: log.clone(),
            inboxes: tokio::sync::Mutex::default(),
        };
        let runtime = Handle::current();
        let tasks = Mutex::new(tasks);
        Ok(Arc::new(Self { shared, raft, log, handler, reads, runtime, has_unlogged_loss, tasks }))
    }

    /// As [`Node::open`], from a thread outside of the runtime.
    ///
    /// # Errors
    /// As [`Node::open`].
    pub fn open_blocking(
        runtime: &Handle,
        disk: Box<dyn Disk>,
        state: State,
        secrets: Option<Arc<RootSecrets>>,
        transport: Arc<dyn Transport>,
        options: NodeOptions,
    ) -> Result<Arc<Self>, Error> {
        runtime.block_on(Self::open(disk, state, secrets, transport, options))
    }

    /// Makes the cluster's first member, on a disk whose node does not run: `me` is its only voter.
    /// Does nothing if the log has begun.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn bootstrap(disk: &mut dyn Disk, node: NodeId, me: &Peer) -> Result<(), Error> {
        if disk.log_state().last.is_some() {
            return Ok(());
        }
        let payload = payload::encode_membership(&alone(node, me));
        let row = LogRow { index: 0, term: 0, leader: 0, payload };
        Ok(disk.commit(&WriteBatch { append: vec![row], ..WriteBatch::default() })?)
    }

    /// Disaster recovery: makes `members` the cluster, under a higher fence. The caller must have the authority, and
    /// the node must be stopped. All other members, including those named here, rejoin as new ones.
    ///
    /// # Errors
    /// If the fence is not higher, the node is not among the members, or the disk fails.
    pub fn force_membership(
        disk: &mut dyn Disk,
        node: NodeId,
        fence: u64,
        members: &BTreeMap<NodeId, Peer>,
    ) -> Result<(), Error> {
        let (vote, old_fence) = match disk.vote() {
            Some(bytes) => payload::decode_vote(&bytes)?,
            None => (crate::raft::Vote::default(), 0),
        };
        if fence <= old_fence || !members.contains_key(&node) {
            return Err(Error::Options(
                "a recovery needs a fence above the current one, and a member list that includes this node",
            ));
        }
        let last = disk.log_state().last;
        let term = vote.leader_id.term.max(last.map_or(0, |last| last.term)) + 1;
        let nodes = members.iter().map(|(node, peer)| (node.0, peer.clone()));
        let membership = all_voting(nodes.collect());
        let row = LogRow {
            index: last.map_or(0, |last| last.index + 1),
            term,
            leader: node.0,
            payload: payload::encode_membership(&membership),
        };
        let vote = crate::raft::Vote::new(term, node.0);
        let vote = Some(payload::encode_vote(&vote, fence));
        Ok(disk.commit(&WriteBatch { append: vec![row], vote, ..WriteBatch::default() })?)
    }

    /// Answers another member, which has proved the device key `from`.
    pub async fn handle(&self, from: &DeviceKeyHash, request: PeerRequest) -> PeerReply {
        self.handler.handle(from, request).await
    }

    /// Whether a device key is a member's, or a member has said so.
    #[must_use]
    pub fn knows(&self, device: &DeviceKeyHash) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let mut peers = metrics.membership_config.membership().nodes().map(|(_, peer)| peer);
        peers.any(|peer| peer.device_key == *device) || self.shared.contacts.has_introduced(device)
    }

    /// Accepts a member list from a trusted source, since the members in this node's log may all be gone. Skips invalid
    /// entries.
    pub fn introduce(&self, members: Vec<PeerMember>) {
        let members = members.into_iter().filter_map(|member| payload::from_member(member).ok());
        self.shared.introduce(members.collect());
    }

    /// Waits until a leader is known and everything acknowledged before is applied here, at most for `timeout` on fast
    /// machines. Returns whether that happened.
    #[must_use]
    pub fn ready(&self, timeout: Duration) -> bool {
        let answer = self.reads.add();
        matches!(self.wait_for(&answer, timeout, || true), Some(Ok(_)))
    }

    /// [`NodeStatus::fence`] alone. The whole status is too costly for each message of a peer.
    #[must_use]
    pub fn fence(&self) -> u64 {
        self.shared.fence.get()
    }

    /// This node's view of the cluster.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        let metrics = self.metrics();
        let last_log = metrics.last_log_index.unwrap_or(0);
        let leads = metrics.current_leader == Some(self.shared.node);
        let voters = voters(&metrics);
        let member = |(node, peer): (&u64, &Peer)| {
            let matched = metrics.replication.as_ref().and_then(|matched| matched.get(node));
            let matched = matched.map(|matched| matched.map_or(0, |id| id.index));
            let me = *node == self.shared.node;
            let lag =
                if me && leads { Some(0) } else { matched.map(|m| last_log.saturating_sub(m)) };
            MemberStatus {
                node: NodeId(*node),
                peer: peer.clone(),
                role: if metrics.current_leader == Some(*node) {
                    MemberRole::Leader
                } else if voters.contains(node) {
                    MemberRole::Voter
                } else {
                    MemberRole::Learner
                },
                lag: lag.filter(|_| leads),
                last_contact: self.shared.contacts.silence(*node).filter(|_| leads),
            }
        };
        NodeStatus {
            node: NodeId(self.shared.node),
            leader: metrics.current_leader.map(NodeId),
            term: metrics.current_term,
            first_log: metrics.purged.map_or(0, |id| id.index + 1),
            last_log,
            last_term: self.log.last().map_or(0, |id| id.leader_id.term),
            committed: self.log.committed().map_or(0, |id| id.index),
            applied: metrics.last_applied.map_or(0, |id| id.index),
            fence: self.shared.fence.get(),
            changing: voter_selection::is_changing(&self.shared, &metrics),
            disk: self.shared.storage.durable().position(self.shared.node, self.shared.boot.number),
            older_than: self.shared.older_than.get().copied(),
            ended: self.shared.ended.get().copied(),
            twin: self.shared.contacts.twin(),
            leader_committed: self.shared.leader_committed.load(Ordering::Acquire),
            members: metrics.membership_config.membership().nodes().map(member).collect(),
            contact: self.contact(),
            stale_for: self.stale_for(),
        }
    }

    /// Adds a member that gets the log but does not vote. Leader only.
    ///
    /// # Errors
    /// [`Error::NotNow`] if this node does not lead, or another change of members is under way.
    pub async fn add_learner(&self, node: NodeId, peer: Peer) -> Result<(), Error> {
        voter_selection::add_learner(&self.raft, node.0, peer).await
    }

    /// Removes another member. Leader only.
    ///
    /// # Errors
    /// As [`Node::add_learner`].
    pub async fn remove(&self, node: NodeId) -> Result<(), Error> {
        voter_selection::remove(&self.shared, &self.raft, node.0).await
    }

    /// Makes these members the voters. Leader only.
    ///
    /// # Errors
    /// As [`Node::add_learner`].
    pub async fn set_voters(&self, nodes: &[NodeId]) -> Result<(), Error> {
        voter_selection::set_voters(&self.raft, nodes.iter().map(|node| node.0).collect()).await
    }

    /// As leader, lets another voter take over. If this node does not lead, nothing is done.
    ///
    /// # Errors
    /// [`Error::NotNow`] if nobody took over; this node then goes on.
    pub async fn transfer_leadership(&self) -> Result<(), Error> {
        voter_selection::transfer(&self.shared, &self.raft).await
    }

    /// As [`Node::transfer_leadership`], from a thread outside of the runtime.
    ///
    /// # Errors
    /// As [`Node::transfer_leadership`].
    pub fn hand_over(&self) -> Result<(), Error> {
        self.runtime.block_on(self.transfer_leadership())
    }

    /// Hands over a block of key-use records, which becomes one audit record, durable within a second on a disk that
    /// keeps up. Waits only if the queue is full.
    ///
    /// # Errors
    /// If the HSM is stopping or its store has failed: the caller must then stop using keys, or it would use them
    /// unrecorded.
    pub fn append_use_records(&self, block: impl Into<UseBlock>) -> Result<(), ReplicationError> {
        self.shared.storage.append_uses(block.into())
    }

    /// Whether its state is that of the other members.
    #[must_use]
    pub fn comparison(&self) -> ReplicaComparison {
        self.shared.comparer.result()
    }

    /// Its part of the answer to another member's survey.
    #[must_use]
    pub fn survey(&self, request: &LogPositionRequest) -> LogPositionReply {
        let digest = self.shared.keys.as_ref().map(|_| self.shared.comparer.answer(request));
        let (status, state) = (self.status(), self.shared.state.read());
        LogPositionReply {
            last: Some(peer::LogId { term: status.last_term, leader: 0, index: status.last_log }),
            applied: state.applied().0,
            applied_ms: state.time_ms(),
            cut_off_ms: status
                .contact
                .cut_off_for()
                .map_or(0, |it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX).max(1)),
            digest,
            ..LogPositionReply::default()
        }
    }

    /// Whether the disk is full. The node neither votes nor acknowledges then, and counts as cut off.
    #[must_use]
    pub fn disk_is_full(&self) -> bool {
        self.shared.storage.is_full()
    }

    /// Takes the bytes that this node's store can still take, and returns the cluster's. If the log is too large for
    /// that room, the node purges its older entries.
    pub fn measured_disk_room(&self, bytes: u64, is_log_too_large: bool) -> crate::ClusterRoom {
        self.shared.disk_rooms.measured(bytes, is_log_too_large)
    }

    /// The reader that knows the sizes of the store's contents; `None` on a simulated disk.
    #[must_use]
    pub fn blob_reader(&self) -> Option<&strongroom_store::BlobReader> {
        self.shared.reader.blob_reader()
    }

    /// The median time of the last transactions, or that of one that hangs; `None` until there were a few.
    #[must_use]
    pub fn disk_write_time(&self) -> Option<Duration> {
        self.shared.storage.write_time()
    }

    /// How long a write to the log may take on the slowest member; zero if all are fast.
    #[must_use]
    pub fn slowest_write(&self) -> Duration {
        self.shared.delays.worst().write
    }

    /// Tells the node that its disk is full, before a write fails. It finds out by itself when there is room.
    pub fn found_disk_full(&self) {
        self.shared.storage.found_full();
    }

    /// Whether more records of key use can be kept. On a full disk they wait in memory, up to a limit.
    #[must_use]
    pub fn takes_use_records(&self) -> bool {
        self.shared.storage.takes_uses()
    }

    /// Whether its state is fit for clients. An older disk would bring deleted keys back, and so would a new
    /// member that has only the log's beginning.
    #[must_use]
    pub fn may_serve(&self) -> bool {
        self.shared.older_than.get().is_none()
            && self.shared.ended.get().is_none()
            && !self.replays_the_past()
    }

    /// Whether it has passed its startup check and is in touch with the majority. Otherwise it may have committed
    /// entries that the others lack.
    #[must_use]
    pub fn follows_majority(&self) -> bool {
        self.shared.cleared.load(Ordering::Acquire)
            && self.shared.cut_off_ms.load(Ordering::Acquire) == 0
            && self.shared.ended.get().is_none()
    }

    /// Whether its state is from before it became a member.
    #[must_use]
    pub fn replays_the_past(&self) -> bool {
        let newest = self.shared.state.read().members().map(|member| member.node.0).max();
        newest.is_some_and(|newest| newest < self.shared.node)
    }

    /// Uses of keys whose records are on disk, since the start.
    #[must_use]
    pub fn uses_kept(&self) -> u64 {
        self.shared.storage.uses_kept()
    }

    /// Queues an audit event that has no log entry. It becomes durable with the key-use records.
    pub fn append_event(&self, event: ChangeRecord) {
        self.shared.storage.add(DiskJob::Event(Box::new(event)));
    }

    /// Durably notes that up to `uses_max` key uses may lack a record. Call this and the methods below from outside the
    /// runtime.
    ///
    /// # Errors
    /// If the HSM is stopping or its store has failed.
    pub fn allow_uses(&self, uses_max: u64) -> Result<(), ReplicationError> {
        self.audit_work(AuditWork::Allow(uses_max))
    }

    /// Signs the audit chain if it has grown. Returns the newest checkpoint, if any.
    ///
    /// # Errors
    /// As [`Node::allow_uses`].
    pub fn sign_audit(&self, time_ms: u64) -> Result<Option<Checkpoint>, ReplicationError> {
        if !self.disk_is_full() {
            self.audit_work(AuditWork::Sign(time_ms))?;
        }
        Ok(self.shared.storage.durable().checkpoint)
    }

    /// Prunes the audit chain's beginning.
    ///
    /// # Errors
    /// As [`Node::allow_uses`].
    pub fn prune_audit(&self, prune: PruneRequest) -> Result<(), ReplicationError> {
        self.audit_work(AuditWork::Prune(prune))
    }

    fn audit_work(&self, work: AuditWork) -> Result<(), ReplicationError> {
        self.shared.storage.is_open()?;
        let done = self.shared.storage.request(|done| DiskJob::Audit(work, done));
        done.blocking_recv().map_err(|_| match self.shared.storage.is_open() {
            Ok(()) => ReplicationError::Storage(strongroom_store::Error::Full.to_string()),
            Err(_) => ReplicationError::Stopping,
        })
    }

    /// The audit chain's extent.
    #[must_use]
    pub fn audit_extent(&self) -> StoredRange {
        self.shared.storage.durable().extent
    }

    /// Audit records starting at `from`, up to `bytes_max` bytes but at least one.
    ///
    /// # Errors
    /// If one does not open, or the disk fails.
    pub fn audit_records(
        &self,
        from: u64,
        bytes_max: usize,
    ) -> Result<Vec<Record>, strongroom_store::Error> {
        self.shared.reader.audit(from, bytes_max)
    }

    /// Totals since the start.
    #[must_use]
    pub fn counters(&self) -> NodeCounters {
        NodeCounters {
            entries: self.shared.entries.load(Ordering::Relaxed),
            batches: self.shared.batches.load(Ordering::Relaxed),
            fsyncs: self.shared.storage.transactions(),
        }
    }

    /// Finishes pending work, closes the store and unlocks the folder. Later proposals get
    /// [`ReplicationError::Stopping`]. A second call does nothing. Inside the runtime, use [`Node::shutdown`] instead.
    pub fn stop(&self) {
        if !self.shared.storage.has_ended() {
            self.runtime.block_on(self.shutdown());
        }
        self.shared.storage.join();
    }

    /// The same as [`Node::stop`], inside of the runtime; the store's thread may go on for a moment.
    pub async fn shutdown(&self) {
        self.shared.proposals.refuse_new(ReplicationError::Stopping);
        let started = tokio::time::Instant::now();
        while !self.shared.proposals.is_empty() && started.elapsed() < STOP_TIMEOUT {
            tokio::time::sleep(STOP_POLL).await;
        }
        self.shared.proposals.close(&ReplicationError::Stopping);
        self.reads.close(&ReplicationError::Stopping);
        for task in lock(&self.tasks).drain(..) {
            task.abort();
        }
        if self.disk_is_full() {
            // Raft may be waiting for room.
            self.shared.storage.close();
        }
        // The only possible error is an openraft panic, which is already logged.
        let _ = self.raft.shutdown().await;
        self.shared.reader.close();
        self.shared.storage.close();
    }

    fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow().clone()
    }
}

pub(crate) fn alone(node: NodeId, me: &Peer) -> Membership {
    all_voting(BTreeMap::from([(node.0, me.clone())]))
}

/// A membership in which every node votes.
fn all_voting(nodes: BTreeMap<u64, Peer>) -> Membership {
    Membership::new(vec![nodes.keys().copied().collect()], nodes)
}

impl Drop for Node {
    fn drop(&mut self) {
        for task in lock(&self.tasks).drain(..) {
            task.abort();
        }
        self.shared.storage.close();
    }
}

impl Node {
    /// Whether the log has yet to learn that this node goes on from an older disk.
    #[must_use]
    pub fn has_unlogged_loss(&self) -> bool {
        self.has_unlogged_loss.load(Ordering::Acquire)
    }

    /// Makes sure that the state knows of entries that were lost, so that it assigns none of their handles again.
    ///
    /// # Errors
    /// If an accepted loss can't be committed, or a recovery is not in the log yet.
    pub fn log_loss(&self) -> Result<(), ReplicationError> {
        let (level, fence) = {
            let state = self.shared.state.read();
            (state.level(), state.fence())
        };
        let allows_for_loss = level >= ALLOWS_FOR_LOST_ENTRIES;
        if allows_for_loss && fence < self.shared.fence.get() {
            return Err(ReplicationError::NoQuorum);
        }
        if self.has_unlogged_loss() {
            if allows_for_loss {
                self.propose(Entry::of_system(Command::AcceptLoss))?;
            }
            self.has_unlogged_loss.store(false, Ordering::Release);
        }
        Ok(())
    }
}
