//! Users' records in memory, with their indexes, and how a user reads them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::clock::ClusterTime;
use crate::level::HAS_USER_RECORDS;
use crate::refusal::prohibited;
use crate::user_records::{CKR_RECORD_CHANGED, UserRecord};
use crate::{Action, Handle, LogIndex, Object, Principal, Refusal, State, UserId};

type NameIndex = BTreeMap<String, Handle>;

#[derive(Default)]
pub(crate) struct UserRecords {
    by_id: BTreeMap<Handle, UserRecord>,
    by_owner: BTreeMap<UserId, NameIndex>,
    by_parent: BTreeMap<(UserId, String), NameIndex>,
    by_due_ms: BTreeSet<(u64, Handle)>,
    by_running_deadline_ms: BTreeSet<(u64, Handle)>,
    by_key: BTreeMap<Handle, Handle>,
    disabled_keys: BTreeSet<Handle>,
    weight_bytes: BTreeMap<UserId, usize>,
}

impl UserRecords {
    pub(crate) fn get(&self, id: Handle) -> Option<&UserRecord> {
        self.by_id.get(&id)
    }

    pub(crate) fn named(&self, owner: UserId, name: &str) -> Option<&UserRecord> {
        self.get(*self.by_owner.get(&owner)?.get(name)?)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &UserRecord> {
        self.by_id.values()
    }

    /// The ids of a record's children, or with an empty name of all the owner's records.
    pub(crate) fn below(&self, owner: UserId, parent: &str) -> Vec<Handle> {
        self.names(owner, parent).into_iter().flat_map(NameIndex::values).copied().collect()
    }

    /// The records that have something scheduled up to this wall time, earliest first.
    pub(crate) fn due_by(&self, wall_ms: u64) -> impl Iterator<Item = &UserRecord> {
        let due = self.by_due_ms.iter().take_while(move |(due_ms, _)| *due_ms <= wall_ms);
        due.filter_map(|(_, id)| self.get(*id))
    }

    /// The latest running time that a destruction waits for; 0 if none does.
    pub(crate) fn last_running_deadline_ms(&self) -> u64 {
        self.by_running_deadline_ms.last().map_or(0, |(running_ms, _)| *running_ms)
    }

    /// Whether a disabled record holds this key.
    pub(crate) fn disables(&self, key: Handle) -> bool {
        self.disabled_keys.contains(&key)
    }

    pub(crate) fn weight_bytes(&self) -> usize {
        self.weight_bytes.values().sum()
    }

    pub(crate) fn weight_bytes_of(&self, owner: UserId) -> usize {
        self.weight_bytes.get(&owner).copied().unwrap_or(0)
    }

    pub(crate) fn put(&mut self, record: UserRecord) {
        let UserRecord { id, owner, ref name, ref content, .. } = record;
        self.remove(id);
        self.by_owner.entry(owner).or_default().insert(name.clone(), id);
        if !content.parent.is_empty() {
            self.by_parent
                .entry((owner, content.parent.clone()))
                .or_default()
                .insert(name.clone(), id);
        }
        self.by_due_ms.extend(record.due_ms().map(|due| (due, id)));
        self.by_running_deadline_ms.extend(record.deadlines().map(|(_, running)| (running, id)));
        self.by_key.extend(record.keys.iter().map(|key| (key.handle, id)));
        if content.disabled {
            self.disabled_keys.extend(record.keys.iter().map(|key| key.handle));
        }
        *self.weight_bytes.entry(owner).or_default() += content.weight_bytes(name);
        self.by_id.insert(id, record);
    }

    pub(crate) fn remove(&mut self, id: Handle) -> Option<UserRecord> {
        let record = self.by_id.remove(&id)?;
        unlist(&mut self.by_owner, &record.owner, &record.name);
        unlist(&mut self.by_parent, &(record.owner, record.content.parent.clone()), &record.name);
        if let Some(due) = record.due_ms() {
            self.by_due_ms.remove(&(due, id));
        }
        for (_, running_ms) in record.deadlines() {
            self.by_running_deadline_ms.remove(&(running_ms, id));
        }
        for key in &record.keys {
            self.by_key.remove(&key.handle);
            self.disabled_keys.remove(&key.handle);
        }
        *self.weight_bytes.entry(record.owner).or_default() -=
            record.content.weight_bytes(&record.name);
        Some(record)
    }

    pub(crate) fn is_orphan(&self, record: &UserRecord) -> bool {
        !record.content.parent.is_empty()
            && self.named(record.owner, &record.content.parent).is_none()
    }

    fn names(&self, owner: UserId, parent: &str) -> Option<&NameIndex> {
        match parent {
            "" => self.by_owner.get(&owner),
            _ => self.by_parent.get(&(owner, parent.to_owned())),
        }
    }
}

fn unlist<K: Ord>(index: &mut BTreeMap<K, NameIndex>, key: &K, name: &str) {
    let Some(names) = index.get_mut(key) else { return };
    names.remove(name);
    if names.is_empty() {
        index.remove(key);
    }
}

impl State {
    /// The user whose records `who` reads and writes.
    ///
    /// # Errors
    /// If `who` is no crypto user, or the log's level has no records yet.
    pub fn records_owner(&self, who: &Principal) -> Result<UserId, Refusal> {
        self.authorise(who, &Action::KeepRecords)?;
        if self.level() < HAS_USER_RECORDS {
            return Err(prohibited(
                "the cluster still uses the log format of version 0.1.0: run `strongroom upgrade --raise` first",
            ));
        }
        who.user().ok_or_else(Refusal::not_logged_in)
    }

