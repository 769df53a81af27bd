//! A follower that applies the leader's entries on demand, and can be cut off.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_audit::{ChainHead, Record, RecordKind};
use strongroom_engine::{
    AuditLogStatus, EngineEnvironment, LocalCounters, LocalFailures, Options, RaftStatus,
};
use strongroom_vault::{
    Command, CommittedEntry, Entry, LogIndex, MajorityContact, NodeId, ObjectId, ReplicationError,
    Replicator, SharedState, State, codec,
};
use strongroom_wire::message::MemberRole;

use crate::support::*;

/// The follower's side of replication.
pub(crate) struct Follower {
    leader: Arc<Memory>,
    shared: SharedState,
    contact: Mutex<MajorityContact>,
    /// The age of its state while it catches up after a cut-off.
    pub(crate) catching_up_for: Mutex<Option<Duration>>,
    barriers: AtomicU64,
    /// Proposals of `RefundCharge` time out.
    pub(crate) loses_refunds: AtomicBool,
    /// Runs before the next proposal reaches the leader.
    pub(crate) before_proposal: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    /// The next proposal is committed, but times out.
    pub(crate) loses_answer: AtomicBool,
}

impl Follower {
    /// Cuts it off, as if for this long. `None` reconnects it.
    pub(crate) fn cut_off_for(&self, seconds: Option<u64>) {
        let cut_off = |seconds| MajorityContact::CutOff { for_: Duration::from_secs(seconds) };
        *self.contact.lock().unwrap() = seconds.map_or(MajorityContact::Connected, cut_off);
    }

    /// How many read barriers there were.
    pub(crate) fn barriers(&self) -> u64 {
        self.barriers.load(Ordering::Relaxed)
    }

    /// Applies the leader's entries.
    pub(crate) fn catch_up(&self) -> LogIndex {
        let mut state = self.shared.write();
        let log = self.leader.log.lock().unwrap();
        for entry in log.iter().skip(state.applied().0 as usize) {
            let index = LogIndex(state.applied().0 + 1);
            let _ = state.apply(index, codec::decode_entry(entry).unwrap());
        }
        let applied = state.applied();
        drop(state);
        self.shared.publish(applied);
        applied
    }

    fn check(&self) -> Result<(), ReplicationError> {
        match self.contact() {
            MajorityContact::Connected => Ok(()),
            MajorityContact::CutOff { .. } => Err(ReplicationError::CutOff),
        }
    }
}

impl Replicator for Follower {
    fn propose(&self, entry: Entry) -> Result<CommittedEntry, ReplicationError> {
        self.check()?;
        if self.loses_refunds.load(Ordering::Relaxed)
            && matches!(entry.command, Command::RefundCharge { .. })
        {
            return Err(ReplicationError::NoQuorum);
        }
        let hook = self.before_proposal.lock().unwrap().take();
        if let Some(hook) = hook {
            hook();
        }
        let committed = self.leader.propose(entry)?;
        if self.loses_answer.swap(false, Ordering::Relaxed) {
            return Err(ReplicationError::NoQuorum);
        }
        self.catch_up();
        Ok(committed)
    }

    fn read_barrier(&self) -> Result<LogIndex, ReplicationError> {
        self.barriers.fetch_add(1, Ordering::Relaxed);
        self.check()?;
        Ok(self.catch_up())
    }

    fn state(&self) -> &SharedState {
        &self.shared
    }

    fn blob(&self, id: ObjectId) -> Result<Option<Vec<u8>>, ReplicationError> {
        self.leader.blob(id)
    }

    fn stale_for(&self) -> Option<Duration> {
        self.contact().cut_off_for().max(*self.catching_up_for.lock().unwrap())
    }

    fn contact(&self) -> MajorityContact {
        *self.contact.lock().unwrap()
    }

    fn leader(&self) -> Option<String> {
        Some("hsm-leader".to_owned())
    }

    fn leads(&self) -> bool {
        false
    }
}

