//! Changes that bind all versions of a key (from level 5 on). [`crate::whole_key`] has the model.
//!
//! Deleted versions lose a right too, so that undeleting one does not bring it back.

use super::{Reply, bad};
use crate::last_use::LastUse;
use crate::level::LINKS_KEY_PARTS;
use crate::limits::SHARED_USERS_MAX;
use crate::refusal::prohibited;
use crate::rules::KeyPolicy;
use crate::state::is_public_part;
use crate::whole_key::KeyCommand;
use crate::{
    Action, AttributeFlags, CompleteObject, Handle, KeyPermissions, Object, ObjectMetadata,
    Outcome, Principal, Refusal, Role, State, UserId, attributes,
};

impl State {
    pub(super) fn execute_key_command(&mut self, who: &Principal, command: KeyCommand) -> Reply {
        self.require_level(LINKS_KEY_PARTS)?;
        match command {
            KeyCommand::Link { public_keys } => self.link_objects(who, &public_keys),
            KeyCommand::Restrict { handle, version, meta, restrictions } => {
                self.restrict(who, (handle, version), meta, restrictions)
            }
            KeyCommand::Share { handle, name, role } => self.share_all(who, handle, (&name, role)),
            KeyCommand::Delete { handle } => {
                // The private keys go last, so that no copy of them takes over a half.
                let mut parts = self.plan_key_deletion(who, handle)?;
                parts.sort_by_key(|it| !is_public_part(it));
                for handle in Vec::from_iter(parts.iter().map(|it| it.handle)) {
                    self.delete_object(handle);
                    self.key_events.changed.push(handle);
                }
                Ok(Outcome::Done)
            }
        }
    }

    /// The other live and deleted versions that a change to this one binds. There are none for an older version.
    ///
    /// # Errors
    /// CKR_ACTION_PROHIBITED if one has a higher quorum, which the change has not met.
    pub fn bound_versions(&self, handle: Handle) -> Result<Vec<&Object>, Refusal> {
        if self.level() < LINKS_KEY_PARTS || !self.is_latest_version(handle) {
            return Ok(Vec::new());
        }
        let quorum = |it| self.stored_access(it).map_or(0, |it| it.manage_quorum).max(1);
        let others = self.stored_versions(self.first_version(handle)).filter(|it| *it != handle);
        let others = Vec::from_iter(others.filter_map(|it| self.stored_object(it)));
        match others.iter().find(|it| quorum(it.handle) > quorum(handle)) {
            Some(other) => Err(prohibited(format!(
                "{} has a higher quorum than the newest: change or delete that version by its reference",
                self.describe_version(other)
            ))),
            None => Ok(others),
        }
    }

    fn describe_version(&self, version: &Object) -> String {
        let deleted = if self.object(version.handle).is_some() { "" } else { "the deleted " };
        format!("{deleted}version {} ({:#018x})", self.version_of(version).0, version.handle.0)
    }

    fn restrict(
        &mut self,
        who: &Principal,
        (handle, version): (Handle, u64),
        meta: ObjectMetadata,
        restrictions: AttributeFlags,
    ) -> Reply {
        self.owns(who, self.object(handle).ok_or_else(Refusal::no_such_object)?)?;
        if !meta.flags.restrictions().contains(restrictions) {
            return Err(bad("the new attributes lack a restriction that the command names"));
        }
        let mut restricted = Vec::new();
        for other in self.bound_versions(handle)? {
            let flags = other.meta.flags.restricted(restrictions);
            if flags != other.meta.flags && self.object(other.handle).is_some() {
                let new = ObjectMetadata { flags, ..other.meta.clone() };
                attributes::check_change(&other.meta, &new, self.personality(), who).map_err(|cause| {
                    let version = self.describe_version(other);
                    Refusal::new(cause.ckr, format!("nothing was changed, because {version} refuses: {}. Delete that version first", cause.message))
                })?;
            }
            restricted.extend((flags != other.meta.flags).then_some((other.handle, flags)));
        }
        self.set_meta(who, handle, version, meta)?;
        self.key_events.changed.push(handle);
        for (other, flags) in restricted {
            self.update_stored(other, |CompleteObject { object, .. }| {
                (object.meta.flags, object.version) = (flags, object.version.saturating_add(1));
            });
            self.key_events.changed.push(other);
        }
        Ok(Outcome::Done)
    }