    /// A user's records from the name `first` on, in order. If `parent` is not empty, only its children.
    pub fn user_records<'a>(
        &'a self,
        owner: UserId,
        parent: &str,
        first: &'a str,
    ) -> impl Iterator<Item = &'a UserRecord> {
        let names = self.user_records.names(owner, parent).into_iter();
        let names = names.flat_map(move |names| {
            names.range::<str, _>((Bound::Included(first), Bound::Unbounded))
        });
        names.filter_map(|(_, id)| self.user_records.get(*id))
    }

    /// A user's record by its name.
    #[must_use]
    pub fn user_record(&self, owner: UserId, name: &str) -> Option<&UserRecord> {
        self.user_records.named(owner, name)
    }

    /// A record by its id.
    #[must_use]
    pub fn user_record_by_id(&self, id: Handle) -> Option<&UserRecord> {
        self.user_records.get(id)
    }

    /// Checks that a record has this version, or for 0 that it does not exist.
    ///
    /// # Errors
    /// [`CKR_RECORD_CHANGED`].
    pub fn check_version(
        &self,
        owner: UserId,
        name: &str,
        version: LogIndex,
    ) -> Result<(), Refusal> {
        if self.user_records.named(owner, name).map_or(LogIndex(0), |record| record.version)
            == version
        {
            return Ok(());
        }
        Err(Refusal::new(CKR_RECORD_CHANGED, "a record has changed: read it again"))
    }

    /// The record that has waited longest for the cluster to carry out its schedule.
    #[must_use]
    pub fn due_record(&self, now: ClusterTime) -> Option<&UserRecord> {
        self.user_records.due_by(now.wall_ms).find(|record| record.is_due(now))
    }

    /// Whether a record holds this key.
    #[must_use]
    pub fn is_held(&self, key: &Object) -> bool {
        self.holder_of(key.handle).is_some()
    }

    /// The record that holds a live key.
    #[must_use]
    pub fn holder_of(&self, key: Handle) -> Option<&UserRecord> {
        self.user_records.get(*self.user_records.by_key.get(&key)?)
    }

    /// Checks that no record has disabled this key.
    pub(crate) fn check_enabled(&self, key: Handle, ckr: u64) -> Result<(), Refusal> {
        if !self.user_records.disables(key) {
            return Ok(());
        }
        let message = format!(
            "key {key} belongs to a KMS key that is disabled or pending deletion: enable it with `aws kms enable-key`"
        );
        Err(Refusal::new(ckr, message))
    }
}
