//! Deleted keys and users in memory, with their indexes. [`crate::deletion`] has the model.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use super::objects::{AttributeIndex, group_key, group_members};
use crate::clock::ClusterTime;
use crate::deletion::{DeletedKey, DeletedUser};
use crate::level::HAS_DUAL_CONTROL;
use crate::limits::{DELETED_BYTES_PER_OWNER_MAX, DELETED_KEYS_PER_OWNER_MAX, RECORD_BYTES_MAX};
use crate::whole_key::LinkGroup;
use crate::{CompleteObject, Handle, KeyPermissions, Object, Principal, Role, State, UserId};

/// What a link adds to the record of an object.
const LINK_BYTES_MAX: usize = 48;

#[derive(Default)]
pub(crate) struct DeletedTable {
    /// Each with the length of its stored record.
    keys: BTreeMap<Handle, (DeletedKey, usize)>,
    /// For each object and record of a deleted key: that key's id.
    parts: BTreeMap<Handle, Handle>,
    groups: AttributeIndex,
    /// Each object's first version, and its own handle.
    versions: BTreeSet<(Handle, Handle)>,
    by_owner: BTreeMap<UserId, OwnerIndex>,
    by_running_deadline_ms: BTreeSet<(u64, Handle)>,
    pub(crate) users: BTreeMap<UserId, DeletedUser>,
}

#[derive(Default)]
struct OwnerIndex {
    by_lifetime_ms: BTreeSet<(u64, Handle)>,
    bytes: usize,
}

