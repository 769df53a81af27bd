//! Messages about quorum tokens, the keys that approve, MFA, shared keys, and the trust anchors of client certificates.

use prost::{Enumeration, Message};

use super::{KeyRules, NamedApprover, Role, secret_messages};

/// A token's purpose. The numbers are those in the token's own bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum QuorumService {
    /// Not set.
    Unspecified = 0,
    /// Creating or deleting a user, or changing another user's password or MFA.
    User = 3,
    /// Quorum values.
    Quorum = 4,
    /// Uses of one key.
    KeyUsage = 5,
    /// Wrap, unwrap, share, unshare, attributes of one key.
    KeyManagement = 6,
    /// The cluster: trust anchors, enforcement, policies.
    Cluster = 7,
    /// Proof that you hold the private half of the key that you register.
    Registration = 8,
    /// A second factor at login.
    Login = 9,
}

/// The approvals of one token, for one request.
#[derive(Clone, PartialEq, Message)]
pub struct Approval {
    /// The token's approval data, as [`QuorumTokenReply`] gave it.
    #[prost(bytes = "vec", tag = "1")]
    pub approval_data: Vec<u8>,
    /// One signature of each approver.
    #[prost(message, repeated, tag = "2")]
    pub signatures: Vec<ApprovalSignature>,
}

/// One approver's signature.
#[derive(Clone, PartialEq, Message)]
pub struct ApprovalSignature {
    /// The approver's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// RSASSA-PKCS1-v1_5 with SHA-256 over the approval data.
    #[prost(bytes = "vec", tag = "2")]
    pub signature: Vec<u8>,
}

/// The users who share a new key, and its quorum values.
#[derive(Clone, PartialEq, Message)]
pub struct KeyAccess {
    /// Crypto users.
    #[prost(string, repeated, tag = "1")]
    pub shared_users: Vec<String>,
    /// Approvals for wrap, unwrap, share, unshare and attributes; below 2: none.
    #[prost(uint32, tag = "2")]
    pub manage_quorum: u32,
    /// Approvals for a use; below 2: none.
    #[prost(uint32, tag = "3")]
    pub use_quorum: u32,
    /// If there are any, only they approve. It needs cluster level 4: up to version 0.4.0 an HSM ignores this.
    #[prost(message, repeated, tag = "4")]
    pub approvers: Vec<NamedApprover>,
}

/// Shares a key with a crypto user, or unshares it. Only the key's owner may.
#[derive(Clone, PartialEq, Message)]
pub struct ShareKey {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The user's name.
    #[prost(string, tag = "2")]
    pub user: String,
    /// The user's role.
    #[prost(enumeration = "Role", tag = "3")]
    pub role: i32,
    /// True to share, false to unshare.
    #[prost(bool, tag = "4")]
    pub share: bool,
    /// Shares all versions, if `handle` is the newest. It needs cluster level 5, from which on unsharing the newest always binds all.
    #[prost(bool, tag = "5")]
    pub all_versions: bool,
}

/// Asks for a key's owner and the users it is shared with.
#[derive(Clone, PartialEq, Message)]
pub struct KeyInfo {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
}

/// Answer to [`KeyInfo`].
#[derive(Clone, PartialEq, Message)]
pub struct KeyInfoReply {
    /// The owner's name.
    #[prost(string, tag = "1")]
    pub owner: String,
    /// The users it is shared with, and the quorum values.
    #[prost(message, optional, tag = "2")]
    pub access: Option<KeyAccess>,
    /// Its policy, tags and version, if any.
    #[prost(message, optional, tag = "110")]
    pub rules: Option<KeyRules>,
}

/// A new token, bound to this login. One for each admin service and user.
#[derive(Clone, PartialEq, Message)]
pub struct GenerateQuorumToken {
    /// The token's service.
    #[prost(enumeration = "QuorumService", tag = "1")]
    pub service: i32,
    /// The key, for a key service.
    #[prost(uint64, tag = "2")]
    pub handle: u64,
}

