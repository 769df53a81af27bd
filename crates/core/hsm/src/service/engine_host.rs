//! The engine's host: members, certificates, and the audit log on disk.

use std::sync::{Arc, Mutex};

use strongroom_cluster::{MemberRole, Node};
use strongroom_engine::{AuditLogStatus, EngineEnvironment, RaftStatus};
use strongroom_store::audit::{ChainHead, Record};
use strongroom_wire::message::MemberRole as WireRole;

use crate::certificates::client_chain::check_trust_anchor;
use crate::service::audit::AuditLog;
use crate::service::ownership::OwnerCertificateHandler;

/// Implements the engine's [`EngineEnvironment`].
pub(crate) struct EngineHost {
    pub(crate) node: Arc<Node>,
    pub(crate) ownership: OwnerCertificateHandler,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) seal: Arc<Mutex<crate::DiskProtection>>,
    pub(crate) is_supervised: bool,
}

impl EngineEnvironment for EngineHost {
    fn csr(&self) -> Result<(String, u64), String> {
        let request = self.ownership.request().map_err(|e| e.to_string())?;
        Ok((request.pem, request.generation))
    }

    fn check_certificate(&self, pem: &str) -> Result<(Vec<u8>, u64), String> {
        self.ownership.check_certificate(pem).map_err(|e| e.to_string())
    }

    fn check_recovery_key(&self, spki: &[u8]) -> Result<(), String> {
        strongroom_pki::check_key(spki).map_err(|e| e.to_string())
    }

    fn check_trust_anchor(&self, pem: &str) -> Result<(), String> {
        check_trust_anchor(pem, std::time::SystemTime::now())
    }

    fn raft_statuses(&self) -> Vec<RaftStatus> {
        let members = self.node.status().members;
        let standing = |member: &strongroom_cluster::MemberStatus| RaftStatus {
            node: member.node,
            role: role(member.role),
            lag: member.lag.unwrap_or(0),
        };
        members.iter().map(standing).collect()
    }

    fn seal(&self) -> &'static str {
        crate::lock(&self.seal).name()
    }

    fn is_supervised(&self) -> bool {
        self.is_supervised
    }

    fn attest(&self, claims: strongroom_attestation::KeyClaims) -> Result<Vec<u8>, String> {
        self.ownership.attest(claims).map_err(|e| e.to_string())
    }

    fn audit_log_status(&self, sign: bool) -> Result<AuditLogStatus, String> {
        self.audit.standing(sign).map_err(|e| e.to_string())
    }

    fn audit_records(&self, from: u64, bytes_max: usize) -> Result<Vec<Record>, String> {
        self.node.audit_records(from, bytes_max).map_err(|e| e.to_string())
    }

    fn prune_audit(&self, up_to: ChainHead, user_name: String) -> Result<(), String> {
        self.audit.prune(up_to, &user_name).map_err(|e| e.to_string())
    }
}

/// A Raft role in wire form.
pub(crate) fn role(role: MemberRole) -> WireRole {
    match role {
        MemberRole::Leader => WireRole::Leader,
        MemberRole::Voter => WireRole::Voter,
        MemberRole::Learner => WireRole::Learner,
    }
}
