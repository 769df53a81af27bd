//! Checks an owner's certificates: do they certify our cluster, under this customerCA?

use std::time::{SystemTime, UNIX_EPOCH};

use strongroom_pki::chain::{self, ChainError, ChainFault, ChainProfile};
use strongroom_pki::{Certificate, SignatureError};
use strongroom_vault::Command;

use super::{CertificateError, CertificateRole, parse, pem_certificate};

/// An owner's certificates that passed.
pub(crate) struct OwnerCertificates {
    /// DER.
    pub(crate) cluster_certificate: Vec<u8>,
    /// DER.
    pub(crate) trust_anchor: Vec<u8>,
}

impl OwnerCertificates {
    /// The command that gives a cluster this owner.
    pub(crate) fn into_command(self) -> Command {
        let Self { cluster_certificate, trust_anchor } = self;
        Command::InitialiseCluster { cluster_certificate, trust_anchor }
    }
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
) -> Result<OwnerCertificates, CertificateError> {
    let cluster = pem_certificate(CertificateRole::Cluster, signed_certificate)?;
    let anchor = pem_certificate(CertificateRole::TrustAnchor, trust_anchor)?;
    check_cluster_certificate(cluster_public_key, cluster_id, &cluster, &anchor, now)?;
    Ok(OwnerCertificates { cluster_certificate: cluster, trust_anchor: anchor })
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
    let anchor = parse(CertificateRole::TrustAnchor, trust_anchor)?;
    let cluster = parse(CertificateRole::Cluster, signed_certificate)?;
    let of_anchor = |fault| error(CertificateRole::TrustAnchor, fault);
    chain::verify_root(&anchor).map_err(of_anchor)?;
    if let Err(fault) = chain::check_dates(&anchor, seconds(now)) {
        tracing::warn!("{}; accepting it anyway", of_anchor(fault));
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
    let anchor = parse(CertificateRole::TrustAnchor, trust_anchor)?;
    let der = pem_certificate(CertificateRole::Cluster, signed_certificate)?;
    check(&parse(CertificateRole::Cluster, &der)?, (cluster_public_key, cluster_id), &anchor, now)?;
    Ok(der)
}

fn check(
    cluster: &Certificate,
    (public_key, cluster_id): (&[u8], &str),
    anchor: &Certificate,
    now: SystemTime,
) -> Result<(), CertificateError> {
    let is_ours = cluster.public_key == public_key;
    let profile = ChainProfile::Cluster { cluster_id };
    match chain::verify(profile, anchor, &[cluster], Some(seconds(now))) {
        // Another cluster's certificate has another name too, but the key is the better hint.
        Ok(()) | Err(ChainError { fault: ChainFault::Name(_), .. }) if !is_ours => {
            Err(CertificateError::OtherKey)
        }
        Ok(()) => Ok(()),
        Err(ChainError { depth: 0, fault }) => Err(error(CertificateRole::TrustAnchor, fault)),
        Err(ChainError { fault, .. }) => Err(error(CertificateRole::Cluster, fault)),
    }
}

fn error(which: CertificateRole, fault: ChainFault) -> CertificateError {
    let unfit = |problem: String| CertificateError::NotForThis { which, problem };
    match fault {
        ChainFault::Issuer => CertificateError::IssuerName { which },
        ChainFault::Signature(SignatureError::NotAllowed(algorithm))
        | ChainFault::Key(SignatureError::NotAllowed(algorithm)) => {
            CertificateError::Algorithm { which, algorithm }
        }
        ChainFault::Signature(SignatureError::Wrong) => {
            CertificateError::NotSignedByAnchor { which }
        }
        ChainFault::NotYetValid(from) => CertificateError::NotYetValid { which, from },
        ChainFault::Expired(until) => CertificateError::Expired { which, until },
        ChainFault::Name(cluster_id) => CertificateError::OtherSubject(cluster_id),
        ChainFault::NotCa if which == CertificateRole::Cluster => unfit(
            "it has CA:FALSE; sign the request without extensions, or with CA:TRUE".to_owned(),
        ),
        other => unfit(format!("it {other}")),
    }
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
