//! A crypto user's records: named values with compare-and-set, which can hold keys. Times are milliseconds since 1970.

use prost::Message;

/// A condition of a request. If it does not hold, the status is `CKR_STRONGROOM_RECORD_CHANGED`.
#[derive(Clone, PartialEq, Message)]
pub struct RecordVersion {
    /// A record of the user who is logged in.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The version that it must have; 0 if it must not exist.
    #[prost(uint64, tag = "2")]
    pub version: u64,
}

/// Reads records in the order of their names.
#[derive(Clone, PartialEq, Message)]
pub struct ReadRecords {
    /// Only names that begin with this.
    #[prost(string, tag = "1")]
    pub prefix: String,
    /// Only names after this one.
    #[prost(string, tag = "2")]
    pub after: String,
    /// If not empty, only the children of this record.
    #[prost(string, tag = "3")]
    pub parent: String,
    /// At most this many; fewer if they are large.
    #[prost(uint32, tag = "4")]
    pub max: u32,
    /// Whether the answer must reflect all that the cluster has committed.
    #[prost(bool, tag = "5")]
    pub fresh: bool,
}

/// Answer to [`ReadRecords`].
#[derive(Clone, PartialEq, Message)]
pub struct RecordsReply {
    /// The records.
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<UserRecord>,
    /// Whether others follow.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// The HSM's clock; 0 from an HSM before version 0.3.0.
    #[prost(uint64, tag = "3")]
    pub time_ms: u64,
    /// The log's level; 0 from an HSM before version 0.3.0.
    #[prost(uint32, tag = "4")]
    pub level: u32,
}

/// One record.
#[derive(Clone, PartialEq, Message)]
pub struct UserRecord {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The log index of its last change.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The part that the user writes.
    #[prost(message, optional, tag = "3")]
    pub content: Option<RecordContent>,
    /// Its keys, by rising number.
    #[prost(message, repeated, tag = "4")]
    pub keys: Vec<HeldKey>,
}

/// The part of a record that a write replaces.
#[derive(Clone, PartialEq, Message)]
pub struct RecordContent {
    /// The record with which this one ends, or empty.
    #[prost(string, tag = "1")]
    pub parent: String,
    /// At most 64 KiB. The HSM does not read them.
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
    /// When the cluster deletes the record; 0 for never.
    #[prost(uint64, tag = "3")]
    pub ends_ms: u64,
    /// When the cluster adds a secret key like the last one.
    #[prost(uint64, tag = "4")]
    pub rotate_at_ms: u64,
    /// The time from one such key to the next. While it is 0, the cluster adds none.
    #[prost(uint64, tag = "5")]
    pub rotate_every_ms: u64,
    /// Nobody can use or share the record's keys. Below level 2 of the log it is not stored.
    #[prost(bool, tag = "6")]
    pub disabled: bool,
}

/// A key that a record holds.
#[derive(Clone, PartialEq, Message)]
pub struct HeldKey {
    /// Unique in the record.
    #[prost(uint32, tag = "1")]
    pub number: u32,
    /// The object.
    #[prost(uint64, tag = "2")]
    pub handle: u64,
    /// When the cluster destroys it; 0 for never.
    #[prost(uint64, tag = "3")]
    pub ends_ms: u64,
    /// When it was added. The cluster sets this.
    #[prost(uint64, tag = "4")]
    pub added_ms: u64,
    /// Whether the record's schedule added it. The cluster sets this.
    #[prost(bool, tag = "5")]
    pub scheduled: bool,
    /// When it is added: an AES key that neither wraps nor unwraps encrypts under a caller's GCM IV, except in FIPS mode.
    #[prost(bool, tag = "6")]
    pub takes_caller_iv: bool,
}

/// Changes records and their keys in one log entry, if the request's conditions hold then.
#[derive(Clone, PartialEq, Message)]
pub struct WriteRecords {
    /// Records to make or replace, parents before their children.
    #[prost(message, repeated, tag = "1")]
    pub puts: Vec<PutRecord>,
    /// Records to delete, with their keys and children.
    #[prost(string, repeated, tag = "2")]
    pub deletes: Vec<String>,
}

/// Makes or replaces one record.
#[derive(Clone, PartialEq, Message)]
pub struct PutRecord {
    /// The record's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Replaces the old content.
    #[prost(message, optional, tag = "2")]
    pub content: Option<RecordContent>,
    /// The numbers of its keys to destroy.
    #[prost(uint32, repeated, tag = "3")]
    pub destroy: Vec<u32>,
    /// Modifiable session keys. The record gets them as token objects that only it can destroy.
    #[prost(message, repeated, tag = "4")]
    pub add: Vec<HeldKey>,
}
