//! A key's rules beyond its attributes: policy, tags, versions.

use std::collections::BTreeMap;

use prost::Message;

/// Changes a key's rules. Absent fields keep their values. Only the key's owner may.
#[derive(Clone, PartialEq, Message)]
pub struct SetKeyRules {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The allowed mechanisms (CKM_…). Empty means all.
    #[prost(message, optional, tag = "2")]
    pub mechanisms: Option<MechanismList>,
    /// No use before this time, in milliseconds since 1970; 0 for no such limit.
    #[prost(uint64, optional, tag = "3")]
    pub not_before_ms: Option<u64>,
    /// No use from this time on; 0 for no such limit.
    #[prost(uint64, optional, tag = "4")]
    pub not_after_ms: Option<u64>,
    /// From this time on it only decrypts, verifies and unwraps; 0 for never.
    #[prost(uint64, optional, tag = "5")]
    pub expires_ms: Option<u64>,
    /// The networks that clients may be in. Empty means all.
    #[prost(message, optional, tag = "6")]
    pub networks: Option<NetworkList>,
    /// The limit on total uses from now on; 0 for no limit.
    #[prost(uint64, optional, tag = "7")]
    pub uses_max: Option<u64>,
    /// Uses in each period.
    #[prost(message, optional, tag = "8")]
    pub rate: Option<UseRate>,
    /// The interval of automatic rotation; 0 turns it off.
    #[prost(uint64, optional, tag = "9")]
    pub rotate_every_s: Option<u64>,
    /// Tags to set.
    #[prost(btree_map = "string, string", tag = "10")]
    pub tags: BTreeMap<String, String>,
    /// Names of tags to remove.
    #[prost(string, repeated, tag = "11")]
    pub untag: Vec<String>,
}

/// Mechanisms, by CKM_ number.
#[derive(Clone, PartialEq, Message)]
pub struct MechanismList {
    /// The numbers.
    #[prost(uint64, repeated, tag = "1")]
    pub kinds: Vec<u64>,
}

/// Networks, as `10.0.0.0/8`.
#[derive(Clone, PartialEq, Message)]
pub struct NetworkList {
    /// CIDR notation. A bare address means that one host.
    #[prost(string, repeated, tag = "1")]
    pub networks: Vec<String>,
}

/// A limit on uses per period; 0 uses means no limit.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct UseRate {
    /// The number of uses.
    #[prost(uint64, tag = "1")]
    pub uses: u64,
    /// The period, which begins with its first use.
    #[prost(uint64, tag = "2")]
    pub seconds: u64,
}

/// A key's rules in [`super::KeyInfoReply`]. Zero or empty means not set.
#[derive(Clone, PartialEq, Message)]
pub struct KeyRules {
    /// CKM_…
    #[prost(uint64, repeated, tag = "1")]
    pub mechanisms: Vec<u64>,
    /// As [`SetKeyRules::not_before_ms`].
    #[prost(uint64, tag = "2")]
    pub not_before_ms: u64,
    /// As [`SetKeyRules::not_after_ms`].
    #[prost(uint64, tag = "3")]
    pub not_after_ms: u64,
    /// As [`SetKeyRules::expires_ms`].
    #[prost(uint64, tag = "4")]
    pub expires_ms: u64,
    /// As [`NetworkList`].
    #[prost(string, repeated, tag = "5")]
    pub networks: Vec<String>,
    /// As [`SetKeyRules::uses_max`].
    #[prost(uint64, tag = "6")]
    pub uses_max: u64,
    /// The uses that HSMs have reserved, in blocks.
    #[prost(uint64, tag = "7")]
    pub uses_taken: u64,
    /// As [`SetKeyRules::rate`].
    #[prost(message, optional, tag = "8")]
    pub rate: Option<UseRate>,
    /// The tags, by name.
    #[prost(btree_map = "string, string", tag = "9")]
    pub tags: BTreeMap<String, String>,
    /// The key's version; 0 if there has only been one.
    #[prost(uint32, tag = "10")]
    pub version: u32,
    /// A newer version replaces it in searches by name.
    #[prost(bool, tag = "11")]
    pub replaced: bool,
    /// As [`SetKeyRules::rotate_every_s`].
    #[prost(uint64, tag = "12")]
    pub rotate_every_s: u64,
    /// When the next version is due, in milliseconds since 1970.
    #[prost(uint64, tag = "13")]
    pub rotate_at_ms: u64,
    /// The former owner, who may know its value, if it was transferred.
    #[prost(string, tag = "14")]
    pub transferred_from: String,
    /// When that was, in milliseconds since 1970.
    #[prost(uint64, tag = "15")]
    pub transferred_ms: u64,
}

/// Makes the next version of a secret key, or of a pair by its private half. Only the key's owner may. The answer is
/// [`super::ObjectReply`] or [`super::PairReply`].
#[derive(Clone, Copy, PartialEq, Message)]
pub struct RotateKey {
    /// The newest version.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
}
