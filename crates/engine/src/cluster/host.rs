//! What an engine asks its HSM about the cluster: its key, its certificates, who agrees with whom.

use std::sync::Arc;

use strongroom_audit::{Chain, Record};
use strongroom_vault::{NodeId, UserId};
use strongroom_wire::message::MemberRole;

use crate::audit::reading::AuditStanding;

/// The part of the HSM that keeps the cluster's key and takes part in agreement.
pub trait Host: Send + Sync {
    /// A request for a certificate of the cluster's newest key (PEM), and the key's generation.
    ///
    /// # Errors
    /// Why there is none, for the admin.
    fn csr(&self) -> Result<(String, u64), String>;

    /// Checks a certificate (PEM) of the cluster's newest key, signed by the trust anchor: its DER, and
    /// the key's generation.
    ///
    /// # Errors
    /// What is wrong with it, for the admin.
    fn check_certificate(&self, pem: &str) -> Result<(Vec<u8>, u64), String>;

    /// Checks a public key (SubjectPublicKeyInfo, DER) that is to sign recoveries.
    ///
    /// # Errors
    /// Why it can't.
    fn check_recovery_key(&self, spki: &[u8]) -> Result<(), String>;

    /// Checks a certificate (PEM, with its chain) under which clients' certificates are to stand.
    ///
    /// # Errors
    /// What is wrong with it, for the admin.
    fn check_trust_anchor(&self, pem: &str) -> Result<(), String>;

    /// Each member's part in agreement, as this HSM knows it.
    fn standings(&self) -> Vec<Standing>;

    /// How this HSM's audit log stands; where `sign`, with a checkpoint over what is new.
    ///
    /// # Errors
    /// Why that can't be said, for the admin.
    fn audit_standing(&self, sign: bool) -> Result<AuditStanding, String> {
        let _ = sign;
        Err(NO_LOG.to_owned())
    }

    /// Records of this HSM's audit log from `from` on, until they are `bytes_max` bytes together; the
    /// first one whatever its length.
    ///
    /// # Errors
    /// Why there are none, for the admin.
    fn audit_records(&self, from: u64, bytes_max: usize) -> Result<Vec<Record>, String> {
        let _ = (from, bytes_max);
        Err(NO_LOG.to_owned())
    }

    /// Takes the beginning of this HSM's audit log away, up to a checkpoint, on a user's word.
    ///
    /// # Errors
    /// Why it was not done, for the admin.
    fn prune_audit(&self, up_to: Chain, user_name: String) -> Result<(), String> {
        let _ = (up_to, user_name);
        Err(NO_LOG.to_owned())
    }
}

const NO_LOG: &str = "this HSM keeps no audit log that could be read";

/// One member's part in agreement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The member.
    pub node: NodeId,
    /// Its part.
    pub role: MemberRole,
    /// Entries of the log that it lacks; 0 where this HSM doesn't know.
    pub lag: u64,
}

/// Failed logins of one user that this HSM counted while it was cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalFailures {
    /// Whose.
    pub user: UserId,
    /// The user's epoch when they were counted.
    pub epoch: u64,
    /// How many.
    pub count: u32,
}

/// Keeps the failed logins that an HSM counts while it is cut off, durably: a restart must not give
/// new guesses.
pub trait LocalCounters: Send + Sync {
    /// What was kept last; nothing at first.
    ///
    /// # Errors
    /// Where it is there and can't be read: then nobody may log in here while it is cut off.
    fn load(&self) -> Result<Vec<LocalFailures>, String>;

    /// Keeps these, in place of what was kept; when it returns, they are on disk. There are never more
    /// than the cluster has users.
    ///
    /// # Errors
    /// Where the disk fails.
    fn save(&self, failures: &[LocalFailures]) -> Result<(), String>;
}

/// An HSM that is its cluster all by itself.
pub(crate) struct Standalone;

const ALONE: &str = "this HSM has no cluster key of an owner";

impl Host for Standalone {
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

    fn standings(&self) -> Vec<Standing> {
        Vec::new()
    }
}

pub(crate) fn standalone() -> Arc<dyn Host> {
    Arc::new(Standalone)
}
