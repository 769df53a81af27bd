//! The owner's commands for a cluster of servers. Their proposer has checked the owner's signature.

use aws_lc_rs::digest::{SHA256, digest};

use super::cluster::check_certificate;
use super::users::check_verifier;
use super::{Reply, bad};
use crate::level::{
    HAS_OWNERSHIP, OWNER_RESETS_GATEWAY_USERS, RECHECKS_OWNER, RENEWS_KEY_AFTER_MOVE,
};
use crate::limits::OWNERSHIP_BYTES_MAX;
use crate::refusal::prohibited;
use crate::trust::GATEWAY_USERS;
use crate::{
    Action, Command, LogIndex, Outcome, PasswordVerifier, Principal, Refusal, Role, State, User,
    UserId,
};

/// The SHA-256 of a customerCA's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnerId(pub [u8; 32]);

impl State {
    /// Identifies the present owner. Read it together with the trust anchor that a signature is checked against.
    #[must_use]
    pub fn owner_id(&self) -> OwnerId {
        let mut id = [0; 32];
        id.copy_from_slice(digest(&SHA256, self.trust_anchor().unwrap_or_default()).as_ref());
        OwnerId(id)
    }

    /// What to propose for a command whose signature was checked against `owner`. Below level 4 this is the last check,
    /// so call it after all slow work.
    ///
    /// # Errors
    /// CKR_ACTION_PROHIBITED if the cluster has another kit by now.
    pub fn owner_signed(&self, owner: OwnerId, command: Command) -> Result<Command, Refusal> {
        self.check_owner(owner)?;
        Ok(match self.level() >= RECHECKS_OWNER {
            true => Command::OwnerSigned { owner, command: Box::new(command) },
            false => command,
        })
    }

    pub(super) fn check_owner(&self, owner: OwnerId) -> Result<(), Refusal> {
        if owner == self.owner_id() {
            return Ok(());
        }
        Err(prohibited(
            "`strongroom kit rotate` has just replaced the kit that signed this request: use the new one",
        ))
    }

