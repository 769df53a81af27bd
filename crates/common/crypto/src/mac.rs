//! MACs with secret keys, and MACs of data that comes in more than one request.
//!
//! Between two requests an unfinished MAC is a state that its caller keeps: sealed under a key that is derived from the
//! MAC's own, so that every HSM that has the key can go on, and nobody else learns or forges one. A chaining value in
//! the open would let its holder extend the MAC.

use cryptoki_sys as ck;

use crate::backend::aead::Aead;
use crate::backend::{cipher, digest};
use crate::cipher::GcmParams;
use crate::hash::LONGEST;
use crate::symmetric::{self, AeadKey, NONCE_BYTES};
use crate::{
    Error, Hash, Key, Mechanism, MechanismKind, Params, SecretBytes, SecretKey, constant_time,
    multipart_mac, random, self_test,
};

/// The shortest MAC, in bytes: "at least 32 bits" (SP 800-224, 4.2; SP 800-38B, appendix A, advises 64).
const MAC_BYTES_MIN: usize = 4;
/// The input of [`mac_update`] is a multiple of this many bytes: a block of each hash and cipher.
pub const MAC_PART_BYTES: usize = 128;
const CONTEXT: &[u8] = b"strongroom MAC state 1\0";

impl Mechanism {
    /// Whether its data may come in more than one request: see [`mac_update`].
    pub fn has_mac_state(&self) -> bool {
        self.kind.is_mac()
    }

    /// Whether it uses triple-DES.
    fn is_des3(&self) -> bool {
        self.key_type == Some(ck::CKK_DES3)
    }
}

/// Takes `data`, whole parts of [`MAC_PART_BYTES`], into a MAC that began with this call (an empty
/// `state`) or goes on from the state that the last one gave; gives the next state.
///
/// # Errors
/// [`Error::DataLength`] for other lengths, [`Error::DataInvalid`] for a state from another key or mechanism,
/// [`Error::MechanismInvalid`] if it is not a MAC.
pub fn mac_update(
    key: &Key,
    mechanism: &Mechanism,
    state: &[u8],
    data: &[u8],
) -> Result<Vec<u8>, Error> {
    if !mechanism.has_mac_state() {
        return Err(Error::MechanismInvalid);
    }
    self_test::before(mechanism)?;
    let key = key.secret()?;
    if data.is_empty() || !data.len().is_multiple_of(MAC_PART_BYTES) {
        return Err(Error::DataLength);
    }
    let before = open(key, mechanism, state)?;
    let before = before.as_ref().map(SecretBytes::as_bytes);
    let after = match mechanism.hash {
        Some(hash) => hmac_part(hash, key.generic()?, before, data, false)?,
        None if mechanism.kind == MechanismKind::Gmac => {
            multipart_mac::gmac_update(key.aes()?, before, data)?
        }
        None => {
            // CMAC is CBC but for its last block (SP 800-38B, 6.2).
            let key_type = mechanism.key_type.ok_or(Error::MechanismInvalid)?;
            let mode = if mechanism.is_des3() {
                cipher::CipherMode::Des3Cbc
            } else {
                cipher::CipherMode::Cbc
            };
            let iv = before.unwrap_or(&[0; cipher::BLOCK][..mode.block()]);
            let key = key.of_type(key_type)?;
            let chain = cipher::run(mode, cipher::Direction::Encrypt, key, iv, data, false);
            let chain = chain.map_err(Error::backend("CMAC"))?;
            SecretBytes::copied(&chain.as_bytes()[data.len() - mode.block()..])
        }
    };
    let mut nonce = [0; NONCE_BYTES];
    random(&mut nonce)?;
    let sealed = sealing(key)?.seal(nonce, &bound(mechanism), after.as_bytes());
    Ok([&nonce[..], &sealed].concat())
}

/// A part of an HMAC, using an implementation that exposes the hash's state.
fn hmac_part(
    hash: Hash,
    key: &[u8],
    state: Option<&[u8]>,
    data: &[u8],
    last: bool,
) -> Result<SecretBytes, Error> {
    if hash.has_state() {
        digest::hmac_part(hash, key, state, data, last).map_err(Error::backend("HMAC"))
    } else {
        multipart_mac::hmac_part(hash, key, state, data, last)
    }
}

/// The state that a caller gives; `None` for an empty one.
fn open(
    key: &SecretKey,
    mechanism: &Mechanism,
    state: &[u8],
) -> Result<Option<SecretBytes>, Error> {
    if state.is_empty() {
        return Ok(None);
    }
    let (nonce, sealed) = state.split_first_chunk().ok_or(Error::DataInvalid)?;
    let opened = sealing(key)?.open(*nonce, &bound(mechanism), sealed);
    opened.map(Some).map_err(|_| Error::DataInvalid)
}

