//! Checks an owner's certificates: do they certify our cluster, under this customerCA?

use std::time::{SystemTime, UNIX_EPOCH};

use strongroom_pki::chain::{self, ChainError, ChainFault, Profile};
use strongroom_pki::{Certificate, Fault};

use super::{CertificateError, Which, parse, pem_certificate};

/// An owner's certificates that passed.
pub(crate) struct Owner {
    /// DER.
    pub(crate) cluster_certificate: Vec<u8>,
    /// DER.
    pub(crate) trust_anchor: Vec<u8>,
}

/// Checks the owner's certificates at initialisation, both PEM.
///
/// # Errors
/// The first check that fails.
pub(crate) fn check_owner(
    cluster_public_key: &[u8],
    cluster_id: &str,
    signed_certificate: &str,
    trust_anchor: &str,
    now: SystemTime,
) -> Result<Owner, CertificateError> {
    let cluster = pem_certificate(Which::Cluster, signed_certificate)?;
    let anchor = pem_certificate(Which::TrustAnchor, trust_anchor)?;
    check_cluster_certificate(cluster_public_key, cluster_id, &cluster, &anchor, now)?;
    Ok(Owner { cluster_certificate: cluster, trust_anchor: anchor })
}

/// Checks a cluster's certificate and its trust anchor, both DER.
///
/// # Errors
/// The first check that fails.
pub(crate) fn check_cluster_certificate(
    cluster_public_key: &[u8],
    cluster_id: &str,
    signed_certificate: &[u8],
    trust_anchor: &[u8],
    now: SystemTime,
) -> Result<(), CertificateError> {
    let anchor = parse(Which::TrustAnchor, trust_anchor)?;
    let cluster = parse(Which::Cluster, signed_certificate)?;
    let of_anchor = |fault| error(Which::TrustAnchor, fault);
    chain::verify_root(&anchor).map_err(of_anchor)?;
    if let Err(fault) = chain::check_dates(&anchor, seconds(now)) {
        tracing::warn!("{}; it is trusted all the same", of_anchor(fault));
    }
    check(&cluster, (cluster_public_key, cluster_id), &anchor, now)
}

/// Checks a PEM certificate for the cluster's newer key against the existing trust anchor (DER). Returns it as DER.
///
/// # Errors
/// The first check that fails.
pub(crate) fn check_renewal(
    cluster_public_key: &[u8],
    cluster_id: &str,
    signed_certificate: &str,
    trust_anchor: &[u8],
    now: SystemTime,
) -> Result<Vec<u8>, CertificateError> {
    let anchor = parse(Which::TrustAnchor, trust_anchor)?;
    let der = pem_certificate(Which::Cluster, signed_certificate)?;
    check(&parse(Which::Cluster, &der)?, (cluster_public_key, cluster_id), &anchor, now)?;
    Ok(der)
}

fn check(
    cluster: &Certificate,
    (public_key, cluster_id): (&[u8], &str),
    anchor: &Certificate,
    now: SystemTime,
) -> Result<(), CertificateError> {
    let is_ours = cluster.public_key == public_key;
    match chain::verify(Profile::Cluster { cluster_id }, anchor, &[cluster], Some(seconds(now))) {
        // Another cluster's certificate has another name too, but the key is the better hint.
        Ok(()) | Err(ChainError { fault: ChainFault::Name(_), .. }) if !is_ours => {
            Err(CertificateError::OtherKey)
        }
        Ok(()) => Ok(()),
        Err(ChainError { depth: 0, fault }) => Err(error(Which::TrustAnchor, fault)),
        Err(ChainError { fault, .. }) => Err(error(Which::Cluster, fault)),
    }
}

fn error(which: Which, fault: ChainFault) -> CertificateError {
    let unfit = |problem: String| CertificateError::NotForThis { which, problem };
    match fault {
        ChainFault::Issuer => CertificateError::IssuerName { which },
        ChainFault::Signature(Fault::NotAllowed(algorithm))
        | ChainFault::Key(Fault::NotAllowed(algorithm)) => {
            CertificateError::Algorithm { which, algorithm }
        }
        ChainFault::Signature(Fault::Wrong) => CertificateError::NotSignedByAnchor { which },
        ChainFault::NotYetValid(from) => CertificateError::NotYetValid { which, from },
        ChainFault::Expired(until) => CertificateError::Expired { which, until },
        ChainFault::Name(cluster_id) => CertificateError::OtherSubject(cluster_id),
        ChainFault::NotCa if which == Which::Cluster => unfit(
            "it says CA:FALSE; sign the request without extensions, or with CA:TRUE".to_owned(),
        ),
        other => unfit(format!("it {other}")),
    }
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
