//! This HSM's audit log: records key uses, signs the log, commits its head, and handles a full log.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use prost::Message as _;
use strongroom_audit::SigningKey;
use strongroom_cluster::Node;
use strongroom_engine::{AuditLogStatus, UseBlock, UseLog};
use strongroom_pki::Certificate;
use strongroom_pki::chain::{self, ChainFault, ChainProfile};
use strongroom_store::RootSecrets;
use strongroom_store::audit::{ChainHead, ChangeRecord, Checkpoint, PruneRequest};
use strongroom_vault::{
    AuditHead, Command, MajorityContact, NodeId, ReplicationError, Replicator as _,
};

use crate::certificates::LeafContent;
use crate::os::clock;
use crate::os::stop::StopHandle;
use crate::service::{cluster_key, propose};
use crate::{Error, lock};

/// How often a grown log's head is signed and committed.
const PERIOD_MS: u64 = 10_000;
/// Longer than a removal takes after its last archiving.
const PAUSE: Duration = Duration::from_secs(120);
/// Records pruned in one step: 16 MiB if they are full blocks of uses.
const PRUNE_RECORDS_MAX: u64 = 256;

/// An audit certificate and its issuer's certificate, DER.
type AuditCertificateChain = (Vec<u8>, Vec<u8>);

/// The audit log, and the head that the HSM has committed.
pub(crate) struct AuditLog {
    node: Arc<Node>,
    secrets: Arc<RootSecrets>,
    key: Vec<u8>,
    bytes_max: u64,
    last_checkpoint: Mutex<LastCheckpoint>,
}

#[derive(Default)]
struct LastCheckpoint {
    at_ms: u64,
    /// The committed head, and whether the log was full then.
    committed: Option<(u64, bool)>,
    /// See [`AuditLog::pause_commits`].
    paused_at: Option<Instant>,
    /// Cached until the cluster's certificate changes.
    certificate: Option<AuditCertificateChain>,
}

impl AuditLog {
    /// The audit log of a node.
    ///
    /// # Errors
    /// If the audit key is invalid.
    pub(crate) fn new(
        node: Arc<Node>,
        secrets: Arc<RootSecrets>,
        bytes_max: u64,
    ) -> Result<Self, Error> {
        let key = SigningKey::from_pkcs8(secrets.audit_key.as_bytes())
            .map_err(|e| Error::Start(e.to_string()))?;
        let key = key.public_key().to_vec();
        Ok(Self { node, secrets, key, bytes_max, last_checkpoint: Mutex::default() })
    }

    /// Whether the log is full. It still records changes made through other HSMs.
    pub(crate) fn is_full(&self) -> bool {
        self.node.audit_extent().bytes >= self.bytes_max
    }

    /// The size at which the log counts as full.
    pub(crate) fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Signs the new records.
    ///
    /// # Errors
    /// If the store has failed, or the HSM stops.
    pub(crate) fn sign(&self) -> Result<Option<Checkpoint>, Error> {
        Ok(self.node.sign_audit(clock::now_ms())?)
    }

    /// The log's status. With `sign`, it first signs the new records.
    ///
    /// # Errors
    /// As [`AuditLog::sign`].
    pub(crate) fn standing(&self, sign: bool) -> Result<AuditLogStatus, Error> {
        if sign {
            self.sign()?;
        }
        let extent = self.node.audit_extent();
        Ok(AuditLogStatus {
            chain_id: extent.chain_id,
            before: extent.before,
            end: extent.end,
            bytes: extent.bytes,
            bytes_max: self.bytes_max,
            certificates: self.certificates()?,
            key: self.key.clone(),
        })
    }

