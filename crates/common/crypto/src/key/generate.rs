//! Making new keys.

use cryptoki_sys as ck;

use super::secret::set_des_parity;
use super::{EcPrivate, Key, KeyRange, RsaPrivate, SchemePrivate, SecretKey, trim};
use crate::backend::ec::EcKey;
use crate::backend::rsa::RsaKey;
use crate::mechanism::{GENERIC_SECRET_BYTES_MAX_TOKEN, RSA_BITS_MIN, RSA_BITS_STEP_TOKEN};
use crate::{Curve, Error, MechanismKind, Scheme, SecretBytes, random, self_test};

/// 65537, the public exponent that everybody uses.
const F4: &[u8] = &[1, 0, 1];

/// A new secret key of `length` bytes. `key_type` is `CKK_AES` (16, 24 or 32 bytes),
/// `CKK_GENERIC_SECRET` (1 to 8,192), or a type of one length ([`crate::fixed_length`]).
pub fn generate_secret(key_type: u64, length: usize) -> Result<Key, Error> {
    if length > GENERIC_SECRET_BYTES_MAX_TOKEN {
        return Err(Error::KeySize);
    }
    self_test::before_kind(MechanismKind::GenerateGeneric, None)?;
    let mut bytes = SecretBytes::zeroed(length);
    random(bytes.as_mut_bytes())?;
    if matches!(key_type, ck::CKK_DES | ck::CKK_DES2 | ck::CKK_DES3) {
        set_des_parity(bytes.as_mut_bytes());
    }
    SecretKey::new(key_type, bytes).map(Key::Secret)
}

/// A new RSA private key with a modulus of exactly `bits` bits: 1024 to 4096 in steps of 128. `public_exponent`
/// (big-endian) is odd, above 1, and of at most the 32 bits that aws-lc takes; others are
/// [`Error::ParameterInvalid`].
///
/// The caller decides whether to allow a modulus below 2048 bits, or an exponent below 65537, the minimum of FIPS 186-5
/// (A.1.1) and CloudHSM.
///
/// Both CKM_RSA_PKCS_KEY_PAIR_GEN and CKM_RSA_X9_31_KEY_PAIR_GEN come here: aws-lc has no
/// generator with X9.31's auxiliary primes (FIPS 186-5, A.1.6), so both use its FIPS generator of
/// probable primes (A.1.3) with the pairwise consistency test.
pub fn generate_rsa(bits: u32, public_exponent: &[u8]) -> Result<Key, Error> {
    rsa(KeyRange::Standard, bits, public_exponent)
}

pub(super) fn rsa(range: KeyRange, bits: u32, public_exponent: &[u8]) -> Result<Key, Error> {
    if !range.rsa_bits().contains(&bits) || !bits.is_multiple_of(RSA_BITS_STEP_TOKEN) {
        return Err(Error::KeySize);
    }
    self_test::before_kind(MechanismKind::GenerateRsa, None)?;
    let exponent = trim(public_exponent);
    // aws-lc's FIPS function makes none below 2048 bits.
    let key = if exponent == F4 && bits >= RSA_BITS_MIN {
        RsaKey::generate_fips(bits)
    } else {
        let odd = exponent.last().is_some_and(|last| last & 1 == 1);
        if !odd || exponent == [1] || exponent.len() > 4 {
            return Err(Error::ParameterInvalid);
        }
        RsaKey::generate_with_exponent(bits, exponent)
    }
    .map_err(Error::backend("RSA key generation"))?;
    // aws-lc rounds odd sizes down to a multiple of 128. Ours are such multiples, so the size must match.
    if key.bits() != bits {
        return Err(Error::Backend("the generated RSA key has the wrong size"));
    }
    Ok(Key::RsaPrivate(RsaPrivate::adopt(key)))
}

/// A new private key on `curve`, its pairwise consistency tested.
pub fn generate_ec(curve: Curve) -> Result<Key, Error> {
    self_test::before_kind(MechanismKind::GenerateEc, None)?;
    let key = EcKey::generate(curve).map_err(Error::backend("EC key generation"))?;
    let key = EcPrivate::checked(key)?;
    // aws-lc has tried its own signature; the one that will be used is k256's.
    if curve == Curve::Secp256k1 {
        let signature = key.sign(&[7; 32])?;
        let (r, s) = signature.split_at(signature.len() / 2);
        let tried = key.backend().verify(&[7; 32], r, s);
        tried.map_err(Error::backend("a new key's pairwise test"))?;
    }
    Ok(Key::EcPrivate(key))
}

/// A new private key of a scheme, its pairwise consistency tested.
pub fn generate_scheme(scheme: Scheme) -> Result<Key, Error> {
    let kind = match scheme.key_type() {
        ck::CKK_EC_EDWARDS => MechanismKind::GenerateEdwards,
        ck::CKK_EC_MONTGOMERY => MechanismKind::GenerateMontgomery,
        ck::CKK_ML_DSA => MechanismKind::GenerateMlDsa,
        ck::CKK_ML_KEM => MechanismKind::GenerateMlKem,
        _ => MechanismKind::GenerateSlhDsa,
    };
    self_test::before_kind(kind, None)?;
    SchemePrivate::generate(scheme).map(Key::SchemePrivate)
}