/// Answer to [`GenerateQuorumToken`] and [`MfaChallenge`].
#[derive(Clone, PartialEq, Message)]
pub struct QuorumTokenReply {
    /// The signed bytes; the token that people see is its SHA-256.
    #[prost(bytes = "vec", tag = "1")]
    pub approval_data: Vec<u8>,
}

/// All tokens. Needs no login.
#[derive(Clone, PartialEq, Message)]
pub struct ListQuorumTokens {}

/// Answer to [`ListQuorumTokens`].
#[derive(Clone, PartialEq, Message)]
pub struct QuorumTokensReply {
    /// Sorted by number.
    #[prost(message, repeated, tag = "1")]
    pub tokens: Vec<QuorumTokenInfo>,
}

/// One token.
#[derive(Clone, PartialEq, Message)]
pub struct QuorumTokenInfo {
    /// The user who asked for it.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The token's service.
    #[prost(enumeration = "QuorumService", tag = "2")]
    pub service: i32,
    /// The key, for a key service.
    #[prost(uint64, tag = "3")]
    pub handle: u64,
    /// How many must approve.
    #[prost(uint32, tag = "4")]
    pub approvals_required: u32,
    /// Its remaining lifetime.
    #[prost(uint32, tag = "5")]
    pub seconds_left: u32,
    /// Its number.
    #[prost(uint32, tag = "6")]
    pub id: u32,
}

/// Deletes your own tokens. An admin can delete everyone's.
#[derive(Clone, PartialEq, Message)]
pub struct DeleteQuorumTokens {
    /// Whether to delete all users' tokens.
    #[prost(bool, tag = "1")]
    pub all: bool,
}

/// Asks for the admins' quorum values. Needs no login.
#[derive(Clone, PartialEq, Message)]
pub struct QuorumValues {}

/// Answer to [`QuorumValues`]. 1 is off.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct QuorumValuesReply {
    /// Service `user`.
    #[prost(uint32, tag = "1")]
    pub user: u32,
    /// Service `quorum`.
    #[prost(uint32, tag = "2")]
    pub quorum: u32,
    /// Service `cluster`.
    #[prost(uint32, tag = "3")]
    pub cluster: u32,
    /// The tokens' lifetimes.
    #[prost(message, optional, tag = "650")]
    pub timeouts: Option<SetTokenTimeouts>,
    /// Whether tokens are turned off, so that every quorum needs a request.
    #[prost(bool, tag = "651")]
    pub enforces_requests: bool,
    /// The cluster's level. An HSM before version 0.6.0 leaves it out.
    #[prost(uint32, tag = "15")]
    pub level: u32,
}

/// The lifetimes of quorum tokens, in seconds. An admin sets them; 0 keeps a value.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SetTokenTimeouts {
    /// The time from a token's creation to its approval.
    #[prost(uint32, tag = "1")]
    pub generated: u32,
    /// The time from approval to use. Approvals come with the operation, so none passes.
    #[prost(uint32, tag = "2")]
    pub approved: u32,
}

/// Sets one of [`QuorumValuesReply`]. Needs an admin.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SetQuorumValue {
    /// One of `user`, `quorum`, `cluster`.
    #[prost(enumeration = "QuorumService", tag = "1")]
    pub service: i32,
    /// 1 to 8.
    #[prost(uint32, tag = "2")]
    pub value: u32,
}

/// A public key with the proof that the sender holds its private half.
#[derive(Clone, PartialEq, Message)]
pub struct SignerKey {
    /// RSA-2048, SubjectPublicKeyInfo, DER. For requests alone also P-256, P-384 or Ed25519.
    #[prost(bytes = "vec", tag = "1")]
    pub public_key: Vec<u8>,
    /// The bytes of your own token of service `registration`.
    #[prost(bytes = "vec", tag = "2")]
    pub approval_data: Vec<u8>,
    /// The key's signature over the approval data.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
    /// Your present key's signature for this one (`docs/spec/requests.md`). Under enforced requests it replaces the `user` quorum.
    #[prost(bytes = "vec", tag = "4")]
    pub endorsement: Vec<u8>,
}

