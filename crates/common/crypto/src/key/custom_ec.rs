//! PKCS#8 (RFC 5915) and SubjectPublicKeyInfo (RFC 5480) of keys on a [`CustomCurve`], which aws-lc can't encode.

use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier};
use der::{Decode as _, Encode as _, Tag, Tagged as _};

use super::Key;
use crate::{Curve, CustomCurve, SecretBytes};

const EC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");

pub(super) fn to_pkcs8(curve: Curve, scalar: &[u8]) -> der::Result<SecretBytes> {
    let key = [AnyRef::new(Tag::Integer, &[1])?, AnyRef::new(Tag::OctetString, scalar)?];
    let (key, algorithm) = (SecretBytes::new(key.to_der()?), algorithm(curve)?);
    let fields = [
        AnyRef::new(Tag::Integer, &[0])?,
        AnyRef::from_der(&algorithm)?,
        AnyRef::new(Tag::OctetString, key.as_bytes())?,
    ];
    fields.to_der().map(SecretBytes::new)
}

pub(super) fn to_spki(curve: Curve, point: &[u8]) -> der::Result<Vec<u8>> {
    let fields = [algorithm(curve)?, BitStringRef::from_bytes(point)?.to_der()?].concat();
    AnyRef::new(Tag::Sequence, &fields)?.to_der()
}

/// The public point is computed, whether or not the key has it.
pub(super) fn from_pkcs8(der: &[u8]) -> Option<Key> {
    let [_, algorithm, key, ..] = fields(der)?[..] else { return None };
    let curve = curve_of(algorithm)?;
    let [_, scalar, ..] = fields(octets(key)?)?[..] else { return None };
    Key::from_ec_private(curve, octets(scalar)?).ok()
}

pub(super) fn from_spki(der: &[u8]) -> Option<Key> {
    let [algorithm, point] = fields(der)?[..] else { return None };
    let point = point.decode_as::<BitStringRef<'_>>().ok()?;
    Key::from_ec_public(curve_of(algorithm)?, point.as_bytes()?).ok()
}

fn algorithm(curve: Curve) -> der::Result<Vec<u8>> {
    [EC, ObjectIdentifier::from_der(curve.params())?].to_der()
}

fn curve_of(algorithm: AnyRef<'_>) -> Option<Curve> {
    let identifier = algorithm.value().strip_prefix(&*EC.to_der().ok()?)?;
    CustomCurve::from_identifier(identifier).map(Curve::Custom)
}

fn fields(sequence: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    Vec::from_der(sequence).ok()
}

fn octets(field: AnyRef<'_>) -> Option<&[u8]> {
    (field.tag() == Tag::OctetString).then(|| field.value())
}