    /// Prunes the log in steps, so that other disk work waits for at most one step.
    ///
    /// # Errors
    /// As [`AuditLog::sign`], or if a record does not open.
    pub(crate) fn prune(&self, up_to: ChainHead, user_name: &str) -> Result<(), Error> {
        loop {
            let done = self.node.audit_extent().before.sequence;
            if done >= up_to.sequence {
                return Ok(());
            }
            let step = done.saturating_add(PRUNE_RECORDS_MAX);
            let step = if step >= up_to.sequence {
                up_to
            } else {
                let records = self.node.audit_records(step, 0)?;
                let record = records.first().filter(|record| record.sequence == step);
                record
                    .ok_or_else(|| {
                        Error::Start("cannot prune the audit log: a record is missing".to_owned())
                    })?
                    .chain()
            };
            let (time_ms, user_name) = (clock::now_ms(), user_name.to_owned());
            self.node.prune_audit(PruneRequest { up_to: step, time_ms, user_name })?;
        }
    }

    /// Commits no head for a while. The HSM is about to leave, and a head behind its last archive would name records
    /// that nobody has.
    pub(crate) fn pause_commits(&self) {
        lock(&self.last_checkpoint).paused_at = Some(Instant::now());
    }

    /// Call once a second. Signs the log and commits its head when due. A leader with a full log hands over to one with
    /// room.
    ///
    /// # Errors
    /// If it was not agreed on.
    pub(crate) fn checkpoint_if_due(&self, node: NodeId, now_ms: u64) -> Result<(), Error> {
        let full = self.is_full();
        {
            let mut last_checkpoint = lock(&self.last_checkpoint);
            let due = now_ms.abs_diff(last_checkpoint.at_ms) >= PERIOD_MS
                || last_checkpoint.committed.is_some_and(|(_, was_full)| was_full != full);
            if !due {
                return Ok(());
            }
            last_checkpoint.at_ms = now_ms;
        }
        let signed = self.sign()?;
        let is_member = self.node.state().read().member(node).is_some();
        // Read after signing, so that an export after the pause's start has every committed record.
        let is_paused =
            lock(&self.last_checkpoint).paused_at.is_some_and(|at| at.elapsed() < PAUSE);
        if let Some(checkpoint) = signed
            && is_member
            && !is_paused
            && !self.awaits_new_owner()
            && self.node.contact() == MajorityContact::Connected
        {
            self.commit(node, &checkpoint, full)?;
        }
        if full && self.node.leads() && self.another_has_room(node) {
            tracing::info!("the audit log is full: transferring leadership to another HSM");
            self.node.hand_over()?;
        }
        Ok(())
    }

    /// Whether the cluster's certificate is still under an earlier customerCA, as after a restore with a new kit. A head
    /// keeps that certificate, and would make every exported log fail its verification for as long as it stays.
    fn awaits_new_owner(&self) -> bool {
        let state = self.node.state().read();
        let pair = state.trust_anchor().zip(state.cluster_certificate());
        pair.is_some_and(|(anchor, cluster)| has_other_issuer(anchor, cluster, state.cluster_id()))
    }

    fn commit(&self, node: NodeId, checkpoint: &Checkpoint, full: bool) -> Result<(), Error> {
        let newest = Some((checkpoint.sequence, full));
        if lock(&self.last_checkpoint).committed == newest {
            return Ok(());
        }
        let Some(chain) = checkpoint.chain() else { return Ok(()) };
        let (certificate, cluster_certificate) = self.certificates()?.unwrap_or_default();
        let head = AuditHead {
            hsm_id: checkpoint.hsm_id.clone(),
            chain: self.node.audit_extent().chain_id,
            sequence: chain.sequence,
            hash: chain.hash,
            checkpoint: checkpoint.encode_to_vec(),
            certificate,
            cluster_certificate,
            full,
        };
        propose(&*self.node, Command::CommitAuditHead { node, head: Box::new(head) })?;
        lock(&self.last_checkpoint).committed = newest;
        Ok(())
    }

    /// Whether another member's log is known to have room.
    fn another_has_room(&self, node: NodeId) -> bool {
        let state = self.node.state().read();
        let has_room =
            |other: NodeId| state.audit_heads().any(|(known, head)| known == other && !head.full);
        state.members().any(|m| !m.witness && m.node != node && has_room(m.node))
    }