/// Unlocks an admin whom failed logins have locked. It needs no login.
#[derive(Clone, PartialEq, Message)]
pub struct UnlockByKey {
    /// The admin.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The answer to an [`MfaChallenge`] with `is_for_unlock`.
    #[prost(bytes = "vec", tag = "2")]
    pub challenge: Vec<u8>,
    /// By one of the admin's registered keys (`docs/spec/requests.md`).
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
}

/// Registers your own key for approvals.
#[derive(Clone, PartialEq, Message)]
pub struct RegisterQuorumKey {
    /// The key.
    #[prost(message, optional, tag = "1")]
    pub key: Option<SignerKey>,
}

/// Sets whether a user's logins need a signature as well as the password.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct ChangeMfa {
    /// The user.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The user's role.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    /// The key. `None` removes MFA and the quorum registration.
    #[prost(message, optional, tag = "3")]
    pub key: Option<SignerKey>,
    /// A new password; empty for none. Wiped when dropped.
    #[prost(bytes = "vec", tag = "4")]
    pub password: Vec<u8>,
}

/// Asks for a login's challenge. It needs no login, and reveals nothing about the user.
#[derive(Clone, PartialEq, Message)]
pub struct MfaChallenge {
    /// The user who wants to log in.
    #[prost(string, tag = "1")]
    pub user: String,
    /// As in [`super::Login`]: the challenge is for this client's login alone.
    #[prost(bytes = "vec", tag = "2")]
    pub client_public_key: Vec<u8>,
    /// The challenge is for one [`UnlockByKey`] instead.
    #[prost(bool, tag = "3")]
    pub is_for_unlock: bool,
}

/// The signed challenge in a [`super::Login`].
#[derive(Clone, PartialEq, Message)]
pub struct MfaProof {
    /// As [`QuorumTokenReply`] gave it.
    #[prost(bytes = "vec", tag = "1")]
    pub approval_data: Vec<u8>,
    /// A signature by the user's registered key.
    #[prost(bytes = "vec", tag = "2")]
    pub signature: Vec<u8>,
}

/// Registers a CA for client certificates. Needs an admin.
#[derive(Clone, PartialEq, Message)]
pub struct RegisterTrustAnchor {
    /// PEM: a root, or an intermediate with its chain up to the root.
    #[prost(string, tag = "1")]
    pub certificate: String,
}

/// Removes a trust anchor and ends the connections under it. Needs an admin.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct DeregisterTrustAnchor {
    /// Its number.
    #[prost(uint32, tag = "1")]
    pub reference: u32,
}

/// Asks for the trust anchors, and whether mTLS is enforced. Needs no login.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct TrustAnchors {}

/// Answer to [`TrustAnchors`] and [`RegisterTrustAnchor`].
#[derive(Clone, PartialEq, Message)]
pub struct TrustAnchorsReply {
    /// Sorted by number.
    #[prost(message, repeated, tag = "1")]
    pub anchors: Vec<TrustAnchor>,
    /// Whether clients without a certificate are turned away.
    #[prost(bool, tag = "2")]
    pub enforced: bool,
}

/// One trust anchor.
#[derive(Clone, PartialEq, Message)]
pub struct TrustAnchor {
    /// Its number.
    #[prost(uint32, tag = "1")]
    pub reference: u32,
    /// PEM, as it was registered.
    #[prost(string, tag = "2")]
    pub certificate: String,
}

/// Sets whether clients must have a certificate. Only the user `admin` may, over a connection that has one.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SetMtlsEnforcement {
    /// True to require one.
    #[prost(bool, tag = "1")]
    pub enforced: bool,
}

secret_messages! {
    ChangeMfa: password;
}
