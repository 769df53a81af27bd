//! Which keys exist, and when each was last used.

use std::collections::BTreeMap;

use prost::Message;

/// On whose behalf a gateway sends a request. The HSM can't check it, and logs it as the gateway's claim.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Caller {
    /// A KMS user's or session's ARN, or a KMIP client's name.
    #[prost(string, tag = "1")]
    pub principal: String,
    /// The id of the access key that signed the request.
    #[prost(string, tag = "2")]
    pub access_key: String,
    /// The subject of the token behind a role's session.
    #[prost(string, tag = "3")]
    pub subject: String,
    /// The operation in the gateway's protocol, such as `GenerateDataKey`.
    #[prost(string, tag = "4")]
    pub operation: String,
    /// The id of the gateway's event.
    #[prost(string, tag = "5")]
    pub request_id: String,
    /// The caller gets no result, so this is not the key's last use.
    #[prost(bool, tag = "6")]
    pub is_dry_run: bool,
}

/// Lists the token keys of all users that match every filter. It needs an admin or an auditor, or the crypto user
/// that `user` names.
#[derive(Clone, PartialEq, Message)]
pub struct ListKeys {
    /// Only those with a higher handle, or for deleted keys a higher id.
    #[prost(uint64, tag = "1")]
    pub after: u64,
    /// The most keys in the reply; 0 leaves that to the HSM.
    #[prost(uint32, tag = "2")]
    pub max: u32,
    /// The deleted keys that are still kept, instead of the live ones.
    #[prost(bool, tag = "3")]
    pub deleted: bool,
    /// A part of the label or of one of its key's names, in any case.
    #[prost(string, tag = "4")]
    pub text: String,
    /// The owner, or a user who shares the key.
    #[prost(string, tag = "5")]
    pub user: String,
    /// `NAME` or `NAME=VALUE`.
    #[prost(string, tag = "6")]
    pub tag: String,
    /// Only keys that a quantum computer would break.
    #[prost(bool, tag = "7")]
    pub quantum_unsafe: bool,
    /// Only keys that expire within this time, or have expired; 0 for all.
    #[prost(uint64, tag = "8")]
    pub expiring_ms: u64,
    /// Leaves out whole keys that were made within this time, or have a committed use in it. [`LastUses`] has later uses.
    #[prost(uint64, tag = "9")]
    pub unused_ms: u64,
    /// Only this key; 0 for all.
    #[prost(uint64, tag = "10")]
    pub handle: u64,
    /// Only the live parts of the key that this object belongs to; 0 for all.
    #[prost(uint64, tag = "11")]
    pub parts_of: u64,
    /// One row for each live key, that of its newest version, if any of its parts matches.
    #[prost(bool, tag = "12")]
    pub whole_keys: bool,
    /// Leaves out the keys that gateways keep for themselves.
    #[prost(bool, tag = "13")]
    pub without_gateway_keys: bool,
}

/// Answer to [`ListKeys`].
#[derive(Clone, PartialEq, Message)]
pub struct KeysReply {
    /// There may be none although more follow.
    #[prost(message, repeated, tag = "1")]
    pub keys: Vec<ListedKey>,
    /// The next request's `after`; 0 at the end.
    #[prost(uint64, tag = "2")]
    pub next: u64,
}

/// A key, without any part of its value. Times are milliseconds since 1970, and 0 if there is none.
#[derive(Clone, PartialEq, Message)]
pub struct ListedKey {
    /// The message `key` of an inventory, as `docs/spec/audit.md` has it.
    #[prost(bytes = "vec", tag = "1")]
    pub entry: Vec<u8>,
    /// Unknown for a key from below cluster level 4.
    #[prost(uint64, tag = "2")]
    pub created_ms: u64,
    /// Its security strength against a classical computer.
    #[prost(uint32, tag = "3")]
    pub strength_bits: u32,
    /// NIST's post-quantum security category; 0 if it meets none.
    #[prost(uint32, tag = "4")]
    pub quantum_category: u32,
    /// Its tags in the HSM.
    #[prost(btree_map = "string, string", tag = "5")]
    pub tags: BTreeMap<String, String>,
    /// The first aliases of its KMS key.
    #[prost(string, repeated, tag = "6")]
    pub aliases: Vec<String>,
    /// Its gateway has disabled it.
    #[prost(bool, tag = "7")]
    pub is_disabled: bool,
    /// When it was deleted.
    #[prost(uint64, tag = "8")]
    pub deleted_ms: u64,
    /// When the deleted key is destroyed.
    #[prost(uint64, tag = "9")]
    pub kept_until_ms: u64,
    /// Its length, or that of its modulus or field.
    #[prost(uint32, tag = "10")]
    pub size_bits: u32,
    /// When the oldest remaining version of its key was made.
    #[prost(uint64, tag = "11")]
    pub key_created_ms: u64,
    /// Its key may have other parts.
    #[prost(bool, tag = "12")]
    pub has_other_parts: bool,
    /// A public key that several private keys match, and that therefore belongs to none.
    #[prost(bool, tag = "13")]
    pub is_ambiguous: bool,
    /// It stands for its whole key, as with [`ListKeys::whole_keys`].
    #[prost(bool, tag = "14")]
    pub is_main_part: bool,
    /// [`ListKeys::text`] is exactly one of its key's names.
    #[prost(bool, tag = "15")]
    pub is_exact_match: bool,
}

