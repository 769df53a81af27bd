//! Messages of port 2224 that only a server's HSM answers. Its provisioner is the supervisor on the same machine.
//!
//! The owner seals secrets to the HSM's own key ([`crate::admin::DeviceStatement::sealing_key`]). Each use has its own
//! HPKE `info`, and the HSM's id is the associated data.

use prost::Message;

/// The HPKE `info` of [`Activate::sealed_password`].
pub const ADMIN_PASSWORD_INFO: &[u8] = b"strongroom first admin password 1";
/// The HPKE `info` of [`OpenGatewayPassword::sealed_password`].
pub const GATEWAY_PASSWORD_INFO: &[u8] = b"strongroom gateway password 1";
/// The HPKE `info` of [`crate::backup::GiveBackupPart::sealed_key`].
pub const BACKUP_FILE_KEY_INFO: &[u8] = b"strongroom backup file key 1";

/// The HPKE `info` of [`Reseal::sealed_secret`].
pub const RESEAL_INFO: &[u8] = b"strongroom new seal key 1";

/// Seal this HSM's secrets anew. Its directory must have a request for that seal. The supervisor never relays it.
#[derive(Clone, PartialEq, Message)]
pub struct Reseal {
    /// The kind of seal, as in a sealed file.
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    /// The value of `--seal`.
    #[prost(string, tag = "2")]
    pub setting: String,
    /// The seal's key or passphrase, sealed to this HSM.
    #[prost(bytes = "vec", tag = "3")]
    pub sealed_secret: Vec<u8>,
    /// That key as its provider has encrypted it.
    #[prost(bytes = "vec", tag = "4")]
    pub wrapped: Vec<u8>,
    /// What the machine's disk has that opens the seal.
    #[prost(string, optional, tag = "5")]
    pub weakness: Option<String>,
    /// As in the HSM's status.
    #[prost(string, tag = "6")]
    pub dependency: String,
}

/// Activate the cluster. Until then a server's HSM accepts no client, so no stranger can become its first admin.
#[derive(Clone, PartialEq, Message)]
pub struct Activate {
    /// The admin's password, sealed to this HSM.
    #[prost(bytes = "vec", tag = "1")]
    pub sealed_password: Vec<u8>,
}

/// A client's request about this HSM's audit log, without a login. The supervisor never relays it.
#[derive(Clone, PartialEq, Message)]
pub struct OwnAuditLog {
    /// An encoded [`crate::message::Request`]: `AuditStatus`, `ReadAudit` or `PruneAudit`.
    #[prost(bytes = "vec", tag = "1")]
    pub request: Vec<u8>,
}

/// Decrypt a KMS gateway's password, which the HSM's seal thus protects on disk. The supervisor never relays it.
#[derive(Clone, PartialEq, Message)]
pub struct OpenGatewayPassword {
    /// The password, sealed to this HSM.
    #[prost(bytes = "vec", tag = "1")]
    pub sealed_password: Vec<u8>,
}

/// A gateway that a server should run.
#[derive(Clone, PartialEq, Message)]
pub struct GatewayStatus {
    /// `kms` or `kmip`.
    #[prost(string, tag = "1")]
    pub kind: String,
    /// It answers, and can use an HSM.
    #[prost(bool, tag = "2")]
    pub is_up: bool,
}

/// Asks which issuers' keys the server should fetch now.
#[derive(Clone, PartialEq, Message)]
pub struct DueIssuers {}

/// Where an issuer's keys come from.
#[derive(Clone, PartialEq, Message)]
pub struct IssuerSource {
    /// The issuer's number.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The entry that last changed the issuer.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// As in [`crate::message::SetIssuer`].
    #[prost(string, tag = "3")]
    pub jwks_url: String,
    /// As in [`crate::message::SetIssuer`].
    #[prost(string, tag = "4")]
    pub jwks_ca: String,
}

/// The result of a fetch.
#[derive(Clone, PartialEq, Message)]
pub struct FetchedIssuerKeys {
    /// From the [`IssuerSource`].
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// From the [`IssuerSource`].
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The response's body.
    #[prost(bytes = "vec", tag = "3")]
    pub document: Vec<u8>,
    /// Why there is none.
    #[prost(string, tag = "4")]
    pub error: String,
}
