//! The engine's interface to its process: the cluster's key, certificates and members, and the audit log.

use strongroom_audit::{ChainHead, Record};
use strongroom_vault::{NodeId, UserId};
use strongroom_wire::message::MemberRole;

use crate::audit::reading::AuditLogStatus;

/// The part of the HSM that keeps the cluster's key and takes part in agreement.
pub trait EngineEnvironment: Send + Sync {
    /// A request for a certificate of the cluster's newest key (PEM), and the key's generation.
    ///
    /// # Errors
    /// A message for the admin.
    fn csr(&self) -> Result<(String, u64), String>;

    /// Checks a certificate (PEM) of the cluster's newest key, signed by the trust anchor: its DER, and
    /// the key's generation.
    ///
    /// # Errors
    /// A message for the admin.
    fn check_certificate(&self, pem: &str) -> Result<(Vec<u8>, u64), String>;

    /// Checks a public key (SubjectPublicKeyInfo, DER) for signing recoveries.
    ///
    /// # Errors
    /// If the key is unsuitable.
    fn check_recovery_key(&self, spki: &[u8]) -> Result<(), String>;

    /// Checks a new trust anchor for client certificates (PEM, with its chain).
    ///
    /// # Errors
    /// A message for the admin.
    fn check_trust_anchor(&self, pem: &str) -> Result<(), String>;

    /// Each member's Raft role, as this HSM knows it.
    fn raft_statuses(&self) -> Vec<RaftStatus>;

    /// The name of the seal that keeps this HSM's secrets on disk.
    fn seal(&self) -> &'static str {
        "none"
    }

    /// Whether a `strongroom server` runs this HSM.
    fn is_supervised(&self) -> bool {
        false
    }

    /// Signs claims under the cluster's certificate, and returns the evidence as DER.
    ///
    /// # Errors
    /// The reason, for the user.
    fn attest(&self, _claims: strongroom_attestation::KeyClaims) -> Result<Vec<u8>, String> {
        Err("this HSM has no attestation key".to_owned())
    }

    /// The status of this HSM's audit log. With `sign`, it first signs the new records.
    ///
    /// # Errors
    /// A message for the admin.
    fn audit_log_status(&self, sign: bool) -> Result<AuditLogStatus, String> {
        let _ = sign;
        Err(NO_LOG.to_owned())
    }

    /// Audit records starting at `from`, up to `bytes_max` bytes but at least one.
    ///
    /// # Errors
    /// A message for the admin.
    fn audit_records(&self, from: u64, bytes_max: usize) -> Result<Vec<Record>, String> {
        let _ = (from, bytes_max);
        Err(NO_LOG.to_owned())
    }

    /// Prunes this HSM's audit log up to a checkpoint, for a user.
    ///
    /// # Errors
    /// A message for the admin.
    fn prune_audit(&self, up_to: ChainHead, user_name: String) -> Result<(), String> {
        let _ = (up_to, user_name);
        Err(NO_LOG.to_owned())
    }
}

const NO_LOG: &str = "this HSM has no audit log";

/// One member's Raft role and lag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// The member.
    pub node: NodeId,
    /// Its role.
    pub role: MemberRole,
    /// Entries of the log that it lacks; 0 if this HSM doesn't know.
    pub lag: u64,
}

/// Failed logins of one user that this HSM counted while it was cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalFailures {
    /// The user.
    pub user: UserId,
    /// The user's epoch when they were counted.
    pub epoch: u64,
    /// The number of failures.
    pub count: u32,
}

/// Keeps the failed logins that an HSM counts while it is cut off, durably: a restart must not give
/// new guesses.
pub trait LocalCounters: Send + Sync {
    /// The last saved counts; empty at first.
    ///
    /// # Errors
    /// If it is there and can't be read: then nobody may log in here while it is cut off.
    fn load(&self) -> Result<Vec<LocalFailures>, String>;

    /// Replaces the saved counts durably. There are never more than the cluster has users.
    ///
    /// # Errors
    /// If the disk fails.
    fn save(&self, failures: &[LocalFailures]) -> Result<(), String>;
}

/// The host of an HSM without a cluster.
pub(crate) struct StandaloneEnvironment;

const ALONE: &str = "this HSM is standalone and has no cluster key";

impl EngineEnvironment for StandaloneEnvironment {
    fn csr(&self) -> Result<(String, u64), String> {
        Err(ALONE.to_owned())
    }

    fn check_certificate(&self, _pem: &str) -> Result<(Vec<u8>, u64), String> {
        Err(ALONE.to_owned())
    }

    fn check_recovery_key(&self, _spki: &[u8]) -> Result<(), String> {
        Err(ALONE.to_owned())
    }

    fn check_trust_anchor(&self, _pem: &str) -> Result<(), String> {
        Err(ALONE.to_owned())
    }

    fn raft_statuses(&self) -> Vec<RaftStatus> {
        Vec::new()
    }
}
