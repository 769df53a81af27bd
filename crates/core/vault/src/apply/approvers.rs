//! Keys whose approvers are named.
//!
//! The key's record holds each approver's public key. So whoever takes over an approver's account, by a new password
//! or a new signing key, gains no vote: only the key's own quorum can name the new signing key.

use std::collections::BTreeSet;

use super::bad;
use crate::access::NamedApprovers;
use crate::level::{HAS_QUORUM_REQUESTS, LINKS_KEY_PARTS};
use crate::limits::{NAMED_APPROVERS_MAX, SIGNER_KEY_BYTES_MAX};
use crate::quorum::Service;
use crate::refusal::prohibited;
use crate::requests::QuorumScope;
use crate::{
    Action, AttributeFlags, Handle, KeyPermissions, Object, ObjectMetadata, Principal, Refusal,
    Role, State, User, UserId,
};

impl State {
    /// The quorum of a key with the higher value; `None` if it has none of its own.
    pub(super) fn higher_quorum(&self, key: Handle) -> Option<QuorumScope> {
        let access = self.access(key).filter(|access| access.highest_quorum() > 1)?;
        let service = if access.use_quorum > access.manage_quorum {
            Service::KeyUsage
        } else {
            Service::KeyManagement
        };
        Some(QuorumScope { service, key })
    }

    /// The quorum that deleting a key needs: its own, or that of a wallet's key above it.
    pub(super) fn deletion_quorum(&self, object: &Object) -> Option<QuorumScope> {
        let mut keys = object
            .governing_keys()
            .filter(|key| self.enforces_requests() || self.has_named_approvers(*key));
        keys.find_map(|key| self.higher_quorum(key))
    }

    /// How many users can approve for a key with these permissions.
    pub(crate) fn present_voters(&self, access: &KeyPermissions) -> u32 {
        let gone = access.approvers.keys().filter(|id| self.user(**id).is_none()).count();
        access.voters().saturating_sub(u32::try_from(gone).unwrap_or(u32::MAX))
    }

    /// Whether a key's approvers are named.
    pub fn has_named_approvers(&self, key: Handle) -> bool {
        self.access(key).is_some_and(KeyPermissions::has_named_approvers)
    }

    pub(super) fn set_approvers(
        &mut self,
        who: &Principal,
        key: Handle,
        approvers: &NamedApprovers,
    ) -> Result<(), Refusal> {
        for (handle, access) in self.plan_approvers(who, key, approvers)? {
            self.put_access(handle, access);
        }
        Ok(())
    }

    /// The new permissions of each version of a key.
    pub(super) fn plan_approvers(
        &self,
        who: &Principal,
        key: Handle,
        approvers: &NamedApprovers,
    ) -> Result<Vec<(Handle, KeyPermissions)>, Refusal> {
        let object = self.object(key).ok_or_else(Refusal::no_such_object)?;
        self.authorise(who, &Action::Own(object))?;
        if self.higher_quorum(key).is_none() || approvers.is_empty() {
            return Err(bad(
                "name the approvers of a key that was created with a quorum value of at least 2",
            ));
        }
        let is_latest = self.level() >= LINKS_KEY_PARTS && self.is_latest_version(key);
        if !(self.is_newest_version(key) || is_latest) {
            return Err(bad(
                "select the key's newest version: the approvers are set for all versions",
            ));
        }
        let is_kept = |id, public_key| {
            self.access(key).is_some_and(|it| it.approvers.get(id) == Some(public_key))
        };
        self.check_registered_keys(
            approvers.iter().filter(|(id, public_key)| !is_kept(*id, *public_key)),
        )?;
        let versions = BTreeSet::from_iter(self.other_versions(key).chain([key]));
        self.check_no_part_deleted(&versions, object.owner)?;
        let quorum = self.access(key).map_or(0, KeyPermissions::highest_quorum);
        let mut planned = Vec::new();
        for version in versions
            .into_iter()
            .filter_map(|it| self.object(it))
            .filter(|it| it.owner == object.owner)
        {
            let old = self.access(version.handle).cloned().unwrap_or_default();
            if old.highest_quorum() > quorum {
                return Err(prohibited(format!(
                    "version {:#018x} of the key has a higher quorum",
                    version.handle.0
                )));
            }
            let access =
                KeyPermissions { approvers: approvers.clone(), manage_quorum: quorum, ..old };
            self.check_named_approvers(&access, &version.meta)?;
            planned.push((version.handle, access));
        }
        Ok(planned)
    }

    /// Checks that each approver has registered the key that it is named with.
    pub(super) fn check_registered_keys<'a>(
        &self,
        mut approvers: impl Iterator<Item = (&'a UserId, &'a Vec<u8>)>,
    ) -> Result<(), Refusal> {
        match approvers.all(|(id, key)| self.user(*id).and_then(User::request_key) == Some(key)) {
            true => Ok(()),
            false => {
                Err(bad("an approver has just changed its signing key, or was deleted: try again"))
            }
        }
    }

    /// Checks that the named approvers of a key, if it has any, can protect it.
    pub(super) fn check_named_approvers(
        &self,
        access: &KeyPermissions,
        meta: &ObjectMetadata,
    ) -> Result<(), Refusal> {
        let KeyPermissions { approvers, manage_quorum, .. } = access;
        if approvers.is_empty() {
            return Ok(());
        }
        self.require_level(HAS_QUORUM_REQUESTS)?;
        let is_person = |id| {
            self.user(id).is_some_and(|user| matches!(user.role, Role::Admin | Role::CryptoUser))
        };
        let is_valid =
            approvers.iter().all(|(id, key)| is_person(*id) && key.len() <= SIGNER_KEY_BYTES_MAX);
        if !is_valid || approvers.len() > NAMED_APPROVERS_MAX {
            return Err(bad("a key can have up to 20 approvers, who are crypto users or admins"));
        }
        if BTreeSet::from_iter(approvers.values()).len() < approvers.len() {
            return Err(bad("two of the approvers have the same signing key: each needs its own"));
        }
        // With a lower value for changes, fewer people could turn on a use that the other value does not guard.
        if !(2..=access.voters()).contains(manage_quorum) || *manage_quorum < access.use_quorum {
            return Err(bad(format!(
                "named approvers need a quorum value from 2 up to their number, here {}: see the option that ends in -quorum-value",
                approvers.len()
            )));
        }
        if meta.flags.contains(AttributeFlags::EXTRACTABLE)
            && !meta.flags.contains(AttributeFlags::SENSITIVE)
        {
            return Err(bad(
                "the key's owner could read its value without approvals: make it sensitive or unextractable",
            ));
        }
        Ok(())
    }

    /// Refuses to delete a named approver without whom a key's quorum can't be reached.
    pub(super) fn check_not_named_approver(&self, user: &User) -> Result<(), Refusal> {
        // Otherwise any user could make an admin permanent. The key keeps its quorum, and waits until the admin is undeleted.
        if user.role == Role::Admin && self.has_dual_control() {
            return Ok(());
        }
        let is_needed = |access: &KeyPermissions| {
            access.approvers.contains_key(&user.id)
                && self.present_voters(access) == access.highest_quorum()
        };
        match self.accesses.iter().find(|(_, access)| is_needed(access)) {
            None => Ok(()),
            Some((key, _)) => Err(prohibited(format!(
                "the user is needed for the quorum of key {:#018x}: replace it with `key set-approvers` first",
                key.0
            ))),
        }
    }
}
