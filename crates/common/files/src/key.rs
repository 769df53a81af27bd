//! Key files in the forms that `openssl` writes. The structure tells the form, because DER has no label.

use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier};
use der::{Decode as _, Encode as _, Sequence, Tag, Tagged as _};

use crate::ParseError;
use crate::pem::{self, Bytes};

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
    let info = match fields(&der).as_slice() {
        [(Tag::Sequence, _), (Tag::BitString, _)] => Some(der.to_vec()),
        [(Tag::Integer, _), (Tag::Integer, _)] => BitStringRef::from_bytes(&der)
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
    let info = match fields(&der).as_slice() {
        [(Tag::Integer, _), (Tag::Sequence, _), (Tag::OctetString, _), ..] => Some(der.to_vec()),
        [(Tag::Integer, _), (Tag::Integer, _), (Tag::Integer, _), ..] => pkcs8(RSA),
        [(Tag::Integer, _), (Tag::OctetString, _), (_, curve), ..] => AnyRef::from_der(curve)
            .ok()
            .and_then(|parameters| pkcs8(Algorithm { id: EC, parameters })),
        _ => None,
    };
    let cure = "it has no unencrypted private key: `openssl pkey -in FILE` writes one";
    info.map(Bytes::new).ok_or_else(|| ParseError(cure.into()))
}

/// Tag and content of each field of a sequence; empty for anything else.
fn fields(der: &[u8]) -> Vec<(Tag, &[u8])> {
    let fields = Vec::<AnyRef<'_>>::from_der(der).unwrap_or_default();
    fields.into_iter().map(|field| (field.tag(), field.value())).collect()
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
