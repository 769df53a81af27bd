//! The verifier must find and locate any tampering with an exported log.

use proptest::prelude::*;
use prost::Message as _;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use strongroom_audit::file::{FileHeader, SignedHead};
use strongroom_audit::records::{
    AllowanceRecord, ChangeRecord, HeadRecord, PrunedRecord, StartRecord,
};
use strongroom_audit::uses::{BLOCK_VERSION, KeyOperation, KeyUse};
use strongroom_audit::{
    ChainHead, Checkpoint, Finding, LogVerifier, Record, RecordKind, SigningKey, TrustAnchors,
    VerifyError, VerifyReport, compare, key_sha256,
};

const HSM: &str = "hsm-abcdefghijk";
const CHAIN_ID: [u8; 16] = [7; 16];

/// A log as an HSM writes it.
struct Log {
    key: SigningKey,
    hsm_id: String,
    chain: ChainHead,
    records: Vec<Record>,
}

impl Log {
    fn new(hsm_id: &str) -> Self {
        let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let key = SigningKey::from_pkcs8(&pair.serialize_der()).unwrap();
        let hsm_id = hsm_id.to_owned();
        let mut log = Self { key, hsm_id, chain: ChainHead::default(), records: Vec::new() };
        log.start(true, 0);
        log
    }

    fn add(&mut self, kind: RecordKind, body: Vec<u8>) {
        self.chain = self.chain.after(kind, &body);
        let ChainHead { sequence, hash } = self.chain;
        self.records.push(Record { sequence, kind, hash, body });
    }

    fn start(&mut self, after_clean_stop: bool, uses_lost_max: u64) {
        let start = StartRecord { boot: 1, after_clean_stop, uses_lost_max, ..Default::default() };
        self.add(RecordKind::Start, start.encode_to_vec());
    }

    fn allow(&mut self, uses_max: u64) {
        self.add(RecordKind::Allowance, AllowanceRecord { uses_max }.encode_to_vec());
    }

    fn change(&mut self, index: u64) {
        let change = ChangeRecord { index, command: "set-meta".to_owned(), ..Default::default() };
        self.add(RecordKind::Change, change.encode_to_vec());
    }

    fn uses(&mut self) {
        let one = KeyUse {
            time_ms: 1,
            last_ms: 1,
            count: 1,
            login: 2,
            user: 3,
            client: [4; 8],
            handle: 5,
            mechanism: 6,
            status: 0,
            function: KeyOperation::Sign,
        };
        self.add(RecordKind::Uses, [&[BLOCK_VERSION][..], &one.encode(), &one.encode()].concat());
    }

    fn sign(&mut self) -> Checkpoint {
        let checkpoint =
            Checkpoint::sign(&self.key, &self.hsm_id, CHAIN_ID, &self.chain, 9, 1).unwrap();
        self.add(RecordKind::Checkpoint, checkpoint.encode_to_vec());
        checkpoint
    }

    /// The cluster has agreed on another HSM's head.
    fn agree(&mut self, checkpoint: &Checkpoint) {
        let head = HeadRecord {
            hsm_id: checkpoint.hsm_id.clone(),
            sequence: checkpoint.sequence,
            hash: checkpoint.hash.clone(),
            chain: checkpoint.chain_id.clone(),
        };
        let change = ChangeRecord { head: Some(head), ..Default::default() };
        self.add(RecordKind::Change, change.encode_to_vec());
    }

    fn header(&self) -> FileHeader {
        FileHeader {
            hsm_id: self.hsm_id.clone(),
            cluster_id: "cluster-abcdefghijk".to_owned(),
            chain_id: CHAIN_ID,
            before: ChainHead::default(),
            certificates: Vec::new(),
            heads: Vec::new(),
        }
    }

    fn trust(&self) -> TrustAnchors {
        TrustAnchors::default().and_key(key_sha256(self.key.public_key()))
    }

    fn verify(&self, records: &[Record]) -> Result<VerifyReport, VerifyError> {
        verify(self.trust(), &self.header(), records)
    }
}

fn verify(
    trust: TrustAnchors,
    header: &FileHeader,
    records: &[Record],
) -> Result<VerifyReport, VerifyError> {
    let mut verifier = LogVerifier::new(trust, &header.to_line())?;
    for record in records {
        verifier.line(&record.to_line())?;
    }
    verifier.finish()
}

/// Three checkpoints, the last at the end.
fn a_log() -> Log {
    let mut log = Log::new(HSM);
    for round in 0..3 {
        log.allow(1024);
        for index in 0..4 {
            log.change(round * 4 + index);
            log.uses();
        }
        log.sign();
    }
    log
}

/// Recomputes the hashes, as an attacker without a key can.
fn chained_again(records: &mut [Record]) {
    let mut chain = ChainHead::default();
    for record in records {
        chain = chain.after(record.kind, &record.body);
        (record.sequence, record.hash) = (chain.sequence, chain.hash);
    }
}