/// A disk for failed logins.
#[derive(Default)]
pub(crate) struct Counters(pub(crate) Mutex<Vec<LocalFailures>>, pub(crate) DiskIsFull);

type DiskIsFull = std::sync::atomic::AtomicBool;

impl LocalCounters for Counters {
    fn load(&self) -> Result<Vec<LocalFailures>, String> {
        Ok(self.0.lock().unwrap().clone())
    }

    fn save(&self, failures: &[LocalFailures]) -> Result<(), String> {
        if self.1.load(std::sync::atomic::Ordering::Relaxed) {
            return Err("no space left".to_owned());
        }
        *self.0.lock().unwrap() = failures.to_vec();
        Ok(())
    }
}

/// An HSM's part in the cluster that knows one certificate and one key. Its audit log is one checkpoint.
#[derive(Default)]
pub(crate) struct FakeHost {
    pub(crate) pruned_by: Mutex<Vec<String>>,
}

impl EngineEnvironment for FakeHost {
    fn csr(&self) -> Result<(String, u64), String> {
        Ok(("a request".to_owned(), 1))
    }

    fn check_certificate(&self, pem: &str) -> Result<(Vec<u8>, u64), String> {
        if pem == "signed" { Ok((vec![9; 10], 1)) } else { Err("signed by a stranger".to_owned()) }
    }

    fn check_recovery_key(&self, spki: &[u8]) -> Result<(), String> {
        if spki == [1, 2, 3] { Ok(()) } else { Err("no key that can sign".to_owned()) }
    }

    fn check_trust_anchor(&self, pem: &str) -> Result<(), String> {
        (pem != "bad").then_some(()).ok_or_else(|| "no certificate".to_owned())
    }

    fn raft_statuses(&self) -> Vec<RaftStatus> {
        vec![RaftStatus { node: NodeId(1), role: MemberRole::Leader, lag: 0 }]
    }

    fn audit_log_status(&self, _sign: bool) -> Result<AuditLogStatus, String> {
        let end = ChainHead { sequence: 1, hash: [1; 32] };
        Ok(AuditLogStatus { end, ..AuditLogStatus::default() })
    }

    fn audit_records(&self, _from: u64, _bytes_max: usize) -> Result<Vec<Record>, String> {
        Ok(vec![Record {
            sequence: 1,
            kind: RecordKind::Checkpoint,
            hash: [1; 32],
            body: Vec::new(),
        }])
    }

    fn prune_audit(&self, _up_to: ChainHead, user_name: String) -> Result<(), String> {
        self.pruned_by.lock().unwrap().push(user_name);
        Ok(())
    }
}

/// A follower of `hsm`, and its engine with or without a disk for failed logins.
pub(crate) fn follower(hsm: &Hsm, counters: Option<&Arc<Counters>>) -> (Hsm, Arc<Follower>) {
    let follower = Arc::new(Follower {
        leader: Arc::clone(&hsm.memory),
        shared: SharedState::new(State::new()),
        contact: Mutex::new(MajorityContact::Connected),
        catching_up_for: Mutex::default(),
        barriers: AtomicU64::new(0),
        loses_refunds: AtomicBool::new(false),
        before_proposal: Mutex::default(),
        loses_answer: AtomicBool::new(false),
    });
    follower.catch_up();
    (restarted(hsm, &follower, counters), follower)
}

/// A new process of a follower.
pub(crate) fn restarted(
    hsm: &Hsm,
    follower: &Arc<Follower>,
    counters: Option<&Arc<Counters>>,
) -> Hsm {
    let options = Options {
        host: Arc::new(FakeHost::default()),
        local_counters: counters.cloned().map(|counters| counters as Arc<dyn LocalCounters>),
        ..Options::default()
    };
    let replicator = Arc::clone(follower) as Arc<dyn Replicator>;
    Hsm::of(Arc::clone(&hsm.memory), replicator, options)
}
