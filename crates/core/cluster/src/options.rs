//! A node's options and status.

use std::sync::Arc;
use std::time::Duration;

use strongroom_store::WriteBatch;
use strongroom_vault::{LEVEL, MajorityContact, NodeId, State};
use strongroom_wire::limits::LOG_ENTRIES_KEPT;
use strongroom_wire::position::DiskPosition;

use crate::{Error, Peer};

/// Milliseconds since 1970: for stamps alone, never for a decision.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// How long a transaction takes: see [`StorageExecutor::Task`].
pub type DiskLatency = Arc<dyn Fn(&WriteBatch) -> Duration + Send + Sync>;

/// The executor of disk transactions.
#[derive(Clone)]
pub enum StorageExecutor {
    /// On a thread of their own, as long as the disk takes.
    Thread,
    /// In a task of the runtime: each sleeps for its latency, then happens at once. For a simulation,
    /// where the disk is in memory and time is virtual.
    Task(DiskLatency),
}

/// Raft's intervals and time-outs on a local network. A node adds to them for a distant peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftTiming {
    /// The leader's heartbeat interval.
    pub heartbeat: Duration,
    /// The shortest time without a leader before a voter stands.
    pub election_min: Duration,
    /// The longest.
    pub election_max: Duration,
    /// The time-out of a peer's answer to a Raft message.
    pub answer: Duration,
    /// A voter that was unreachable for this long is replaced by a learner that is caught up.
    pub voter_lost: Duration,
}

impl RaftTiming {
    /// The time after a leader's last message by which its lease has surely run out: see [`crate::raft::config`].
    pub(crate) fn lease_expiry(&self) -> Duration {
        self.answer + self.heartbeat
    }
}

impl Default for RaftTiming {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(40),
            election_min: Duration::from_millis(150),
            election_max: Duration::from_millis(300),
            answer: Duration::from_millis(100),
            voter_lost: Duration::from_secs(10),
        }
    }
}

/// Why a node must give up its membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// Its disk is older than what the others saw of it: it must drop its log and rejoin under a new
    /// node number.
    RolledBack,
    /// The cluster was recovered without it: the same.
    Fenced {
        /// The fence that the recovery set.
        fence: u64,
    },
    /// It was removed.
    Removed,
    /// It has committed entries that the cluster lacks: the others went on from older disks. It keeps its disk, and a
    /// person decides which of the two counts.
    Ahead {
        /// The first such entry.
        first: u64,
        /// The last.
        last: u64,
    },
    /// It runs on a copy of the folder of an HSM that still serves.
    Copy,
}

/// Receives a node's events. Unless noted, the applying thread calls it in log order, before it opens later entries. It
/// must return quickly and must not propose.
pub trait NodeObserver: Send + Sync {
    /// The cluster's secrets were rotated, and `sealed` has this node's copy of the new ones. Put them into the
    /// [`strongroom_store::RootSecrets`] that the node was opened with. They must add no cluster key above
    /// `generation_max`.
    ///
    /// # Errors
    /// If the copy does not open or can't be kept: the node can't go on.
    fn secrets_rotated(
        &self,
        epoch: u64,
        generation_max: Option<u64>,
        sealed: &[u8],
    ) -> Result<(), Error>;

    /// Members came, went or changed.
    fn members_changed(&self, state: &State);

    /// This node must give up its membership, and has stopped taking part.
    fn ended(&self, why: ExitReason);

    /// A record of the disk fails its check. Every read of the record calls this, so it must be quick.
    fn damaged(&self, what: &str);
}

