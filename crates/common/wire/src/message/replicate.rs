//! Copying keys and users to a clone: a cluster with the same masking keys. The carrier sees masked bytes only.

use prost::Message;

use super::Role;

/// Asks for the fingerprints of the cluster's masking keys.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct MaskingKeys {}

/// Answer to [`MaskingKeys`].
#[derive(Clone, PartialEq, Message)]
pub struct MaskingKeysReply {
    /// Their fingerprints, the newest last.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub fingerprints: Vec<Vec<u8>>,
    /// The cluster's id, as its HSMs know it. A clone has the original's.
    #[prost(string, tag = "650")]
    pub cluster_id: String,
}

/// Exports a key or a user, masked for another cluster. A key needs its owner or an admin; a user needs an admin.
#[derive(Clone, PartialEq, Message)]
pub struct ExtractMasked {
    /// The key; 0 for a user.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The user's name.
    #[prost(string, tag = "2")]
    pub user: String,
    /// The user's role.
    #[prost(enumeration = "Role", tag = "3")]
    pub role: i32,
    /// The only cluster that may import it.
    #[prost(string, tag = "4")]
    pub cluster_id: String,
    /// That cluster's [`MaskingKeysReply::fingerprints`].
    #[prost(bytes = "vec", repeated, tag = "5")]
    pub fingerprints: Vec<Vec<u8>>,
    /// Whether the older versions of the key go too. Up to version 0.4.0 an HSM ignores this.
    #[prost(bool, tag = "6")]
    pub all_versions: bool,
}

/// Answer to [`ExtractMasked`].
#[derive(Clone, PartialEq, Message)]
pub struct MaskedReply {
    /// For [`InsertMasked`], within ten minutes.
    #[prost(bytes = "vec", tag = "1")]
    pub masked: Vec<u8>,
    /// The numbers of the key's versions that it lacks.
    #[prost(uint32, repeated, tag = "2")]
    pub versions_left_out: Vec<u32>,
    /// Whether the HSM has followed [`ExtractMasked::all_versions`].
    #[prost(bool, tag = "3")]
    pub has_all_versions: bool,
}

/// Imports a key or user from another cluster. A key needs its owner or an admin; a user needs an admin. The answer is
/// [`super::ObjectReply`] for a key. An admin also imports keys that were rescued from a backup this way.
#[derive(Clone, PartialEq, Message)]
pub struct InsertMasked {
    /// As [`MaskedReply::masked`].
    #[prost(bytes = "vec", tag = "1")]
    pub masked: Vec<u8>,
}
