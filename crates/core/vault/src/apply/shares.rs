//! Keys that several users use.

use cryptoki_sys::{CKO_PRIVATE_KEY, CKO_SECRET_KEY, CKR_ACTION_PROHIBITED};

use super::{Reply, bad};
use crate::ancestry::ancestors;
use crate::codec::{self, RecordKey};
use crate::limits::{QUORUM_MAX, SHARED_USERS_MAX};
use crate::refusal::prohibited;
use crate::{
    Handle, KeyPermissions, NewObject, ObjectMetadata, Outcome, Principal, Refusal, Role, State,
    User, UserId,
};

impl State {
    pub(super) fn create_shared(
        &mut self,
        who: &Principal,
        objects: Vec<NewObject>,
        access: &KeyPermissions,
    ) -> Reply {
        self.require_cloudhsm()?;
        self.check_registered_keys(access.approvers.iter())?;
        for object in objects.iter().filter(|object| has_owner_alone(&object.meta)) {
            self.check_named_approvers(access, &object.meta)?;
        }
        self.check_access(who, access)?;
        let has_quorum = |key| self.access(key).is_some_and(|access| access.highest_quorum() > 1);
        if objects.iter().flat_map(|object| ancestors(&object.meta)).any(|it| has_quorum(it.handle))
        {
            return Err(bad(
                "the key inherits its ancestor's quorum: derive it without users and quorum values, then share it",
            ));
        }
        let private: Vec<bool> =
            objects.iter().map(|object| has_owner_alone(&object.meta)).collect();
        let outcome = self.create_objects(who, objects)?;
        if let Outcome::Created(handles) = &outcome {
            for (handle, _) in handles.iter().zip(private).filter(|(_, private)| *private) {
                self.put_access(*handle, access.clone());
            }
        }
        Ok(outcome)
    }

    fn check_access(&self, who: &Principal, access: &KeyPermissions) -> Result<(), Refusal> {
        if access.shared.len() > SHARED_USERS_MAX {
            return Err(bad("a key cannot be shared with more than 1,024 users"));
        }
        let other_crypto_user = |id: &UserId| {
            let user = self.user(*id).filter(|user| user.role == Role::CryptoUser);
            user.is_some() && who.user() != Some(*id)
        };
        if !access.shared.iter().all(other_crypto_user) {
            return Err(bad("a key can be shared only with other crypto users"));
        }
        if access.highest_quorum() > QUORUM_MAX.min(access.voters()) {
            return Err(bad("Invalid quorum value provided."));
        }
        Ok(())
    }

    /// Checks that `who` may change whether a key is shared with a user, and returns that user.
    pub(super) fn check_share(
        &self,
        who: &Principal,
        handle: Handle,
        (name, role): (&str, Role),
    ) -> Result<UserId, Refusal> {
        self.require_cloudhsm()?;
        let object = self.object(handle).ok_or_else(Refusal::no_such_object)?;
        self.owns(who, object)?;
        if !has_owner_alone(&object.meta) {
            return Err(bad(format!(
                "cannot share object {handle:#x}: only secret and private keys can be shared"
            )));
        }
        let user = self.named(name, role)?;
        if user.role != Role::CryptoUser {
            return Err(bad(format!("cannot share the key with {name}: not a crypto user")));
        }
        if user.id == object.owner {
            return Err(bad(format!("key {handle:#x} is owned by {name}: name another user")));
        }
        Ok(user.id)
    }

    pub(super) fn share_object(
        &mut self,
        who: &Principal,
        handle: Handle,
        (name, role): (&str, Role),
        share: bool,
    ) -> Reply {
        let id = self.check_share(who, handle, (name, role))?;
        if !share {
            let others = Vec::from_iter(self.bound_versions(handle)?.iter().map(|it| it.handle));
            if !others.is_empty() {
                return self.unshare_all((handle, others), (id, name));
            }
        }
        let mut access = self.access(handle).cloned().unwrap_or_default();
        if share {
            self.check_enabled(handle, CKR_ACTION_PROHIBITED)?;
            if !access.shared.insert(id) {
                return Err(bad(format!("key {handle:#x} is already shared with {name}")));
            }
            if access.shared.len() > SHARED_USERS_MAX {
                return Err(bad("a key cannot be shared with more than 1,024 users"));
            }
        } else {
            if !access.shared.remove(&id) {
                return Err(bad(format!("key {handle:#x} is not shared with {name}")));
            }
            if access.highest_quorum() > access.voters() {
                return Err(bad(
                    "cannot unshare the key: fewer users than its quorum would be left",
                ));
            }
        }
        self.put_access(handle, access);
        Ok(Outcome::Done)
    }

    pub(super) fn put_access(&mut self, handle: Handle, access: KeyPermissions) {
        if access.is_plain() {
            self.remove_access(handle);
        } else {
            self.changes.put(RecordKey::Access(handle), codec::encode_access(&access));
            self.accesses.put(handle, access);
        }
    }

    pub(super) fn remove_access(&mut self, handle: Handle) {
        if self.accesses.remove(handle) {
            self.changes.delete(RecordKey::Access(handle));
        }
    }

    /// Refuses to delete a user whom a quorum needs.
    pub(super) fn check_not_needed(&self, user: &User) -> Result<(), Refusal> {
        let highest = self.quorum_values().highest() as usize;
        if user.role == Role::Admin && highest > 1 && self.users.admins() <= highest {
            return Err(prohibited(
                "the admin is needed for a quorum: create another admin or lower the quorum value first",
            ));
        }
        let needed =
            |handle: Handle| self.access(handle).is_some_and(KeyPermissions::needs_every_share);
        if self.shared_with(user.id).any(needed) {
            return Err(prohibited(
                "cannot delete the user: it is needed for the quorum of a key shared with it",
            ));
        }
        self.check_enforceable_without(user)?;
        self.check_not_named_approver(user)
    }

    /// Ends a removed user's shares. They are noted if the user is kept.
    pub(super) fn end_shares(&mut self, user: UserId) {
        for handle in self.shared_with(user).collect::<Vec<_>>() {
            if let Some(access) = self.access(handle).cloned() {
                self.put_access(handle, self.with_present_users(access));
            }
        }
    }
}

/// Whether an object is a key that nobody but its owner may use unless it is shared.
fn has_owner_alone(meta: &ObjectMetadata) -> bool {
    matches!(meta.class, CKO_SECRET_KEY | CKO_PRIVATE_KEY)
}
