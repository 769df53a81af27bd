//! An archive of audit logs behind its hashes and signatures: certificates, records, the queries on them, and the
//! names of files.

use std::hint::black_box;

use prost::Message as _;
use strongroom_audit::callers::{self, BlockCallers, Caller, UseReader};
use strongroom_audit::file::{CertificatePair, FileHeader};
use strongroom_audit::inventory::{self, ClusterInventory, InventoryPage, KeyEntry};
use strongroom_audit::records::{
    ChangeRecord, HeadRecord, KeyAlias, KeyLabel, PrunedRecord, StartRecord,
};
use strongroom_audit::{
    ChainHead, Checkpoint, LogVerifier, Record, RecordKind, TrustAnchors, json, text,
};
use strongroom_audit_tools::query::{NameIndex, RecordFilter, RecordMatcher, UseSummary, fuzzing};

use super::audit::{HSM, block_seeds, signing_key};
use crate::certificates::{ca, cluster, signed_part};
use crate::fixed;
use crate::input::{Fields, framed, frames};

const CHAIN_ID: [u8; 16] = [1; 16];
const HANDLE: u64 = 6;

/// First a byte that says what the rest is: 1, an audit certificate's signed part, which the cluster signs; 2, a cluster
/// certificate's, which customerCA signs; 3, a file's name; else records in frames, each a kind and a body, which are
/// chained and signed here.
pub(super) fn log(data: &[u8]) -> bool {
    let mut fields = Fields(data);
    let kind = fields.byte();
    let rest = fields.rest();
    match kind {
        1 => verify(&cluster().certificate(rest), fixed::CLUSTER, &signed_records(&[])),
        2 => verify(fixed::AUDIT, &ca().certificate(rest), &signed_records(&[])),
        3 => {
            let name = String::from_utf8_lossy(rest);
            if let Some((file, to_ms)) = fuzzing::indexed_file(&name) {
                let stem = file.strip_suffix(".audit").expect("an archived file");
                assert!(name.starts_with(&format!("{stem}_")));
                assert!(name[stem.len()..].contains(&format!("{to_ms}_")));
                return true;
            }
            let Some((hsm_id, chain)) = fuzzing::archived_file(&name) else { return false };
            assert!(name.starts_with(&format!("{hsm_id}_{chain}_")));
            true
        }
        _ => {
            let records = signed_records(rest);
            query(&records);
            verify(fixed::AUDIT, fixed::CLUSTER, &records)
        }
    }
}

/// The records in these frames, and a checkpoint.
fn signed_records(stream: &[u8]) -> Vec<Record> {
    let (mut chain, mut records) = (ChainHead::default(), Vec::new());
    let mut add = |kind: RecordKind, body: Vec<u8>| {
        chain = chain.after(kind, &body);
        records.push(Record { sequence: chain.sequence, kind, hash: chain.hash, body });
        chain
    };
    let mut end = add(RecordKind::Allowance, Vec::new());
    for frame in frames(stream) {
        let mut fields = Fields(frame);
        if let Some(kind) = RecordKind::from_byte(fields.byte()) {
            end = add(kind, fields.rest().to_vec());
        }
    }
    let checkpoint = Checkpoint::sign(&signing_key(), HSM, CHAIN_ID, &end, 7, 1).expect("a key");
    add(RecordKind::Checkpoint, checkpoint.encode_to_vec());
    records
}

/// Whether the exported file verifies under customerCA alone. Each record survives its line.
fn verify(audit: &[u8], cluster: &[u8], records: &[Record]) -> bool {
    let header = FileHeader {
        hsm_id: HSM.to_owned(),
        cluster_id: fixed::CLUSTER_ID.to_owned(),
        chain_id: CHAIN_ID,
        before: ChainHead::default(),
        certificates: vec![CertificatePair { audit: audit.to_vec(), cluster: cluster.to_vec() }],
        heads: Vec::new(),
    };
    let trust = TrustAnchors::under(fixed::CA).expect("a good anchor");
    let Ok(mut verifier) = LogVerifier::new(trust, &header.to_line()) else { return false };
    for record in records {
        let Ok(read) = verifier.line(&record.to_line()) else { return false };
        assert_eq!(read, *record);
    }
    verifier.finish().is_ok()
}

