//! An exported audit log from an untrusted source.

use strongroom_audit::file::FileHeader;
use strongroom_audit::{
    ChainHead, Checkpoint, LogVerifier, Record, RecordKind, SigningKey, TrustAnchors, json, text,
    uses,
};

/// A file, line by line, and every record as people see it. A checkpoint that the verifier accepts is signed.
pub(super) fn file(data: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(data) else { return false };
    let mut lines = text.lines();
    let trust = TrustAnchors::default().and_key(key_sha256());
    let Some(Ok(mut verifier)) = lines.next().map(|line| LogVerifier::new(trust, line)) else {
        return false;
    };
    let mut reader = strongroom_audit::callers::UseReader::default();
    for line in lines {
        let Ok(record) = verifier.line(line) else { return false };
        if record.kind == RecordKind::Checkpoint {
            assert!(Checkpoint::from_bytes(&record.body).is_some_and(|it| it.is_signed()));
        }
        let _ = (json::of_record(&mut reader, &record), text::of_record(&record));
    }
    verifier.finish().is_ok()
}

/// A block of uses.
pub(super) fn block(data: &[u8]) -> bool {
    let count = uses::count(data);
    let decoded = uses::decode(data);
    if let Some(decoded) = &decoded {
        let sum = decoded.iter().fold(0_u64, |sum, one| sum.saturating_add(one.count));
        assert_eq!(sum, count);
    }
    decoded.is_some()
}

pub(super) fn block_seeds() -> Vec<Vec<u8>> {
    let one = uses::KeyUse {
        time_ms: 1,
        last_ms: 2,
        count: 1,
        login: 3,
        user: 4,
        client: [5; 8],
        handle: 6,
        mechanism: 0x1041,
        status: 0,
        function: uses::KeyOperation::Sign,
    };
    vec![
        [&[uses::BLOCK_VERSION][..], &one.encode()].concat(),
        [&[uses::COUNTS_VERSION][..], &one.encode_count()].concat(),
    ]
}

pub(super) fn file_seeds() -> Vec<Vec<u8>> {
    let header = FileHeader {
        hsm_id: HSM.to_owned(),
        cluster_id: "cluster-abcdefghijk".to_owned(),
        chain_id: [1; 16],
        before: ChainHead::default(),
        certificates: Vec::new(),
        heads: Vec::new(),
    };
    let mut chain = ChainHead::default();
    let mut lines = vec![header.to_line()];
    let mut add = |kind, body: Vec<u8>| {
        chain = chain.after(kind, &body);
        let ChainHead { sequence, hash } = chain;
        lines.push(Record { sequence, kind, hash, body }.to_line());
        chain
    };
    for block in block_seeds() {
        add(RecordKind::Uses, block);
    }
    let end = add(RecordKind::Allowance, vec![8, 0]);
    let checkpoint = Checkpoint::sign(&signing_key(), HSM, [1; 16], &end, 7, 1).expect("a key");
    add(RecordKind::Checkpoint, prost::Message::encode_to_vec(&checkpoint));
    vec![(lines.join("\n") + "\n").into_bytes()]
}

pub(super) const HSM: &str = "hsm-abcdefghijk";

/// A fixed key, so that stored inputs stay valid.
pub(super) fn signing_key() -> SigningKey {
    SigningKey::from_pkcs8(include_bytes!("../fixed/ca.p8")).expect("a P-256 key")
}

fn key_sha256() -> [u8; 32] {
    strongroom_audit::key_sha256(signing_key().public_key())
}
