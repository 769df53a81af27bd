//! A certificate as a PKCS#11 object. It is stored and not judged, so any algorithm and extension will do.

use cryptoki_sys::*;
use strongroom_crypto::{Key, KeyKind, KeyRange};

use super::ber::{BerElement, CONTEXT_0, DAMAGED, INTEGER};
use super::private_key;
use crate::Result;
use crate::object::Object;

const SIGNED_DATA: &str = "1.2.840.113549.1.7.2";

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
    if !private_key::RSA.contains(&spki.child(0).and_then(BerElement::identifier).ok()?.as_str()) {
        return KeyRange::SoftHsm2.parse_spki(spki.encoded).ok();
    }
    // The backend takes neither RSA-PSS nor a missing NULL parameter.
    let pkcs1 = spki.child(1).ok()?.content.strip_prefix(&[0])?;
    Key::from_stored(KeyKind::RsaPublic, pkcs1).ok()
}

/// Requests and revocation lists look the same from outside. Only a certificate has a validity and a key here.
pub(super) fn is_one(der: &[u8]) -> bool {
    fields(der)
        .is_ok_and(|[_, rest @ ..]| rest.iter().all(|field| field.tag == super::ber::SEQUENCE))
}

/// The certificates of a PKCS#7 bundle: a SignedData without content or signer (RFC 2315, section 9.1).
pub(super) fn bundle(message: BerElement<'_>) -> Result<Vec<BerElement<'_>>> {
    if message.identifier()? != SIGNED_DATA {
        return Err("it is a PKCS#7 or CMS message, which may hold a key: open it with `openssl cms`, and import the result".into());
    }
    let fields = message.child(1)?.child(0)?.children()?;
    let [_version, _hashes, content, optional @ .., signers] = &fields[..] else {
        return Err(DAMAGED.into());
    };
    let has_content =
        content.child(1).is_ok_and(|inner| !inner.octets().is_ok_and(|it| it.is_empty()));
    if has_content || !signers.content.is_empty() {
        return Err("it is a signed PKCS#7 message: extract its certificates with `openssl pkcs7 -print_certs -in FILE` (for DER, add `-inform DER`)".into());
    }
    optional
        .iter()
        .find(|field| field.tag == CONTEXT_0)
        .map_or(Ok(Vec::new()), |set| set.children())
}

/// TBSCertificate from serialNumber to subjectPublicKeyInfo (RFC 5280, section 4.1).
fn fields(der: &[u8]) -> Result<[BerElement<'_>; 6]> {
    let fields = BerElement::parse(der)?.child(0)?.children()?;
    let serial = fields.iter().position(|field| field.tag == INTEGER).ok_or(DAMAGED)?;
    Ok(*fields[serial..].first_chunk().ok_or(DAMAGED)?)
}
