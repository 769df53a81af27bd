//! An HSM reads the last uses of keys from its audit log, and reports them.

use std::sync::{Arc, Mutex, OnceLock};

use cryptoki_sys::*;
use prost::Message as _;
use strongroom_audit::records::StartRecord;
use strongroom_audit::{ChainHead, Record, RecordKind};
use strongroom_engine::{AuditLogStatus, EngineEnvironment, Options, RaftStatus};
use strongroom_vault::Handle;
use strongroom_wire::message::{Caller, LastUses, LastUsesReply, ListKeys, Operation, Outcome};

use crate::memory::pass_ms;
use crate::support::*;

/// An audit log that outlives its HSM's process.
#[derive(Default)]
pub(crate) struct StoredLog {
    records: Mutex<Vec<Record>>,
    pruned: Mutex<usize>,
}

impl StoredLog {
    fn append(&self, kind: RecordKind, body: Vec<u8>) {
        let mut records = self.records.lock().unwrap();
        records.push(Record { sequence: 0, kind, hash: [1; 32], body });
        records.last_mut().unwrap().sequence = records.len() as u64;
    }
}

struct LogHost {
    log: Arc<StoredLog>,
    written: OnceLock<Arc<Uses>>,
}

impl EngineEnvironment for LogHost {
    fn csr(&self) -> Result<(String, u64), String> {
        Err(String::new())
    }

    fn check_certificate(&self, _: &str) -> Result<(Vec<u8>, u64), String> {
        Err(String::new())
    }

    fn check_recovery_key(&self, _: &[u8]) -> Result<(), String> {
        Err(String::new())
    }

    fn check_trust_anchor(&self, _: &str) -> Result<(), String> {
        Err(String::new())
    }

    fn raft_statuses(&self) -> Vec<RaftStatus> {
        Vec::new()
    }

    fn audit_log_status(&self, _: bool) -> Result<AuditLogStatus, String> {
        let Uses { blocks, events } = &**self.written.get().unwrap();
        blocks.lock().unwrap().drain(..).for_each(|it| self.log.append(RecordKind::Uses, it));
        for event in events.lock().unwrap().drain(..) {
            self.log.append(RecordKind::Event, event.encode_to_vec());
        }
        let head =
            |count: usize| ChainHead { sequence: count as u64, hash: [u8::from(count > 0); 32] };
        let (before, end) =
            (head(*self.log.pruned.lock().unwrap()), head(self.log.records.lock().unwrap().len()));
        Ok(AuditLogStatus { before, end, ..AuditLogStatus::default() })
    }

    fn audit_records(&self, from: u64, _: usize) -> Result<Vec<Record>, String> {
        let first = (from as usize - 1).max(*self.log.pruned.lock().unwrap());
        Ok(self.log.records.lock().unwrap()[first..].to_vec())
    }
}

/// A new process over the cluster's state and this log.
pub(crate) fn start(cluster: &Hsm, log: &Arc<StoredLog>) -> Hsm {
    let host = Arc::new(LogHost { log: Arc::clone(log), written: OnceLock::new() });
    let options = Options { host: host.clone(), ..Options::default() };
    let hsm = Hsm::of(Arc::clone(&cluster.memory), cluster.memory.clone(), options);
    host.written.get_or_init(|| Arc::clone(&hsm.uses));
    hsm.engine.housekeeping();
    hsm
}

fn ask(client: &mut Client, handles: &[u64]) -> LastUsesReply {
    match client
        .call(Operation::LastUses(LastUses { handles: handles.to_vec(), whole_keys: false }))
    {
        Ok(Some(Outcome::LastUses(reply))) => *reply,
        other => panic!("no last uses: {other:?}"),
    }
}

fn token_key(client: &mut Client) -> u64 {
    client.object(aes(&[(CKA_TOKEN, &[1]), (CKA_ENCRYPT, &[1])]))
}

fn use_key(client: &mut Client, key: u64) {
    client.call(encrypt(key, mechanism(CKM_AES_ECB), &[0; 16])).unwrap();
}

fn is_committed(hsm: &Hsm, key: u64) -> bool {
    hsm.memory.shared.read().last_use(Handle(key)).is_some()
}

