//! Messages of port 2224 about backups. Their content is sealed, so the carrier can't read it.
//!
//! A backup leaves and comes in parts, in order, on one connection. How the parts read together is in
//! `docs/spec/backup.md`.

use prost::{Enumeration, Message};

use crate::message::UserRecord;

/// To a member: begin a backup, and give its first part.
#[derive(Clone, PartialEq, Message)]
pub struct MakeBackup {
    /// The region's HSMs may open it too, beside the cluster's security domain.
    #[prost(bool, tag = "1")]
    pub fleet: bool,
    /// To a server's HSM: the public backup key of the recovery kit, which may open it too. The cluster's certificate
    /// must name this key.
    #[prost(bytes = "vec", tag = "2")]
    pub kit_key: Vec<u8>,
}

/// The next part of the backup that was begun on this connection.
#[derive(Clone, PartialEq, Message)]
pub struct NextBackupPart {}

/// A part of a backup.
#[derive(Clone, PartialEq, Message)]
pub struct BackupPart {
    /// Sealed.
    #[prost(bytes = "vec", tag = "1")]
    pub bytes: Vec<u8>,
    /// Whether this is the last part.
    #[prost(bool, tag = "2")]
    pub last: bool,
}

/// A part of a backup on its way in. With the last one the HSM checks it all, and then restores or compares it.
#[derive(Clone, PartialEq, Message)]
pub struct GiveBackupPart {
    /// The part, unchanged.
    #[prost(message, optional, tag = "1")]
    pub part: Option<BackupPart>,
    /// Whether a waiting HSM restores the backup. Otherwise it only checks it, and a member compares it with its state.
    #[prost(bool, tag = "2")]
    pub restore: bool,
    /// With the last part: this one file's key, sealed to the HSM. Empty if the HSM has a key that opens the backup.
    #[prost(bytes = "vec", tag = "3")]
    pub sealed_key: Vec<u8>,
    /// With the last part of a restore on a server: the cluster gets new secrets, and a new key for the owner to sign.
    #[prost(message, optional, tag = "4")]
    pub successor: Option<SuccessorOptions>,
    /// To a server's HSM: looks for keys instead of comparing. Up to version 0.4.0 an HSM ignores this.
    #[prost(message, optional, tag = "5")]
    pub search: Option<KeySearch>,
}

/// How a restored cluster differs from the one whose machines are lost.
#[derive(Clone, PartialEq, Message)]
pub struct SuccessorOptions {
    /// A new owner's customerCA, DER; empty if the owner stays.
    #[prost(bytes = "vec", tag = "1")]
    pub trust_anchor: Vec<u8>,
    /// Whether to empty the security group, which may shut the new network out.
    #[prost(bool, tag = "2")]
    pub clear_security_group: bool,
    /// Makes it a copy, which needs `trust_anchor` too. Version 0.3.0 ignores this.
    #[prost(message, optional, tag = "3")]
    pub copy: Option<CopyOptions>,
}

/// The identity of a cluster that is restored to run beside its original.
#[derive(Clone, PartialEq, Message)]
pub struct CopyOptions {
    /// Its own `cluster-…`.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// The crypto users that lose the original's credentials.
    #[prost(message, repeated, tag = "2")]
    pub gateway_users: Vec<CopiedGatewayUser>,
    /// The header and first part of a backup of the original. The copy takes that one's masking key, so that it can
    /// replicate keys there. Empty for a masking key of its own.
    #[prost(bytes = "vec", tag = "3")]
    pub masking_backup: Vec<u8>,
    /// That backup's key, sealed to the HSM.
    #[prost(bytes = "vec", tag = "4")]
    pub masking_backup_key: Vec<u8>,
}

/// A gateway's crypto user in a copy.
#[derive(Clone, PartialEq, Message)]
pub struct CopiedGatewayUser {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its new password, sealed to the HSM.
    #[prost(bytes = "vec", tag = "2")]
    pub sealed_password: Vec<u8>,
    /// Its records whose names begin with one of these are left out.
    #[prost(string, repeated, tag = "3")]
    pub record_prefixes: Vec<String>,
}

/// A point in a cluster's history. Those of one lineage are ordered, without a clock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct BackupPosition {
    /// Each restore onto servers begins a lineage with a random id. A cluster's first is 0.
    #[prost(uint64, tag = "1")]
    pub lineage: u64,
    /// Rises with each recovery, after which the index may be lower.
    #[prost(uint64, tag = "2")]
    pub fence: u64,
    /// The last entry.
    #[prost(uint64, tag = "3")]
    pub index: u64,
}

