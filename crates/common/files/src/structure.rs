//! Tells DER structures apart, since DER has no label, and unpacks PKCS#7 bundles of certificates.

use der::asn1::AnyRef;
use der::{Decode as _, Reader as _, SliceReader};

use crate::ParseError;

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const SEQUENCE: u8 = 0x30;
const CONTEXT_0: u8 = 0xa0;
/// The start of the identifiers of PKCS#7's content types, with tag and length.
const PKCS7_ARC: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07";
/// Ordering a bundle takes quadratic time. A longer one is a trust store, whose order does not matter.
const CHAIN_MAX: usize = 32;

/// What people mistake for a certificate, a request or a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DerKind {
    Certificate,
    Request,
    PrivateKey,
    PublicKey,
    Pkcs7,
    Pkcs12,
    JavaKeyStore,
}

impl DerKind {
    pub(crate) fn of(file: &[u8]) -> Option<Self> {
        if file.starts_with(b"\xfe\xed\xfe\xed") || file.starts_with(b"\xce\xce\xce\xce") {
            return Some(Self::JavaKeyStore);
        }
        // These two are often BER, so only their start counts.
        let content = after_header(file)?;
        if content.starts_with(PKCS7_ARC) {
            return Some(Self::Pkcs7);
        }
        if content
            .strip_prefix(&[INTEGER, 1, 3])
            .and_then(after_header)
            .is_some_and(|it| it.starts_with(PKCS7_ARC))
        {
            return Some(Self::Pkcs12);
        }
        let fields = children(file);
        match tags(&fields)[..] {
            [SEQUENCE, SEQUENCE, BIT_STRING] => match tags(&children(fields[0]))[..] {
                [INTEGER, SEQUENCE, SEQUENCE] | [INTEGER, SEQUENCE, SEQUENCE, CONTEXT_0] => {
                    Some(Self::Request)
                }
                _ => names(file).map(|_| Self::Certificate),
            },
            [SEQUENCE, BIT_STRING] => Some(Self::PublicKey),
            [INTEGER, SEQUENCE, OCTET_STRING, ..]
            | [INTEGER, INTEGER, INTEGER, ..]
            | [INTEGER, OCTET_STRING, ..] => Some(Self::PrivateKey),
            _ => None,
        }
    }

    /// The error for a file of this kind, where a `wanted` belongs.
    pub(crate) fn mismatch(self, wanted: &str) -> ParseError {
        let (name, cure) = match self {
            Self::Certificate => ("a certificate", ""),
            Self::Request => ("a certificate request", ""),
            Self::PrivateKey => ("a private key", ""),
            Self::PublicKey => ("a public key", ""),
            Self::Pkcs7 => (
                "a PKCS#7 bundle",
                ": `openssl pkcs7 -print_certs -in FILE` unpacks it (add `-inform DER` for a binary file)",
            ),
            Self::Pkcs12 => (
                "a PKCS#12 file",
                ": `openssl pkcs12 -in FILE` unpacks it (-nokeys for certificates, -noenc for the key)",
            ),
            Self::JavaKeyStore => (
                "a Java key store",
                ": `keytool -exportcert -rfc` and `keytool -certreq` export from it",
            ),
        };
        ParseError(format!("it is {name}, not a {wanted}{cure}"))
    }
}

/// The certificates of a PKCS#7 bundle (RFC 2315, 9.1). It is a set, so a chain is put in order here, its leaf first.
pub(crate) fn bundled_certificates(bundle: &[u8]) -> Option<Vec<&[u8]>> {
    let signed_data = *children(children(bundle).get(1)?).first()?;
    let mut rest = children(children(signed_data).into_iter().find(|it| it[0] == CONTEXT_0)?);
    let has_issued = |ca: &[u8], other: &[u8]| {
        ca != other
            && names(ca)
                .zip(names(other))
                .is_some_and(|([_, subject], [issuer, _])| subject == issuer)
    };
    let mut chain = Vec::new();
    while rest.len() <= CHAIN_MAX
        && let Some(at) = rest.iter().position(|it| !rest.iter().any(|other| has_issued(it, other)))
    {
        chain.push(rest.remove(at));
    }
    chain.extend(rest);
    (!chain.is_empty()).then_some(chain)
}

/// A certificate's issuer and subject.
fn names(certificate: &[u8]) -> Option<[&[u8]; 2]> {
    let mut fields = children(children(certificate).first()?);
    // X.509 v1 has no version.
    fields.retain(|field| field[0] != CONTEXT_0);
    tags(&fields)
        .starts_with(&[INTEGER, SEQUENCE, SEQUENCE, SEQUENCE, SEQUENCE])
        .then(|| [fields[2], fields[4]])
}

/// The elements inside one, each with its tag and length; none if it is not DER.
pub(crate) fn children(element: &[u8]) -> Vec<&[u8]> {
    let Ok(mut reader) = AnyRef::from_der(element).and_then(|it| SliceReader::new(it.value()))
    else {
        return Vec::new();
    };
    std::iter::from_fn(|| (!reader.is_finished()).then(|| reader.tlv_bytes()))
        .collect::<Result<_, _>>()
        .unwrap_or_default()
}

pub(crate) fn tags(elements: &[&[u8]]) -> Vec<u8> {
    elements.iter().map(|element| element[0]).collect()
}

/// What follows a sequence's tag and length, which may be indefinite.
fn after_header(bytes: &[u8]) -> Option<&[u8]> {
    let [SEQUENCE, length, rest @ ..] = bytes else { return None };
    rest.get(usize::from(length.saturating_sub(0x80))..)
}
