//! Key files in the forms that `openssl` writes. The structure tells the form, because DER has no label.

use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier};
use der::{Decode as _, Encode as _, Sequence, Tag};

use crate::ParseError;
use crate::pem::{self, Bytes};
use crate::structure::{BIT_STRING, INTEGER, OCTET_STRING, SEQUENCE, children, tags};

const RSA: Algorithm<'_> = Algorithm {
    id: ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1"),
    parameters: AnyRef::NULL,
};
const EC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");

/// A public key as SubjectPublicKeyInfo. The file has that form or PKCS#1.
///
/// # Errors
/// The file has no public key, or several.
pub fn public(file: &[u8]) -> Result<Vec<u8>, ParseError> {
    let der = pem::one(file, &["PUBLIC KEY", "RSA PUBLIC KEY"])?;
    let info = match tags(&children(&der))[..] {
        [SEQUENCE, BIT_STRING] => Some(der.to_vec()),
        [INTEGER, INTEGER] => BitStringRef::from_bytes(&der)
            .and_then(|key| PublicKeyInfo { algorithm: RSA, key }.to_der())
            .ok(),
        _ => None,
    };
    info.ok_or_else(|| ParseError("it has no public key: `openssl pkey -pubout` writes one".into()))
}

/// A private key as PKCS#8. The file has that form, PKCS#1 or SEC 1.
///
/// # Errors
/// The file has no private key, several, or an encrypted one.
pub fn private(file: &[u8]) -> Result<Bytes, ParseError> {
    let labels = ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", "ENCRYPTED PRIVATE KEY"];
    let der = pem::one(file, &labels)?;
    let pkcs8 = |algorithm| {
        let key = AnyRef::new(Tag::OctetString, &der).ok()?;
        PrivateKeyInfo { version: 0, algorithm, key }.to_der().ok()
    };
    let fields = children(&der);
    let info = match tags(&fields)[..] {
        [INTEGER, SEQUENCE, OCTET_STRING, ..] => Some(der.to_vec()),
        [INTEGER, INTEGER, INTEGER, ..] => pkcs8(RSA),
        [INTEGER, OCTET_STRING, _, ..] => AnyRef::from_der(fields[2])
            .and_then(|curve| AnyRef::from_der(curve.value()))
            .ok()
            .and_then(|parameters| pkcs8(Algorithm { id: EC, parameters })),
        _ => None,
    };
    let cure = "it has no unencrypted private key: `openssl pkey -in FILE` writes one";
    info.map(Bytes::new).ok_or_else(|| ParseError(cure.into()))
}

#[derive(Sequence)]
struct Algorithm<'a> {
    id: ObjectIdentifier,
    parameters: AnyRef<'a>,
}

/// RFC 5280, section 4.1.
#[derive(Sequence)]
struct PublicKeyInfo<'a> {
    algorithm: Algorithm<'a>,
    key: BitStringRef<'a>,
}

/// RFC 5208, section 5.
#[derive(Sequence)]
struct PrivateKeyInfo<'a> {
    version: u8,
    algorithm: Algorithm<'a>,
    key: AnyRef<'a>,
}
