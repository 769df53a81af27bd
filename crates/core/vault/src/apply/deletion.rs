//! Keeps deleted keys, brings them back, and destroys them. [`crate::deletion`] has the model.

use std::collections::BTreeSet;

use cryptoki_sys::CKR_OBJECT_HANDLE_INVALID;

use super::{Reply, bad};
use crate::ancestry::ancestors;
use crate::codec::{self, RecordKey};
use crate::deletion::{DeletedKey, KEPT_RECORD_PREFIX, RetentionPeriod};
use crate::guard::{AttackGuard, is_enforced};
use crate::level::{HAS_DUAL_CONTROL, LINKS_KEY_PARTS};
use crate::limits::{
    EXPIRED_PER_ENTRY_MAX, KEEP_DELETED_SECONDS_MAX, RECORD_BYTES_MAX, TEMPORARY_KEY_MS_MAX,
};
use crate::refusal::{failed, prohibited};
use crate::rules::is_key;
use crate::user_records::UserRecord;
use crate::whole_key::LinkState;
use crate::{
    Action, CompleteObject, Handle, KeyPermissions, Object, ObjectSet, Outcome, Phase, Principal,
    Refusal, State, UserId,
};

impl State {
    pub(super) fn set_deletion_policy(&mut self, who: &Principal, keep_seconds: u64) -> Reply {
        if *who == Principal::System {
            // A server's default. Once there are admins, only they decide.
            self.in_phase(Phase::Initialized)?;
        } else {
            self.authorise(who, &Action::Govern)?;
        }
        if keep_seconds > KEEP_DELETED_SECONDS_MAX {
            return Err(bad("deleted keys can be kept for at most 90 days"));
        }
        self.change_topology(|topology| topology.keep_deleted_seconds = Some(keep_seconds));
        Ok(Outcome::Done)
    }

    /// The period of something that is deleted now.
    pub(super) fn new_retention(&self) -> RetentionPeriod {
        RetentionPeriod::new(
            self.now(),
            self.keep_deleted_seconds().unwrap_or(0).saturating_mul(1000),
        )
    }

    /// Deletes an object, and keeps it if it is a key or a key's certificate and the policy says so.
    pub(super) fn delete_object(&mut self, handle: Handle) {
        let Some(object) = self.object(handle).cloned() else { return };
        if let Some(key) = self.plan_deletion(&object) {
            self.keep(key);
        } else {
            let key = self.key_of(handle);
            self.remove_object(handle);
            self.note_destroyed_part(key, self.time_ms());
        }
        self.relink_parts_of(&object);
    }

    /// The same for a record, with its keys and children.
    pub(super) fn delete_user_record(&mut self, id: Handle) {
        if let Some(key) = self.user_records.get(id).and_then(|it| self.plan_record_deletion(it)) {
            self.keep(key);
        }
        self.remove_user_record(id);
    }

    /// What is kept of an object that is deleted now.
    pub(super) fn plan_deletion(&self, object: &Object) -> Option<DeletedKey> {
        let is_kept =
            self.keeps_deleted_keys() && (is_key(&object.meta) || object.linked_key().is_some());
        is_kept.then(|| self.deleted_key(object.handle, object.owner, self.object_set(object)))
    }

    pub(super) fn plan_record_deletion(&self, record: &UserRecord) -> Option<DeletedKey> {
        let is_kept = self.keeps_deleted_keys()
            && record.name.starts_with(KEPT_RECORD_PREFIX)
            && record.content.parent.is_empty();
        is_kept.then(|| self.deleted_key(record.id, record.owner, self.record_set(record)))
    }

    /// Whether it stays for its whole period, however many keys its owner deletes.
    pub(super) fn is_protected(&self, key: &DeletedKey) -> bool {
        let needs_approval = |it: &CompleteObject| {
            let has_quorum = || {
                it.access.highest_quorum() > 1
                    || ancestors(&it.object.meta).any(|it| it.was_guarded)
            };
            it.access.has_named_approvers() || (self.enforces_requests() && has_quorum())
        };
        let is_lasting = self.enforces_requests() && key.lifetime_ms >= TEMPORARY_KEY_MS_MAX;
        (is_lasting || key.set.objects.iter().any(needs_approval))
            && self.level() >= HAS_DUAL_CONTROL
            && is_enforced(AttackGuard::ProtectedDeletions)
    }

