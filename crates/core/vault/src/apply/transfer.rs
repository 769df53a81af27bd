//! Gives keys another owner.

use std::collections::BTreeSet;

use super::deletion::refuse_duplicate;
use super::{Reply, bad};
use crate::ancestry::ancestors;
use crate::guard::{AttackGuard, is_enforced};
use crate::level::{HAS_DUAL_CONTROL, LINKS_KEY_PARTS};
use crate::lifecycle::{LifecycleCommand, NewOwner};
use crate::quorum::{self, Service};
use crate::refusal::prohibited;
use crate::rules::{KeyTransfer, is_key};
use crate::state::is_public_part;
use crate::whole_key::LinkState;
use crate::{
    Action, Command, CompleteObject, Handle, KeyPermissions, Object, Outcome, Principal, Refusal,
    Role, State, UserId,
};

/// A transfer that has passed all checks.
pub(super) struct CheckedTransfer {
    pub(super) keys: BTreeSet<Handle>,
    /// The former owner, and the new.
    pub(super) parties: [UserId; 2],
    /// The keys whose `key-management` quorums must approve.
    quorums: BTreeSet<Handle>,
}

impl State {
    /// For a transfer: the keys whose `key-management` quorums it needs, and its receiver.
    pub(super) fn transfer_quorums<'a>(
        &self,
        who: &Principal,
        command: &'a Command,
    ) -> Result<Option<(BTreeSet<Handle>, &'a NewOwner)>, Refusal> {
        let Command::Lifecycle(command) = command else { return Ok(None) };
        let (transfer, to) = match &**command {
            LifecycleCommand::Transfer { keys, to } => (self.plan_transfer(who, keys, to)?, to),
            LifecycleCommand::TransferAndDeleteUser { name, role, to } => {
                (self.plan_user_transfer(who, (name, *role), to)?, to)
            }
            _ => return Ok(None),
        };
        Ok(is_enforced(AttackGuard::TransferQuorum).then_some((transfer.quorums, to)))
    }

    pub(super) fn transfer(&mut self, who: &Principal, handles: &[Handle], to: &NewOwner) -> Reply {
        self.carry_out(self.plan_transfer(who, handles, to)?);
        Ok(Outcome::Done)
    }

    pub(super) fn plan_transfer(
        &self,
        who: &Principal,
        handles: &[Handle],
        to: &NewOwner,
    ) -> Result<CheckedTransfer, Refusal> {
        let named = handles.iter().map(|it| self.object(*it).ok_or_else(Refusal::no_such_object));
        let named = named.collect::<Result<Vec<_>, _>>()?;
        for object in &named {
            let is_admin = who.role() == Some(Role::Admin);
            self.authorise(who, &if is_admin { Action::See(object) } else { Action::Own(object) })?;
        }
        let from = match named[..] {
            [key] | [key, _]
                if named.iter().all(|it| is_key(&it.meta) && it.owner == key.owner) =>
            {
                key.owner
            }
            _ => return Err(bad("name one key, or the two halves of a pair")),
        };
        if self.level() >= LINKS_KEY_PARTS {
            named.iter().try_for_each(|it| self.check_linked(it))?;
            self.check_names_private_key(&named)?;
        }
        let keys = self.keys_moving_with(handles);
        self.check_no_part_deleted(&keys, from)?;
        self.check_transfer(keys, from, to)
    }

    /// A half does not move alone, and naming it must not give the private key away.
    fn check_names_private_key(&self, named: &[&Object]) -> Result<(), Refusal> {
        let half = named.first().filter(|it| is_public_part(it));
        let parts = half.map(|it| self.key_parts(self.key_of(it.handle))).unwrap_or_default();
        match parts.into_iter().rfind(|it| !is_public_part(it)) {
            None => Ok(()),
            Some(private) => Err(bad(format!(
                "this public key belongs to the private key {:#018x}: transfer that one{}",
                private.handle.0,
                if self.object(private.handle).is_some() { "" } else { " after `key undelete`" }
            ))),
        }
    }

    pub(super) fn transfer_and_delete_user(
        &mut self,
        who: &Principal,
        user: (&str, Role),
        to: &NewOwner,
    ) -> Reply {
        let transfer = self.plan_user_transfer(who, user, to)?;
        let [id, _] = transfer.parties;
        self.carry_out(transfer);
        self.finish_user_deletion(id);
        Ok(Outcome::Done)
    }

    pub(super) fn plan_user_transfer(
        &self,
        who: &Principal,
        (name, role): (&str, Role),
        to: &NewOwner,
    ) -> Result<CheckedTransfer, Refusal> {
        let id = self.check_user_deletion(who, name, role)?;
        let owned = self.objects.iter().filter(|object| object.owner == id);
        let transfer = self.check_transfer(owned.map(|it| it.handle).collect(), id, to);
        // An admin must not end the user's logins for a transfer that would then fail.
        if transfer.is_ok() || self.level() < crate::level::HAS_REMEMBERED_LOGINS {
            self.check_logged_out(id, name)?;
        }
        transfer
    }

    /// The former owner could otherwise undelete a version or a descendant of the key alone.
    pub(super) fn check_no_part_deleted(
        &self,
        keys: &BTreeSet<Handle>,
        owner: UserId,
    ) -> Result<(), Refusal> {
        // A deleted half moves with its key.
        let is_linked =
            |key: &&Handle| self.object(**key).is_some_and(|it| it.linked_key().is_some());
        let firsts = BTreeSet::from_iter(
            keys.iter().filter(|it| !is_linked(it)).map(|key| self.first_version(*key)),
        );
        let mut deleted = self.deleted.owned_by(owner).filter_map(|id| self.deleted.object(id));
        match deleted.find(|it| {
            firsts.contains(&it.first_version())
                || ancestors(&it.object.meta).any(|it| keys.contains(&it.handle))
        }) {
            Some(part) => Err(prohibited(format!(
                "the deleted key {:#018x} is a version or a descendant of this one: undelete or purge it first",
                part.object.handle.0
            ))),
            None => Ok(()),
        }
    }

    fn check_transfer(
        &self,
        keys: BTreeSet<Handle>,
        from: UserId,
        to: &NewOwner,
    ) -> Result<CheckedTransfer, Refusal> {
        let receiver = self.named(&to.name, Role::CryptoUser)?;
        if receiver.id == from {
            return Err(bad(format!("{} is the owner already: name another user", receiver.name)));
        }
        let mut held = self.user_records(from, "", "").flat_map(|record| &record.keys);
        if let Some(key) = held.find(|key| keys.contains(&key.handle)) {
            return Err(prohibited(format!(
                "key {:#018x} belongs to a KMS key or a KMIP object, which only its gateway's user can own",
                key.handle.0
            )));
        }
        let objects = keys.iter().filter_map(|handle| self.object(*handle));
        let arriving =
            objects.filter(|it| !self.is_replaced(it) && !self.is_user_of(receiver.id, it));
        if !to.allow_duplicates {
            let duplicate =
                self.find_duplicate(receiver.id, arriving, |other| keys.contains(&other));
            refuse_duplicate(duplicate)?;
        }
        let mut quorums = BTreeSet::new();
        for object in keys.iter().filter_map(|handle| self.object(*handle)) {
            let access = self.access(object.handle).filter(|it| it.shared.contains(&receiver.id));
            if access.is_some_and(KeyPermissions::needs_every_share) {
                return Err(bad(format!(
                    "{} is an approver of key {:#018x} already, so too few would be left for its quorum: share it \
                     with one more user first",
                    receiver.name, object.handle.0
                )));
            }
            quorums.extend(self.quorum_key(Service::KeyManagement, object));
        }
        let quorums =
            BTreeSet::from_iter(quorums.into_iter().map(|key| self.approving_version(key)));
        Ok(CheckedTransfer { keys, parties: [from, receiver.id], quorums })
    }

    /// The version whose approvers decide for all. An older one may still have approvers who were removed since.
    pub(super) fn approving_version(&self, key: Handle) -> Handle {
        let weight = |it: &Handle| {
            let approvals = self.approvals_required(Service::KeyManagement, *it);
            (approvals, self.is_newest_version(*it), self.version(*it))
        };
        self.other_versions(key).chain([key]).max_by_key(weight).unwrap_or(key)
    }

    pub(super) fn check_key_approval(
        &self,
        who: &Principal,
        key: Handle,
        to: &NewOwner,
    ) -> Result<u32, Refusal> {
        let service = Service::KeyManagement;
        let is_for_key =
            |data: &[u8]| quorum::named_by(data).is_some_and(|(_, named)| named == key);
        let approval =
            to.approvals.iter().find(|it| is_for_key(&it.approval_data)).ok_or_else(|| {
                service.failed(format!(
                    "add --request REASON, or pass a signed `key-management` token of key {:#018x} with --approval",
                    key.0
                ))
            })?;
        self.check_approval(who, service, key, approval)
    }

    fn carry_out(&mut self, CheckedTransfer { keys, parties, .. }: CheckedTransfer) {
        let owner = parties[1];
        // The former owner's tokens and requests must not outlast its rights.
        self.remove_tokens(|token| token.user == parties[0] && keys.contains(&token.key));
        self.remove_requests(|it| {
            it.requester == parties[0] && it.terms.scopes.iter().any(|it| keys.contains(&it.key))
        });
        let versions =
            keys.iter().filter(|it| self.object(**it).is_some_and(|it| !is_public_part(it)));
        let whole_keys = BTreeSet::from_iter(versions.map(|it| self.key_of(*it)));
        let deleted = self
            .deleted
            .owned_by(parties[0])
            .filter(|it| self.level() >= LINKS_KEY_PARTS && whole_keys.contains(&self.key_of(*it)));
        let from = self.owner_name(parties[0]).filter(|_| self.level() >= HAS_DUAL_CONTROL);
        let origin = from
            .map(|from| Box::new(KeyTransfer { from: from.to_owned(), time_ms: self.time_ms() }));
        for handle in Vec::from_iter(keys.iter().copied().chain(deleted)) {
            self.update_stored(handle, |part| {
                part.give_to(owner);
                let CompleteObject { object, rules, .. } = part;
                rules.transfer = origin.clone().filter(|_| is_key(&object.meta));
                // A public key that moves without a private key is no longer a part of it.
                if object.linked_key().is_some_and(|key| !whole_keys.contains(&key)) {
                    object.link.iter_mut().for_each(|link| link.state = LinkState::Unlinked);
                }
            });
            self.key_events.changed.push(handle);
        }
        keys.into_iter().for_each(|handle| self.update_links(handle));
        self.change_topology(|topology| topology.transfer_parties.extend(parties));
    }

    /// For a user that is gone for good.
    pub(super) fn forget_transfer_party(&mut self, id: UserId) {
        if self.is_transfer_party(id) {
            self.change_topology(|topology| _ = topology.transfer_parties.remove(&id));
        }
    }
}