    /// Takes a user's right to a version, and to the `others` that it binds.
    pub(super) fn unshare_all(
        &mut self,
        (handle, others): (Handle, Vec<Handle>),
        (user, name): (UserId, &str),
    ) -> Reply {
        let is_shared = |it: &Handle| {
            self.stored_access(*it)
                .is_some_and(|it| it.shared.contains(&user) || it.deleted_users.contains(&user))
        };
        let shared = Vec::from_iter([handle].into_iter().chain(others).filter(is_shared));
        if shared.is_empty() {
            return Err(bad(format!("key {handle:#x} is not shared with {name}")));
        }
        let is_needed =
            |it: &&Handle| self.stored_access(**it).is_some_and(KeyPermissions::needs_every_share);
        if let Some(version) = shared.iter().find(is_needed).and_then(|it| self.stored_object(*it))
        {
            let cure = match self.object(version.handle) {
                Some(_) => "share the key with another user first, with --all-versions",
                None => "undelete it and share it with another user, or have it purged",
            };
            return Err(bad(format!(
                "cannot unshare the key: fewer users than its quorum would be left for {}: {cure}",
                self.describe_version(version)
            )));
        }
        for version in shared {
            self.update_stored(version, |it| it.access.remove_user(user));
            self.key_events.changed.push(version);
        }
        Ok(Outcome::Done)
    }

    fn share_all(&mut self, who: &Principal, handle: Handle, user: (&str, Role)) -> Reply {
        let id = self.check_share(who, handle, user)?;
        self.check_enabled(handle, cryptoki_sys::CKR_ACTION_PROHIBITED)?;
        let mut shared = Vec::new();
        for version in self.live_versions(who, handle)? {
            let mut access = self.access(version.handle).cloned().unwrap_or_default();
            let is_new = access.shared.insert(id);
            if access.shared.len() > SHARED_USERS_MAX {
                return Err(bad("a key cannot be shared with more than 1,024 users"));
            }
            shared.extend(is_new.then_some((version.handle, access)));
        }
        if shared.is_empty() {
            return Err(bad(format!("key {handle:#x} is already shared with {}", user.0)));
        }
        for (version, access) in shared {
            self.put_access(version, access);
            self.key_events.changed.push(version);
        }
        Ok(Outcome::Done)
    }

    /// The live objects that [`KeyCommand::Delete`] deletes. For a public key, these are only its own versions.
    ///
    /// # Errors
    /// If `who` may not destroy one of them.
    pub fn plan_key_deletion(
        &self,
        who: &Principal,
        handle: Handle,
    ) -> Result<Vec<&Object>, Refusal> {
        let mut parts = self.live_versions(who, handle)?;
        parts.iter().try_for_each(|it| self.check_linked(it))?;
        if !parts.iter().any(|it| is_public_part(it)) {
            let linked =
                self.key_parts(self.key_of(handle)).into_iter().filter(|it| is_public_part(it));
            parts.extend(linked.filter(|it| self.object(it.handle).is_some()));
        }
        for part in &parts {
            self.authorise(who, &Action::Destroy(part)).map_err(|cause| {
                let message = format!(
                    "nothing was deleted, because of {:#018x}: {}",
                    part.handle.0, cause.message
                );
                Refusal::new(cause.ckr, message)
            })?;
            self.check_room_for_deleted(part)?;
        }
        Ok(parts)
    }

    /// All live versions, for an owner who names the latest of them. An older one may have approvers who were removed since.
    pub(super) fn live_versions(
        &self,
        who: &Principal,
        handle: Handle,
    ) -> Result<Vec<&Object>, Refusal> {
        let object = self.object(handle).ok_or_else(Refusal::no_such_object)?;
        self.owns(who, object)?;
        let versions = Vec::from_iter(self.other_versions(handle).chain([handle]));
        let latest = self.approving_version(handle);
        if latest != handle {
            return Err(bad(format!(
                "to include all versions, select the key's newest one: {:#018x}",
                latest.0
            )));
        }
        let versions = versions.into_iter().filter_map(|it| self.object(it));
        Ok(versions.filter(|it| self.owns(who, it).is_ok()).collect())
    }