/// Queries read files without verifying them. A key is found by its own label.
fn query(records: &[Record]) {
    let (mut names, mut reader) = (NameIndex::default(), UseReader::default());
    for record in records {
        names.add(record);
        black_box((json::of_record(&mut reader, record), text::of_record(record)));
    }
    assert!(names.label(HANDLE).is_none_or(|label| names.keys_named(label).contains(&HANDLE)));
    black_box(fuzzing::gaps(HSM, &CHAIN_ID, records));
    let some = |value: &str| Some(value.to_owned());
    for filter in [
        RecordFilter::default(),
        RecordFilter { key: some("alias/a"), ..RecordFilter::default() },
        RecordFilter { user: some("alice"), refused: true, ..RecordFilter::default() },
        RecordFilter { caller: some("bob"), ..RecordFilter::default() },
        RecordFilter { command: some("CN_LOGIN"), since: some("1970"), ..RecordFilter::default() },
    ] {
        let mut matcher = RecordMatcher::new(filter).expect("a valid filter");
        black_box((
            matcher.resolve(&names),
            matcher.unknown_key(&names),
            matcher.unknown_user(&names),
        ));
        let (mut for_lines, mut for_uses) = (UseReader::default(), UseReader::default());
        let mut summary = UseSummary::default();
        for record in records {
            black_box(matcher.matching(&mut for_lines, record));
            for one in matcher.matching_uses(&mut for_uses, record) {
                summary.add(&one);
            }
        }
        summary.lines(&names).for_each(drop);
    }
}

pub(super) fn log_seeds() -> Vec<Vec<u8>> {
    let part = |kind, der| [&[kind][..], signed_part(der).expect("a certificate")].concat();
    let record = |kind: RecordKind, body: Vec<u8>| [vec![kind as u8], body].concat();
    let stream = |records: Vec<Vec<u8>>| [vec![0], framed(records)].concat();
    let start =
        StartRecord { uses_lost_max: 5, missing: vec!["a key".to_owned()], ..Default::default() };
    let pruned = PrunedRecord { user_name: "admin".to_owned(), ..Default::default() };
    let mut seeds = vec![
        part(1, fixed::AUDIT),
        part(2, fixed::CLUSTER),
        format!("\x03{HSM}_01010101_1_20_0a0b0c0d.audit").into_bytes(),
        format!("\x03{HSM}_01010101_1_20_0a0b0c0d_1000_2000_10.index").into_bytes(),
        stream(vec![
            record(RecordKind::Allowance, vec![8, 5]),
            record(RecordKind::Start, start.encode_to_vec()),
            record(RecordKind::Install, Vec::new()),
            record(RecordKind::Pruned, pruned.encode_to_vec()),
        ]),
    ];
    for (kind, change) in changes() {
        let mut records = vec![record(kind, change.encode_to_vec())];
        records.extend(block_seeds().into_iter().map(|block| record(RecordKind::Uses, block)));
        seeds.push(stream(records));
    }
    // A certificate that is not admitted would leave the verifier of records unreached.
    assert!(log(&seeds[0]));
    seeds
}

fn changes() -> Vec<(RecordKind, ChangeRecord)> {
    let change = |command: &str| ChangeRecord {
        command: command.to_owned(),
        time_ms: 1_800_000_000_000,
        user: 4,
        user_name: "alice".to_owned(),
        management: Some(1),
        ..Default::default()
    };
    let caller = Caller { principal: "arn:aws:iam::1:user/bob".to_owned(), ..Default::default() };
    let mut claims = BlockCallers::default();
    claims.add(0, &caller);
    let created = ChangeRecord {
        handles: vec![HANDLE],
        classes: vec![4],
        labels: vec![KeyLabel { handle: HANDLE, label: "kms:k".to_owned() }],
        aliases: vec![KeyAlias { alias: "alias/a".to_owned(), key_id: "k".to_owned() }],
        caller: Some(Box::new(caller)),
        ..change("create-objects")
    };
    let head = HeadRecord {
        hsm_id: "hsm-b".to_owned(),
        sequence: 9,
        hash: vec![2; 32],
        chain: vec![3; 16],
    };
    let removed = ChangeRecord {
        target_hsms: vec!["hsm-b".to_owned()],
        head: Some(head),
        ..change("remove-member")
    };
    let page = InventoryPage {
        id: 1,
        cluster: Some(ClusterInventory {
            hsms: vec![Default::default()],
            users: vec![Default::default()],
            ..Default::default()
        }),
        keys: vec![KeyEntry { handle: HANDLE, label: "kmip/g/1".to_owned(), ..Default::default() }],
        is_last: true,
        access_records: Vec::new(),
    };
    let listed = ChangeRecord { inventory: Some(Box::new(page)), ..change(inventory::COMMAND) };
    let claimed = ChangeRecord { use_callers: Some(Box::new(claims)), ..change(callers::COMMAND) };
    vec![
        (RecordKind::Change, created),
        (RecordKind::Change, removed),
        (RecordKind::Event, ChangeRecord { result: 0xa0, ..change("login") }),
        (RecordKind::Event, listed),
        (RecordKind::Event, claimed),
    ]
}
