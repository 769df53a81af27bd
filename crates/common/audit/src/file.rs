//! An exported log: a line of JSON that says whose it is, then one line for each record.
//!
//! ```text
//! {"strongroom_audit":1,"hsm_id":"hsm-…","cluster_id":"cluster-…","chain":"5f…","first":1,"before":"00…",
//!  "certificates":[{"audit":"…","cluster":"…"}],"heads":[{"checkpoint":"…","audit":"…","cluster":"…"}]}
//! 1 1 5be0…c9 CAEQ…
//! SEQUENCE KIND HASH BODY
//! ```
//! Numbers are decimal, hashes hexadecimal, bodies and certificates base64 (RFC 4648, section 4, padded); certificates
//! are DER. An empty body is `-`. A verifier trusts the first line only as far as certificates and the chain prove it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use serde_json::{Value, json};
use strongroom_files::{from_hex, hex};

use crate::{ChainHead, Checkpoint, Record, RecordKind};

/// The format that this build writes and reads.
const FORMAT: u64 = 1;
/// A line of a file, in bytes. Versions up to 0.3.0 could write a body of 128 MiB, and base64 adds a third.
pub const LINE_BYTES_MAX: usize = 172 * 1024 * 1024;
/// The most certificates or heads in one file.
const LISTED_MAX: usize = 4096;

/// An audit certificate and its cluster's, DER.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificatePair {
    /// The certificate of the HSM's audit key.
    pub audit: Vec<u8>,
    /// Its issuer's certificate.
    pub cluster: Vec<u8>,
}

/// The head of an HSM's chain, as the cluster has agreed on it, with its proof.
#[derive(Clone, Debug, PartialEq)]
pub struct SignedHead {
    /// The checkpoint.
    pub checkpoint: Checkpoint,
    /// Empty if the cluster has no owner.
    pub certificates: CertificatePair,
}

/// The first line.
#[derive(Clone, Debug, PartialEq)]
pub struct FileHeader {
    /// The log's HSM.
    pub hsm_id: String,
    /// Its cluster.
    pub cluster_id: String,
    /// The chain's id.
    pub chain_id: [u8; 16],
    /// The chain before the file's first record.
    pub before: ChainHead,
    /// The certificates for the HSM's checkpoints; none if the cluster has no owner.
    pub certificates: Vec<CertificatePair>,
    /// The heads of all HSMs' chains that the cluster has agreed on.
    pub heads: Vec<SignedHead>,
}

/// A malformed line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MalformedLine(pub &'static str);

impl FileHeader {
    /// The line, without its end.
    #[must_use]
    pub fn to_line(&self) -> String {
        let certificates = |certificates: &CertificatePair| {
            json!({
                "audit": STANDARD.encode(&certificates.audit),
                "cluster": STANDARD.encode(&certificates.cluster),
            })
        };
        let head = |head: &SignedHead| {
            let mut value = certificates(&head.certificates);
            value["checkpoint"] = json!(STANDARD.encode(head.checkpoint.encode_to_vec()));
            value
        };
        json!({
            "strongroom_audit": FORMAT,
            "hsm_id": self.hsm_id,
            "cluster_id": self.cluster_id,
            "chain": hex(&self.chain_id),
            "first": self.before.sequence.saturating_add(1),
            "before": hex(&self.before.hash),
            "certificates": self.certificates.iter().map(certificates).collect::<Vec<_>>(),
            "heads": self.heads.iter().map(head).collect::<Vec<_>>(),
        })
        .to_string()
    }

