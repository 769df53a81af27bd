//! Keys out of an agreed secret, as NCryptDeriveKey makes them (BCRYPT_KDF_…).

use aws_lc_rs::{digest, hmac};
use strongroom_wire::wipe::Wiped;

use crate::status::{Result, Status};

/// NCryptBuffers, by their KDF_… numbers.
pub(crate) type KdfParameters<'a> = [(u32, &'a [u8])];

const HASH_ALGORITHM: u32 = 0;
const SECRET_PREPEND: u32 = 1;
const SECRET_APPEND: u32 = 2;
const HMAC_KEY: u32 = 3;

/// A hash by its BCRYPT_…_ALGORITHM.
type Hash = (&'static str, &'static digest::Algorithm, hmac::Algorithm);

static HASHES: [Hash; 4] = [
    ("SHA1", &digest::SHA1_FOR_LEGACY_USE_ONLY, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
    ("SHA256", &digest::SHA256, hmac::HMAC_SHA256),
    ("SHA384", &digest::SHA384, hmac::HMAC_SHA384),
    ("SHA512", &digest::SHA512, hmac::HMAC_SHA512),
];

/// The derived bytes. `secret_is_key` is KDF_USE_SECRET_AS_HMAC_KEY_FLAG.
///
/// # Errors
/// NTE_NOT_SUPPORTED for another derivation or hash, NTE_INVALID_PARAMETER if the key of HMAC is missing.
pub(crate) fn derive(
    secret: &Wiped,
    kdf: &str,
    given: &KdfParameters<'_>,
    secret_is_key: bool,
) -> Result<Wiped> {
    // Each may be there several times, one piece after another.
    let all = |kind| {
        let mut joined = Wiped::default();
        given.iter().filter(|given| given.0 == kind).for_each(|given| joined.append(given.1));
        joined
    };
    let mut message = all(SECRET_PREPEND);
    message.append(secret);
    message.append(&all(SECRET_APPEND));
    match kdf {
        // The secret itself. Little-endian, unlike all others.
        "TRUNCATE" => Ok(secret.iter().rev().copied().collect::<Vec<u8>>().into()),
        "HASH" => {
            let (_, hash, _) = hash(&all(HASH_ALGORITHM))?;
            Ok(digest::digest(hash, &message).as_ref().to_vec().into())
        }
        "HMAC" => {
            let (.., hash) = hash(&all(HASH_ALGORITHM))?;
            let own = all(HMAC_KEY);
            if own.is_empty() && !secret_is_key {
                return Err(Status::INVALID_PARAMETER);
            }
            let key = hmac::Key::new(*hash, if secret_is_key { secret } else { &own });
            Ok(hmac::sign(&key, &message).as_ref().to_vec().into())
        }
        _ => Err(Status::NOT_SUPPORTED),
    }
}

/// The hash of a name in UTF-16; SHA-1 if none is given.
fn hash(name: &[u8]) -> Result<&'static Hash> {
    let units = name.as_chunks().0.iter().copied().map(u16::from_le_bytes);
    let units: Vec<u16> = units.take_while(|unit| *unit != 0).collect();
    let name = String::from_utf16(&units).map_err(|_| Status::INVALID_PARAMETER)?;
    let name = if name.is_empty() { "SHA1" } else { &name };
    HASHES.iter().find(|hash| hash.0 == name).ok_or(Status::NOT_SUPPORTED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derivations_are_those_of_bcrypt() {
        let secret = Wiped::from(b"secret".to_vec());
        let sha256: Vec<u8> = "SHA256\0".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let given =
            [(HASH_ALGORITHM, &sha256[..]), (SECRET_PREPEND, &b"a "[..]), (SECRET_APPEND, b"!")];
        let expected = digest::digest(&digest::SHA256, b"a secret!");
        assert_eq!(**derive(&secret, "HASH", &given, false).unwrap(), *expected.as_ref());
        assert_eq!(derive(&secret, "HASH", &[], false).unwrap().len(), 20);
        assert_eq!(**derive(&secret, "TRUNCATE", &[], false).unwrap(), *b"terces");
        assert!(derive(&secret, "HMAC", &given, false).is_err());
        assert_eq!(derive(&secret, "HMAC", &given, true).unwrap().len(), 32);
        assert!(derive(&secret, "TLS_PRF", &given, false).is_err());
    }
}
