//! Messages of port 2224 about backups. Their content is sealed, so the carrier can't read it.
//!
//! A backup leaves and comes in parts, in order, on one connection. How the parts read together is in
//! `docs/spec/backup.md`.

use prost::Message;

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
