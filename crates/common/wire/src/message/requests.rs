//! Quorum requests, and keys with named approvers (`docs/spec/requests.md`). All need cluster level 4.

use prost::Message;

use super::{QuorumService, Role};

/// Comes with an operation. If that needs a quorum, the HSM runs it under an approved request, or else files one and
/// fails with [`super::Reply::pending_request`].
#[derive(Clone, PartialEq, Message)]
pub struct RequestIntent {
    /// For the approvers, at most [`crate::limits::REQUEST_REASON_BYTES_MAX`].
    #[prost(string, tag = "1")]
    pub reason: String,
    /// How long a new request is valid; 0 for a day.
    #[prost(uint32, tag = "2")]
    pub lifetime_seconds: u32,
    /// The only request to use; 0 files a new one. Absent: any of the user's requests for this operation.
    #[prost(uint32, optional, tag = "3")]
    pub id: Option<u32>,
    /// A program's library files it, and waits for it. At the user's limit, a new request displaces such a one.
    #[prost(bool, tag = "4")]
    pub is_of_program: bool,
    /// Files nothing and runs nothing. The reply names a program's earlier request for this operation, if there is one.
    #[prost(bool, tag = "5")]
    pub only_finds: bool,
}

/// The detail of a statement whose intent [`RequestIntent::is_of_program`]. Older approvers would refuse a new field.
pub const PROGRAM_DETAIL: &str = "a program has filed this, and may have ended since";
/// Begins a detail that has, in hexadecimal, an input that approvers of version 0.5.0 would refuse as `content`.
pub const CONTENT_DETAIL: &str = "the signed bytes are ";

/// What approvers sign. The HSM writes all of it, but `reason`, labels and arguments are the requester's choice.
#[derive(Clone, PartialEq, Message)]
pub struct RequestStatement {
    /// The cluster.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// Random. It is also the salt of the hashes.
    #[prost(bytes = "vec", tag = "2")]
    pub nonce: Vec<u8>,
    /// The only user who can run the operation.
    #[prost(string, tag = "3")]
    pub requester: String,
    /// That user's role.
    #[prost(enumeration = "Role", tag = "4")]
    pub role: i32,
    /// In milliseconds since 1970.
    #[prost(uint64, tag = "5")]
    pub created_ms: u64,
    /// From this time on it is void.
    #[prost(uint64, tag = "6")]
    pub expires_ms: u64,
    /// The requester's words.
    #[prost(string, tag = "7")]
    pub reason: String,
    /// The operation's name in the audit log.
    #[prost(string, tag = "8")]
    pub action: String,
    /// The user that the operation is about, if any.
    #[prost(string, tag = "9")]
    pub user: String,
    /// A [`super::Request`] with the operation and its `access`, without password and `input`.
    #[prost(bytes = "vec", tag = "10")]
    pub operation: Vec<u8>,
    /// SHA-256 of the nonce, of the operation with its input, and of its keys' identities.
    #[prost(bytes = "vec", tag = "11")]
    pub arguments_hash: Vec<u8>,
    /// The data that the operation works on.
    #[prost(message, optional, tag = "12")]
    pub input: Option<RequestInput>,
    /// The keys that the operation or its quorums name.
    #[prost(message, repeated, tag = "13")]
    pub keys: Vec<RequestKey>,
    /// What the HSM knows about arguments that are opaque to others.
    #[prost(string, repeated, tag = "14")]
    pub details: Vec<String>,
    /// The quorums that must approve, with their values when it was filed.
    #[prost(message, repeated, tag = "15")]
    pub quorums: Vec<RequestQuorum>,
}

/// An operation's data.
#[derive(Clone, PartialEq, Message)]
pub struct RequestInput {
    /// Its length.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// Of the data, after the statement's nonce if `is_salted`.
    #[prost(bytes = "vec", tag = "2")]
    pub sha256: Vec<u8>,
    /// Whether the data may be secret.
    #[prost(bool, tag = "3")]
    pub is_salted: bool,
    /// The data itself, if it is a digest, or the signed part of a certificate, CRL or CSR.
    #[prost(bytes = "vec", tag = "4")]
    pub content: Vec<u8>,
    /// Whether the key signs `content` as a digest of something else.
    #[prost(bool, tag = "5")]
    pub is_digest: bool,
}

