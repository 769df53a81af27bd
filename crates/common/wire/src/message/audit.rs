//! Status, reading and pruning of one HSM's audit log, for an admin. An auditor may do all but prune.

use prost::{Enumeration, Message};

/// Asks for the status of an HSM's audit log.
#[derive(Clone, PartialEq, Message)]
pub struct AuditStatus {
    /// The log's HSM; any other redirects the request. Empty means the HSM that answers.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// Sign the new records first: the log then ends with a checkpoint.
    #[prost(bool, tag = "2")]
    pub sign: bool,
    /// First record the cluster's settings, members and users in the log, unless it is full.
    #[prost(bool, tag = "150")]
    pub inventory: bool,
    /// With `inventory`: record the keys too.
    #[prost(bool, tag = "151")]
    pub inventory_keys: bool,
}

/// Answer to [`AuditStatus`].
#[derive(Clone, PartialEq, Message)]
pub struct AuditStatusReply {
    /// The log's HSM.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// Its cluster.
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    /// The chain's id. A new store begins a new chain.
    #[prost(bytes = "vec", tag = "3")]
    pub chain_id: Vec<u8>,
    /// The first stored record.
    #[prost(uint64, tag = "4")]
    pub first: u64,
    /// The hash of the record before it.
    #[prost(bytes = "vec", tag = "5")]
    pub before_hash: Vec<u8>,
    /// The last record.
    #[prost(uint64, tag = "6")]
    pub last: u64,
    /// Bytes that the log takes.
    #[prost(uint64, tag = "7")]
    pub bytes: u64,
    /// The size at which it is full.
    #[prost(uint64, tag = "8")]
    pub bytes_max: u64,
    /// It is full: the HSM serves nobody until you export and prune it.
    #[prost(bool, tag = "9")]
    pub full: bool,
    /// How key uses are recorded.
    #[prost(enumeration = "AuditUses", tag = "10")]
    pub uses: i32,
    /// The certificates of the HSM's audit key; none if the cluster has no owner.
    #[prost(message, repeated, tag = "11")]
    pub certificates: Vec<AuditCertificates>,
    /// The heads of all HSMs' chains, as the cluster has agreed on them.
    #[prost(message, repeated, tag = "12")]
    pub heads: Vec<AuditHead>,
    /// The audit key: SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "13")]
    pub key: Vec<u8>,
    /// The HSM has recorded the inventory. Older ones ignore the request for it.
    #[prost(bool, tag = "150")]
    pub inventory: bool,
}

/// An audit certificate and its issuer's, DER.
#[derive(Clone, PartialEq, Message)]
pub struct AuditCertificates {
    /// The certificate of the HSM's audit key.
    #[prost(bytes = "vec", tag = "1")]
    pub audit: Vec<u8>,
    /// The cluster's certificate.
    #[prost(bytes = "vec", tag = "2")]
    pub cluster: Vec<u8>,
}

/// The head of an HSM's chain.
#[derive(Clone, PartialEq, Message)]
pub struct AuditHead {
    /// `hsm-…`.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// The last record that is signed.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// The signed checkpoint, as `docs/spec/audit.md` has it.
    #[prost(bytes = "vec", tag = "3")]
    pub checkpoint: Vec<u8>,
    /// Its key's certificates.
    #[prost(message, optional, tag = "4")]
    pub certificates: Option<AuditCertificates>,
    /// The HSM's log is full.
    #[prost(bool, tag = "5")]
    pub full: bool,
}

/// Records of an HSM's audit log.
#[derive(Clone, PartialEq, Message)]
pub struct ReadAudit {
    /// As in [`AuditStatus`].
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// The first record.
    #[prost(uint64, tag = "2")]
    pub from: u64,
    /// Where to begin in the first record's body. Only a client that sets it gets a long record in parts.
    #[prost(uint64, optional, tag = "3")]
    pub body_offset: Option<u64>,
}

/// Answer to [`ReadAudit`]: as many as fit, without gaps; none if the log ends before.
#[derive(Clone, PartialEq, Message)]
pub struct AuditPage {
    /// In order.
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<AuditRecord>,
}

/// One record, as `docs/spec/audit.md` has it.
#[derive(Clone, PartialEq, Message)]
pub struct AuditRecord {
    /// Its number.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// Its kind.
    #[prost(uint32, tag = "2")]
    pub kind: u32,
    /// The chain's hash including this record.
    #[prost(bytes = "vec", tag = "3")]
    pub hash: Vec<u8>,
    /// Its form depends on the kind.
    #[prost(bytes = "vec", tag = "4")]
    pub body: Vec<u8>,
    /// Bytes of the body that follow this part. A part is alone on its page.
    #[prost(uint64, tag = "5")]
    pub body_bytes_left: u64,
}

/// Prunes the exported beginning of an HSM's audit log. The hash proves the export.
#[derive(Clone, PartialEq, Message)]
pub struct PruneAudit {
    /// As in [`AuditStatus`]; not empty.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// The chain's id.
    #[prost(bytes = "vec", tag = "2")]
    pub chain_id: Vec<u8>,
    /// The last record that goes: a checkpoint.
    #[prost(uint64, tag = "3")]
    pub sequence: u64,
    /// Its hash.
    #[prost(bytes = "vec", tag = "4")]
    pub hash: Vec<u8>,
}

/// Logs a request that the client has refused without asking an HSM. The log names the client's user, and the request's caller.
#[derive(Clone, PartialEq, Message)]
pub struct RecordRefusal {
    /// For a gateway: the name of its protocol's error. If it is empty, the refusal is logged as a use of `handle`.
    #[prost(string, tag = "1")]
    pub error: String,
    /// For a gateway: the records of the keys that the request was about.
    #[prost(string, repeated, tag = "2")]
    pub records: Vec<String>,
    /// The key.
    #[prost(uint64, tag = "3")]
    pub handle: u64,
    /// The function of a use, as `docs/spec/audit.md` numbers it.
    #[prost(uint32, tag = "4")]
    pub function: u32,
    /// CKM_…
    #[prost(uint64, tag = "5")]
    pub mechanism: u64,
    /// CKR_…, not 0.
    #[prost(uint32, tag = "6")]
    pub status: u32,
}

/// How key uses are recorded, from now on. Needs an admin.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SetAuditPolicy {
    /// The policy.
    #[prost(enumeration = "AuditUses", tag = "1")]
    pub uses: i32,
}

/// How key uses are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum AuditUses {
    /// One record for each use.
    Each = 0,
    /// How often each user did the same with each key.
    Counted = 1,
}
