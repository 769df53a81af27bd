//! The objects that a URI names, as OpenSSL takes them: keys and certificates.

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_wire::message::{AttributeReply, KeyPart, KeyParts, KeyPartsReply};

use crate::error::{ErrorReason, ProviderError, Result, unexpected_reply};
use crate::hsm::{self, Hsm, number};
use crate::key::Key;
use crate::uri::Uri;

/// One object.
pub(crate) enum Object {
    /// A key pair, or a public key.
    Key(Key),
    /// A certificate, DER.
    Certificate(Vec<u8>),
}

/// The objects of a URI, private keys first, so that a program which takes the first key gets one that
/// signs. Keys that this version of OpenSSL cannot use are left out, and are an error if nothing else matches.
///
/// With `all_types`, the program gets keys and certificates together.
pub(crate) fn named(uri: &Uri, openssl: (u32, u32), all_types: bool) -> Result<Vec<Object>> {
    if !uri.is_of_this_token()? {
        return Ok(Vec::new());
    }
    let mut found = Vec::new();
    let mut unsupported = Ok(());
    let mut handles = hsm::find(&uri.attributes)?;
    if all_types && handles.len() > 1 {
        match_certificates(&mut handles)?;
    }
    for handle in handles {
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

/// Replaces each rotated key among `handles` with the latest version that has a certificate among them. Earlier certificates go last.
fn match_certificates(handles: &mut [u64]) -> Result<()> {
    let (found, mut earlier) = (handles.to_vec(), Vec::new());
    for &certificate in &found {
        // An HSM before version 0.6.0 does not know the request.
        let Ok(KeyPartsReply { parts, .. }) = Hsm.key_parts(KeyParts { handle: certificate })
        else {
            continue;
        };
        let certificates =
            || parts.iter().filter(|it| it.class == CKO_CERTIFICATE && found.contains(&it.handle));
        let Some(&KeyPart { version, .. }) = certificates().find(|it| it.handle == certificate)
        else {
            continue;
        };
        if certificates().any(|it| it.version > version) {
            earlier.push(certificate);
            continue;
        }
        for handle in handles.iter_mut() {
            let Some(key) =
                parts.iter().find(|it| it.handle == *handle && it.class != CKO_CERTIFICATE)
            else {
                continue;
            };
            match parts.iter().find(|it| (it.class, it.version) == (key.class, version)) {
                Some(matching) => *handle = matching.handle,
                None if key.class == CKO_PRIVATE_KEY => {
                    return Err("the key was rotated, and you can't use the version that its certificate is for: replace the \
                                certificate, or add type=private to the URI"
                        .into());
                }
                None => {}
            }
        }
    }
    handles.sort_by_key(|it| earlier.contains(it));
    Ok(())
}

/// The one AES key of a URI.
pub(crate) fn aes_key(uri: &Uri) -> Result<u64> {
    let mut attributes = uri.attributes.clone();
    attributes.push(number(CKA_CLASS, CKO_SECRET_KEY));
    attributes.push(number(CKA_KEY_TYPE, CKK_AES));
    let found = if uri.is_of_this_token()? { hsm::find(&attributes)? } else { Vec::new() };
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