#[test]
fn use_is_known_at_once_and_committed_after_an_hour() {
    let hsm = start(&Hsm::raised(), &Arc::default());
    let mut alice = hsm.alice();
    // More than one entry takes.
    let keys: Vec<_> = (0..1100).map(|_| token_key(&mut alice)).collect();
    let entries = hsm.memory.log.lock().unwrap().len();
    keys[1..].iter().for_each(|key| use_key(&mut alice, *key));
    alice.refused(encrypt(keys[0], mechanism(CKM_AES_ECB), &[0; 3]));
    hsm.engine.housekeeping();
    let uses = ask(&mut alice, &keys[..2]).uses;
    assert_eq!((uses[0].time_ms, &*uses[1].user, &*uses[1].function), (0, "alice", "encrypt"));
    assert_eq!(hsm.memory.log.lock().unwrap().len(), entries);
    assert_eq!(ask(&mut hsm.bob(), &keys[1..2]).uses[0].time_ms, 0);
    assert_eq!(hsm.bob().refused(Operation::ListKeys(ListKeys::default())), CKR_ACTION_PROHIBITED);

    pass_ms(3_600_000);
    hsm.engine.housekeeping();
    assert!(keys[1..].iter().all(|key| is_committed(&hsm, *key)) && !is_committed(&hsm, keys[0]));
}

#[test]
fn restart_reads_the_log_again_and_notices_what_it_lacks() {
    let (cluster, log) = (Hsm::raised(), Arc::<StoredLog>::default());
    let hsm = start(&cluster, &log);
    let key = token_key(&mut hsm.alice());
    use_key(&mut hsm.alice(), key);
    hsm.engine.housekeeping();
    let gaps_after_restart = || {
        let reply = ask(&mut start(&cluster, &log).admin(), &[key]);
        assert!(reply.uses[0].time_ms > 0);
        Vec::from_iter(reply.gaps.into_iter().skip(1).map(|gap| gap.cause))
    };
    let idle_crash = StartRecord::default();
    log.append(RecordKind::Start, idle_crash.encode_to_vec());
    assert!(gaps_after_restart().is_empty() && !is_committed(&cluster, key));

    log.append(
        RecordKind::Start,
        StartRecord { uses_lost_max: 1024, ..idle_crash }.encode_to_vec(),
    );
    assert!(matches!(&gaps_after_restart()[..], [gap] if gap.contains("crashed")));
    assert_eq!(gaps_after_restart().len(), 1);

    log.append(RecordKind::Checkpoint, Vec::new());
    *log.pruned.lock().unwrap() = log.records.lock().unwrap().len();
    assert!(matches!(&gaps_after_restart()[..], [_, gap] if gap.contains("pruned")));
}

#[test]
fn uses_under_other_handles_count_for_the_token_key() {
    let hsm = start(&Hsm::raised(), &Arc::default());
    let mut alice = hsm.alice();
    let copied = token_key(&mut alice);
    alice.object(copy(copied, &[(CKA_TOKEN, &[0])]));
    let session_key = alice.object(aes(&[(CKA_ENCRYPT, &[1])]));
    alice.set(session_key, template(&[(CKA_TOKEN, &[1])])).unwrap();
    use_key(&mut alice, session_key);
    let uses = ask(&mut alice, &[copied, copied + 1]).uses;
    assert_eq!([&uses[0].function, &uses[1].function], ["derive", "encrypt"]);
}

#[test]
fn nothing_is_covered_below_level_4() {
    let reply = ask(&mut start(&Hsm::active(), &Arc::default()).admin(), &[1]);
    assert!(!reply.is_tracked && reply.gaps[0].cause.contains("upgrade --raise"));
}

#[test]
fn only_a_gateway_can_claim_a_dry_run() {
    let hsm = start(&Hsm::raised(), &Arc::default());
    let mut alice = hsm.alice();
    let key = token_key(&mut alice);
    alice.caller = Some(Box::new(Caller { is_dry_run: true, ..Caller::default() }));
    use_key(&mut alice, key);
    assert!(ask(&mut alice, &[key]).uses[0].time_ms > 0);
}