/// A way to tamper with a log.
#[derive(Clone, Debug)]
enum Tampering {
    Delete(prop::sample::Index),
    Change(prop::sample::Index, prop::sample::Index, u8),
    Insert(prop::sample::Index, prop::sample::Index),
    Swap(prop::sample::Index, prop::sample::Index),
}

fn tampering() -> impl Strategy<Value = Tampering> {
    let index = any::<prop::sample::Index>;
    prop_oneof![
        index().prop_map(Tampering::Delete),
        (index(), index(), 1..=255_u8)
            .prop_map(|(at, byte, bits)| Tampering::Change(at, byte, bits)),
        (index(), index()).prop_map(|(at, what)| Tampering::Insert(at, what)),
        (index(), index()).prop_map(|(one, two)| Tampering::Swap(one, two)),
    ]
}

/// Tampers, and returns the first record at which it shows; `None` if nothing changed.
fn tamper(records: &mut Vec<Record>, tampering: &Tampering) -> Option<u64> {
    match tampering {
        Tampering::Delete(at) => {
            let at = at.index(records.len());
            records.remove(at);
            Some(at as u64 + 1)
        }
        Tampering::Change(at, byte, bits) => {
            let at = at.index(records.len());
            let body = &mut records[at].body;
            let byte = byte.index(body.len());
            body[byte] ^= bits;
            Some(at as u64 + 1)
        }
        Tampering::Insert(at, what) => {
            let (at, what) = (at.index(records.len() + 1), what.index(records.len()));
            let record = records[what].clone();
            // A copy inserted before its original shows one record later.
            let shows = if at == what { at + 1 } else { at };
            records.insert(at, record);
            Some(shows as u64 + 1)
        }
        Tampering::Swap(one, two) => {
            let (one, two) = (one.index(records.len()), two.index(records.len()));
            records.swap(one, two);
            (one != two).then_some(one.min(two) as u64 + 1)
        }
    }
}

fn position(fault: &VerifyError, due: u64) -> u64 {
    match fault {
        VerifyError::Missing { position }
        | VerifyError::Changed { position }
        | VerifyError::Unsigned { position } => *position,
        // Report the expected position, since the record there has another number.
        VerifyError::OutOfOrder { due, .. } => *due,
        VerifyError::Malformed { position, .. } | VerifyError::Checkpoint { position, .. } => {
            *position
        }
        _ => due + 1000,
    }
}

proptest! {
    #[test]
    fn whatever_is_done_to_a_log_is_found_at_its_place(tampering in tampering()) {
        let log = a_log();
        let mut records = log.records.clone();
        if let Some(due) = tamper(&mut records, &tampering) {
            let deleted_the_end = records.len() + 1 == log.records.len() && due > records.len() as u64;
            let fault = log.verify(&records).unwrap_err();
            // Without its end, a log is unsigned from its last checkpoint on.
            if !deleted_the_end {
                prop_assert_eq!(position(&fault, due), due, "{:?}", fault);
            }
        }
    }

    #[test]
    fn hashes_made_anew_do_not_help(tampering in tampering()) {
        let log = a_log();
        let mut records = log.records.clone();
        let due = tamper(&mut records, &tampering);
        chained_again(&mut records);
        if let (Some(due), true) = (due, records != log.records) {
            match log.verify(&records) {
                Err(VerifyError::Checkpoint { position, after }) => {
                    prop_assert!(after <= due && due <= position, "{after} {due} {position}");
                }
                Err(VerifyError::Malformed { position, .. } | VerifyError::Unsigned { position }) => {
                    prop_assert!(position <= due);
                }
                Err(VerifyError::LostUses { .. }) => {}
                other => prop_assert!(false, "{other:?}"),
            }
        }
    }
}

#[test]
fn a_good_log_says_what_it_has() {
    let log = a_log();
    let report = log.verify(&log.records).unwrap();
    assert_eq!((report.first, report.last), (1, log.chain.sequence));
    assert_eq!((report.changes, report.uses, report.checkpoints), (12, 24, 3));
    assert_eq!(report.findings, []);
}

#[test]
fn a_log_that_does_not_end_with_a_checkpoint_is_not_signed_to_its_end() {
    let mut log = a_log();
    let signed = log.chain.sequence;
    log.change(99);
    let fault = log.verify(&log.records).unwrap_err();
    assert_eq!(fault, VerifyError::Unsigned { position: signed + 1 });
    let none = log.verify(&log.records[..1]).unwrap_err();
    assert_eq!(none, VerifyError::Unsigned { position: 1 });
}

#[test]
fn a_log_of_another_key_or_hsm_is_nobodys_word() {
    let log = a_log();
    let stranger = Log::new(HSM);
    let fault = verify(stranger.trust(), &log.header(), &log.records).unwrap_err();
    assert!(matches!(fault, VerifyError::Checkpoint { .. }), "{fault:?}");
    for header in [
        FileHeader { hsm_id: "hsm-bbbbbbbbbbb".to_owned(), ..log.header() },
        FileHeader { chain_id: [8; 16], ..log.header() },
    ] {
        let fault = verify(log.trust(), &header, &log.records).unwrap_err();
        assert!(matches!(fault, VerifyError::Checkpoint { .. }), "{fault:?}");
    }
}