/// A key in a statement.
#[derive(Clone, PartialEq, Message)]
pub struct RequestKey {
    /// Its handle, or for a deleted key its id.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// CKA_LABEL.
    #[prost(bytes = "vec", tag = "2")]
    pub label: Vec<u8>,
    /// Its owner's name.
    #[prost(string, tag = "3")]
    pub owner: String,
    /// CKA_CLASS.
    #[prost(uint64, tag = "4")]
    pub class: u64,
    /// CKA_CHECK_VALUE.
    #[prost(bytes = "vec", tag = "5")]
    pub check_value: Vec<u8>,
    /// Of its SubjectPublicKeyInfo, if it has one.
    #[prost(bytes = "vec", tag = "6")]
    pub public_key_sha256: Vec<u8>,
    /// CKA_EXTRACTABLE.
    #[prost(bool, tag = "7")]
    pub is_extractable: bool,
    /// CKA_LOCAL: the HSM has generated it.
    #[prost(bool, tag = "8")]
    pub is_local: bool,
    /// Its version number; 0 if it was never rotated.
    #[prost(uint32, tag = "9")]
    pub version: u32,
    /// Whether it has a newer version.
    #[prost(bool, tag = "10")]
    pub is_replaced: bool,
}

/// One quorum of a request.
#[derive(Clone, PartialEq, Message)]
pub struct RequestQuorum {
    /// Its service.
    #[prost(enumeration = "QuorumService", tag = "1")]
    pub service: i32,
    /// The key, for a key service.
    #[prost(uint64, tag = "2")]
    pub handle: u64,
    /// How many must approve.
    #[prost(uint32, tag = "3")]
    pub required: u32,
    /// Those who have approved. Not in a statement.
    #[prost(string, repeated, tag = "4")]
    pub approved_by: Vec<String>,
    /// Those who may, up to 20 of them. Not in a statement.
    #[prost(string, repeated, tag = "5")]
    pub approvers: Vec<String>,
}

/// Lists the requests that the user has filed or may approve.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct ListRequests {
    /// Only this one, which must exist; 0 for all.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// Only those with a higher number.
    #[prost(uint32, tag = "2")]
    pub after: u32,
    /// Leaves the statements out.
    #[prost(bool, tag = "3")]
    pub without_statements: bool,
}

/// Answer to [`ListRequests`].
#[derive(Clone, PartialEq, Message)]
pub struct RequestsReply {
    /// By rising number.
    #[prost(message, repeated, tag = "1")]
    pub requests: Vec<RequestInfo>,
    /// Whether more follow.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// How many requests the user may not see.
    #[prost(uint32, tag = "3")]
    pub others: u32,
}

/// A request as it is now.
#[derive(Clone, PartialEq, Message)]
pub struct RequestInfo {
    /// Its number.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// An encoded [`RequestStatement`].
    #[prost(bytes = "vec", tag = "2")]
    pub statement: Vec<u8>,
    /// Its quorums.
    #[prost(message, repeated, tag = "3")]
    pub quorums: Vec<RequestQuorum>,
    /// How many more must approve.
    #[prost(uint32, tag = "4")]
    pub missing: u32,
    /// The approver who has denied it, if any.
    #[prost(string, tag = "5")]
    pub denied_by: String,
}

/// Delivers an approver's signature.
#[derive(Clone, PartialEq, Message)]
pub struct ApproveRequest {
    /// The request.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// The approver's key: SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "2")]
    pub public_key: Vec<u8>,
    /// Its signature for the statement.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
}

/// Denies a request for good. It needs one of its approvers.
#[derive(Clone, PartialEq, Message)]
pub struct DenyRequest {
    /// The request.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// The approver's key, if the denial is signed: SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "2")]
    pub public_key: Vec<u8>,
    /// Its signature. Under enforced requests, a request that takes somebody's vote or password needs it.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
}

/// Removes one of your requests.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct CancelRequest {
    /// The request.
    #[prost(uint32, tag = "1")]
    pub id: u32,
}

/// Turns quorum tokens off, or on again. It needs an admin, and the `quorum` quorum.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct EnforceRequests {
    /// True to turn them off.
    #[prost(bool, tag = "1")]
    pub enforced: bool,
}

/// Names the approvers of all versions of a key. It needs the owner, and the key's higher quorum.
#[derive(Clone, PartialEq, Message)]
pub struct SetApprovers {
    /// The newest version.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// They replace the present ones.
    #[prost(message, repeated, tag = "2")]
    pub approvers: Vec<NamedApprover>,
    /// Those who get the key that they have registered now. The others who stay keep theirs.
    #[prost(string, repeated, tag = "3")]
    pub renewed: Vec<String>,
}

/// One of a key's approvers.
#[derive(Clone, PartialEq, Message)]
pub struct NamedApprover {
    /// A crypto user or an admin.
    #[prost(string, tag = "1")]
    pub user: String,
    /// SubjectPublicKeyInfo, DER. Empty in a request: the HSM chooses it.
    #[prost(bytes = "vec", tag = "2")]
    pub public_key: Vec<u8>,
}
