//! Finds keys in a backup's state, and plans how they come back into the present one (from level 4 on).
//!
//! A key comes with all its versions, public halves and certificates, and a wallet's key with those descendants that have a quorum or
//! a policy, since they bind their children only while they exist. A KMS key or a KMIP object comes with its record and
//! that record's children. Each keeps its handle unless another object has it. Credentials never come back.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};
use cryptoki_sys::CKO_PUBLIC_KEY;

use crate::ancestry::{Ancestor, ancestors, set_ancestors};
use crate::deletion::KEPT_RECORD_PREFIX;
use crate::level::LINKS_KEY_PARTS;
use crate::restore::HANDLES_LEFT_OUT;
use crate::state::is_public_part;
use crate::user_records::UserRecord;
use crate::whole_key::LinkState;
use crate::{
    AttributeFlags, CompleteObject, Handle, NamedApprovers, Object, ObjectId, ObjectSet, Role,
    State, UserId,
};

/// How the names of KMS keys' and KMIP objects' records begin.
const RESCUED_RECORD_PREFIXES: [&str; 2] = ["key/", KEPT_RECORD_PREFIX];

/// Which keys to look for.
#[derive(Clone, Debug, Default)]
pub struct KeySelection {
    /// Labels; ids, ARNs and aliases of KMS keys; ids and names of KMIP objects.
    pub labels: BTreeSet<Vec<u8>>,
    /// Handles, as the backup has them.
    pub handles: BTreeSet<Handle>,
}

impl KeySelection {
    fn names(&self, object: &Object) -> bool {
        self.labels.contains(&object.meta.label) || self.handles.contains(&object.handle)
    }

    /// What has selected nothing of these sets, for people.
    #[must_use]
    pub fn unmatched(&self, sets: &[ObjectSet]) -> Vec<String> {
        let objects = || sets.iter().flat_map(|set| &set.objects).map(|it| &it.object);
        let (labels, handles) = (
            BTreeSet::from_iter(objects().map(|it| &it.meta.label)),
            BTreeSet::from_iter(objects().map(|it| it.handle)),
        );
        let names =
            BTreeSet::from_iter(sets.iter().flat_map(|set| &set.records).flat_map(record_names));
        let labels = self.labels.iter().filter(|label| {
            !labels.contains(label)
                && !record_names_for(label).iter().any(|it| names.contains(&**it))
        });
        let handles = self.handles.difference(&handles).map(|it| format!("{:#018x}", it.0));
        labels.map(|label| String::from_utf8_lossy(label).into_owned()).chain(handles).collect()
    }
}

/// What selects a record: its name, the id of a key's or an object's, and the hash in KMIP's `name/GROUP/HASH/ID`.
fn record_names(record: &UserRecord) -> impl Iterator<Item = &str> {
    let id = record.name.rsplit('/').next().filter(|_| record.content.parent.is_empty());
    let hash = record.name.strip_prefix("name/").and_then(|rest| rest.split('/').nth(1));
    [Some(&*record.name), id, hash].into_iter().flatten()
}

/// Which of those a label may mean. An ARN ends with a record's name.
fn record_names_for(label: &[u8]) -> [String; 2] {
    let text = String::from_utf8_lossy(label);
    let resource = text.strip_prefix("arn:").and_then(|arn| arn.splitn(5, ':').nth(4));
    let digest = digest(&SHA256, label);
    let hash = digest.as_ref().iter().take(8).map(|byte| format!("{byte:02x}"));
    [resource.unwrap_or(&text).to_owned(), hash.collect()]
}

/// One key of a backup, or one record with its keys.
#[derive(Clone, Debug)]
pub struct RescueItem {
    /// As the backup has it.
    pub original: ObjectSet,
    /// Its owner's name there.
    pub owner: String,
    /// Whether the backup has it as a deleted key.
    pub was_deleted: bool,
    /// What can be done with it.
    pub status: RescueStatus,
    /// What its return would revive or change, for people.
    pub notes: Vec<String>,
    /// If it is live: see [`State::earlier_settings`].
    pub settings: Vec<CompleteObject>,
}

/// What can be done with a key of a backup.
#[derive(Clone, Debug)]
pub enum RescueStatus {
    /// The cluster has it, under this handle.
    Live(Handle),
    /// The cluster keeps it as a deleted key with this id.
    Deleted(Handle),
    /// It can come back as this.
    Missing(ObjectSet),
    /// It can't come back yet, for this reason.
    Blocked(String),
}