    /// The owner's deleted key that goes first at the bound.
    fn displaceable(&self, owner: UserId) -> Option<Handle> {
        let keys = self.deleted.owned_by(owner).filter_map(|id| self.deleted.get(id));
        // They come by rising lifetime, so all after a lasting and protected one are protected too.
        let is_last = |it: &&DeletedKey| {
            !self.is_protected(it)
                || (self.enforces_requests() && it.lifetime_ms >= TEMPORARY_KEY_MS_MAX)
        };
        { keys }.find(is_last).filter(|it| !self.is_protected(it)).map(|it| it.id)
    }

    pub(super) fn check_room_for_deleted(&self, object: &Object) -> Result<(), Refusal> {
        self.check_room_to_keep(object.owner, || self.plan_deletion(object))
    }

    /// Refuses a deletion that could only be kept by destroying a protected key.
    pub(super) fn check_room_to_keep(
        &self,
        owner: UserId,
        plan: impl FnOnce() -> Option<DeletedKey>,
    ) -> Result<(), Refusal> {
        if self.deleted.exceeds_bound(owner, 1)
            && plan().is_some_and(|it| self.is_protected(&it))
            && self.displaceable(owner).is_none()
        {
            return Err(failed(
                "nothing was deleted: the key's owner has 10,000 deleted keys, or 32 MiB of them, that must all be kept. Wait until \
                 the period of some has ended, or have the admins run `cloudhsm-cli key purge`",
            ));
        }
        Ok(())
    }

    fn deleted_key(&self, id: Handle, owner: UserId, set: ObjectSet) -> DeletedKey {
        let (retention, now_ms) = (self.new_retention(), self.time_ms());
        // If the clock was set back, the key must not pass for a short-lived one.
        // A program may copy and delete a public key in a loop, so such a part has only its own age.
        let is_added = self
            .object(id)
            .and_then(|it| it.link)
            .is_some_and(|it| matches!(it.state, LinkState::Inferred(_)));
        let of_key = self
            .key_created_ms(self.key_of(id))
            .filter(|_| self.level() >= LINKS_KEY_PARTS && !is_added);
        let created = set.objects.iter().map(|it| it.object.created_ms).chain(of_key);
        let lifetimes = created.map(|created_ms| created_ms.abs_diff(now_ms));
        DeletedKey { id, owner, lifetime_ms: lifetimes.max().unwrap_or(0), retention, set }
    }

    /// Takes a deleted key's objects out of the live tables, and stores it.
    fn keep(&mut self, key: DeletedKey) {
        let DeletedKey { id, owner, retention, .. } = key;
        let handles: Vec<Handle> = key.set.object_handles().collect();
        let is_storable = self.put_deleted(key);
        if !is_storable {
            // No key and no object of a gateway is that large, but a user's own record may be.
            self.progress.displaced_keys += 1;
            return handles.into_iter().for_each(|handle| self.remove_object(handle));
        }
        handles.iter().for_each(|handle| _ = self.unlist_object(*handle));
        while self.deleted.exceeds_bound(owner, 0)
            && let Some(excess) = self.displaceable(owner)
        {
            self.destroy_deleted(excess);
            self.progress.displaced_keys += 1;
        }
        if self.deleted.get(id).is_some() {
            self.key_events.kept.extend(handles);
            self.key_events.kept_until_ms = retention.ends.wall_ms;
        }
    }

    /// Stores a deleted key, unless it is too large for a record.
    pub(super) fn put_deleted(&mut self, key: DeletedKey) -> bool {
        let value = codec::encode_deleted_key(&key);
        let (id, bytes) = (key.id, value.len());
        if bytes <= RECORD_BYTES_MAX {
            self.changes.put(RecordKey::DeletedKey(id), value);
            self.deleted.put(key, bytes);
        }
        bytes <= RECORD_BYTES_MAX
    }

    fn take_deleted(&mut self, id: Handle) -> Option<DeletedKey> {
        self.deleted.remove(id).inspect(|_| self.changes.delete(RecordKey::DeletedKey(id)))
    }

    pub(super) fn destroy_deleted(&mut self, id: Handle) {
        let key = self.key_of(id);
        let Some(DeletedKey { set, retention, .. }) = self.take_deleted(id) else { return };
        for complete in set.objects {
            self.destroy_blob(&complete.object);
            self.relink_parts_of(&complete.object);
        }
        self.note_destroyed_part(key, retention.deleted_ms);
    }

