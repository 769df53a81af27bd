//! The replicated audit state: each HSM's head, and the policy.

use crate::limits::{AUDIT_CHECKPOINT_BYTES_MAX, CERTIFICATE_BYTES_MAX, HSM_ID_CHARS_MAX};

/// The head of an HSM's audit chain, as the HSM has signed it: proof of records that are lost with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditHead {
    /// `hsm-…`.
    pub hsm_id: String,
    /// The chain's id. A new store begins a new chain.
    pub chain: [u8; 16],
    /// The last record that is signed.
    pub sequence: u64,
    /// Its hash.
    pub hash: [u8; 32],
    /// The signed checkpoint, in the audit log's form.
    pub checkpoint: Vec<u8>,
    /// The audit key's certificate, DER; empty if the cluster has no owner.
    pub certificate: Vec<u8>,
    /// Its issuer's certificate. Below level 4, `apply` replaces it with the cluster's current one.
    pub cluster_certificate: Vec<u8>,
    /// The HSM's log is full: it serves nobody and should not lead.
    pub full: bool,
}

impl AuditHead {
    /// Whether any part is outside its range.
    pub(crate) fn is_invalid(&self) -> bool {
        self.hsm_id.is_empty()
            || self.hsm_id.len() > HSM_ID_CHARS_MAX
            || self.checkpoint.len() > AUDIT_CHECKPOINT_BYTES_MAX
            || self.certificate.len() > CERTIFICATE_BYTES_MAX
            || self.cluster_certificate.len() > CERTIFICATE_BYTES_MAX
    }
}

/// How key uses are recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum AuditPolicy {
    /// One record for each use.
    #[default]
    Each,
    /// How often each user did the same with each key.
    Counted,
}