impl State {
    /// How each of the `sets` that [`Self::select_for_rescue`] has found in `backup` would come back into this state.
    #[must_use]
    pub fn plan_rescue(&self, backup: &Self, sets: Vec<ObjectSet>) -> Vec<RescueItem> {
        if sets.is_empty() {
            return Vec::new();
        }
        let mut planner = RescuePlanner::new(self, backup, &sets);
        sets.into_iter().map(|set| planner.item(set)).collect()
    }

    /// The objects of a backup whose public keys [`State::link_backup`] needs. A key's parts have one owner.
    pub fn unidentified_near(
        &self,
        selection: &KeySelection,
    ) -> impl Iterator<Item = &Object> + use<'_> {
        let named = self.unidentified_objects().filter(|it| selection.names(it));
        let owners = BTreeSet::from_iter(named.map(|it| it.owner));
        self.unidentified_objects().filter(move |it| owners.contains(&it.owner))
    }

    /// The selected keys of a backup's state.
    #[must_use]
    pub fn select_for_rescue(&self, selection: &KeySelection) -> Vec<ObjectSet> {
        let is_named = |it: &Object| selection.names(it);
        let names =
            BTreeSet::from_iter(selection.labels.iter().flat_map(|it| record_names_for(it)));
        let is_named_record = |it: &UserRecord| record_names(it).any(|name| names.contains(name));
        let records =
            || self.user_records.iter().chain(self.deleted.iter().flat_map(|it| &it.set.records));
        let held = BTreeSet::from_iter(records().flat_map(|it| &it.keys).map(|key| key.handle));
        let plain = || self.stored_objects_after(Handle(0)).filter(|it| !held.contains(&it.handle));
        // A private key may have been deleted on purpose, so its public key's name does not bring it back.
        let is_half = |it: &&Object| it.meta.class == CKO_PUBLIC_KEY;
        let (halves, others): (Vec<_>, Vec<_>) =
            plain().filter(|it| is_named(it)).partition(is_half);
        let halves =
            BTreeSet::from_iter(halves.iter().map(|it| self.stored_first_version(it.handle)));
        let mut keys = BTreeSet::from_iter(others.iter().map(|it| self.key_of(it.handle)));
        let is_account = |it: &&Object| {
            (self.is_guarded(it.handle)
                || self.deleted.object(it.handle).is_some_and(CompleteObject::is_guarded))
                && ancestors(&it.meta).any(|it| keys.contains(&it.handle))
        };
        let accounts = Vec::from_iter(plain().filter(is_account).map(|it| self.key_of(it.handle)));
        keys.extend(accounts);
        let superseded =
            BTreeSet::from_iter(keys.iter().flat_map(|key| self.superseded_parts(*key)));
        let is_selected = |it: &&Object| {
            selection.handles.contains(&it.handle)
                || halves.contains(&self.stored_first_version(it.handle))
                || (keys.contains(&self.key_of(it.handle)) && !superseded.contains(&it.handle))
        };
        let keys = plain().filter(is_selected).map(|object| {
            self.deleted
                .get(object.handle)
                .map_or_else(|| self.object_set(object), |it| it.set.clone())
        });

        let holds_named = |it: &UserRecord| {
            it.keys.iter().any(|key| self.stored_object(key.handle).is_some_and(is_named))
        };
        let root = |it: &UserRecord| match &*it.content.parent {
            "" => (it.owner, it.name.clone()),
            parent => (it.owner, parent.to_owned()),
        };
        let roots = BTreeSet::from_iter(
            records().filter(|it| is_named_record(it) || holds_named(it)).map(root),
        );
        let roots = records().filter(|it| {
            RESCUED_RECORD_PREFIXES.iter().any(|prefix| it.name.starts_with(prefix))
                && roots.contains(&(it.owner, it.name.clone()))
        });
        let records = roots.map(|record| {
            self.deleted.get(record.id).map_or_else(|| self.record_set(record), |it| it.set.clone())
        });
        keys.chain(records).collect()
    }
}

struct RescuePlanner<'a> {
    present: &'a State,
    backup: &'a State,
    /// The present handles of the backup's objects that matter here.
    located: BTreeMap<ObjectId, Handle>,
    /// The present first versions of the keys of which the cluster has a version, by the backup's.
    families: BTreeMap<Handle, Handle>,
    /// The present owners of the keys of which the cluster has a secret or private version.
    owners: BTreeMap<Handle, UserId>,
    /// A selected version of each key, by the backup's first version.
    versions: BTreeMap<Handle, CompleteObject>,
    /// New handles, by the backup's.
    changed: BTreeMap<Handle, Handle>,
}

