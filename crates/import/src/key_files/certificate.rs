//! A certificate as a PKCS#11 object. It is stored and not judged, so any algorithm and extension will do.

use cryptoki_sys::*;
use strongroom_crypto::Key;

use super::ber::{BerElement, DAMAGED, INTEGER};
use crate::Result;
use crate::object::Object;

pub(crate) fn fill(object: &mut Object, der: &[u8]) -> Result<()> {
    let der = BerElement::parse(der)?.encoded;
    let [serial, _, issuer, _, subject, _] = fields(der)?;
    object.set_number(CKA_CLASS, CKO_CERTIFICATE);
    object.set_number(CKA_CERTIFICATE_TYPE, CKC_X_509);
    object.set(CKA_VALUE, der);
    object.set(CKA_SERIAL_NUMBER, serial.encoded);
    object.set(CKA_ISSUER, issuer.encoded);
    object.set(CKA_SUBJECT, subject.encoded);
    object.public = public_key(der);
    Ok(())
}

pub(super) fn common_name(der: &[u8]) -> Option<String> {
    strongroom_pki::Certificate::from_der(der).ok()?.common_name().map(str::to_owned)
}

pub(crate) fn public_key(der: &[u8]) -> Option<Key> {
    let [.., spki] = fields(der).ok()?;
    Key::from_spki(spki.encoded).ok()
}

/// Requests and revocation lists look the same from outside. Only a certificate has a validity and a key here.
pub(super) fn is_one(der: &[u8]) -> bool {
    fields(der)
        .is_ok_and(|[_, rest @ ..]| rest.iter().all(|field| field.tag == super::ber::SEQUENCE))
}

/// TBSCertificate from serialNumber to subjectPublicKeyInfo (RFC 5280, section 4.1).
fn fields(der: &[u8]) -> Result<[BerElement<'_>; 6]> {
    let fields = BerElement::parse(der)?.child(0)?.children()?;
    let serial = fields.iter().position(|field| field.tag == INTEGER).ok_or(DAMAGED)?;
    Ok(*fields[serial..].first_chunk().ok_or(DAMAGED)?)
}