    /// The audit certificate and its issuer's certificate; `None` if the cluster has no owner.
    fn certificates(&self) -> Result<Option<AuditCertificateChain>, Error> {
        let (certificate, generation, cluster_id) = {
            let state = self.node.state().read();
            let certificate = state.cluster_certificate().map(<[u8]>::to_vec);
            (certificate, state.certified_generation(), state.cluster_id().to_owned())
        };
        let Some(cluster) = certificate else { return Ok(None) };
        let known =
            lock(&self.last_checkpoint).certificate.clone().filter(|(_, by)| *by == cluster);
        if known.is_some() {
            return Ok(known);
        }
        let hsm_id = self.secrets.hsm_id.clone();
        let leaf = LeafContent { cluster_id, hsm_id, addresses: Vec::new() };
        let key = cluster_key(&self.secrets, generation)?;
        let audit = leaf.issue_for_audit(&key, &cluster, &self.key)?;
        let made = Some((audit, cluster));
        lock(&self.last_checkpoint).certificate.clone_from(&made);
        Ok(made)
    }
}

/// Whether another CA than `anchor` has signed a cluster's certificate. Both are DER.
fn has_other_issuer(anchor: &[u8], cluster: &[u8], cluster_id: &str) -> bool {
    let (Ok(anchor), Ok(cluster)) = (Certificate::from_der(anchor), Certificate::from_der(cluster))
    else {
        return false;
    };
    // This profile takes X.509 v1, which AWS's recipe makes.
    chain::verify(ChainProfile::Cluster { cluster_id }, &anchor, &[&cluster], None)
        .is_err_and(|it| matches!(it.fault, ChainFault::Issuer | ChainFault::Signature(_)))
}

/// Records of key use go into the store. An HSM that cannot keep them must not use keys.
pub(crate) struct KeyUseAudit {
    node: Arc<Node>,
    stop: StopHandle,
}

impl KeyUseAudit {
    pub(crate) fn new(node: Arc<Node>, stop: StopHandle) -> Self {
        Self { node, stop }
    }

    fn stop_on_error(&self, kept: Result<(), ReplicationError>) {
        match kept {
            Ok(()) | Err(ReplicationError::Stopping) => {}
            Err(e) => {
                tracing::error!("stopping this HSM: cannot write key usage to the audit log: {e}");
                self.stop.request();
            }
        }
    }
}

impl UseLog for KeyUseAudit {
    fn append(&self, block: UseBlock) {
        self.stop_on_error(self.node.append_use_records(block));
    }

    fn kept(&self) -> u64 {
        self.node.uses_kept()
    }

    fn allow(&self, uses_max: u64) {
        self.stop_on_error(self.node.allow_uses(uses_max));
    }

    fn disk_is_full(&self) -> bool {
        self.node.disk_is_full()
    }

    fn takes_more(&self) -> bool {
        self.node.takes_use_records()
    }

    fn event(&self, event: ChangeRecord) {
        self.node.append_event(event);
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn certificate_of_awss_recipe_has_its_own_issuer_only() {
        let script = "key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
            for ca in own other; do openssl req -x509 $key -subj /CN=owner -keyout $ca.key -outform DER -out $ca; done
            openssl req $key -subj /CN=cluster-a -keyout key |
                openssl x509 -req -CA own -CAform DER -CAkey own.key -set_serial 1 -outform DER -out cluster";
        let directory = tempfile::tempdir().unwrap();
        let ran =
            Command::new("sh").args(["-ec", script]).current_dir(&directory).output().unwrap();
        assert!(ran.status.success(), "{ran:?}");
        let read = |name| std::fs::read(directory.path().join(name)).unwrap();
        assert!(!has_other_issuer(&read("own"), &read("cluster"), "cluster-a"));
        assert!(has_other_issuer(&read("other"), &read("cluster"), "cluster-a"));
    }
}
