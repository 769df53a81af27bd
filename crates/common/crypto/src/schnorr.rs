//! Schnorr signatures on secp256k1 (BIP-340), also under the tweaked key of a Taproot output (BIP-341).

use crate::backend::secp256k1::{add_to_point, verify_schnorr};
use crate::{Curve, EcPrivate, EcPublic, Error, Hash, Params};

/// The length of a signature.
pub const SCHNORR_SIGNATURE_BYTES: usize = 64;

pub(crate) fn sign(key: &EcPrivate, params: &Params<'_>, message: &[u8]) -> Result<Vec<u8>, Error> {
    let key = key.secp256k1()?.schnorr();
    match taproot_tweak(&key.x(), params)? {
        None => key.sign(message),
        Some(tweak) => key.tweaked(&tweak).and_then(|key| key.sign(message)),
    }
    .map_err(Error::backend("Schnorr signature"))
}

pub(crate) fn verify(
    key: &EcPublic,
    params: &Params<'_>,
    message: &[u8],
    signature: &[u8],
) -> Result<(), Error> {
    if key.curve() != Curve::Secp256k1 {
        return Err(Error::KeyType);
    }
    let failed = Error::backend("Schnorr public key");
    // Only X counts: it stands for the point with an even Y.
    let mut point = [&[2], &key.backend().point().map_err(&failed)?[1..33]].concat();
    if let Some(tweak) = taproot_tweak(&point[1..], params)? {
        point = add_to_point(&point, &tweak).map_err(failed)?.to_vec();
    }
    if signature.len() != SCHNORR_SIGNATURE_BYTES {
        return Err(Error::SignatureLength);
    }
    verify_schnorr(&point[1..], message, signature).map_err(|_| Error::SignatureInvalid)
}

/// hash_TapTweak(x || Merkle root), if the parameter asks for it. The caller can't choose the tweak itself.
fn taproot_tweak(x: &[u8], params: &Params<'_>) -> Result<Option<Vec<u8>>, Error> {
    match params {
        Params::None => Ok(None),
        Params::Taproot { merkle_root } if matches!(merkle_root.len(), 0 | 32) => {
            let tag = Hash::Sha256.digest(b"TapTweak");
            Ok(Some(Hash::Sha256.digest(&[&tag, &tag, x, merkle_root].concat())))
        }
        _ => Err(Error::ParameterInvalid),
    }
}
