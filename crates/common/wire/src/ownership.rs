//! Who owns and operates a cluster of servers. The owner signs each change, and the replicated state keeps the result.

use prost::Message;

/// HPKE's info for [`ResetAdminPassword::sealed_password`].
pub const RESET_PASSWORD_INFO: &[u8] = b"strongroom reset admin password 1";

/// The owner's settings. A cluster without any has the default.
#[derive(Clone, PartialEq, Message)]
pub struct Ownership {
    /// Rises with each change.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// The holders of the recovery kit's shares; none if it has one passphrase.
    #[prost(string, repeated, tag = "2")]
    pub holders: Vec<String>,
    /// How many of them open it.
    #[prost(uint32, tag = "3")]
    pub threshold: u32,
    /// The named credentials that are not revoked.
    #[prost(message, repeated, tag = "4")]
    pub credentials: Vec<NamedCredential>,
    /// The id that shared certificates must have. Those of version 0.3.0 have 0.
    #[prost(uint64, tag = "5")]
    pub shared_id: u64,
    /// Added to the cluster's generation for the gateways' passwords, so that they can change alone.
    #[prost(uint64, tag = "6")]
    pub gateway_epoch: u64,
    /// The last change of the kit.
    #[prost(message, optional, tag = "7")]
    pub rotation: Option<KitRotation>,
    /// Until that is finished: what clients of the former kit are shown.
    #[prost(message, optional, tag = "8")]
    pub former_identity: Option<FormerIdentity>,
}

/// One person's certificate for port 2226.
#[derive(Clone, PartialEq, Message)]
pub struct NamedCredential {
    /// The name in the audit log.
    #[prost(string, tag = "1")]
    pub name: String,
    /// `viewer`, `operator` or `gateways`.
    #[prost(string, tag = "2")]
    pub role: String,
    /// SHA-256 of its SubjectPublicKeyInfo.
    #[prost(bytes = "vec", tag = "3")]
    pub key_sha256: Vec<u8>,
    /// In seconds since 1970.
    #[prost(uint64, tag = "4")]
    pub expires: u64,
}

/// All that servers need to obey a new kit. One entry has it, so no server is left with the old one.
#[derive(Clone, PartialEq, Message)]
pub struct KitRotation {
    /// The new customerCA, DER.
    #[prost(bytes = "vec", tag = "1")]
    pub trust_anchor: Vec<u8>,
    /// The public key that backups are sealed to.
    #[prost(bytes = "vec", tag = "2")]
    pub backup_key: Vec<u8>,
    /// Each server's certificate under the new customerCA, PEM.
    #[prost(string, repeated, tag = "3")]
    pub server_certificates: Vec<String>,
    /// The earlier customerCAs, DER, newest first. Audit logs refer to them.
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub former_anchors: Vec<Vec<u8>>,
}

/// The cluster's last certificate under the former kit.
#[derive(Clone, PartialEq, Message)]
pub struct FormerIdentity {
    /// DER.
    #[prost(bytes = "vec", tag = "1")]
    pub certificate: Vec<u8>,
    /// The generation of its key.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
}

/// Replaces the owner's settings.
#[derive(Clone, PartialEq, Message)]
pub struct SetOwnership {
    /// An encoded `Ownership`.
    #[prost(bytes = "vec", tag = "1")]
    pub ownership: Vec<u8>,
    /// The version that it replaces.
    #[prost(uint64, tag = "2")]
    pub previous_version: u64,
    /// Of the statement, by the present customerCA's key.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
    /// For the audit log, as in `revoke-credential bob`.
    #[prost(string, tag = "4")]
    pub action: String,
}

impl SetOwnership {
    /// The bytes that the owner signs.
    #[must_use]
    pub fn statement(&self, cluster_id: &str) -> Vec<u8> {
        let head = format!(
            "strongroom ownership 1\ncluster {cluster_id}\nafter {}\n",
            self.previous_version
        );
        [head.as_bytes(), &self.ownership].concat()
    }
}

/// The owner sets an admin's password.
#[derive(Clone, PartialEq, Message)]
pub struct ResetAdminPassword {
    /// The admin.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Sealed to the HSM that gets the request.
    #[prost(bytes = "vec", tag = "2")]
    pub sealed_password: Vec<u8>,
    /// Of the statement, by customerCA's key.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
}

impl ResetAdminPassword {
    /// The bytes that the owner signs.
    #[must_use]
    pub fn statement(&self, cluster_id: &str) -> Vec<u8> {
        let head = format!("strongroom reset 1\ncluster {cluster_id}\nadmin {}\n", self.name);
        [head.as_bytes(), &self.sealed_password].concat()
    }
}

/// Succeeds once the HSM has applied all that the cluster has committed.
#[derive(Clone, PartialEq, Message)]
pub struct CatchUp {}

/// A supervisor's record for the audit log: it is about to run a request from port 2226.
#[derive(Clone, PartialEq, Message)]
pub struct RecordCaller {
    /// Role and name, as in `operator:bob`.
    #[prost(string, tag = "1")]
    pub caller: String,
    /// The request, and after a space its target.
    #[prost(string, tag = "2")]
    pub action: String,
    /// The caller's address.
    #[prost(string, tag = "3")]
    pub peer: String,
}