impl DeletedTable {
    pub(crate) fn get(&self, id: Handle) -> Option<&DeletedKey> {
        self.keys.get(&id).map(|(key, _)| key)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &DeletedKey> {
        self.keys.values().map(|(key, _)| key)
    }

    /// The deleted key that has this object or record.
    pub(crate) fn holder(&self, part: Handle) -> Option<&DeletedKey> {
        self.get(*self.parts.get(&part)?)
    }

    pub(crate) fn object(&self, handle: Handle) -> Option<&CompleteObject> {
        self.holder(handle)?.set.objects.iter().find(|it| it.object.handle == handle)
    }

    pub(crate) fn group(&self, group: LinkGroup) -> impl DoubleEndedIterator<Item = &Object> {
        group_members(&self.groups, group, |handle| self.object(handle).map(|it| &it.object))
    }

    /// The objects whose first version is `first`, by rising handle.
    pub(crate) fn versions(&self, first: Handle) -> impl Iterator<Item = Handle> {
        self.versions.range((first, Handle(0))..=(first, Handle(u64::MAX))).map(|(_, it)| *it)
    }

    pub(crate) fn highest_handle(&self) -> Option<Handle> {
        self.parts.keys().next_back().copied()
    }

    /// An owner's deleted keys, the shortest-lived first.
    pub(crate) fn owned_by(&self, owner: UserId) -> impl Iterator<Item = Handle> {
        self.by_owner.get(&owner).into_iter().flat_map(|it| &it.by_lifetime_ms).map(|(_, id)| *id)
    }

    /// Whether an owner has too many deleted keys, or would have with `more`.
    pub(crate) fn exceeds_bound(&self, owner: UserId, more: usize) -> bool {
        self.by_owner.get(&owner).is_some_and(|OwnerIndex { by_lifetime_ms, bytes }| {
            by_lifetime_ms.len() + more > DELETED_KEYS_PER_OWNER_MAX
                || *bytes > DELETED_BYTES_PER_OWNER_MAX
        })
    }

    pub(crate) fn due_keys(&self, now: ClusterTime) -> impl Iterator<Item = Handle> {
        let reached = self.by_running_deadline_ms.range(..=(now.running_ms, Handle(u64::MAX)));
        let has_ended =
            move |id: &Handle| self.get(*id).is_some_and(|it| it.retention.has_ended(now));
        reached.map(|(_, id)| *id).filter(has_ended)
    }

    pub(crate) fn due_users(&self, now: ClusterTime) -> impl Iterator<Item = UserId> {
        let ended = self.users.values().filter(move |user| user.retention.has_ended(now));
        ended.map(|user| user.id).filter(|id| !self.by_owner.contains_key(id))
    }

    /// The latest running time that a destruction waits for; 0 if none does.
    pub(crate) fn last_running_deadline_ms(&self) -> u64 {
        let of_users = self.users.values().map(|user| user.retention.ends.running_ms);
        let of_keys = self.by_running_deadline_ms.last().map(|(running_ms, _)| *running_ms);
        of_users.chain(of_keys).max().unwrap_or(0)
    }

    pub(crate) fn put(&mut self, key: DeletedKey, bytes: usize) {
        let id = key.id;
        self.remove(id);
        // Otherwise linking would try for ever to store them.
        let has_room_for_links = bytes + LINK_BYTES_MAX * key.set.objects.len() <= RECORD_BYTES_MAX;
        self.parts.extend(key.set.handles().map(|part| (part, id)));
        for it @ CompleteObject { object, .. } in &key.set.objects {
            let groups = object.link_groups().filter(|_| has_room_for_links);
            self.groups.extend(groups.map(|group| (group_key(group), object.handle)));
            self.versions.insert((it.first_version(), object.handle));
        }
        let owner = self.by_owner.entry(key.owner).or_default();
        owner.by_lifetime_ms.insert((key.lifetime_ms, id));
        owner.bytes += bytes;
        self.by_running_deadline_ms.insert((key.retention.ends.running_ms, id));
        self.keys.insert(id, (key, bytes));
    }

    pub(crate) fn remove(&mut self, id: Handle) -> Option<DeletedKey> {
        let (key, bytes) = self.keys.remove(&id)?;
        key.set.handles().for_each(|part| _ = self.parts.remove(&part));
        for it @ CompleteObject { object, .. } in &key.set.objects {
            object
                .link_groups()
                .for_each(|group| _ = self.groups.remove(&(group_key(group), object.handle)));
            self.versions.remove(&(it.first_version(), object.handle));
        }
        if let Some(owner) = self.by_owner.get_mut(&key.owner) {
            owner.by_lifetime_ms.remove(&(key.lifetime_ms, id));
            owner.bytes -= bytes;
            if owner.by_lifetime_ms.is_empty() {
                self.by_owner.remove(&key.owner);
            }
        }
        self.by_running_deadline_ms.remove(&(key.retention.ends.running_ms, id));
        Some(key)
    }
}

impl State {
    /// How long deleted keys are kept, in seconds. `None` if nobody has chosen that, which keeps none.
    #[must_use]
    pub fn keep_deleted_seconds(&self) -> Option<u64> {
        self.topology.as_ref()?.keep_deleted_seconds
    }

    /// Whether a key that is deleted now is kept.
    #[must_use]
    pub fn keeps_deleted_keys(&self) -> bool {
        self.keep_deleted_seconds().is_some_and(|seconds| seconds > 0)
    }

    /// The deleted keys above `after` that `who` may list: its own, or for an admin all.
    pub fn deleted_keys(
        &self,
        who: &Principal,
        after: Handle,
    ) -> impl Iterator<Item = &DeletedKey> {
        let keys = self.deleted.keys.range((Excluded(after), Unbounded)).map(|(_, (key, _))| key);
        keys.filter(move |key| key.is_visible_to(who))
    }

    /// How many deleted keys are kept.
    #[must_use]
    pub fn deleted_key_count(&self) -> usize {
        self.deleted.keys.len()
    }

    /// How many deleted keys have been destroyed early, because their owner had too many.
    #[must_use]
    pub fn displaced_key_count(&self) -> u64 {
        self.progress.displaced_keys
    }

    /// The deleted users that are kept, by number.
    pub fn deleted_users(&self) -> impl Iterator<Item = &DeletedUser> {
        self.deleted.users.values()
    }

