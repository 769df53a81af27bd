//! Issues an HSM's certificates, and checks the owner's.
//!
//! ```text
//! customerCA (the owner's, self-signed)            device key (this HSM's)
//!   └ cluster certificate, over the cluster key      └ device certificate, self-signed: port 2224
//!       └ leaf, over a key of this start: port 2223
//! ```
//! The owner signs the cluster's request with customerCA, so clients trust customerCA alone. The leaf's key lives in
//! memory only and is new at each start.

mod check;
pub(crate) mod client_chain;
mod issue;
mod key;
mod leaf;
#[cfg(test)]
mod tests;

use strongroom_files::pem;
use strongroom_pki::Certificate;
use strongroom_wire::limits::CERTIFICATE_BYTES_MAX;

#[cfg(test)]
use check::OwnerCertificates;
pub(crate) use check::{check_cluster_certificate, check_owner, check_renewal};
pub(crate) use issue::{cluster_request, device_certificate, local_owner};
pub(crate) use key::P256Key;
pub(crate) use leaf::{LeafContent, certified};

/// Whether an owner's certificates, PEM, are good for the key of a cluster's request
/// (SubjectPublicKeyInfo, DER): the check that the HSM itself makes at the initialisation.
///
/// # Errors
/// The first check that fails.
pub fn check_owner_certificates(
    cluster_public_key: &[u8],
    cluster_id: &str,
    signed_certificate: &str,
    trust_anchor: &str,
) -> Result<(), CertificateError> {
    let now = std::time::SystemTime::now();
    check_owner(cluster_public_key, cluster_id, signed_certificate, trust_anchor, now).map(drop)
}

/// The certificate at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateRole {
    /// The owner's CA.
    TrustAnchor,
    /// The cluster's, signed by it.
    Cluster,
    /// The provisioner's, for port 2224.
    Provisioner,
    /// An HSM's own, for ports 2224 and 2225.
    Device,
}

impl std::fmt::Display for CertificateRole {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::TrustAnchor => "trust anchor (customerCA)",
            Self::Cluster => "signed cluster certificate",
            Self::Provisioner => "provisioner's certificate",
            Self::Device => "device's certificate",
        })
    }
}

/// The check that a certificate failed, and what the owner can do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// Not one PEM certificate within the limit of length.
    #[error("the {which} is not one certificate in PEM form: {problem}")]
    NotPem {
        /// The certificate at fault.
        which: CertificateRole,
        /// The problem.
        problem: String,
    },
    /// PEM, but no X.509 certificate inside.
    #[error("the {which} is not a valid X.509 certificate: {problem}")]
    Malformed {
        /// The certificate at fault.
        which: CertificateRole,
        /// The parser's message.
        problem: String,
    },
    /// An algorithm that is not on the list, or a key that is too short.
    #[error(
        "the {which} uses {algorithm}, which is not allowed; use one of: {}",
        strongroom_pki::ALLOWED
    )]
    Algorithm {
        /// The certificate at fault.
        which: CertificateRole,
        /// The algorithm found.
        algorithm: String,
    },
    /// The signature is not the trust anchor's.
    #[error("the {which} is not signed by the given trust anchor")]
    NotSignedByAnchor {
        /// The certificate at fault.
        which: CertificateRole,
    },
    /// Issuer and subject differ.
    #[error("the issuer named in the {which} is not the trust anchor")]
    IssuerName {
        /// The certificate at fault.
        which: CertificateRole,
    },
    /// Not valid yet.
    #[error("the {which} is not valid yet (valid from {from}); check the clocks")]
    NotYetValid {
        /// The certificate at fault.
        which: CertificateRole,
        /// Seconds since 1970 as a date.
        from: String,
    },
    /// Not valid any more.
    #[error("the {which} has expired: {until}; sign it again, or run `strongroom renew`")]
    Expired {
        /// The certificate at fault.
        which: CertificateRole,
        /// In the same format as `from`.
        until: String,
    },
    /// It certifies a different key than the request's.
    #[error(
        "the signed cluster certificate is not for this cluster's key; fetch the cluster's current \
         signing request and sign that"
    )]
    OtherKey,
    /// The subject lost the cluster's id.
    #[error(
        "the signed cluster certificate's subject lacks CN={0}; keep the subject of the signing request"
    )]
    OtherSubject(String),
    /// A form or an extension that forbids the use.
    #[error("the {which} cannot be used: {problem}")]
    NotForThis {
        /// The certificate at fault.
        which: CertificateRole,
        /// The rule of RFC 5280 that it breaks.
        problem: String,
    },
    /// The cluster already has its owner.
    #[error("the cluster is initialised already")]
    AlreadyInitialised,
    /// Nothing to renew.
    #[error("the cluster is not initialised yet")]
    NotInitialised,
    /// Our own certificate could not be made.
    #[error("cannot create the {what}: {problem}")]
    Making {
        /// The item being made.
        what: &'static str,
        /// The library's message.
        problem: String,
    },
}

/// The DER inside exactly one PEM certificate.
///
/// # Errors
/// If the text is not exactly one certificate, or is too long.
pub(crate) fn pem_certificate(
    which: CertificateRole,
    pem: &str,
) -> Result<Vec<u8>, CertificateError> {
    if pem.len() > CERTIFICATE_BYTES_MAX {
        let problem = format!("it is longer than {CERTIFICATE_BYTES_MAX} bytes");
        return Err(CertificateError::NotPem { which, problem });
    }
    if pem.contains("PRIVATE KEY-----") {
        let problem = "it has a PRIVATE KEY block, which you should never send".to_owned();
        return Err(CertificateError::NotPem { which, problem });
    }
    pem::certificate(pem.as_bytes())
        .map_err(|not_pem| CertificateError::NotPem { which, problem: not_pem.to_string() })
}

/// The SubjectPublicKeyInfo of a peer's certificate, DER, which a pin compares.
///
/// # Errors
/// [`CertificateError::Malformed`].
pub(crate) fn public_key_of(der: &[u8]) -> Result<Vec<u8>, CertificateError> {
    Ok(parse(CertificateRole::Provisioner, der)?.public_key)
}

fn parse(which: CertificateRole, der: &[u8]) -> Result<Certificate, CertificateError> {
    Certificate::from_der(der)
        .map_err(|e| CertificateError::Malformed { which, problem: e.to_string() })
}