/// Where a lineage comes from.
#[derive(Clone, PartialEq, Message)]
pub struct LineageHistory {
    /// Each restore and recovery that has led to it, oldest first.
    #[prost(message, repeated, tag = "1")]
    pub origins: Vec<LineageOrigin>,
    /// When it began, in milliseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub restored_ms: u64,
    /// The servers of that backup: each one's name and address, as `HOST:PORT`.
    #[prost(string, repeated, tag = "3")]
    pub former_servers: Vec<String>,
}

/// A backup that was restored, or the point from which a recovery went on.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct LineageOrigin {
    /// Its position.
    #[prost(message, optional, tag = "1")]
    pub position: Option<BackupPosition>,
    /// When it was made, in milliseconds since 1970. Backups of version 0.3.0 can be compared only by that.
    /// 0 for a recovery.
    #[prost(uint64, tag = "2")]
    pub made_ms: u64,
}

/// What a server knows of the backups at its destination. Times are seconds since 1970.
#[derive(Clone, PartialEq, Message)]
pub struct BackupReport {
    /// The directory or bucket.
    #[prost(string, tag = "1")]
    pub destination: String,
    /// When the newest backup was made.
    #[prost(uint64, optional, tag = "2")]
    pub newest_time: Option<u64>,
    /// The age of the oldest change that no backup there has, if there is such a change.
    #[prost(uint64, optional, tag = "3")]
    pub exposure_seconds: Option<u64>,
    /// When a drill last passed.
    #[prost(uint64, optional, tag = "4")]
    pub drill_time: Option<u64>,
    /// For each other cluster with this id that has diverged from this one: its newest backup there.
    #[prost(message, repeated, tag = "5")]
    pub diverged: Vec<DivergedBackup>,
    /// The cluster's last few backups there, newest first.
    #[prost(message, repeated, tag = "6")]
    pub recent: Vec<RecentBackup>,
}

/// One file at a server's destination.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct RecentBackup {
    /// When it was made, in seconds since 1970.
    #[prost(uint64, tag = "1")]
    pub time: u64,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its size.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// `scheduled`, `manual` or `change`.
    #[prost(string, tag = "4")]
    pub kind: String,
}

/// A backup that may have changes that this cluster lacks. Its header is not authenticated.
#[derive(Clone, PartialEq, Message)]
pub struct DivergedBackup {
    /// The file's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its cluster's servers, as `HOST:PORT`.
    #[prost(string, repeated, tag = "2")]
    pub servers: Vec<String>,
    /// Its cluster's certificate, DER.
    #[prost(bytes = "vec", tag = "3")]
    pub cluster_certificate: Vec<u8>,
}

/// A backup's summary.
#[derive(Clone, PartialEq, Message)]
pub struct BackupContents {
    /// Its cluster, as its owner has certified it: `cluster-…`.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// When it was made, in milliseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub made_ms: u64,
    /// Users.
    #[prost(uint64, tag = "3")]
    pub users: u64,
    /// Token objects; each of them opens.
    #[prost(uint64, tag = "4")]
    pub objects: u64,
    /// SHA-256 over users, objects and policies: the same if they are the same.
    #[prost(bytes = "vec", tag = "5")]
    pub digest: Vec<u8>,
    /// The cluster's certificate, PEM.
    #[prost(string, tag = "6")]
    pub cluster_certificate: String,
    /// The owner's customerCA, PEM.
    #[prost(string, tag = "7")]
    pub trust_anchor: String,
    /// From a member: the changes that a restore would make, line by line.
    #[prost(string, repeated, tag = "8")]
    pub differences: Vec<String>,
    /// Records, such as KMS keys, whose deletion is scheduled. A restore starts their waiting period again.
    #[prost(uint64, tag = "9")]
    pub scheduled_deletions: u64,
    /// Each user's name and role, as in `alice (crypto user)`.
    #[prost(string, repeated, tag = "10")]
    pub user_names: Vec<String>,
    /// The networks of its security group.
    #[prost(string, repeated, tag = "11")]
    pub security_group: Vec<String>,
    /// The number of changes, of which `differences` may list only some. Version 0.3.0 leaves it out.
    #[prost(uint64, optional, tag = "12")]
    pub difference_count: Option<u64>,
    /// Answer to [`GiveBackupPart::search`].
    #[prost(message, optional, tag = "13")]
    pub found: Option<FoundKeys>,
}