    /// The user of this name and role that was deleted last.
    #[must_use]
    pub fn deleted_user(&self, name: &str, role: Role) -> Option<&DeletedUser> {
        let named =
            self.deleted_users().filter(|it| it.role == role && it.name.eq_ignore_ascii_case(name));
        named.max_by_key(|user| user.retention.deleted_ms)
    }

    /// The name of a live or deleted user.
    #[must_use]
    pub fn owner_name(&self, id: UserId) -> Option<&str> {
        let deleted = || self.deleted.users.get(&id).map(|user| &*user.name);
        self.user(id).map(|user| &*user.name).or_else(deleted)
    }

    /// Whether the period of a deleted key or user has ended.
    #[must_use]
    pub fn has_expired_deletions(&self, now: ClusterTime) -> bool {
        self.deleted.due_keys(now).next().is_some() || self.due_users(now).next().is_some()
    }

    /// The deleted users whose period has ended, and for whom no key waits.
    pub(crate) fn due_users(&self, now: ClusterTime) -> impl Iterator<Item = UserId> {
        let awaited = std::cell::LazyCell::new(|| self.awaited_users(UserId(0)));
        self.deleted.due_users(now).filter(move |id| !awaited.contains(id))
    }

    /// The named approvers of the keys whose quorum can't be reached, also counting `leaving` as gone.
    pub(crate) fn awaited_users(&self, leaving: UserId) -> BTreeSet<UserId> {
        let lacks_voters = |it: &&KeyPermissions| {
            let present =
                it.approvers.keys().filter(|id| **id != leaving && self.user(**id).is_some());
            present.count() < it.highest_quorum() as usize
        };
        let all =
            self.accesses.iter().map(|(_, it)| it).take_while(|_| self.level() >= HAS_DUAL_CONTROL);
        all.filter(lacks_voters).flat_map(|it| it.approvers.keys().copied()).collect()
    }

    /// The live keys that name a user as an approver, each by its first version.
    #[must_use]
    pub fn keys_naming(&self, id: UserId) -> BTreeSet<Handle> {
        self.accesses
            .iter()
            .filter(|(_, it)| it.approvers.contains_key(&id))
            .map(|(key, _)| self.first_version(key))
            .collect()
    }

    /// A live or deleted object. Only these have a blob.
    #[must_use]
    pub fn stored_object(&self, handle: Handle) -> Option<&Object> {
        self.object(handle).or_else(|| self.deleted.object(handle).map(|it| &it.object))
    }

    /// The handle of such an object's first version.
    pub(crate) fn stored_first_version(&self, handle: Handle) -> Handle {
        self.deleted
            .object(handle)
            .map_or_else(|| self.first_version(handle), CompleteObject::first_version)
    }

    /// All such objects above `after`, by rising handle.
    pub fn stored_objects_after(&self, after: Handle) -> impl Iterator<Item = &Object> {
        let parts = self.deleted.parts.range((Excluded(after), Unbounded));
        let deleted = parts.filter_map(|(part, _)| Some(&self.deleted.object(*part)?.object));
        let (mut live, mut deleted) = (self.objects_after(after).peekable(), deleted.peekable());
        std::iter::from_fn(move || {
            let is_next = |it: &&Object| live.peek().is_none_or(|live| it.handle < live.handle);
            deleted.next_if(is_next).or_else(|| live.next())
        })
    }

    /// How many such objects there are.
    #[must_use]
    pub fn stored_object_count(&self) -> usize {
        self.object_count() + self.deleted.iter().map(|key| key.set.objects.len()).sum::<usize>()
    }

    /// Whether a live or deleted object or record has this handle.
    pub(crate) fn is_handle_taken(&self, handle: Handle) -> bool {
        self.object(handle).is_some()
            || self.user_records.get(handle).is_some()
            || self.deleted.parts.contains_key(&handle)
    }
}
