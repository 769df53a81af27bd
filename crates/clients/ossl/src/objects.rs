//! The objects that a URI names, as OpenSSL takes them: keys and certificates.

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_wire::message::AttributeReply;

use crate::error::{ErrorReason, ProviderError, Result, unexpected_reply};
use crate::hsm::{self, Hsm, number};
use crate::key::Key;
use crate::uri::Uri;

/// The most objects to load for one URI.
const OBJECTS_MAX: u32 = 256;

/// One object.
pub(crate) enum Object {
    /// A key pair, or a public key.
    Key(Key),
    /// A certificate, DER.
    Certificate(Vec<u8>),
}

/// The objects of a URI, private keys first, so that a program which takes the first key gets one that
/// signs. Keys that this version of OpenSSL cannot use are left out, and are an error if nothing else matches.
pub(crate) fn named(uri: &Uri, openssl: (u32, u32)) -> Result<Vec<Object>> {
    if !uri.is_of_this_token()? {
        return Ok(Vec::new());
    }
    let mut found = Vec::new();
    let mut unsupported = Ok(());
    for handle in hsm::find(&uri.attributes, OBJECTS_MAX)? {
        let kinds = vec![CKA_CLASS, CKA_PUBLIC_KEY_INFO, CKA_VALUE];
        let attributes = match Hsm.get_attributes(handle, kinds) {
            // It was deleted after the search.
            Err(error) if error.reason == ErrorReason::NoKey => continue,
            attributes => attributes?,
        };
        let [class, public_key, value] = &attributes[..] else { return Err(unexpected_reply()) };
        let class = <[u8; 8]>::try_from(&class.value[..]).map_or(u64::MAX, u64::from_le_bytes);
        let key = |handle| present(public_key).and_then(|info| Key::new(info, handle));
        let object = match class {
            CKO_PRIVATE_KEY => key(Some(handle)).map(Object::Key),
            CKO_PUBLIC_KEY => key(None).map(Object::Key),
            CKO_CERTIFICATE => present(value).map(|der| Object::Certificate(der.to_vec())),
            _ => None,
        };
        if let Some(Object::Key(key)) = &object
            && let Err(error) = key.family().check_supported(openssl)
        {
            unsupported = Err(error);
            continue;
        }
        found.extend(object.map(|object| (class != CKO_PRIVATE_KEY, object)));
    }
    if found.is_empty() {
        unsupported?;
    }
    found.sort_by_key(|(later, _)| *later);
    Ok(found.into_iter().map(|(_, object)| object).collect())
}

/// The one AES key of a URI.
pub(crate) fn aes_key(uri: &Uri) -> Result<u64> {
    let mut attributes = uri.attributes.clone();
    attributes.push(number(CKA_CLASS, CKO_SECRET_KEY));
    attributes.push(number(CKA_KEY_TYPE, CKK_AES));
    let found = if uri.is_of_this_token()? { hsm::find(&attributes, 2)? } else { Vec::new() };
    match found[..] {
        [key] => Ok(key),
        [] => Err(ProviderError::new(
            ErrorReason::NoKey,
            "the HSM has no such AES key, or it is another user's",
        )),
        _ => Err(
            "several AES keys match the URI: add an id or label, or give a key-reference instead"
                .into(),
        ),
    }
}

fn present(reply: &AttributeReply) -> Option<&[u8]> {
    (reply.status == CKR_OK && !reply.value.is_empty()).then_some(&reply.value[..])
}
