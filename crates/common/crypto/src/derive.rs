//! Deriving keys: what C_DeriveKey does with a base key.
//!
//! The vault decides which keys may be base keys, and what the new key may do. This module computes its value.

use cryptoki_sys as ck;

use crate::backend::cipher::{CipherMode, Direction, run};
use crate::mechanism::DERIVED_BYTES_MIN;
use crate::{Error, Key, Mechanism, MechanismKind, Params, SecretBytes};
use crate::{agreement, kdf};

/// Derives a secret of `length` bytes from a key; without a length, all that the mechanism gives.
///
/// Fewer than [`DERIVED_BYTES_MIN`] bytes of a key are [`Error::KeySize`], and so are more than the mechanism
/// gives.
pub fn derive(
    key: &Key,
    mechanism: &Mechanism,
    params: &Params<'_>,
    length: Option<usize>,
) -> Result<SecretBytes, Error> {
    mechanism.ready_for(ck::CKF_DERIVE)?;
    let least =
        if mechanism.derives_data() || mechanism.is_lenient { 1 } else { DERIVED_BYTES_MIN };
    if length.is_some_and(|length| length < least) {
        return Err(Error::KeySize);
    }
    let encrypt = |mode| {
        let key_type = mechanism.key_type.ok_or(Error::MechanismInvalid)?;
        encrypted(key.secret()?.of_type(key_type)?, mode, params, length)
    };
    match mechanism.kind {
        MechanismKind::Ecdh | MechanismKind::Dh => agreement::derive(key, params, length),
        MechanismKind::AesEcbData => encrypt(CipherMode::Ecb),
        MechanismKind::AesCbcData => encrypt(CipherMode::Cbc),
        MechanismKind::DesEcbData => encrypt(CipherMode::Des3Ecb),
        MechanismKind::DesCbcData => encrypt(CipherMode::Des3Cbc),
        MechanismKind::CounterKdf
        | MechanismKind::Hkdf
        | MechanismKind::HashDerive
        | MechanismKind::Shake128Derive
        | MechanismKind::Shake256Derive => kdf::derive(key.secret()?, mechanism, params, length),
        _ => Err(Error::MechanismInvalid),
    }
}

/// The encryption of the caller's data (PKCS#11 v3.1, 6.27), of which the first bytes are the key.
fn encrypted(
    key: &[u8],
    mode: CipherMode,
    params: &Params<'_>,
    length: Option<usize>,
) -> Result<SecretBytes, Error> {
    let Params::EncryptData { iv, data } = *params else { return Err(Error::ParameterInvalid) };
    let length = length.unwrap_or(data.len());
    let whole = !data.is_empty() && data.len().is_multiple_of(mode.block());
    if iv.len() != mode.iv() || !whole || length > data.len() {
        return Err(Error::ParameterInvalid);
    }
    let mut secret = run(mode, Direction::Encrypt, key, iv, data, false)
        .map_err(Error::backend("encryption"))?;
    secret.truncate(length);
    Ok(secret)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::testing::hex;
    use crate::mechanism;

    /// SP 800-38A, F.1.1 and F.2.1: the first two blocks.
    #[test]
    fn encrypted_data_is_a_key_of_its_first_bytes() {
        let key = hex("2b7e151628aed2a6abf7158809cf4f3c");
        let key = Key::from_secret(ck::CKK_AES, key).expect("a key");
        let data = hex("6bc1bee22e409f96e93d7e117393172aae2d8a571e03ac9c9eb76fac45af8e51");
        let iv = hex("000102030405060708090a0b0c0d0e0f");
        let ecb = "3ad77bb40d7a3660a89ecaf32466ef97f5d3d58503b9699de785895a96fdbaaf";
        let cbc = "7649abac8119b246cee98e9b12e9197d5086cb9b507219ee95db113a917678b2";
        for (kind, iv, expected) in
            [(ck::CKM_AES_ECB_ENCRYPT_DATA, &[][..], ecb), (ck::CKM_AES_CBC_ENCRYPT_DATA, &iv, cbc)]
        {
            let mechanism = mechanism::find(kind).expect("in the table");
            let derived = |data, length| {
                derive(&key, mechanism, &Params::EncryptData { iv, data }, length)
                    .map(SecretBytes::into_plain)
            };
            assert_eq!(derived(&data, None), Ok(hex(expected)));
            assert_eq!(derived(&data, Some(24)), Ok(hex(expected)[..24].to_vec()));
            for (data, length) in [(&data[..31], None), (&data[..16], Some(17)), (&[], None)] {
                assert_eq!(derived(data, length), Err(Error::ParameterInvalid));
            }
            assert_eq!(derived(&data, Some(DERIVED_BYTES_MIN - 1)), Err(Error::KeySize));
            let params = Params::EncryptData { iv: &[0; 15], data: &data };
            let refused = derive(&key, mechanism, &params, None).map(drop);
            assert_eq!(refused, Err(Error::ParameterInvalid));
        }
    }
}
