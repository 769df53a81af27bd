//! The test vectors of `docs/spec/vectors/audit.json`, which another implementation has made.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use strongroom_audit::{Checkpoint, LogVerifier, Record, TrustAnchors, VerifyError, VerifyReport};
use strongroom_files::from_hex;

fn vectors() -> Value {
    serde_json::from_str(include_str!("../../../../../docs/spec/vectors/audit.json")).unwrap()
}

fn bytes(hex: &Value) -> Vec<u8> {
    from_hex(hex.as_str().unwrap()).unwrap()
}

/// The vectors as an exported file.
fn lines(vectors: &Value) -> Vec<String> {
    let header = json!({
        "strongroom_audit": 1,
        "hsm_id": vectors["hsm_id"],
        "cluster_id": "cluster-abcdefghijk",
        "chain": vectors["chain"],
        "first": 1,
        "before": "0".repeat(64),
        "certificates": [],
        "heads": [],
    });
    let records = vectors["records"].as_array().unwrap().iter().map(|record| {
        let (sequence, kind) = (&record["sequence"], &record["kind"]);
        let hash = record["hash"].as_str().unwrap();
        format!("{sequence} {kind} {hash} {}", STANDARD.encode(bytes(&record["body"])))
    });
    std::iter::once(header.to_string()).chain(records).collect()
}

fn verify(lines: &[String], key: [u8; 32]) -> Result<VerifyReport, VerifyError> {
    let mut verifier = LogVerifier::new(TrustAnchors::default().and_key(key), &lines[0])?;
    for line in &lines[1..] {
        verifier.line(line)?;
    }
    verifier.finish()
}

#[test]
fn a_log_that_another_implementation_has_written_is_good() {
    let vectors = vectors();
    let key = from_hex(vectors["key_sha256"].as_str().unwrap()).unwrap();
    let report = verify(&lines(&vectors), key).unwrap();
    assert_eq!((report.last, report.changes, report.uses, report.checkpoints), (6, 1, 71, 1));
    assert!(verify(&lines(&vectors), [0; 32]).is_err(), "another key");
}

#[test]
fn a_checkpoint_signs_what_the_specification_says() {
    let vectors = vectors();
    let last = lines(&vectors).pop().unwrap();
    let checkpoint = Checkpoint::from_bytes(&Record::from_line(&last).unwrap().body).unwrap();
    assert_eq!(checkpoint.signed(), bytes(&vectors["signed"]));
    assert!(checkpoint.is_signed());
    let mut other = checkpoint;
    other.time_ms += 1;
    assert!(!other.is_signed());
}