/// A node's start options.
pub struct NodeOptions {
    /// Its number.
    pub node: NodeId,
    /// The clock for time stamps.
    pub clock: Clock,
    /// Intervals and time-outs.
    pub timing: RaftTiming,
    /// The seed of all randomness; `None` uses the system's.
    pub seed: Option<u64>,
    /// Called when the store failed or an applied entry can't be opened. It must end the process: the disk's content is
    /// unknown.
    pub fatal: Box<dyn Fn(&Error) + Send + Sync>,
    /// Receives events. Required if secrets may be rotated.
    pub observer: Option<Arc<dyn NodeObserver>>,
    /// The executor of transactions.
    pub storage: StorageExecutor,
    /// Raft entries that the log keeps after they are applied.
    pub log_entries_kept: u64,
    /// Whether this node, when it leads, decides who votes. Off in tests that decide themselves.
    pub manage_membership: bool,
    /// The newest level of the log that this HSM's software knows; [`LEVEL`] except in tests of an upgrade.
    pub level: u32,
    /// How far the disk had come, by a note that is kept outside it.
    pub remembered: Option<DiskPosition>,
    /// The IP address and port on which it listens to its peers; empty if it has none.
    pub address: String,
    /// The members when it was let in. They count until its own log has come that far. Without them, a node with
    /// an empty log has nobody to ask, and skips its startup check.
    pub welcomed_by: Vec<(NodeId, Peer)>,
    /// Whether a cluster's only member takes no part before [`crate::Node::wait_for_introductions`] is called. Set it
    /// where `remembered` may have been put back with the disk.
    pub awaits_introductions: bool,
    /// Whether the other members contradicted its state when it last ran.
    pub was_contradicted: bool,
}

impl Default for NodeOptions {
    fn default() -> Self {
        Self {
            node: NodeId(1),
            clock: Arc::new(now_ms),
            timing: RaftTiming::default(),
            seed: None,
            fatal: Box::new(abort),
            observer: None,
            storage: StorageExecutor::Thread,
            log_entries_kept: LOG_ENTRIES_KEPT,
            manage_membership: true,
            level: LEVEL,
            remembered: None,
            address: String::new(),
            welcomed_by: Vec::new(),
            awaits_introductions: false,
            was_contradicted: false,
        }
    }
}

fn now_ms() -> u64 {
    let since_1970 = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX)
}

/// Ends the process without unwinding: no destructor may write to the store any more.
fn abort(error: &Error) {
    tracing::error!(%error, "fatal error: this HSM is aborting; restart it to resume from its disk");
    std::process::abort();
}

/// A member's role in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberRole {
    /// Votes and leads.
    Leader,
    /// Votes.
    Voter,
    /// Has the log and no vote.
    Learner,
}

/// A member as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its number.
    pub node: NodeId,
    /// Its address and identity.
    pub peer: Peer,
    /// Its role.
    pub role: MemberRole,
    /// Its lag in Raft entries. Only the leader knows it.
    pub lag: Option<u64>,
    /// The time since it last answered. Only the leader knows it.
    pub last_contact: Option<Duration>,
}

/// A node's view of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// Its own number.
    pub node: NodeId,
    /// The current leader.
    pub leader: Option<NodeId>,
    /// Raft's term.
    pub term: u64,
    /// The first Raft entry that the log still has, or would have.
    pub first_log: u64,
    /// The last Raft entry in the log.
    pub last_log: u64,
    /// The term of the leader that made it.
    pub last_term: u64,
    /// The last one known to be committed.
    pub committed: u64,
    /// The last one applied in memory.
    pub applied: u64,
    /// How often the cluster was recovered.
    pub fence: u64,
    /// The voters are changing, or will once the learners have caught up. The leader knows; the others know of a change
    /// that is under way.
    pub changing: bool,
    /// The last entry that the leader has said to be committed.
    pub leader_committed: u64,
    /// How far the disk has come.
    pub disk: DiskPosition,
    /// How far it had come, if it is an older copy.
    pub older_than: Option<DiskPosition>,
    /// Why it takes no part any more.
    pub ended: Option<ExitReason>,
    /// The address of another running HSM with its identity.
    pub twin: Option<String>,
    /// All members by number.
    pub members: Vec<MemberStatus>,
    /// Whether it is in touch with the majority.
    pub contact: MajorityContact,
    /// The age of its state, if it is cut off or lags too far, or has not caught up since.
    pub stale_for: Option<Duration>,
}

impl NodeStatus {
    /// Whether it may still lack entries that it missed. A new leader has all, and confirms that with its first write.
    #[must_use]
    pub fn is_returning(&self) -> bool {
        self.stale_for.is_some() && self.leader != Some(self.node)
    }
}
