//! The state's audit heads and policy.

use std::collections::BTreeMap;

use super::State;
use crate::codec::{self, RecordKey};
use crate::{AuditHead, AuditPolicy, NodeId};

/// The chains' heads, and the policy.
#[derive(Default)]
pub(crate) struct AuditState {
    /// By node, including former members.
    pub(crate) heads: BTreeMap<NodeId, AuditHead>,
    /// `None` until an admin has set it.
    pub(crate) policy: Option<AuditPolicy>,
}

impl State {
    /// The heads of the HSMs' audit chains, as they were last agreed on; of HSMs that are gone, too.
    pub fn audit_heads(&self) -> impl Iterator<Item = (NodeId, &AuditHead)> {
        self.audit.heads.iter().map(|(node, head)| (*node, head))
    }

    /// How key uses are recorded.
    #[must_use]
    pub fn audit_policy(&self) -> AuditPolicy {
        self.audit.policy.unwrap_or_default()
    }

    /// The records of it, in the order of their tables.
    pub(crate) fn audit_records(&self) -> impl Iterator<Item = (RecordKey, Vec<u8>)> {
        let heads = self.audit.heads.iter();
        let heads =
            heads.map(|(&node, head)| (RecordKey::AuditHead(node), codec::encode_audit_head(head)));
        let policy = self.audit.policy.iter();
        let policy =
            policy.map(|&policy| (RecordKey::AuditPolicy, codec::encode_audit_policy(policy)));
        heads.chain(policy)
    }
}
