//! A whole key: its versions, with their public halves and certificates.

use prost::Message;

/// Asks what belongs to the key of an object. An HSM before version 0.6.0 does not know this.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct KeyParts {
    /// Any part of the key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
}

/// Answer to [`KeyParts`].
#[derive(Clone, PartialEq, Message)]
pub struct KeyPartsReply {
    /// The live parts that the caller sees, by rising handle. Below cluster level 5, a public key is no part of its private key.
    #[prost(message, repeated, tag = "1")]
    pub parts: Vec<KeyPart>,
    /// Public keys and certificates that may be for this version or for a copy of it, and so belong to neither.
    #[prost(uint64, repeated, tag = "2")]
    pub ambiguous: Vec<u64>,
    /// Whether a right that is taken from this version is taken from all.
    #[prost(bool, tag = "3")]
    pub binds_all_versions: bool,
    /// The number of the key's newest version if that is deleted, and so still binds the others; else 0.
    #[prost(uint32, tag = "9")]
    pub deleted_newest_version: u32,
}

/// A version, a public half or a certificate.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct KeyPart {
    /// The object.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// CKA_CLASS.
    #[prost(uint64, tag = "2")]
    pub class: u64,
    /// From 1; 0 for a certificate whose version is destroyed.
    #[prost(uint32, tag = "3")]
    pub version: u32,
    /// A search by name finds none of its class for the key's newest version.
    #[prost(bool, tag = "4")]
    pub is_outdated: bool,
}

/// Deletes all versions of a key with their public halves and certificates, or nothing. It needs cluster level 5.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct DeleteKey {
    /// The newest version. A public key takes only its own versions along.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
}
