//! Just enough DER and PEM to split, re-sign and wrap certificates. A valid signature lets a mutation reach the later
//! checks.

use std::sync::OnceLock;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use strongroom_pki::Certificate;

use crate::der::element;
use crate::fixed;

pub(crate) const SEQUENCE: u8 = 0x30;
const BIT_STRING: u8 = 0x03;
/// ecdsa-with-SHA256, as an AlgorithmIdentifier.
pub(crate) const ECDSA_SHA256: [u8; 12] =
    [SEQUENCE, 10, 6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];

/// A P-256 key that signs certificates.
pub(crate) struct Signer(EcdsaKeyPair);

/// The customerCA's signer.
pub(crate) fn ca() -> &'static Signer {
    static CA: OnceLock<Signer> = OnceLock::new();
    CA.get_or_init(|| Signer::new(fixed::CA_KEY))
}

/// The cluster's signer.
pub(crate) fn cluster() -> &'static Signer {
    static CLUSTER: OnceLock<Signer> = OnceLock::new();
    CLUSTER.get_or_init(|| Signer::new(fixed::CLUSTER_KEY))
}

impl Signer {
    pub(crate) fn new(pkcs8: &[u8]) -> Self {
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, pkcs8);
        Self(pair.expect("a P-256 key"))
    }

    /// ECDSA with SHA-256, DER.
    pub(crate) fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.0.sign(&SystemRandom::new(), message).expect("a signature").as_ref().to_vec()
    }

    /// A certificate whose signed part is `signed`, whatever that is.
    pub(crate) fn certificate(&self, signed: &[u8]) -> Vec<u8> {
        let signature = element(BIT_STRING, &[vec![0], self.sign(signed)].concat());
        element(SEQUENCE, &[signed, &ECDSA_SHA256, &signature].concat())
    }
}

/// The signed part of a certificate: the first element of its sequence. `None` if it is malformed.
pub(crate) fn signed_part(certificate: &[u8]) -> Option<&[u8]> {
    let (header, length) = header(certificate)?;
    let content = certificate.get(header..)?.get(..length)?;
    let (inner_header, inner_length) = self::header(content)?;
    content.get(..inner_header.checked_add(inner_length)?)
}

/// A certificate's signature, which follows its signed part and its algorithm. `None` if it is malformed.
pub(crate) fn signature_of(certificate: &[u8]) -> Option<&[u8]> {
    let rest = certificate.get(header(certificate)?.0 + signed_part(certificate)?.len()..)?;
    let (algorithm_header, algorithm_length) = header(rest)?;
    let bit_string = rest.get(algorithm_header + algorithm_length..)?;
    // The first byte of a bit string counts its unused bits.
    bit_string.get(header(bit_string)?.0 + 1..)
}

/// The SubjectPublicKeyInfo of a valid certificate.
pub(crate) fn public_key(certificate: &[u8]) -> Vec<u8> {
    Certificate::from_der(certificate).expect("a certificate").public_key
}

/// Bytes of an element's header, and of its content.
fn header(der: &[u8]) -> Option<(usize, usize)> {
    match der {
        [_, length @ ..=0x7f, ..] => Some((2, usize::from(*length))),
        [_, 0x81, length, ..] => Some((3, usize::from(*length))),
        [_, 0x82, high, low, ..] => Some((4, usize::from(u16::from_be_bytes([*high, *low])))),
        _ => None,
    }
}

/// A certificate as PEM.
pub(crate) fn pem(der: &[u8]) -> String {
    pem_rfc7468::encode_string("CERTIFICATE", pem_rfc7468::LineEnding::LF, der)
        .expect("a certificate's length")
}
