//! The one verifier of certificate chains, with a [`ChainProfile`] for each use.
//!
//! webpki can't do this: a cluster's or a client's certificate is X.509 v1 if `openssl x509 -req` has made it without
//! extensions, as AWS's instructions say. Such a certificate does not say what it is for, and customerCA may sign
//! others too. So a cluster's certificate must also have a cluster's id as its common name.
//!
//! The anchor's dates do not count: it is a name and a key (RFC 5280, section 6.1.1).

use der::asn1::ObjectIdentifier;

use crate::certificate::{CA_EXTENSIONS, Certificate, LEAF_EXTENSIONS, ValidityError};
use crate::signature::SignatureError;

/// The common name of the certificate under which HSMs may join. Only this marks it.
pub const JOIN_NAME: &str = "Strongroom join key";

/// The use of a chain. Each variant lists the certificates below the anchor, from the top down.
#[derive(Clone, Copy, Debug)]
pub enum ChainProfile<'a> {
    /// A cluster's certificate, as its owner gives it. The anchor must be a v3 CA.
    Cluster {
        /// Its id.
        cluster_id: &'a str,
    },
    /// A cluster's certificate, and an HSM's for TLS.
    HsmServer {
        /// The cluster that the HSM claims to be in.
        cluster_id: &'a str,
    },
    /// A cluster's certificate, and that of an HSM's audit key.
    AuditSigner {
        /// The cluster that the log names.
        cluster_id: &'a str,
    },
    /// A cluster's certificate, and that of an attestation key.
    AttestationSigner {
        /// The cluster that the evidence names.
        cluster_id: &'a str,
        /// The extended key usage of such keys.
        usage: ObjectIdentifier,
    },
    /// The join certificate, optionally a host's, and a device's.
    Endorsement,
    /// Any CAs, and a TLS client's certificate.
    TlsClient,
    /// The certificate of a server's supervisor, directly under the anchor.
    TlsServer,
    /// Any number of CAs.
    Authorities,
    /// One certificate that replaces one with the same name and key. It may be the anchor itself.
    Renewal,
}

/// The first check that a chain fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainError {
    /// 0 is the anchor, 1 the certificate below it.
    pub depth: usize,
    /// What is wrong with it.
    pub fault: ChainFault,
}

/// What is wrong with one certificate. It reads as a sentence after the certificate's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChainFault {
    /// The profile has no certificate at this depth, or needs one.
    #[error("is missing, or the chain is too long")]
    Length,
    /// Its issuer is not the subject above it.
    #[error("was issued by another CA")]
    Issuer,
    /// The signature is wrong, or its algorithm is not allowed.
    #[error("is not validly signed by its issuer: {0}")]
    Signature(SignatureError),
    /// Its own key is too weak, or of a kind that is not allowed.
    #[error("has a key that is not allowed: {0}")]
    Key(SignatureError),
    /// It has a critical extension that we don't check.
    #[error("has the unknown critical extension {0}")]
    CriticalExtension(ObjectIdentifier),
    /// Its X.509 version does not fit its place.
    #[error("is X.509 version {0}, and must be version 3")]
    Version(u8),
    /// It has issued a certificate, and does not say that it is a CA.
    #[error("is not marked as a CA (basicConstraints)")]
    NotCa,
    /// It has issued a certificate, which its key usage does not allow.
    #[error("has a key usage that does not allow it to sign certificates")]
    CannotIssue,
    /// More CAs follow than its path length allows.
    #[error("has more CAs below it than its path length allows")]
    PathLength,
    /// A CA's certificate is in the place of a leaf.
    #[error("is a CA certificate, but must be a leaf")]
    IsCa,
    /// A leaf's key usage lacks digitalSignature.
    #[error("lacks the key usage digitalSignature")]
    CannotSign,
    /// A leaf's extended key usage does not fit.
    #[error("is not for {0}")]
    Purpose(&'static str),
    /// It lacks the common name that marks it for this use.
    #[error("does not have the common name {}", .0.escape_default())]
    Name(String),
    /// The name that it is claimed to certify is not of a cluster.
    #[error("names {}, which is not a cluster", .0.escape_default())]
    NoCluster(String),
    /// Its validity has not begun.
    #[error("is not valid before {0}")]
    NotYetValid(String),
    /// Its validity has ended.
    #[error("expired at {0}")]
    Expired(String),
}

/// Checks `chain`, from the top down, under `anchor`. With `now`, in seconds since 1970, the dates count too.
///
/// # Errors
/// The first check that fails. Dates come last, so that an error about them is about an otherwise good chain.
pub fn verify(
    profile: ChainProfile<'_>,
    anchor: &Certificate,
    chain: &[&Certificate],
    now: Option<u64>,
) -> Result<(), ChainError> {
    let at = |depth| move |fault| ChainError { depth, fault };
    let issuers =
        profile.issuers(chain.len()).ok_or(ChainFault::Length).map_err(at(chain.len()))?;
    profile.check_anchor(anchor, issuers).map_err(at(0))?;
    let mut issuer = anchor;
    for (depth, certificate) in (1..).zip(chain) {
        let check_role = || match issuers.checked_sub(depth) {
            Some(issuers_below) => profile.check_issuer(certificate, depth, issuers_below),
            None => profile.check_leaf(certificate, anchor),
        };
        check_link(certificate, issuer).and_then(|()| check_role()).map_err(at(depth))?;
        issuer = certificate;
    }
    let Some(now) = now else { return Ok(()) };
    (1..).zip(chain).try_for_each(|(depth, one)| check_dates(one, now).map_err(at(depth)))
}

