//! Connections: greeting, login, attaching, logout.

use prost::Message;

use super::{ClusterPhase, Personality, Role, TopologyReply, secret_messages};

/// Is the HSM there?
#[derive(PartialEq, Message)]
pub struct Ping {}

/// The first request of a connection.
#[derive(PartialEq, Message)]
pub struct Hello {
    /// The oldest message set that the client speaks.
    #[prost(uint32, tag = "1")]
    pub api_level_min: u32,
    /// The newest message set that the client speaks.
    #[prost(uint32, tag = "2")]
    pub api_level_max: u32,
    /// The program, for the audit log: `strongroom-pkcs11 0.1.0`.
    #[prost(string, tag = "3")]
    pub client_name: String,
    /// In personality `softhsm2`, whose process serves a whole directory: the token's subdirectory.
    #[prost(string, tag = "4")]
    pub token: String,
}

/// Answer to [`Hello`].
#[derive(PartialEq, Message)]
pub struct HelloReply {
    /// The message set of this connection.
    #[prost(uint32, tag = "1")]
    pub api_level: u32,
    /// `hsm-…`.
    #[prost(string, tag = "2")]
    pub hsm_id: String,
    /// `cluster-…`.
    #[prost(string, tag = "3")]
    pub cluster_id: String,
    /// The set-up's phase.
    #[prost(enumeration = "ClusterPhase", tag = "4")]
    pub phase: i32,
    /// The token's personality.
    #[prost(enumeration = "Personality", tag = "5")]
    pub personality: i32,
    /// On a UNIX socket: 32 random bytes that stand for the TLS channel binding. Else empty.
    #[prost(bytes = "vec", tag = "6")]
    pub server_nonce: Vec<u8>,
    /// Whether the cluster is in FIPS mode (its rules; the software is not validated).
    #[prost(bool, tag = "7")]
    pub fips_mode: bool,
    /// HSMs in the cluster.
    #[prost(uint32, tag = "8")]
    pub hsms: u32,
    /// The HSM's availability zone; may be empty.
    #[prost(string, tag = "9")]
    pub zone: String,
    /// The HSM's clock, in milliseconds since 1970, for diagnosis.
    #[prost(uint64, tag = "170")]
    pub time_ms: u64,
    /// The running binary's version.
    #[prost(string, tag = "171")]
    pub version: String,
    /// How many requests the HSM can work on at once. 0 from version 0.1.0.
    #[prost(uint32, tag = "10")]
    pub cores: u32,
    /// Whether the HSM knows [`super::RestoreObjects::destroyed`]; from version 0.3.0 on.
    #[prost(bool, tag = "11")]
    pub takes_destroyed: bool,
    /// The cluster's id in its control plane's API. For a clone it differs from `cluster_id`. Empty if the HSM knows
    /// none, and up to version 0.3.0.
    #[prost(string, tag = "12")]
    pub api_cluster_id: String,
    /// The restore onto servers that the cluster comes from. 0 if there was none, and up to version 0.3.0.
    #[prost(uint64, tag = "13")]
    pub lineage_id: u64,
    /// The answer to [`super::Topology`], if the HSM has followed [`super::Request::attach_as`].
    #[prost(message, optional, tag = "14")]
    pub topology: Option<TopologyReply>,
}

/// Prove a password, get a ticket.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct Login {
    /// User name; in personality `token`: `so` (admin) or `user` (crypto user).
    #[prost(string, tag = "1")]
    pub user: String,
    /// Role under which to log in.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    /// The password. Wiped when the message is dropped.
    #[prost(bytes = "vec", tag = "3")]
    pub password: Vec<u8>,
    /// The client's fresh Ed25519 public key (32 bytes), whose private half proves the ticket.
    #[prost(bytes = "vec", tag = "4")]
    pub client_public_key: Vec<u8>,
    /// For a user with a second factor: the signed challenge.
    #[prost(message, optional, tag = "5")]
    pub mfa: Option<super::MfaProof>,
    /// Refuse rather than begin a login that only this HSM knows, if it is cut off: another may be in touch.
    #[prost(bool, tag = "650")]
    pub only_in_touch: bool,
    /// The client will keep the login in a file. From cluster level 5 on it then expires, and changes no credential of
    /// its user.
    #[prost(bool, tag = "651")]
    pub is_remembered: bool,
}

/// Answer to [`Login`].
#[derive(PartialEq, Message)]
pub struct LoginReply {
    /// Opaque to the client; presented in [`Attach`].
    #[prost(bytes = "vec", tag = "1")]
    pub ticket: Vec<u8>,
    /// The user's number.
    #[prost(uint32, tag = "2")]
    pub user_id: u32,
    /// Role logged in under.
    #[prost(enumeration = "Role", tag = "3")]
    pub role: i32,
    /// The user's name. Empty up to version 0.3.0.
    #[prost(string, tag = "4")]
    pub user: String,
}

/// Tie this connection to a client.
#[derive(PartialEq, Message)]
pub struct Attach {
    /// 16 random bytes, one for each process (and each child after fork).
    #[prost(bytes = "vec", tag = "1")]
    pub client_id: Vec<u8>,
    /// From [`LoginReply`]; empty for a connection without login.
    #[prost(bytes = "vec", tag = "2")]
    pub ticket: Vec<u8>,
    /// Ed25519 signature of [`crate::attach_statement`]; empty without ticket.
    #[prost(bytes = "vec", tag = "3")]
    pub proof: Vec<u8>,
}

/// Get a ticket for this client alone, on a connection that has attached with its parent's.
#[derive(PartialEq, Message)]
pub struct ChildTicket {
    /// The Ed25519 key that will prove the new ticket.
    #[prost(bytes = "vec", tag = "1")]
    pub public_key: Vec<u8>,
    /// Signature of [`crate::child_statement`] by the key of the parent's ticket.
    #[prost(bytes = "vec", tag = "2")]
    pub endorsement: Vec<u8>,
}

/// End the client's login.
#[derive(PartialEq, Message)]
pub struct Logout {}

/// C_CloseSession: destroys the objects of the request's session.
#[derive(PartialEq, Message)]
pub struct CloseSession {}

secret_messages! {
    Login: password;
}
