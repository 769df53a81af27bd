//! A crypto user's records: small named values that change by compare-and-set.
//!
//! A front keeps in them what it must remember about keys. The vault reads no value but a KMIP name. It knows what
//! must hold while no front runs: a record's keys and children end with it, its schedule is carried out, and nobody
//! uses its keys while it is disabled.

use crate::clock::ClusterTime;
use crate::{Handle, LogIndex, NewObject, UserId};

/// The refusal of a request whose [`VersionCondition`]s no longer hold.
pub const CKR_RECORD_CHANGED: u64 = cryptoki_sys::CKR_VENDOR_DEFINED | 0x5352_0001;

/// A record whose name begins with this only notes a use, so writing it calls for no backup.
pub const USAGE_PREFIX: &str = "usage/";

/// How the value of a KMIP name's record begins: the gateway's format, and the tag of the message's only field.
const KMIP_NAME_HEADER: [u8; 2] = [1, 0x0a];

/// What a record's keys are for, by the names that the gateways give their records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HolderKind {
    /// A KMS key. Its materials are numbered as versions.
    KmsKey,
    /// A KMIP object.
    KmipObject,
    /// The gateway's own needs.
    Gateway,
}

/// One record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserRecord {
    /// Its key in the store. It comes from the counter of handles, so that `salvage` can identify a damaged record.
    pub id: Handle,
    /// The only user who can read or change it.
    pub owner: UserId,
    /// Unique among the owner's records.
    pub name: String,
    /// The entry that changed it last.
    pub version: LogIndex,
    /// The part that the owner writes.
    pub content: UserRecordContent,
    /// The running time before which the cluster does not delete it, whatever the wall clock says.
    pub ends_running_ms: u64,
    /// Its keys, by rising number.
    pub keys: Vec<HeldKey>,
}

/// The part of a record that a write replaces. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserRecordContent {
    /// The record with which this one ends, or empty. A parent has no parent.
    pub parent: String,
    /// The front's own bytes.
    pub value: Vec<u8>,
    /// When the cluster deletes the record; 0 for never.
    pub ends_ms: u64,
    /// When the cluster adds a key like the record's last one, which must be a secret key.
    pub rotate_at_ms: u64,
    /// The time from one such key to the next. While it is 0, the cluster adds none.
    pub rotate_every_ms: u64,
    /// Nobody can use or share its keys.
    pub disabled: bool,
}

/// A token object that a record holds. It can be destroyed only through the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldKey {
    /// Unique in the record.
    pub number: u32,
    /// The object.
    pub handle: Handle,
    /// When it was added.
    pub added_ms: u64,
    /// When the cluster destroys it; 0 for never.
    pub ends_ms: u64,
    /// The running time before which the cluster does not destroy it.
    pub ends_running_ms: u64,
    /// Whether the record's schedule added it.
    pub scheduled: bool,
}

/// A record's name, and the version that it must have: 0 if it must not exist.
pub type VersionCondition = (String, LogIndex);

/// Changes that happen together or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordTransaction {
    /// All must hold.
    pub conditions: Vec<VersionCondition>,
    /// Records to make or replace, parents before their children.
    pub puts: Vec<RecordWrite>,
    /// Records to delete, with their keys and children.
    pub deletes: Vec<String>,
    /// Only for the audit log: a gateway's caller in that log's form, or empty.
    pub caller: Vec<u8>,
}

/// Makes or replaces one record. The keys that it holds stay, unless they are named here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordWrite {
    /// The record's name.
    pub name: String,
    /// Replaces the old content.
    pub content: UserRecordContent,
    /// The numbers of keys to destroy.
    pub destroy: Vec<u32>,
    /// Keys to make, under numbers that are free after that.
    pub add: Vec<NewKey>,
}

/// A key for a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewKey {
    /// As in [`HeldKey`].
    pub number: u32,
    /// As in [`HeldKey`].
    pub ends_ms: u64,
    /// Neither destroyable nor modifiable.
    pub object: NewObject,
}

impl UserRecord {
    /// What its keys are for.
    #[must_use]
    pub fn holder_kind(&self) -> HolderKind {
        match without_region(&self.name).split_once('/') {
            Some(("key" | "multi-region", _)) => HolderKind::KmsKey,
            Some(("object", _)) => HolderKind::KmipObject,
            _ => HolderKind::Gateway,
        }
    }

    /// Whether the schedule wants a new key at this time.
    #[must_use]
    pub fn rotation_is_due(&self, now_ms: u64) -> bool {
        (1..=now_ms).contains(&self.rotation_ms())
    }

    /// Whether the schedule has something to do at this time.
    pub(crate) fn is_due(&self, now: ClusterTime) -> bool {
        self.rotation_is_due(now.wall_ms)
            || self.deadlines().any(|(wall_ms, running_ms)| now.has_reached(wall_ms, running_ms))
    }

    /// The wall time and the running time of each scheduled destruction.
    pub(crate) fn deadlines(&self) -> impl Iterator<Item = (u64, u64)> {
        let of_keys = self.keys.iter().map(|key| (key.ends_ms, key.ends_running_ms));
        let all = of_keys.chain([(self.content.ends_ms, self.ends_running_ms)]);
        all.filter(|(wall_ms, _)| *wall_ms != 0)
    }

    /// The next wall time at which the cluster has to act on this record.
    pub(crate) fn due_ms(&self) -> Option<u64> {
        let times = self.keys.iter().map(|key| key.ends_ms);
        times.chain([self.content.ends_ms, self.rotation_ms()]).filter(|time| *time != 0).min()
    }

    fn rotation_ms(&self) -> u64 {
        if self.content.rotate_every_ms == 0 { 0 } else { self.content.rotate_at_ms }
    }
}

/// The id of the KMS key or KMIP object whose record has this name.
#[must_use]
pub fn key_id(record_name: &str) -> Option<&str> {
    match without_region(record_name).split_once('/')? {
        ("key" | "multi-region", id) => Some(id),
        ("object", rest) => Some(rest.split_once('/')?.1),
        _ => None,
    }
}

/// An emulator puts its region before the names of keys and aliases.
#[must_use]
pub fn without_region(name: &str) -> &str {
    name.strip_prefix("region/").and_then(|it| it.split_once('/')).map_or(name, |(_, rest)| rest)
}

impl UserRecordContent {
    /// The KMS alias or KMIP name that a record with this name gives its parent. The name is empty if a gateway before 0.6.0
    /// wrote the record.
    #[must_use]
    pub fn key_name<'a>(&'a self, record_name: &'a str) -> Option<&'a str> {
        let name = without_region(record_name);
        if !name.starts_with("name/") {
            return name.starts_with("alias/").then_some(name);
        }
        let text = self.value.strip_prefix(&KMIP_NAME_HEADER).and_then(|mut rest| {
            let length = prost::decode_length_delimiter(&mut rest).ok()?;
            str::from_utf8(rest.get(..length)?).ok()
        });
        Some(text.unwrap_or_default())
    }

    /// About the memory that a record takes, with its places in the indexes.
    pub(crate) fn weight_bytes(&self, name: &str) -> usize {
        256 + 3 * name.len() + 2 * self.parent.len() + self.value.len()
    }
}
