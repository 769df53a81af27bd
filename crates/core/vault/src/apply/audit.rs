//! Applies audit heads and the audit policy.

use super::{Reply, bad};
use crate::codec::{self, RecordKey};
use crate::level::AUDIT_HEAD_NAMES_ISSUER;
use crate::limits::AUDIT_HEADS_MAX;
use crate::{Action, AuditHead, AuditPolicy, NodeId, Outcome, Principal, State};

impl State {
    pub(super) fn commit_audit_head(
        &mut self,
        who: &Principal,
        node: NodeId,
        mut head: AuditHead,
    ) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        // Older HSMs send no issuer. The current certificate is the wrong one if the key has changed since the proposal.
        if self.level() < AUDIT_HEAD_NAMES_ISSUER {
            head.cluster_certificate = self.cluster_certificate().unwrap_or_default().to_vec();
        }
        if head.is_invalid() {
            return Err(bad("invalid audit log head: a field is empty or too long"));
        }
        if self.member(node).is_none_or(|member| member.hsm_id != head.hsm_id) {
            return Err(bad("cannot commit an audit log head: the HSM is not a member"));
        }
        // A chain's head never moves back.
        let before = self.audit.heads.get(&node).filter(|before| before.chain == head.chain);
        if before.is_some_and(|before| head.sequence < before.sequence) {
            return Err(bad("cannot commit an audit log head that is older than the last one"));
        }
        self.changes.put(RecordKey::AuditHead(node), codec::encode_audit_head(&head));
        self.audit.heads.insert(node, head);
        while self.audit.heads.len() > AUDIT_HEADS_MAX {
            let gone = self.audit.heads.keys().find(|node| self.member(**node).is_none());
            let Some(gone) = gone.copied() else { break };
            self.audit.heads.remove(&gone);
            self.changes.delete(RecordKey::AuditHead(gone));
        }
        Ok(Outcome::Done)
    }

    pub(super) fn set_audit_policy(&mut self, who: &Principal, policy: AuditPolicy) -> Reply {
        self.authorise(who, &Action::Govern)?;
        self.audit.policy = Some(policy);
        self.changes.put(RecordKey::AuditPolicy, codec::encode_audit_policy(policy));
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::{CKR_ACTION_PROHIBITED, CKR_ARGUMENTS_BAD, CKR_USER_NOT_LOGGED_IN};

    use super::*;
    use crate::testing::members::member;
    use crate::testing::{TestVault, ckr};
    use crate::{Actor, Command, Member};

    fn commit(vault: &TestVault, node: u64, sequence: u64) -> Command {
        let member = vault.state.member(NodeId(node)).cloned().unwrap_or_default();
        let head = AuditHead { hsm_id: member.hsm_id, sequence, ..AuditHead::default() };
        Command::CommitAuditHead { node: NodeId(node), head: Box::new(head) }
    }

    fn sequences(vault: &TestVault) -> Vec<(u64, u64)> {
        vault.state.audit_heads().map(|(node, head)| (node.0, head.sequence)).collect()
    }

    #[test]
    fn the_head_of_a_log_only_rises_and_outlives_its_hsm() {
        let mut vault = TestVault::cluster(2);
        for (node, sequence) in [(1, 5), (2, 7), (2, 9)] {
            let command = commit(&vault, node, sequence);
            vault.must(Actor::System, command);
        }
        let back = commit(&vault, 2, 8);
        assert_eq!(ckr(vault.apply(Actor::System, back)), CKR_ARGUMENTS_BAD);
        vault.must(Actor::System, Command::RemoveMember { node: NodeId(2), receipt: false });
        assert_eq!(sequences(&vault), [(1, 5), (2, 9)]);
        let stranger = commit(&vault, 2, 10);
        assert_eq!(ckr(vault.apply(Actor::System, stranger)), CKR_ARGUMENTS_BAD);
        vault.check();
    }

    #[test]
    fn a_new_chain_of_an_hsm_begins_again() {
        let mut vault = TestVault::cluster(1);
        let old = commit(&vault, 1, 9);
        vault.must(Actor::System, old);
        let Command::CommitAuditHead { node, mut head } = commit(&vault, 1, 2) else {
            unreachable!("as it was made")
        };
        head.chain = [1; 16];
        vault.must(Actor::System, Command::CommitAuditHead { node, head });
        assert_eq!(sequences(&vault), [(1, 2)]);
        vault.check();
    }

    #[test]
    fn head_keeps_its_issuer_across_a_new_certificate() {
        for (level, expected) in [(3, b"new"), (4, b"old")] {
            let mut vault = TestVault::cloudhsm();
            vault.add(Member { level, ..member(1) }).expect("the first member");
            let (hsm_id, cluster_certificate) = (member(1).hsm_id, b"old".to_vec());
            let head = Box::new(AuditHead { hsm_id, cluster_certificate, ..AuditHead::default() });
            let cluster_certificate = b"new".to_vec();
            let install = Command::InstallClusterCertificate { generation: 1, cluster_certificate };
            vault.must(Actor::System, install);
            vault.must(Actor::System, Command::CommitAuditHead { node: NodeId(1), head });
            let (_, head) = vault.state.audit_heads().next().expect("a head");
            assert_eq!(head.cluster_certificate, expected, "level {level}");
            vault.check();
        }
    }

    #[test]
    fn heads_are_the_hsms_and_the_policy_the_admins() {
        let mut vault = TestVault::cluster(1);
        let alice = vault.crypto_user("alice");
        let admin = vault.admin();
        for actor in [alice, admin, Actor::Anonymous] {
            let command = commit(&vault, 1, 1);
            assert_eq!(ckr(vault.apply(actor, command)), CKR_ACTION_PROHIBITED);
        }
        let counted = || Command::SetAuditPolicy { policy: AuditPolicy::Counted };
        assert_eq!(ckr(vault.apply(alice, counted())), CKR_ACTION_PROHIBITED);
        assert_eq!(ckr(vault.apply(Actor::System, counted())), CKR_USER_NOT_LOGGED_IN);
        assert_eq!(vault.state.audit_policy(), AuditPolicy::Each);
        vault.must(admin, counted());
        assert_eq!(vault.state.audit_policy(), AuditPolicy::Counted);
        vault.check();
    }
}