    /// Parses the line.
    ///
    /// # Errors
    /// [`MalformedLine`].
    pub fn from_line(line: &str) -> Result<Self, MalformedLine> {
        const NOT: MalformedLine =
            MalformedLine("the first line is not the header of an exported audit log");
        let value: Value = serde_json::from_str(line).map_err(|_| NOT)?;
        if value["strongroom_audit"].as_u64() != Some(FORMAT) {
            return Err(MalformedLine("unsupported audit log format: expected format 1"));
        }
        let text = |name: &str| value[name].as_str().map(str::to_owned).ok_or(NOT);
        let first = value["first"].as_u64().filter(|first| *first > 0).ok_or(NOT)?;
        let hash = from_hex(value["before"].as_str().ok_or(NOT)?).ok_or(NOT)?;
        let chain_id = from_hex(value["chain"].as_str().ok_or(NOT)?).ok_or(NOT)?;
        let listed = |name: &str| {
            let list = value[name].as_array().filter(|list| list.len() <= LISTED_MAX);
            list.ok_or(NOT)
        };
        let bytes = |value: &Value, name: &str| {
            STANDARD.decode(value[name].as_str().ok_or(NOT)?).map_err(|_| NOT)
        };
        let certificates = |value: &Value| {
            Ok(CertificatePair { audit: bytes(value, "audit")?, cluster: bytes(value, "cluster")? })
        };
        let head = |value: &Value| {
            let checkpoint = bytes(value, "checkpoint")?;
            let checkpoint = Checkpoint::decode(&checkpoint[..]).map_err(|_| NOT)?;
            Ok(SignedHead { checkpoint, certificates: certificates(value)? })
        };
        Ok(Self {
            hsm_id: text("hsm_id")?,
            cluster_id: text("cluster_id")?,
            chain_id,
            before: ChainHead { sequence: first - 1, hash },
            certificates: listed("certificates")?
                .iter()
                .map(certificates)
                .collect::<Result<_, _>>()?,
            heads: listed("heads")?.iter().map(head).collect::<Result<_, _>>()?,
        })
    }
}

impl Record {
    /// The record's line, without its end.
    #[must_use]
    pub fn to_line(&self) -> String {
        let body = if self.body.is_empty() { "-".to_owned() } else { STANDARD.encode(&self.body) };
        format!("{} {} {} {body}", self.sequence, self.kind as u8, hex(&self.hash))
    }

    /// Parses a line.
    ///
    /// # Errors
    /// [`MalformedLine`].
    pub fn from_line(line: &str) -> Result<Self, MalformedLine> {
        const NOT: MalformedLine =
            MalformedLine("malformed record: expected SEQUENCE KIND HASH BODY");
        let mut fields = line.split(' ');
        let mut field = || fields.next().ok_or(NOT);
        let (sequence, kind, hash, body) = (field()?, field()?, field()?, field()?);
        if fields.next().is_some() {
            return Err(NOT);
        }
        let kind = kind.parse().ok().and_then(RecordKind::from_byte);
        Ok(Self {
            sequence: sequence.parse().map_err(|_| NOT)?,
            kind: kind.ok_or(MalformedLine("unknown record kind"))?,
            hash: from_hex(hash).ok_or(NOT)?,
            body: match body {
                "-" => Vec::new(),
                body => STANDARD.decode(body).map_err(|_| NOT)?,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_as_they_were_written() {
        let header = FileHeader {
            hsm_id: "hsm-a".to_owned(),
            cluster_id: "cluster-a".to_owned(),
            chain_id: [3; 16],
            before: ChainHead { sequence: 6, hash: [0xab; 32] },
            certificates: vec![CertificatePair { audit: vec![1], cluster: vec![2] }],
            heads: vec![SignedHead {
                checkpoint: Checkpoint { sequence: 9, ..Checkpoint::default() },
                certificates: CertificatePair::default(),
            }],
        };
        assert_eq!(FileHeader::from_line(&header.to_line()), Ok(header));
        for body in [Vec::new(), b"body".to_vec()] {
            let record = Record { sequence: 7, kind: RecordKind::Change, hash: [0x1f; 32], body };
            assert_eq!(Record::from_line(&record.to_line()), Ok(record));
        }
    }

    #[test]
    fn other_lines_are_refused() {
        for line in ["", "{}", "[1]", "{\"strongroom_audit\":2}", "{\"strongroom_audit\":1}"] {
            assert!(FileHeader::from_line(line).is_err(), "{line}");
        }
        let hash = "00".repeat(32);
        for line in [
            String::new(),
            format!("1 1 {hash}"),
            format!("1 1 {hash} - -"),
            format!("x 1 {hash} -"),
            format!("1 99 {hash} -"),
            format!("1 1 {hash}00 -"),
            format!("1 1 {} -", "zz".repeat(32)),
            format!("1 1 {hash} !"),
        ] {
            assert!(Record::from_line(&line).is_err(), "{line}");
        }
    }
}