impl<'a> RescuePlanner<'a> {
    fn new(present: &'a State, backup: &'a State, sets: &[ObjectSet]) -> Self {
        let objects = sets.iter().flat_map(|set| &set.objects);
        let related = objects.flat_map(|it| it.object.governing_keys().chain([it.first_version()]));
        let ids =
            BTreeSet::from_iter(related.filter_map(|it| backup.stored_object(it)).map(|it| it.id));
        let found = present.stored_objects_after(Handle(0)).filter(|it| ids.contains(&it.id));
        let located: BTreeMap<_, _> = found.map(|it| (it.id, it.handle)).collect();
        let family = |it: &CompleteObject| {
            Some((it.first_version(), present.stored_first_version(*located.get(&it.object.id)?)))
        };
        let families = sets.iter().flat_map(|set| &set.objects).filter_map(family).collect();
        let versions = sets
            .iter()
            .flat_map(|set| &set.objects)
            .map(|it| (it.first_version(), it.clone()))
            .collect();
        let owner = |it: &CompleteObject| {
            Some((
                backup.key_of(it.object.handle),
                present.stored_object(*located.get(&it.object.id)?)?.owner,
            ))
        };
        let owners = sets
            .iter()
            .flat_map(|set| &set.objects)
            .filter(|it| !is_public_part(&it.object))
            .filter_map(owner)
            .collect();
        Self { present, backup, located, families, owners, versions, changed: BTreeMap::new() }
    }

    fn item(&mut self, original: ObjectSet) -> RescueItem {
        let of_record = original.records.first().map(|it| (it.id, it.owner));
        let of_object = original.objects.first().map(|it| (it.object.handle, it.object.owner));
        let (id, owner) = of_record.or(of_object).unwrap_or_default();
        let name = self.backup.owner_name(owner).unwrap_or_default().to_owned();
        let mut notes = Vec::new();
        let present_owner = self.present_owner(&original);
        let status = match (self.presence(&original), present_owner.or_else(|| self.user(owner))) {
            (Some(status), user) => {
                user.and_then(|user| self.unfinished(&original, user, &mut notes)).unwrap_or(status)
            }
            (None, Some(user)) if Some(user) != self.user(owner) => {
                let receiver = self.present.owner_name(user).unwrap_or_default();
                notes.push(format!("it goes to {receiver}, who owns the key now"));
                RescueStatus::Missing(self.translate(original.clone(), user, &mut notes))
            }
            (None, Some(user)) => {
                if user != owner {
                    notes.push(format!("its owner {name} is another user of that name now"));
                }
                RescueStatus::Missing(self.translate(original.clone(), user, &mut notes))
            }
            (None, None) => RescueStatus::Blocked(format!(
                "its owner {name} is gone: `user undelete` or `user create` a crypto user of that name first"
            )),
        };
        let was_deleted = self.backup.deleted.get(id).is_some();
        let settings = match (&status, &original.objects[..]) {
            (RescueStatus::Live(live), [it]) => {
                self.present.earlier_settings(self.backup, it.object.handle, *live)
            }
            _ => Vec::new(),
        };
        RescueItem { original, owner: name, was_deleted, status, notes, settings }
    }

    /// The children that an interrupted rescue of this set's record has left out.
    fn unfinished(
        &mut self,
        set: &ObjectSet,
        owner: UserId,
        notes: &mut Vec<String>,
    ) -> Option<RescueStatus> {
        let marker = self.present.rescue_marker(owner, &set.records.first()?.name)?;
        let mut rest = set.clone();
        rest.keep_children_after(&String::from_utf8_lossy(&marker.content.value));
        let rest = Some(self.translate(rest, owner, notes)).filter(|it| !it.records.is_empty())?;
        notes.push("an earlier rescue has brought back only some of its records".to_owned());
        Some(RescueStatus::Missing(rest))
    }

    /// The user who owns the other versions of a set's key now, if the cluster has any.
    fn present_owner(&self, set: &ObjectSet) -> Option<UserId> {
        let part = set.objects.first().filter(|_| self.present.level() >= LINKS_KEY_PARTS)?;
        let owner = self.owners.get(&self.backup.key_of(part.object.handle))?;
        self.present.user(*owner).map(|user| user.id)
    }

