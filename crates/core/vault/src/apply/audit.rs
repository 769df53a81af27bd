//! Applies audit heads and the audit policy.

use super::{Reply, bad};
use crate::codec::{self, RecordKey};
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
        head.cluster_certificate = self.cluster_certificate().unwrap_or_default().to_vec();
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
    use crate::testing::{TestVault, ckr};
    use crate::{Actor, Command};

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