/// Which keys of a backup to look for.
#[derive(Clone, PartialEq, Message)]
pub struct KeySearch {
    /// Labels; ids, ARNs and aliases of KMS keys; ids and names of KMIP objects.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub labels: Vec<Vec<u8>>,
    /// Handles, as the backup has them.
    #[prost(uint64, repeated, tag = "2")]
    pub handles: Vec<u64>,
    /// Asks for [`FoundKeys::parcel`] and [`FoundKey::records`] too. Only the owner may.
    #[prost(bool, tag = "3")]
    pub is_rescue: bool,
    /// The parcel has the settings of live keys, in place of the missing keys. Those would get the present settings.
    #[prost(bool, tag = "4")]
    pub restores_settings: bool,
    /// Where the reply begins. With it, a reply that would be too long ends early; without it, that is refused.
    #[prost(message, optional, tag = "5")]
    pub from: Option<SearchPosition>,
}

/// A position in the result of a [`KeySearch`].
#[derive(Clone, PartialEq, Message)]
pub struct SearchPosition {
    /// How many keys come before it.
    #[prost(uint32, tag = "1")]
    pub keys: u32,
    /// Within the next key: the name of the last record before it. Empty at that key's beginning.
    #[prost(string, tag = "2")]
    pub record: String,
}

/// The keys of a backup that were looked for.
#[derive(Clone, PartialEq, Message)]
pub struct FoundKeys {
    /// One for each version, KMS key and KMIP object.
    #[prost(message, repeated, tag = "1")]
    pub keys: Vec<FoundKey>,
    /// The missing ones, sealed for [`crate::message::InsertMasked`] by an admin within a day; empty if there are none.
    #[prost(bytes = "vec", tag = "2")]
    pub parcel: Vec<u8>,
    /// The labels and handles that have selected nothing.
    #[prost(string, repeated, tag = "3")]
    pub unmatched: Vec<String>,
    /// There is no parcel until the owner sets [`crate::appliance::ApplianceRules::was_on_ordinary_server`], because the
    /// missing keys may have been on one.
    #[prost(bool, tag = "4")]
    pub is_parcel_withheld: bool,
    /// Where the next reply begins, if this one has ended early. Their parcels must be inserted in order.
    #[prost(message, optional, tag = "5")]
    pub next: Option<SearchPosition>,
}

/// A key of a backup.
#[derive(Clone, PartialEq, Message)]
pub struct FoundKey {
    /// Its handle there; 0 for a record without keys.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// Its label, or else its record's name.
    #[prost(bytes = "vec", tag = "2")]
    pub label: Vec<u8>,
    /// CKA_CLASS.
    #[prost(uint64, tag = "3")]
    pub class: u64,
    /// Its version number; 0 if it was never rotated.
    #[prost(uint32, tag = "4")]
    pub version: u32,
    /// Its owner's name.
    #[prost(string, tag = "5")]
    pub owner: String,
    /// Whether the backup has it as a deleted key.
    #[prost(bool, tag = "6")]
    pub was_deleted: bool,
    /// Whether the cluster has it.
    #[prost(enumeration = "KeyPresence", tag = "7")]
    pub presence: i32,
    /// The handle that it has in the cluster, or would get.
    #[prost(uint64, tag = "8")]
    pub present_handle: u64,
    /// What its return would revive or change, or why it is blocked.
    #[prost(string, repeated, tag = "9")]
    pub notes: Vec<String>,
    /// Its records, the parent first.
    #[prost(message, repeated, tag = "10")]
    pub records: Vec<UserRecord>,
    /// It is live, and a rescue could restore settings that it has had. An HSM before version 0.6.0 leaves this out.
    #[prost(bool, optional, tag = "11")]
    pub has_other_settings: Option<bool>,
}

/// Whether a cluster has a key of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum KeyPresence {
    /// It lacks the key, which can be rescued.
    Missing = 0,
    /// It has the key.
    Live = 1,
    /// It keeps it as a deleted key.
    Deleted = 2,
    /// It lacks the key, and something prevents a rescue.
    Blocked = 3,
}

/// To an HSM that waits for a cluster: the key that shares of a security domain are sealed to for it.
#[derive(Clone, PartialEq, Message)]
pub struct DomainKey {}

/// A share of a security domain, sealed to this HSM by its holder.
#[derive(Clone, PartialEq, Message)]
pub struct GiveShare {
    /// RSA-OAEP with SHA-256 under [`ShareStanding::key`].
    #[prost(bytes = "vec", tag = "1")]
    pub sealed: Vec<u8>,
}

/// How many shares an HSM has.
#[derive(Clone, PartialEq, Message)]
pub struct ShareStanding {
    /// The key to seal shares to: SubjectPublicKeyInfo, PEM. It is this process's alone.
    #[prost(string, tag = "1")]
    pub key: String,
    /// Different shares that were given.
    #[prost(uint32, tag = "2")]
    pub given: u32,
    /// The number needed; 0 before the first one.
    #[prost(uint32, tag = "3")]
    pub needed: u32,
}