    /// `None` if the cluster has nothing of the set.
    fn presence(&self, set: &ObjectSet) -> Option<RescueStatus> {
        let located = |it: &CompleteObject| self.located.get(&it.object.id).copied();
        let of_record = || {
            let root = set.records.first()?;
            let owner = self.user(root.owner)?;
            let deleted = self.present.deleted.iter().filter_map(|it| it.set.records.first());
            let mut records =
                self.present.user_records.named(owner, &root.name).into_iter().chain(deleted);
            records.find(|it| it.owner == owner && it.name == root.name).map(|it| it.id)
        };
        let handle = set.objects.iter().find_map(located).or_else(of_record)?;
        if let Some(absent) = set.objects.iter().find(|it| located(it).is_none()) {
            return Some(RescueStatus::Blocked(format!(
                "the cluster has this key, but not its material {:#018x}, which can't be added to it. To use that \
                 material, restore this backup with `--copy`",
                absent.object.handle.0
            )));
        }
        Some(
            self.present
                .deleted
                .holder(handle)
                .map_or(RescueStatus::Live(handle), |it| RescueStatus::Deleted(it.id)),
        )
    }

    /// The present crypto user with the name that this one has in the backup.
    fn user(&self, id: UserId) -> Option<UserId> {
        let user = self.present.user_by_name(self.backup.owner_name(id)?)?;
        (user.role == Role::CryptoUser).then_some(user.id)
    }

    /// A key's approvers under their present numbers. One who is gone keeps a place, under a number that no user has:
    /// without any approver, the key's users would get the votes.
    fn approvers(&self, old: NamedApprovers) -> NamedApprovers {
        let present_id = |id| {
            let name = self.backup.owner_name(id)?;
            let deleted = || Some(id).filter(|id| self.present.owner_name(*id) == Some(name));
            self.present.user_by_name(name).map(|user| user.id).or_else(deleted)
        };
        let unused_ids = (0..=u32::MAX).rev().map(UserId);
        old.into_iter()
            .zip(unused_ids)
            .map(|((id, key), unused)| (present_id(id).unwrap_or(unused), key))
            .collect()
    }

    /// The present handle for one of the backup.
    fn handle(&mut self, old: Handle) -> Handle {
        let object = self.backup.stored_object(old);
        if let Some(handle) = object.and_then(|it| self.located.get(&it.id)) {
            return *handle;
        }
        // A marker has borrowed the id of the next record to come back.
        if self.present.user_records.get(old).is_some_and(UserRecord::is_rescue_marker) {
            return old;
        }
        if !(self.changed.contains_key(&old)
            || (self.backup.is_handle_taken(old) && self.present.is_handle_taken(old)))
        {
            return old;
        }
        self.new_handle(old)
    }

    fn new_handle(&mut self, old: Handle) -> Handle {
        // Far ahead, so that the keys that are made until the rescue don't take it.
        let next = self.present.progress.next_handle.max(self.backup.progress.next_handle);
        let new = Handle(next.0.saturating_add(HANDLES_LEFT_OUT + self.changed.len() as u64));
        *self.changed.entry(old).or_insert(new)
    }

    fn translate(
        &mut self,
        mut set: ObjectSet,
        owner: UserId,
        notes: &mut Vec<String>,
    ) -> ObjectSet {
        for key in &mut set.objects {
            self.translate_object(key, owner, notes);
        }
        set.records.retain(|record| !record.is_rescue_marker());
        set.records.retain(|record| {
            let is_taken = self.present.user_records.named(owner, &record.name).is_some();
            notes.extend(
                is_taken.then(|| {
                    format!("{} belongs to another key now, and stays there", record.name)
                }),
            );
            !is_taken
        });
        for record in &mut set.records {
            (record.id, record.owner) = (self.handle(record.id), owner);
            record.keys.iter_mut().for_each(|key| key.handle = self.handle(key.handle));
        }
        set
    }

    /// The present handle for a key's first version, which neither state may still have.
    fn first_version(
        &mut self,
        key: &CompleteObject,
        owner: UserId,
        notes: &mut Vec<String>,
    ) -> Handle {
        let (first, present) = (key.first_version(), self.present);
        if let Some(known) = self.families.get(&first) {
            return *known;
        }
        // Another site may have given that handle to an unrelated key.
        let live = present.version_numbers(first).filter_map(|(_, it)| present.object(it));
        let deleted = present
            .deleted
            .iter()
            .flat_map(|it| &it.set.objects)
            .filter(|it| it.first_version() == first);
        let mut holders = live.chain(deleted.map(|it| &it.object)).peekable();
        let is_unrelated = holders.peek().is_some()
            && holders.all(|it| (it.owner, &it.meta.label) != (owner, &key.object.meta.label));
        if is_unrelated {
            notes.push(format!("it is a separate key, because the one that began as {:#018x} here has another owner or label", first.0));
        }
        let first_here = if is_unrelated { self.new_handle(first) } else { self.handle(first) };
        *self.families.entry(first).or_insert(first_here)
    }