#[test]
fn a_crash_says_how_many_uses_it_may_have_lost_and_cannot_say_less() {
    let mut log = Log::new(HSM);
    log.allow(2048);
    log.uses();
    log.start(false, 2048);
    log.sign();
    let report = log.verify(&log.records).unwrap();
    let lost = Finding::UsesLost { boot: 1, position: 4, uses_max: 2048 };
    assert_eq!(report.findings, [lost]);
    let mut log = Log::new(HSM);
    log.allow(2048);
    log.start(false, 0);
    log.sign();
    let fault = log.verify(&log.records).unwrap_err();
    assert_eq!(fault, VerifyError::LostUses { position: 3, claimed: 0, allowed: 2048 });
}

#[test]
fn a_beginning_that_is_missing_is_one_that_the_log_itself_gave_away() {
    let mut log = a_log();
    let before = log.records[9].chain();
    let header = FileHeader { before, ..log.header() };
    let fault = verify(log.trust(), &header, &log.records[10..]).unwrap_err();
    assert_eq!(fault, VerifyError::Missing { position: 1 });
    let pruned = PrunedRecord {
        sequence: before.sequence,
        hash: before.hash.to_vec(),
        ..PrunedRecord::default()
    };
    log.add(RecordKind::Pruned, pruned.encode_to_vec());
    log.sign();
    let report = verify(log.trust(), &header, &log.records[10..]).unwrap();
    assert_eq!(report.findings, [Finding::Begins { position: 11 }]);
}

#[test]
fn what_is_missing_of_a_lost_hsm_is_in_the_others_logs() {
    let mut lost = a_log();
    let whole = lost.records.len();
    let mut other = Log::new("hsm-bbbbbbbbbbb");
    lost.change(98);
    other.agree(&lost.sign());
    other.sign();
    let reports =
        |lost_records| [lost.verify(lost_records).unwrap(), other.verify(&other.records).unwrap()];
    assert_eq!(compare(&reports(&lost.records)).unwrap(), []);
    let missing = compare(&reports(&lost.records[..whole])).unwrap();
    let (from, to) = (whole as u64 + 1, whole as u64 + 1);
    assert_eq!(missing, [Finding::TailMissing { hsm_id: HSM.to_owned(), from, to }]);
    let alone = compare(&reports(&lost.records)[1..]).unwrap();
    assert_eq!(alone, [Finding::NoFile { hsm_id: HSM.to_owned(), to }]);
}

#[test]
fn a_head_of_another_chain_than_the_file_is_found() {
    let mut log = a_log();
    let mut forged = log.sign();
    forged.hash = vec![1; 32];
    let mut other = Log::new("hsm-bbbbbbbbbbb");
    other.agree(&forged);
    other.sign();
    let reports = [log.verify(&log.records).unwrap(), other.verify(&other.records).unwrap()];
    let position = forged.sequence;
    let fault = VerifyError::OtherHead { position, hsm_id: HSM.to_owned() };
    assert_eq!(compare(&reports), Err(fault));
}

#[test]
fn heads_of_the_first_line_count_where_they_are_signed() {
    let mut log = a_log();
    let whole = log.records.len();
    log.change(97);
    let checkpoint = log.sign();
    let head = SignedHead { checkpoint, certificates: Default::default() };
    let header = FileHeader { heads: vec![head.clone()], ..log.header() };
    let report = verify(log.trust(), &header, &log.records[..whole]).unwrap();
    assert!(matches!(report.findings[..], [Finding::TailMissing { .. }]), "{report:?}");
    let mut forged = head;
    forged.checkpoint.sequence += 1;
    let header = FileHeader { heads: vec![forged], ..log.header() };
    assert_eq!(verify(log.trust(), &header, &log.records[..whole]).unwrap().findings, []);
}

#[test]
fn files_join_only_if_they_tell_one_history() {
    // A file has the records after `from`. `a_log` has checkpoints at 11, 21 and 31.
    let file = |log: &Log, from: usize, to: usize| {
        let before = log.records[..from].last().map(Record::chain).unwrap_or_default();
        let mut verifier =
            LogVerifier::new(log.trust(), &FileHeader { before, ..log.header() }.to_line())
                .unwrap();
        log.records[from..to].iter().for_each(|record| verifier.record(record).unwrap());
        verifier.finish_part().unwrap()
    };
    let (log, other) = (a_log(), a_log());
    for (from, to) in [(21, 31), (11, 31), (11, 21)] {
        let mut runs = vec![file(&log, 0, 21)];
        assert_eq!(
            strongroom_audit::join(&mut runs, file(&other, from, to)),
            Err(VerifyError::Changed { position: 21 })
        );
        strongroom_audit::join(&mut runs, file(&log, from, to)).unwrap();
        assert_eq!((runs.len(), runs[0].last), (1, to as u64));
    }
}