    /// Gives the versions that a newer one has replaced the policy of their key.
    /// Each has a copy, so the policy outlasts any of them.
    pub(super) fn set_key_policy(&mut self, versions: Vec<Handle>, policy: &KeyPolicy) {
        for version in versions {
            if self.stored_version(version).is_some_and(|it| it.replaced) {
                self.update_stored(version, |it| it.rules.key_policy.clone_from(policy));
            }
        }
    }

    /// Takes the rights that its key has lost from a version that comes from a backup or a clone. Returns whether there were any.
    pub(crate) fn bind_arrival(&self, arrival: &mut CompleteObject) -> bool {
        let Some(latest) = self.latest_version(arrival.first_version()) else { return false };
        let before = arrival.clone();
        let CompleteObject { object, access, rules, .. } = arrival;
        let is_older = rules.version.map_or(1, |it| it.number) <= latest.version_number();
        // A newer version may have rights that the older ones never had.
        if is_older {
            object.meta.flags =
                object.meta.flags.restricted(latest.object.meta.flags.restrictions());
            access.shared.retain(|user| latest.access.shared.contains(user));
        }
        rules.key_policy = latest.rules.key_wide_policy();
        if latest.access.has_named_approvers() {
            // They are named for all versions at once, and the former ones may have been removed for a reason.
            access.approvers.clone_from(&latest.access.approvers);
            (access.manage_quorum, access.use_quorum) =
                (latest.access.manage_quorum, latest.access.use_quorum);
        }
        let is_restricted = arrival.object != before.object
            || arrival.access != before.access
            || arrival.rules.effective_policy() != before.rules.effective_policy();
        if arrival.version_number() < latest.version_number() {
            arrival.mark_replaced(1);
            arrival.rules.schedule(0, 0);
        } else if arrival.rules.version.is_none_or(|it| !it.replaced) {
            arrival.rules.policy = arrival.rules.effective_policy();
            arrival.rules.key_policy = KeyPolicy::default();
        }
        is_restricted
    }

    /// The latest live or deleted version of a key.
    pub(crate) fn latest_version(&self, first: Handle) -> Option<CompleteObject> {
        let rank = |it: &Handle| {
            self.stored_version(*it).map_or((true, 1), |it| (!it.replaced, it.number))
        };
        self.stored_complete(self.stored_versions(first).max_by_key(rank)?)
    }

    /// The number of a key's newest version, if that is deleted.
    #[must_use]
    pub fn deleted_newest_version(&self, key: Handle) -> Option<u32> {
        let latest = self
            .latest_version(self.first_version(key))
            .filter(|_| self.level() >= LINKS_KEY_PARTS)?;
        self.deleted.object(latest.object.handle).map(CompleteObject::version_number)
    }

    /// Notes in a key's remaining parts that one is destroyed, with all that was known of its uses.
    pub(super) fn note_destroyed_part(&mut self, key: Handle, deleted_ms: u64) {
        if let Some(main) = self.main_part(key).filter(|_| self.level() >= LINKS_KEY_PARTS) {
            self.merge_last_use(
                main.handle,
                LastUse { part_deleted_ms: deleted_ms, ..LastUse::default() },
            );
        }
    }

    /// Changes a live or deleted object, and writes only the records that differ.
    pub(super) fn update_stored(
        &mut self,
        handle: Handle,
        update: impl FnOnce(&mut CompleteObject),
    ) {
        if let Some(mut deleted) = self.deleted.holder(handle).cloned() {
            deleted.set.objects.iter_mut().find(|it| it.object.handle == handle).map(update);
            if deleted.id == handle {
                deleted.owner =
                    deleted.set.objects.first().map_or(deleted.owner, |it| it.object.owner);
            }
            self.put_deleted(deleted);
        } else if let Some(old) = self.stored_complete(handle) {
            let mut new = old.clone();
            update(&mut new);
            let CompleteObject { object, access, rules, ledger: _ } = new;
            if object != old.object {
                self.put_object(object);
            }
            if access != old.access {
                self.put_access(handle, access);
            }
            if rules != old.rules {
                self.put_rules(handle, rules);
            }
        }
    }

    fn stored_access(&self, handle: Handle) -> Option<&KeyPermissions> {
        self.access(handle).or_else(|| self.deleted.object(handle).map(|it| &it.access))
    }
}
