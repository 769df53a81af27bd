//! Objects and records outside the live tables, with all that belongs to them.

use crate::rules::{KeyVersion, Rules, UseLedger};
use crate::user_records::UserRecord;
use crate::{Handle, KeyPermissions, Object, State, UserId};

/// An object with its rows of the other tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompleteObject {
    /// The object.
    pub object: Object,
    /// Its shares and quorum values.
    pub access: KeyPermissions,
    /// Its policy, tags and version.
    pub rules: Rules,
    /// Its use count, if its policy has a limit.
    pub ledger: Option<UseLedger>,
}

/// Objects and records that leave or enter the state together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectSet {
    /// The objects, also those that the records hold.
    pub objects: Vec<CompleteObject>,
    /// Parents come before their children.
    pub records: Vec<UserRecord>,
}

impl CompleteObject {
    /// The handle of its key's first version.
    #[must_use]
    pub fn first_version(&self) -> Handle {
        self.rules.version.map_or(self.object.handle, |version| version.first)
    }

    /// Hides it from searches by name. Without a number of its own, it gets this one.
    pub(crate) fn mark_replaced(&mut self, number: u32) {
        let unnumbered = KeyVersion { first: self.object.handle, number, replaced: true };
        self.rules.version =
            Some(KeyVersion { replaced: true, ..self.rules.version.unwrap_or(unnumbered) });
    }

    /// Gives it another owner.
    pub(crate) fn give_to(&mut self, owner: UserId) {
        (self.object.owner, self.object.version) = (owner, self.object.version.saturating_add(1));
        self.access.remove_user(owner);
    }

    /// Whether it has a quorum or a policy.
    pub(crate) fn is_guarded(&self) -> bool {
        self.access.highest_quorum() > 1 || self.rules.has_policy()
    }

    /// Its version number, from 1.
    #[must_use]
    pub fn version_number(&self) -> u32 {
        self.rules.version.map_or(1, |version| version.number)
    }
}

impl ObjectSet {
    /// The handles of its objects, and the ids of its records.
    pub fn handles(&self) -> impl Iterator<Item = Handle> {
        self.object_handles().chain(self.records.iter().map(|record| record.id))
    }

    pub(crate) fn object_handles(&self) -> impl Iterator<Item = Handle> {
        self.objects.iter().map(|it| it.object.handle)
    }

    /// Its first object's label, or else its first record's name.
    #[must_use]
    pub fn label(&self) -> &[u8] {
        let of_record = || self.records.first().map_or(&[][..], |record| record.name.as_bytes());
        self.objects.first().map_or_else(of_record, |it| &it.object.meta.label)
    }

    /// Adds another set's objects and records.
    pub fn append(&mut self, mut other: Self) {
        self.objects.append(&mut other.objects);
        self.records.append(&mut other.records);
    }
}

impl State {
    /// A copy of one live object.
    pub(crate) fn object_set(&self, object: &Object) -> ObjectSet {
        ObjectSet { objects: vec![self.complete(object)], records: Vec::new() }
    }

    /// A copy of a record, with its keys and those of its children that hold none.
    pub(crate) fn record_set(&self, record: &UserRecord) -> ObjectSet {
        let children = self.user_records(record.owner, &record.name, "");
        let children = children.filter(|child| child.keys.is_empty());
        let objects = record.keys.iter().filter_map(|key| self.object(key.handle));
        ObjectSet {
            objects: objects.map(|object| self.complete(object)).collect(),
            records: [record].into_iter().chain(children).cloned().collect(),
        }
    }

    /// A copy of a live or deleted object.
    pub(crate) fn stored_complete(&self, handle: Handle) -> Option<CompleteObject> {
        let live = self.object(handle).map(|object| self.with_rows(object.clone()));
        live.or_else(|| self.deleted.object(handle).cloned())
    }

    fn complete(&self, object: &Object) -> CompleteObject {
        let mut object = object.clone();
        self.mark_guarded_ancestors(&mut object.meta);
        self.with_rows(object)
    }

    fn with_rows(&self, object: Object) -> CompleteObject {
        let handle = object.handle;
        CompleteObject {
            object,
            access: self.access(handle).cloned().unwrap_or_default(),
            rules: self.rules(handle).cloned().unwrap_or_default(),
            ledger: self.ledger(handle).cloned(),
        }
    }
}
