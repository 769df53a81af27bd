//! The envelope, and its check: attestation key ← cluster ← customerCA.

use der::asn1::{Any, GeneralizedTime, ObjectIdentifier, OctetString};
use der::{Decode as _, Encode as _, Sequence};
use serde_json::Value;
use strongroom_pki::chain::{self, ChainFault, ChainProfile};
use strongroom_pki::{Certificate, MalformedCertificate, verify_message};

use crate::{Claim, KeyClaims};

/// The label of evidence in PEM.
pub const PEM_LABEL: &str = "EVIDENCE";
/// id-kp-attestationKey, as in the draft's samples.
pub const ATTESTATION_KEY_USAGE: ObjectIdentifier =
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.999");
const ECDSA_SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.2");

/// Why evidence proves nothing.
#[derive(Debug, thiserror::Error)]
pub enum EvidenceError {
    /// It does not parse.
    #[error("it is damaged, or was not written by `cloudhsm-cli key attest`: {0}")]
    Form(#[from] der::Error),
    /// A certificate does not parse.
    #[error("a certificate is damaged: {0}")]
    Certificate(#[from] MalformedCertificate),
    /// A claim that the check needs is missing.
    #[error("it lacks the claim {0}")]
    Lacks(&'static str),
    /// A check failed.
    #[error("{0}")]
    Refused(&'static str),
}

/// Evidence from the signed claims, their ECDSA signature, and the certificates of the signer and the cluster. All are DER.
///
/// # Errors
/// A part is not DER.
pub fn assemble(
    claims: &[u8],
    signature: &[u8],
    signer: &[u8],
    cluster: &[u8],
) -> der::Result<Vec<u8>> {
    let block = SignatureBlock {
        signer: SignerIdentifier { certificate: Any::from_der(signer)? },
        algorithm: vec![ECDSA_SHA256],
        signature: OctetString::new(signature)?,
    };
    Evidence {
        tbs: Any::from_der(claims)?,
        signatures: vec![block],
        intermediates: vec![Any::from_der(cluster)?],
    }
    .to_der()
}

/// Checks evidence under the owner's certificate, both DER, and returns its claims. The caller compares nonce and key.
///
/// # Errors
/// The first check that fails.
pub fn verify(evidence: &[u8], owner: &[u8]) -> Result<Value, EvidenceError> {
    let require = |holds: bool, otherwise| {
        if holds { Ok(()) } else { Err(EvidenceError::Refused(otherwise)) }
    };
    let Evidence { tbs, signatures, intermediates } = Evidence::from_der(evidence)?;
    let ([block], [cluster]) = (&signatures[..], &intermediates[..]) else {
        return Err(EvidenceError::Refused(
            "it must have exactly one signature and one cluster certificate",
        ));
    };
    let (tbs, owner) = (tbs.to_der()?, Certificate::from_der(owner)?);
    let cluster = Certificate::from_der(&cluster.to_der()?)?;
    let signer = Certificate::from_der(&block.signer.certificate.to_der()?)?;

    let claims = KeyClaims::from_der(&tbs)?;
    let cluster_id: String = claims.get(Claim::CLUSTER)?.decode_as()?;
    let profile =
        ChainProfile::AttestationSigner { cluster_id: &cluster_id, usage: ATTESTATION_KEY_USAGE };
    chain::verify(profile, &owner, &[&cluster, &signer], None).map_err(|error| {
        EvidenceError::Refused(match (error.depth, error.fault) {
            (1, ChainFault::Name(_) | ChainFault::NoCluster(_)) => {
                "its certificate does not belong to the cluster that it names"
            }
            (0, _) | (1, ChainFault::Issuer | ChainFault::Signature(_)) => {
                "its cluster certificate was not issued by this CA: pass that cluster's customerCA.crt"
            }
            (1, _) | (_, ChainFault::Issuer | ChainFault::Signature(_)) => {
                "the cluster has not certified its signer"
            }
            _ => "its signer is not an attestation key",
        })
    })?;
    let is_signed = verify_message(&signer.public_key, &tbs, block.signature.as_bytes()).is_ok();
    require(
        is_signed && block.algorithm == [ECDSA_SHA256],
        "its signature is wrong: it was changed",
    )?;

    require(
        claims.get(Claim::AK_SPKI)?.to_der()? == signer.public_key,
        "it names an attestation key other than the one that signed it",
    )?;
    let time = claims.get(Claim::TIMESTAMP)?.decode_as::<GeneralizedTime>()?.to_unix_duration();
    require(
        cluster.check_time(time.as_secs()).is_ok(),
        "the cluster's certificate was not valid when the evidence was created",
    )?;

    let mut shown = claims.to_json()?;
    shown["cluster-key-sha256"] = strongroom_files::hex(&cluster.public_key_sha256()).into();
    Ok(shown)
}

/// The draft's Evidence, narrowed to signers with certificates.
#[derive(Sequence)]
struct Evidence {
    tbs: Any,
    signatures: Vec<SignatureBlock>,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT")]
    intermediates: Vec<Any>,
}

#[derive(Sequence)]
struct SignatureBlock {
    signer: SignerIdentifier,
    algorithm: Vec<ObjectIdentifier>,
    signature: OctetString,
}

#[derive(Sequence)]
struct SignerIdentifier {
    #[asn1(context_specific = "2", tag_mode = "EXPLICIT")]
    certificate: Any,
}