    /// Points a link at the key's present handle. If the key is not selected, the cluster looks for it.
    fn translate_link(&mut self, object: &mut Object, owner: UserId) {
        let version = object.linked_key().and_then(|key| self.versions.get(&key)).cloned();
        let key = version.map(|it| self.first_version(&it, owner, &mut Vec::new()));
        let Some(link) = object.link.as_mut() else { return };
        link.state = match (link.state, key) {
            (LinkState::Created(_), Some(key)) => LinkState::Created(key),
            (LinkState::Inferred(_), Some(key)) => LinkState::Inferred(key),
            (LinkState::Unlinked, _) => LinkState::Unlinked,
            _ => LinkState::Pending,
        };
    }

    /// Takes the rights from a version that an older one has lost since the backup. Returns whether it had any of them.
    ///
    /// What the older one lacked before is no withdrawn right: a retired version may not sign, while its successor does.
    fn bind_newer_version(&self, key: &mut CompleteObject, old_first: Handle) -> bool {
        let older = self.present.latest_version(key.first_version());
        let Some(now) = older.filter(|it| it.version_number() < key.version_number()) else {
            return false;
        };
        let mut versions =
            self.backup.stored_versions(old_first).filter_map(|it| self.backup.stored_complete(it));
        let Some(then) = versions.find(|it| it.object.id == now.object.id) else { return false };
        let before = (key.object.meta.flags, key.access.shared.len());
        let added =
            now.object.meta.flags.restrictions().0 & !then.object.meta.flags.restrictions().0;
        key.object.meta.flags = key.object.meta.flags.restricted(AttributeFlags(added));
        let users = then.access.shared.iter().filter_map(|id| self.user(*id));
        for user in users.filter(|it| !now.access.shared.contains(it)) {
            key.access.shared.remove(&user);
        }
        before != (key.object.meta.flags, key.access.shared.len())
    }

    fn translate_object(
        &mut self,
        key: &mut CompleteObject,
        owner: UserId,
        notes: &mut Vec<String>,
    ) {
        let (old_first, first) = (key.first_version(), self.first_version(key, owner, notes));
        self.translate_link(&mut key.object, owner);
        let CompleteObject { object, access, rules, .. } = key;
        let old = object.handle;
        (object.handle, object.owner) = (self.handle(old), owner);
        if object.handle != old {
            notes.push(format!(
                "its handle {:#018x} is taken, so it gets {:#018x}",
                old.0, object.handle.0
            ));
        }
        let translated =
            ancestors(&object.meta).map(|it| Ancestor { handle: self.handle(it.handle), ..it });
        let translated: Vec<_> = translated.collect();
        set_ancestors(&mut object.meta, translated);
        rules.version.iter_mut().for_each(|version| version.first = first);
        access.deleted_users.clear();
        access.approvers = self.approvers(std::mem::take(&mut access.approvers));
        let users = std::mem::take(&mut access.shared);
        let present_user = |id| self.user(id).filter(|user| *user != owner);
        access.shared = users.iter().filter_map(|id| present_user(*id)).collect();
        if self.present.level() >= LINKS_KEY_PARTS
            && (self.bind_newer_version(key, old_first) | self.present.bind_arrival(key))
        {
            notes.push("it gets the restrictions that its key has now".to_owned());
        }
        let CompleteObject { access, rules, ledger, .. } = &*key;
        for id in users {
            let name = self.backup.owner_name(id).unwrap_or_default();
            notes.push(match present_user(id) {
                Some(user) if !access.shared.contains(&user) => {
                    format!("it is no longer shared with {name}")
                }
                Some(user) if user == id => format!("it is shared with {name} again"),
                Some(_) => {
                    format!("it is shared with {name} again, who is another user of that name now")
                }
                None => format!("it is no longer shared with {name}, who is gone"),
            });
        }
        if access.highest_quorum() > self.present.present_voters(access) {
            notes.push("too few users are left for its quorum: bring them back first, or it stays unusable".to_owned());
        }
        if let Some(ledger) = ledger.as_ref().filter(|_| rules.policy.uses_max > 0) {
            notes.push(format!(
                "its use count goes back to {} of {}",
                ledger.leased, rules.policy.uses_max
            ));
        }
        if let Some((other, attribute)) = self.present.duplicate_of(key) {
            notes.push(format!(
                "key {:#018x} has the same {attribute} now, so programs will find both",
                other.0
            ));
        }
    }
}