/// The key that seals a MAC's states. HKDF treats the MAC's key as a message under a zero key, so no MAC by that key
/// reveals it.
fn sealing(key: &SecretKey) -> Result<AeadKey, Error> {
    AeadKey::from_secret(&symmetric::derive(key.bytes().as_bytes(), CONTEXT))
}

/// A state's associated data: the MAC function, whether truncated or not.
fn bound(mechanism: &Mechanism) -> Vec<u8> {
    let function = match mechanism.hash {
        Some(hash) => hash.mechanism(),
        None if mechanism.kind == MechanismKind::Gmac => ck::CKM_AES_GMAC,
        None if mechanism.is_des3() => ck::CKM_DES3_CMAC,
        None => ck::CKM_AES_CMAC,
    };
    [CONTEXT, &function.to_le_bytes()].concat()
}

/// A MAC with a secret key, of the length that mechanism and parameter say, over what `state` stands for
/// and then `data`.
pub(crate) fn mac(
    key: &SecretKey,
    mechanism: &Mechanism,
    params: &Params<'_>,
    state: &[u8],
    data: &[u8],
) -> Result<Vec<u8>, Error> {
    let state = open(key, mechanism, state)?;
    if mechanism.kind == MechanismKind::Gmac {
        return gmac(key, mechanism, params, state.as_ref(), data);
    }
    let mut tag = match (state, mechanism.hash) {
        (None, Some(hash)) => {
            let mut out = [0; LONGEST];
            let length = digest::hmac(hash, key.generic()?, data, &mut out);
            out[..length.map_err(Error::backend("HMAC"))?].to_vec()
        }
        (Some(state), Some(hash)) => {
            hmac_part(hash, key.generic()?, Some(state.as_bytes()), data, true)?.into_plain()
        }
        (state, None) => {
            let key_type = mechanism.key_type.ok_or(Error::MechanismInvalid)?;
            let mut rest;
            let data = match state {
                None => data,
                // To resume, mix the chaining value into the first block of the rest, which must be whole.
                Some(chain) => {
                    rest = SecretBytes::copied(data);
                    let first = rest.as_mut_bytes().get_mut(..chain.len());
                    let first = first.ok_or(Error::DataLength)?;
                    first.iter_mut().zip(chain.as_bytes()).for_each(|(byte, old)| *byte ^= old);
                    rest.as_bytes()
                }
            };
            cipher::cmac(key.of_type(key_type)?, mechanism.is_des3(), data)
                .map_err(Error::backend("CMAC"))?
                .into_plain()
        }
    };
    match (mechanism.kind, *params) {
        (MechanismKind::Hmac | MechanismKind::Cmac, Params::None) => Ok(tag),
        (MechanismKind::HmacGeneral | MechanismKind::CmacGeneral, Params::MacLength(length))
            if (MAC_BYTES_MIN..=tag.len()).contains(&length) =>
        {
            tag.truncate(length);
            Ok(tag)
        }
        _ => Err(Error::ParameterInvalid),
    }
}

fn gmac(
    key: &SecretKey,
    mechanism: &Mechanism,
    params: &Params<'_>,
    state: Option<&SecretBytes>,
    data: &[u8],
) -> Result<Vec<u8>, Error> {
    let GcmParams { iv, aad: [], tag_bytes } = GcmParams::new(mechanism, params)? else {
        return Err(Error::ParameterInvalid);
    };
    if let Some(state) = state {
        let mut tag = multipart_mac::gmac_finish(key.aes()?, iv, state.as_bytes(), data)?;
        tag.truncate(tag_bytes);
        return Ok(tag.into_plain());
    }
    let prepared = Aead::new(key.aes()?, tag_bytes);
    let prepared = prepared.map_err(Error::backend("preparing AES-GMAC"))?;
    prepared.seal(&[], iv, data, &[]).map_err(Error::backend("AES-GMAC"))
}

/// As [`crate::verify`], of a MAC that [`mac_update`] began.
pub fn mac_check(
    key: &Key,
    mechanism: &Mechanism,
    params: &Params<'_>,
    state: &[u8],
    data: &[u8],
    signature: &[u8],
) -> Result<(), Error> {
    let tag = mac_finish(key, mechanism, params, state, data)?;
    if tag.len() != signature.len() {
        return Err(Error::SignatureLength);
    }
    if constant_time::equal(&tag, signature) { Ok(()) } else { Err(Error::SignatureInvalid) }
}

/// As [`crate::sign`], of a MAC that [`mac_update`] began.
pub fn mac_finish(
    key: &Key,
    mechanism: &Mechanism,
    params: &Params<'_>,
    state: &[u8],
    data: &[u8],
) -> Result<Vec<u8>, Error> {
    if !mechanism.has_mac_state() {
        return Err(Error::MechanismInvalid);
    }
    self_test::before(mechanism)?;
    mac(key.secret()?, mechanism, params, state, data)
}