    /// The owner's settings, as an HSM has encoded them; empty if there are none. The vault reads only
    /// [`State::appliance_rules`].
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
        self.check_appliance_rules(&ownership)?;
        if let (Some(anchor), Some(cluster)) = (trust_anchor, &mut self.cluster) {
            check_certificate(&anchor)?;
            cluster.trust_anchor = Some(anchor);
            self.put_cluster();
            // The former kit opens backups that have the cluster's key and secrets.
            self.topology.iter_mut().for_each(|topology| topology.note_departure(false));
        }
        // The last ordinary member may have led the rotation that followed its own removal. By now an appliance leads.
        let ends_move = self.level() >= RENEWS_KEY_AFTER_MOVE
            && self.appliance_rules().is_some_and(|old| !old.is_required)
            && self.appliance_rules_in(&ownership).is_some_and(|new| new.is_required);
        self.change_topology(|topology| {
            topology.ownership = ownership;
            if ends_move {
                topology.note_departure(false);
            }
        });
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
        if self.limits_owner() {
            return Err(prohibited(
                "the owner cannot reset a password under the join policy `quorum`: another admin must set a new one with \
                 `cloudhsm-cli user change-password`",
            ));
        }
        self.admin(id)?.ok_or_else(|| bad("the admin no longer exists"))?;
        check_verifier(&verifier)?;
        self.set_password(id, verifier, None);
        Ok(Outcome::Done)
    }

    /// It needs no admin and no quorum: whoever knew the old password must not be able to delay its end.
    pub(super) fn reset_gateway_user_for_owner(
        &mut self,
        who: &Principal,
        (name, epoch): (String, u64),
        verifier: PasswordVerifier,
    ) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.require_level(OWNER_RESETS_GATEWAY_USERS)?;
        check_verifier(&verifier)?;
        if !GATEWAY_USERS.contains(&name.as_str()) {
            return Err(prohibited("the owner can reset only the users of the gateways"));
        }
        let user = self.user_by_name(&name).cloned();
        if user.as_ref().map_or(0, |user| user.epoch) != epoch {
            return Err(bad("the gateway's user has just changed: repeat this command"));
        }
        let Some(user) = user else {
            self.check_room_for_user()?;
            return self.put_new_user((name, Role::CryptoUser), verifier, None);
        };
        self.check_is_owners(&user)?;
        let id = user.id;
        // A gateway has no second factor, so somebody else has set this one.
        self.put_user(User { signer: user.signer.clone().filter(|it| !it.mfa), ..user });
        self.set_password(id, verifier, None);
        Ok(Outcome::Done)
    }

    /// Under the join policy `quorum` the owner alone reaches no key. So the user must be one that the servers' gateways
    /// log in as: enrolling their keys took its password.
    fn check_is_owners(&self, user: &User) -> Result<(), Refusal> {
        if user.role != Role::CryptoUser {
            return Err(prohibited(format!(
                "{} is not a crypto user: have an admin delete it",
                user.name
            )));
        }
        let is_enrolled = self.bindings().any(|it| it.user == user.id.0 && it.node != 0);
        if !is_enrolled && self.limits_owner() {
            return Err(prohibited(format!(
                "no server's gateway logs in as {}, so under the join policy `quorum` only an admin can set its password",
                user.name
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::{CKR_ACTION_PROHIBITED, CKR_ARGUMENTS_BAD};

    use super::*;
    use crate::JoinPolicy;
    use crate::testing::members::member;
    use crate::testing::{TestVault, ckr, verifier};
    use crate::trust::{LoginBinding, TrustChange};
    use crate::{Actor, Endorsement, LEVEL, Member};

    fn vault_at(level: u32) -> TestVault {
        let mut vault = TestVault::cluster(2);
        vault.state.set_level(level);
        vault.records = vault.state.records().collect();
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

    fn reset_gateway(vault: &TestVault, name: &str) -> Command {
        let epoch = vault.state.user_by_name(name).map_or(0, |user| user.epoch);
        Command::ResetGatewayUser { name: name.to_owned(), epoch, verifier: verifier("new") }
    }

    #[test]
    fn commands_of_a_replaced_kit_are_refused_in_apply() {
        let mut vault = vault_at(RECHECKS_OWNER);
        let admin = vault.admin();
        let (user, owner) = (vault.user_of(admin), vault.state.owner_id());
        let reset = Command::ResetAdminPassword { user, verifier: verifier("leaver") };
        let (member, endorsement) = (member(9), Endorsement::Provisioner);
        let add = Command::AddMember {
            member: Member { level: LEVEL, ..member },
            endorsement,
            replaces: None,
        };
        let waiting = [&reset, &add].map(|it| vault.state.owner_signed(owner, it.clone()).unwrap());
        assert!(set(&mut vault, Actor::System, b"", Some(vec![9])));
        for command in waiting {
            assert_eq!(ckr(vault.apply(Actor::System, command)), CKR_ACTION_PROHIBITED);
        }
        assert!(vault.state.principal(admin).is_ok());
        assert!(vault.state.owner_signed(owner, reset.clone()).is_err());
        for command in [reset, add] {
            let signed = vault.state.owner_signed(vault.state.owner_id(), command).unwrap();
            vault.must(Actor::System, signed);
        }
        assert!(vault.state.principal(admin).is_err());
        vault.check();
    }

    #[test]
    fn level_3_gets_none_of_the_new_commands() {
        let mut vault = vault_at(HAS_OWNERSHIP);
        let (owner, command) = (vault.state.owner_id(), Command::ConfirmClock);
        assert_eq!(vault.state.owner_signed(owner, command.clone()), Ok(command.clone()));
        let wrapped = Command::OwnerSigned { owner, command: Box::new(command) };
        for command in [wrapped, reset_gateway(&vault, "kms_gateway")] {
            assert_eq!(ckr(vault.apply(Actor::System, command)), CKR_ACTION_PROHIBITED);
        }
    }

    #[test]
    fn gateway_reset_unlocks_and_ends_logins_once() {
        let mut vault = vault_at(OWNER_RESETS_GATEWAY_USERS);
        vault.must(Actor::System, reset_gateway(&vault, "kms_gateway"));
        let login = vault.login("kms_gateway", Role::CryptoUser);
        let charge =
            Command::ChargeLogin { name: "kms_gateway".to_owned(), role: Role::CryptoUser };
        (0..5).for_each(|_| drop(vault.must(Actor::Anonymous, charge.clone())));
        let (reset, admin) = (reset_gateway(&vault, "kms_gateway"), vault.admin());
        assert!(
            vault.apply(login, reset.clone()).is_err()
                && vault.apply(admin, reset.clone()).is_err()
        );
        vault.must(Actor::System, reset.clone());
        assert!(vault.state.principal(login).is_err());
        assert!(!vault.state.user_by_name("kms_gateway").unwrap().is_locked());
        assert_eq!(ckr(vault.apply(Actor::System, reset)), CKR_ARGUMENTS_BAD, "a replay");
        vault.crypto_user("alice");
        assert_eq!(
            ckr(vault.apply(Actor::System, reset_gateway(&vault, "alice"))),
            CKR_ACTION_PROHIBITED
        );
        vault.check();
    }

    #[test]
    fn join_policy_quorum_limits_a_reset_to_users_with_enrolled_keys() {
        let mut vault = vault_at(OWNER_RESETS_GATEWAY_USERS);
        let login = vault.crypto_user("kms_gateway");
        vault.state.topology.as_mut().unwrap().join_policy = JoinPolicy::Quorum { approvals: 2 };
        let reset = reset_gateway(&vault, "kms_gateway");
        assert_eq!(ckr(vault.apply(Actor::System, reset.clone())), CKR_ACTION_PROHIBITED);
        let binding = LoginBinding { node: 1, public_key: vec![7], ..LoginBinding::default() };
        vault.must(
            login,
            Command::ChangeTrust { change: TrustChange::EnrolGatewayKey(binding).into() },
        );
        vault.must(Actor::System, reset);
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