    pub(super) fn undelete(
        &mut self,
        who: &Principal,
        ids: &[Handle],
        allow_duplicates: bool,
    ) -> Reply {
        let mut set = ObjectSet::default();
        for key in self.named_deleted(who, ids)? {
            if self.user(key.owner).is_none() {
                let name = self.owner_name(key.owner).unwrap_or_default();
                return Err(prohibited(format!(
                    "the key's owner {name} is deleted too: run `user undelete` first"
                )));
            }
            key.set.objects.iter().try_for_each(|it| self.check_approvers(it.access.clone()))?;
            set.append(key.set.clone());
        }
        if !allow_duplicates {
            refuse_duplicate(set.objects.iter().find_map(|it| self.duplicate_of(it)))?;
        }
        self.check_put_back(&set)?;
        ids.iter().for_each(|id| _ = self.take_deleted(*id));
        self.put_back(set);
        Ok(Outcome::Done)
    }

    /// A key must not come back without the users that its quorum needs, while those can come back too.
    fn check_approvers(&self, access: KeyPermissions) -> Result<(), Refusal> {
        let access = self.with_present_users(access);
        let mut deleted = access.approvers.keys().filter(|id| self.user(**id).is_none());
        let name = match access.has_named_approvers() {
            true => deleted.find_map(|user| self.owner_name(*user)),
            false => access.deleted_users.first().and_then(|user| self.owner_name(*user)),
        };
        match name {
            Some(name) if access.highest_quorum() > self.present_voters(&access) => {
                Err(prohibited(format!(
                    "the key's quorum needs {name}, who is deleted too: run `user undelete` first"
                )))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn purge(&mut self, who: &Principal, ids: &[Handle]) -> Reply {
        self.authorise(who, &Action::Govern)?;
        self.named_deleted(who, ids)?;
        ids.iter().for_each(|id| self.destroy_deleted(*id));
        Ok(Outcome::Done)
    }

    /// The deleted keys with these ids, which `who` must be able to list.
    pub(super) fn named_deleted(
        &self,
        who: &Principal,
        ids: &[Handle],
    ) -> Result<Vec<&DeletedKey>, Refusal> {
        who.user().ok_or_else(Refusal::not_logged_in)?;
        let distinct = BTreeSet::from_iter(ids);
        if ids.is_empty() || ids.len() > EXPIRED_PER_ENTRY_MAX || distinct.len() < ids.len() {
            return Err(bad("name 1 to 4,096 deleted keys, each once"));
        }
        let named = |id: &Handle| {
            self.deleted.get(*id).filter(|key| key.is_visible_to(who)).ok_or_else(|| {
                let message = format!(
                    "you have no deleted key {:#018x}: it is back already, or destroyed. See `key list-deleted`",
                    id.0
                );
                Refusal::new(CKR_OBJECT_HANDLE_INVALID, message)
            })
        };
        ids.iter().map(named).collect()
    }

    pub(super) fn expire_deleted(&mut self, who: &Principal) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        let now = self.now();
        for id in Vec::from_iter(self.deleted.due_keys(now).take(EXPIRED_PER_ENTRY_MAX)) {
            self.destroy_deleted(id);
        }
        self.forget_deleted_users(&self.due_users(now).collect());
        Ok(Outcome::Done)
    }

    /// After a correction of the clock: what a wrong clock has stamped must not wait for that time to come again.
    pub(super) fn set_retention_periods_back(&mut self) {
        let now_ms = self.time_ms();
        self.update_retention_periods(|mut it| {
            it.ends.wall_ms = it.ends.wall_ms.min(now_ms.saturating_add(it.length_ms));
            it
        });
    }

    /// After entries were lost: one of them may have brought a key or a user back.
    pub(super) fn restart_retention_periods(&mut self) {
        let now = self.now();
        self.update_retention_periods(|it| it.restarted(now));
    }

    fn update_retention_periods(&mut self, update: impl Fn(RetentionPeriod) -> RetentionPeriod) {
        let keys = self.deleted.iter().filter(|key| update(key.retention) != key.retention);
        for key in Vec::from_iter(keys.cloned()) {
            self.put_deleted(DeletedKey { retention: update(key.retention), ..key });
        }
        let users = self.deleted_users().filter(|user| update(user.retention) != user.retention);
        for mut user in Vec::from_iter(users.cloned()) {
            user.retention = update(user.retention);
            self.put_deleted_user(user);
        }
    }
}

/// Refuses what [`State::find_duplicate`] has found.
pub(super) fn refuse_duplicate(found: Option<(Handle, &str)>) -> Result<(), Refusal> {
    let Some((other, attribute)) = found else { return Ok(()) };
    Err(prohibited(format!(
        "key {:#018x} has the same {attribute}, so programs would find both. Change or delete one of them first, \
         or add --allow-duplicates",
        other.0
    )))
}
