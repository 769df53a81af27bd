//! The key holders who together can open the cluster's backups.

use prost::Message;

/// Makes a security domain: new backups are sealed to it. Needs an admin. Its key is made in the HSM, split among the
/// holders, and forgotten.
#[derive(Clone, PartialEq, Message)]
pub struct SetSecurityDomain {
    /// SubjectPublicKeyInfo, DER, of each holder's RSA key of 2048 to 4096 bits. An empty list removes the domain.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub holders: Vec<Vec<u8>>,
    /// How many holders it takes to open a backup.
    #[prost(uint32, tag = "2")]
    pub threshold: u32,
}

/// Asks for the cluster's security domain. Needs an admin.
#[derive(Clone, PartialEq, Message)]
pub struct SecurityDomain {}

/// Answer to [`SecurityDomain`].
#[derive(Clone, PartialEq, Message)]
pub struct SecurityDomainReply {
    /// Its id; empty if there is none.
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    /// The number of holders needed.
    #[prost(uint32, tag = "2")]
    pub threshold: u32,
    /// The holders of shares.
    #[prost(message, repeated, tag = "3")]
    pub holders: Vec<DomainHolder>,
}

/// A holder of a share.
#[derive(Clone, PartialEq, Message)]
pub struct DomainHolder {
    /// SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "1")]
    pub public_key: Vec<u8>,
    /// The share, sealed to that key: RSA-OAEP with SHA-256.
    #[prost(bytes = "vec", tag = "2")]
    pub share: Vec<u8>,
}