/// Checks that a certificate is a root: it has signed itself.
///
/// # Errors
/// The first check that fails.
pub fn verify_root(root: &Certificate) -> Result<(), ChainFault> {
    check_link(root, root).and_then(|()| check_may_issue(root, 0))
}

impl ChainProfile<'_> {
    /// How many of a chain's certificates issue others; `None` if the profile has no chain of this length.
    fn issuers(self, length: usize) -> Option<usize> {
        match (self, length) {
            (Self::Cluster { .. }, 1)
            | (
                Self::HsmServer { .. } | Self::AuditSigner { .. } | Self::AttestationSigner { .. },
                2,
            ) => Some(1),
            (Self::Endorsement, 2 | 3)
            | (Self::TlsClient, 1..)
            | (Self::TlsServer | Self::Renewal, 1) => Some(length - 1),
            (Self::Authorities, _) => Some(length),
            _ => None,
        }
    }

    fn check_anchor(self, anchor: &Certificate, issuers_below: usize) -> Result<(), ChainFault> {
        if let Self::Cluster { .. } = self {
            require(anchor.version == 3, ChainFault::Version(anchor.version))?;
        }
        check_may_issue(anchor, issuers_below)?;
        let must_say_so = matches!(self, Self::Cluster { .. } | Self::Authorities);
        require(!must_say_so || anchor.is_ca == Some(true), ChainFault::NotCa)
    }

    fn check_issuer(
        self,
        issuer: &Certificate,
        depth: usize,
        issuers_below: usize,
    ) -> Result<(), ChainFault> {
        check_may_issue(issuer, issuers_below)?;
        let check_name =
            |name: &str| require(issuer.has_common_name(name), ChainFault::Name(name.to_owned()));
        match self {
            Self::Cluster { cluster_id }
            | Self::HsmServer { cluster_id }
            | Self::AuditSigner { cluster_id }
            | Self::AttestationSigner { cluster_id, .. } => {
                require(issuer.version != 2, ChainFault::Version(2))?;
                check_name(cluster_id)?;
                require(
                    cluster_id.starts_with("cluster-"),
                    ChainFault::NoCluster(cluster_id.to_owned()),
                )
            }
            Self::Endorsement
            | Self::TlsClient
            | Self::TlsServer
            | Self::Authorities
            | Self::Renewal => {
                require(issuer.is_ca == Some(true), ChainFault::NotCa)?;
                if matches!(self, Self::Endorsement) && depth == 1 {
                    check_name(JOIN_NAME)
                } else {
                    Ok(())
                }
            }
        }
    }

    fn check_leaf(self, leaf: &Certificate, anchor: &Certificate) -> Result<(), ChainFault> {
        check_extensions(leaf, LEAF_EXTENSIONS)?;
        let (fits, purpose) = match self {
            Self::HsmServer { .. } | Self::TlsServer => {
                require(leaf.version == 3, ChainFault::Version(leaf.version))?;
                (leaf.for_servers, "TLS servers (serverAuth)")
            }
            Self::AuditSigner { .. } => (leaf.extended_key_usage.is_empty(), "audit logs"),
            Self::AttestationSigner { usage, .. } => (
                leaf.may_sign_data.is_some() && leaf.extended_key_usage.contains(&usage),
                "attestation",
            ),
            Self::TlsClient => (leaf.for_clients != Some(false), "TLS clients (clientAuth)"),
            Self::Renewal => {
                return require(
                    leaf.subject != anchor.subject || leaf.is_ca == Some(true),
                    ChainFault::NotCa,
                );
            }
            // The key of a device's certificate is all that counts.
            Self::Endorsement | Self::Cluster { .. } | Self::Authorities => return Ok(()),
        };
        require(leaf.is_ca != Some(true), ChainFault::IsCa)?;
        require(leaf.may_sign_data != Some(false), ChainFault::CannotSign)?;
        require(fits, ChainFault::Purpose(purpose))
    }
}

fn check_link(certificate: &Certificate, issuer: &Certificate) -> Result<(), ChainFault> {
    require(certificate.issuer == issuer.subject, ChainFault::Issuer)?;
    certificate.check_signed_by(issuer).map_err(ChainFault::Signature)?;
    certificate.check_key().map_err(ChainFault::Key)
}

/// Whether nothing in a certificate forbids it to issue others, with so many more CAs below it.
fn check_may_issue(issuer: &Certificate, issuers_below: usize) -> Result<(), ChainFault> {
    check_extensions(issuer, CA_EXTENSIONS)?;
    require(issuer.is_ca != Some(false), ChainFault::NotCa)?;
    require(issuer.may_sign_certificates != Some(false), ChainFault::CannotIssue)?;
    // RFC 5280, section 4.2.1.9.
    require(
        issuer.path_length.is_none_or(|max| issuers_below <= max.into()),
        ChainFault::PathLength,
    )
}

fn check_extensions(
    certificate: &Certificate,
    known: &[ObjectIdentifier],
) -> Result<(), ChainFault> {
    certificate
        .critical_extension_beyond(known)
        .map_or(Ok(()), |id| Err(ChainFault::CriticalExtension(id)))
}

/// Checks one certificate's dates, for an anchor whose dates do count.
///
/// # Errors
/// [`ChainFault::NotYetValid`], [`ChainFault::Expired`].
pub fn check_dates(certificate: &Certificate, now: u64) -> Result<(), ChainFault> {
    certificate.check_time(now).map_err(|out_of_time| match out_of_time {
        ValidityError::NotYet(from) => ChainFault::NotYetValid(from),
        ValidityError::Expired(until) => ChainFault::Expired(until),
    })
}

fn require(holds: bool, otherwise: ChainFault) -> Result<(), ChainFault> {
    if holds { Ok(()) } else { Err(otherwise) }
}