/// Reads the gateway's records that decide who may use a KMS key or KMIP object, for an admin or an auditor.
#[derive(Clone, PartialEq, Message)]
pub struct ReadAccessRecords {
    /// A part of the key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// Only records whose names sort after this one.
    #[prost(string, tag = "2")]
    pub after: String,
}

/// Answer to [`ReadAccessRecords`].
#[derive(Clone, PartialEq, Message)]
pub struct AccessRecordsReply {
    /// Each is the message `access_record` of an inventory, as `docs/spec/audit.md` has it. There are none after the last.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub records: Vec<Vec<u8>>,
}

/// Asks one HSM when keys were last used. Only it knows its own uses of the last hour, so ask every member. A crypto
/// user learns of the keys that it owns or shares.
#[derive(Clone, PartialEq, Message)]
pub struct LastUses {
    /// The HSM may answer only for the first ones.
    #[prost(uint64, repeated, tag = "1")]
    pub handles: Vec<u64>,
    /// A use of any part of a handle's key counts. An HSM before version 0.6.0 ignores this.
    #[prost(bool, tag = "2")]
    pub whole_keys: bool,
}

/// Answer to [`LastUses`].
#[derive(Clone, PartialEq, Message)]
pub struct LastUsesReply {
    /// The HSM that answers.
    #[prost(string, tag = "1")]
    pub hsm_id: String,
    /// Its clock, in milliseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub now_ms: u64,
    /// One for each of the first handles.
    #[prost(message, repeated, tag = "3")]
    pub uses: Vec<LastUseInfo>,
    /// The latest periods whose uses may be unknown.
    #[prost(message, repeated, tag = "4")]
    pub gaps: Vec<UseGap>,
    /// The members that may have uses of their own, each with the time up to which it has committed them.
    #[prost(btree_map = "string, uint64", tag = "5")]
    pub members: BTreeMap<String, u64>,
    /// False below cluster level 4, and for an HSM without an audit log.
    #[prost(bool, tag = "6")]
    pub is_tracked: bool,
}

/// A key's last successful use, as far as it is known.
#[derive(Clone, PartialEq, Message)]
pub struct LastUseInfo {
    /// Milliseconds since 1970; 0 for none.
    #[prost(uint64, tag = "1")]
    pub time_ms: u64,
    /// The user's name, or its number if it is gone.
    #[prost(string, tag = "2")]
    pub user: String,
    /// As in the audit log: `sign`.
    #[prost(string, tag = "3")]
    pub function: String,
    /// If that user is a gateway.
    #[prost(message, optional, tag = "4")]
    pub caller: Option<Caller>,
    /// The key was wrapped, replicated or copied at some time.
    #[prost(bool, tag = "5")]
    pub is_exported: bool,
    /// Uses of this key before this time are unknown.
    #[prost(uint64, tag = "6")]
    pub tracked_since_ms: u64,
}

impl LastUseInfo {
    /// Keeps the later use, and all else that either knows.
    pub fn merge(&mut self, other: Self) {
        let is_exported = self.is_exported || other.is_exported;
        let tracked_since_ms = self.tracked_since_ms.max(other.tracked_since_ms);
        if other.time_ms > self.time_ms {
            *self = other;
        }
        (self.is_exported, self.tracked_since_ms) = (is_exported, tracked_since_ms);
    }
}

/// A period in which any key may have had a use that is not known.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct UseGap {
    /// Milliseconds since 1970, or [`UseGap::OPEN`].
    #[prost(uint64, tag = "1")]
    pub to_ms: u64,
    /// Milliseconds since 1970; 0 if it is not known.
    #[prost(uint64, tag = "2")]
    pub from_ms: u64,
    /// For people.
    #[prost(string, tag = "3")]
    pub cause: String,
}

impl UseGap {
    /// The end of a gap that still lasts.
    pub const OPEN: u64 = u64::MAX;
}
