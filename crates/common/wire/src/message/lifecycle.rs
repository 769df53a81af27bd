//! Deleted keys and users, and keys that change their owner. All changes need cluster level 4.

use prost::Message;

use super::{Role, Template, UserRecord, secret_messages};

/// Sets how long keys and users that are deleted from now on are kept. It needs an admin, and the `cluster` quorum.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SetDeletionPolicy {
    /// At most 90 days; 0 keeps none.
    #[prost(uint64, tag = "1")]
    pub keep_seconds: u64,
}

/// Lists the caller's deleted keys, or for an admin all.
#[derive(Clone, PartialEq, Message)]
pub struct ListDeletedKeys {
    /// The attributes that they must have. Those of the sealed content, such as CKA_MODULUS, are refused.
    #[prost(message, optional, tag = "1")]
    pub template: Option<Template>,
    /// The handle that one must have; 0 for any.
    #[prost(uint64, tag = "2")]
    pub handle: u64,
    /// Only those with a higher [`DeletedKeyInfo::id`].
    #[prost(uint64, tag = "3")]
    pub after: u64,
    /// Also keys' certificates, which a client before version 0.6.0 would take for keys of their own.
    #[prost(bool, tag = "4")]
    pub with_certificates: bool,
}

/// Answer to [`ListDeletedKeys`].
#[derive(Clone, PartialEq, Message)]
pub struct DeletedKeysReply {
    /// By rising id.
    #[prost(message, repeated, tag = "1")]
    pub keys: Vec<DeletedKeyInfo>,
    /// Whether more follow.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// A deleted key, or a deleted record with its keys. The attributes are those of its first key.
#[derive(Clone, PartialEq, Message)]
pub struct DeletedKeyInfo {
    /// Names it in [`UndeleteKeys`] and [`PurgeKeys`].
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The handle; `id` for a record without keys.
    #[prost(uint64, tag = "2")]
    pub handle: u64,
    /// Its owner's name.
    #[prost(string, tag = "3")]
    pub owner: String,
    /// When it was deleted, in milliseconds since 1970.
    #[prost(uint64, tag = "4")]
    pub deleted_ms: u64,
    /// When it is destroyed, if the cluster keeps running.
    #[prost(uint64, tag = "5")]
    pub until_ms: u64,
    /// CKA_LABEL; a record's name if it has no keys.
    #[prost(bytes = "vec", tag = "6")]
    pub label: Vec<u8>,
    /// CKA_ID.
    #[prost(bytes = "vec", tag = "7")]
    pub cka_id: Vec<u8>,
    /// CKA_CLASS; CKO_DATA for a record without keys.
    #[prost(uint64, tag = "8")]
    pub class: u64,
    /// CKA_KEY_TYPE.
    #[prost(uint64, optional, tag = "9")]
    pub key_type: Option<u64>,
    /// CKA_CHECK_VALUE.
    #[prost(bytes = "vec", tag = "10")]
    pub check_value: Vec<u8>,
    /// Its version number; 0 if it was never rotated.
    #[prost(uint32, tag = "11")]
    pub version: u32,
    /// The handle of its first version.
    #[prost(uint64, tag = "12")]
    pub first_version: u64,
    /// The record, for its owner.
    #[prost(message, optional, tag = "13")]
    pub record: Option<UserRecord>,
    /// The key that it is a part of. An HSM before version 0.6.0 leaves this and the rest out.
    #[prost(uint64, tag = "14")]
    pub key: u64,
    /// For a public half or a certificate: the live or deleted private key that it is for.
    #[prost(uint64, tag = "15")]
    pub private_key: u64,
    /// A later public half or certificate has the same label and id.
    #[prost(bool, tag = "16")]
    pub is_superseded: bool,
    /// Its key may have parts that the cluster has not linked yet.
    #[prost(bool, tag = "17")]
    pub is_linking: bool,
}

/// Brings deleted keys back, all or none. It needs their owner, or an admin and the `user` quorum.
#[derive(Clone, PartialEq, Message)]
pub struct UndeleteKeys {
    /// Their [`DeletedKeyInfo::id`].
    #[prost(uint64, repeated, tag = "1")]
    pub ids: Vec<u64>,
    /// Whether another key may have the label or CKA_ID of one.
    #[prost(bool, tag = "2")]
    pub allow_duplicates: bool,
}

/// Destroys deleted keys now. It needs an admin, and the `cluster` quorum.
#[derive(Clone, PartialEq, Message)]
pub struct PurgeKeys {
    /// Their [`DeletedKeyInfo::id`].
    #[prost(uint64, repeated, tag = "1")]
    pub ids: Vec<u64>,
}

/// Lists the deleted users. It needs an admin.
#[derive(Clone, PartialEq, Message)]
pub struct ListDeletedUsers {
    /// Only the one of this name that was deleted last, and with its bindings; empty for all.
    #[prost(string, tag = "1")]
    pub user: String,
    /// That user's role.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
}

/// Answer to [`ListDeletedUsers`].
#[derive(Clone, PartialEq, Message)]
pub struct DeletedUsersReply {
    /// The last deleted first.
    #[prost(message, repeated, tag = "1")]
    pub users: Vec<DeletedUserInfo>,
    /// How many earlier ones did not fit.
    #[prost(uint64, tag = "2")]
    pub left_out: u64,
}

/// A deleted user.
#[derive(Clone, PartialEq, Message)]
pub struct DeletedUserInfo {
    /// Its name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// Its role.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    /// When it was deleted, in milliseconds since 1970.
    #[prost(uint64, tag = "3")]
    pub deleted_ms: u64,
    /// It is kept at least until then, and as long as its deleted keys.
    #[prost(uint64, tag = "4")]
    pub until_ms: u64,
    /// The fingerprint of its key for approvals or MFA; empty if it had none.
    #[prost(string, tag = "5")]
    pub signer: String,
    /// Its bindings, in words.
    #[prost(string, repeated, tag = "6")]
    pub bindings: Vec<String>,
    /// Up to 100 of the keys that name it as an approver. For these, the key that it was named with votes again.
    #[prost(uint64, repeated, tag = "7")]
    pub approved_keys: Vec<u64>,
}

/// Brings a deleted user back, with its shares. It needs an admin, and the `user` quorum.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct UndeleteUser {
    /// Its name at the deletion.
    #[prost(string, tag = "1")]
    pub user: String,
    /// Its role.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    /// Its name from now on.
    #[prost(string, tag = "3")]
    pub new_name: String,
    /// Its new password.
    #[prost(bytes = "vec", tag = "4")]
    pub password: Vec<u8>,
}

/// Gives a key another owner, with its versions, public halves and certificates, and its wallet's descendants. It needs the owner, or an
/// admin and the `user` quorum; and each key's `key-management` quorum. The answer is [`super::FoundReply`].
#[derive(Clone, PartialEq, Message)]
pub struct TransferKey {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// A crypto user.
    #[prost(string, tag = "2")]
    pub new_owner: String,
    /// Whether that user may have another key with the label or CKA_ID of one.
    #[prost(bool, tag = "3")]
    pub allow_duplicates: bool,
}

/// Gives all objects of a user another owner, and deletes the user. It needs an admin, the `user` quorum, and each key's
/// `key-management` quorum.
#[derive(Clone, PartialEq, Message)]
pub struct TransferAndDeleteUser {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The user's role.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    /// A crypto user.
    #[prost(string, tag = "3")]
    pub new_owner: String,
    /// Whether that user may have another key with the label or CKA_ID of one.
    #[prost(bool, tag = "4")]
    pub allow_duplicates: bool,
}

secret_messages! {
    UndeleteUser: password;
}
