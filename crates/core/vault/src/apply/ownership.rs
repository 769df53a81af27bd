//! The owner's commands for a cluster of servers. Their proposer has checked the owner's signature.

use super::cluster::check_certificate;
use super::users::check_verifier;
use super::{Reply, bad};
use crate::level::HAS_OWNERSHIP;
use crate::limits::OWNERSHIP_BYTES_MAX;
use crate::{Action, LogIndex, Outcome, PasswordVerifier, Principal, State, UserId};

impl State {
    /// The owner's settings, as an HSM has encoded them; empty if there are none. The vault does not read them.
    #[must_use]
    pub fn ownership(&self) -> &[u8] {
        self.topology.as_ref().map_or(&[], |topology| &topology.ownership)
    }

    pub(super) fn set_ownership(
        &mut self,
        who: &Principal,
        (previous, members_version): (&[u8], LogIndex),
        ownership: Vec<u8>,
        trust_anchor: Option<Vec<u8>>,
    ) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.require_level(HAS_OWNERSHIP)?;
        if ownership.len() > OWNERSHIP_BYTES_MAX {
            return Err(bad(
                "the owner's settings are too large: revoke credentials that nobody uses",
            ));
        }
        let has_other_members =
            trust_anchor.is_some() && members_version != self.topology_version();
        if previous != self.ownership() || has_other_members {
            return Err(bad("another command has just changed the cluster: repeat this one"));
        }
        if let (Some(anchor), Some(cluster)) = (trust_anchor, &mut self.cluster) {
            check_certificate(&anchor)?;
            cluster.trust_anchor = Some(anchor);
            self.put_cluster();
            // The former kit opens backups that have the cluster's key and secrets.
            self.topology.iter_mut().for_each(|topology| topology.note_departure(false));
        }
        self.change_topology(|topology| topology.ownership = ownership);
        Ok(Outcome::Done)
    }

    /// The admin keeps its keys for MFA and approvals.
    pub(super) fn reset_admin_password(
        &mut self,
        who: &Principal,
        id: UserId,
        verifier: PasswordVerifier,
    ) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.require_level(HAS_OWNERSHIP)?;
        self.admin_under_owner(id)?.ok_or_else(|| bad("the admin no longer exists"))?;
        check_verifier(&verifier)?;
        self.set_password(id, verifier, None);
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestVault, verifier};
    use crate::{Actor, Command, JoinPolicy};

    fn vault_at(level: u32) -> TestVault {
        let mut vault = TestVault::cluster(2);
        vault.state.set_level(level);
        vault
    }

    fn set(
        vault: &mut TestVault,
        actor: Actor,
        previous: &[u8],
        trust_anchor: Option<Vec<u8>>,
    ) -> bool {
        let (members_version, ownership) =
            (vault.state.topology_version(), [previous, b"x"].concat());
        vault
            .apply(
                actor,
                Command::SetOwnership {
                    previous: previous.into(),
                    members_version,
                    ownership,
                    trust_anchor,
                },
            )
            .is_ok()
    }

    #[test]
    fn only_a_new_anchor_begins_a_generation() {
        assert!(!set(&mut vault_at(2), Actor::System, b"", None));
        let mut vault = vault_at(HAS_OWNERSHIP);
        let (admin, generation) = (vault.admin(), vault.state.generation());
        assert!(!set(&mut vault, admin, b"", None) && set(&mut vault, Actor::System, b"", None));
        assert!(!set(&mut vault, Actor::System, b"", Some(vec![9])), "it has changed meanwhile");
        assert_eq!((vault.state.generation(), vault.state.rotation_due()), (generation, false));
        assert!(set(&mut vault, Actor::System, b"x", Some(vec![9])));
        assert_eq!((vault.state.generation(), vault.state.rotation_due()), (generation + 1, true));
        assert_eq!(
            (vault.state.trust_anchor(), vault.state.ownership()),
            (Some(&[9][..]), &b"xx"[..])
        );
        vault.check();
    }

    #[test]
    fn join_policy_quorum_forbids_a_reset() {
        let mut vault = vault_at(HAS_OWNERSHIP);
        let admin = vault.admin();
        let reset =
            Command::ResetAdminPassword { user: vault.user_of(admin), verifier: verifier("new") };
        vault.must(Actor::System, reset.clone());
        vault.state.topology.as_mut().unwrap().join_policy = JoinPolicy::Quorum { approvals: 2 };
        assert!(vault.apply(Actor::System, reset).unwrap_err().message.contains("join policy"));
    }
}
