//! The mechanisms that only personality `softhsm2` has. They are apart from the others, so that no other caller finds one.

use cryptoki_sys as ck;

use super::{
    DERIVE, DIGEST, ENCRYPT, GENERATE, GENERATE_PAIR, Mechanism, MechanismKind, SIGN, find, hashed,
    line,
};
use crate::Hash;

/// The smallest prime of DSA and Diffie-Hellman, in bits.
pub const PRIME_BITS_MIN: u64 = 512;
/// The largest, which is aws-lc's limit too.
pub const PRIME_BITS_MAX: u64 = 10_000;

/// As [`find`], for personality `softhsm2`.
pub fn find_for_softhsm2(number: u64) -> Option<&'static Mechanism> {
    find(number).or_else(|| SOFTHSM2_MECHANISMS.iter().find(|row| row.number == number))
}

/// What SoftHSM2 2.6.1 lists beyond [`super::MECHANISMS`].
#[rustfmt::skip] // one line each
pub static SOFTHSM2_MECHANISMS: &[Mechanism] = &[
    hashed(ck::CKM_MD5, "CKM_MD5", MechanismKind::Digest, DIGEST, Hash::Md5),
    hashed(ck::CKM_MD5_RSA_PKCS, "CKM_MD5_RSA_PKCS", MechanismKind::RsaPkcs, SIGN, Hash::Md5),
    line(ck::CKM_DES_KEY_GEN, "CKM_DES_KEY_GEN", MechanismKind::GenerateFixed, GENERATE).of(ck::CKK_DES, 8, 8),
    line(ck::CKM_DES_ECB, "CKM_DES_ECB", MechanismKind::Des3Ecb, ENCRYPT).of(ck::CKK_DES, 8, 8),
    line(ck::CKM_DES_CBC, "CKM_DES_CBC", MechanismKind::Des3Cbc, ENCRYPT).of(ck::CKK_DES, 8, 8),
    line(ck::CKM_DES_CBC_PAD, "CKM_DES_CBC_PAD", MechanismKind::DesCbcPad, ENCRYPT).of(ck::CKK_DES, 8, 8),
    line(ck::CKM_DES_ECB_ENCRYPT_DATA, "CKM_DES_ECB_ENCRYPT_DATA", MechanismKind::DesEcbData, DERIVE).of(ck::CKK_DES, 8, 8),
    line(ck::CKM_DES_CBC_ENCRYPT_DATA, "CKM_DES_CBC_ENCRYPT_DATA", MechanismKind::DesCbcData, DERIVE).of(ck::CKK_DES, 8, 8),
    line(ck::CKM_DES3_ECB_ENCRYPT_DATA, "CKM_DES3_ECB_ENCRYPT_DATA", MechanismKind::DesEcbData, DERIVE),
    line(ck::CKM_DES3_CBC_ENCRYPT_DATA, "CKM_DES3_CBC_ENCRYPT_DATA", MechanismKind::DesCbcData, DERIVE),
    line(ck::CKM_DSA_PARAMETER_GEN, "CKM_DSA_PARAMETER_GEN", MechanismKind::GenerateParameters, GENERATE),
    line(ck::CKM_DSA_KEY_PAIR_GEN, "CKM_DSA_KEY_PAIR_GEN", MechanismKind::GenerateFiniteField, GENERATE_PAIR),
    line(ck::CKM_DSA, "CKM_DSA", MechanismKind::Dsa, SIGN),
    hashed(ck::CKM_DSA_SHA1, "CKM_DSA_SHA1", MechanismKind::Dsa, SIGN, Hash::Sha1),
    hashed(ck::CKM_DSA_SHA224, "CKM_DSA_SHA224", MechanismKind::Dsa, SIGN, Hash::Sha224),
    hashed(ck::CKM_DSA_SHA256, "CKM_DSA_SHA256", MechanismKind::Dsa, SIGN, Hash::Sha256),
    hashed(ck::CKM_DSA_SHA384, "CKM_DSA_SHA384", MechanismKind::Dsa, SIGN, Hash::Sha384),
    hashed(ck::CKM_DSA_SHA512, "CKM_DSA_SHA512", MechanismKind::Dsa, SIGN, Hash::Sha512),
    line(ck::CKM_DH_PKCS_PARAMETER_GEN, "CKM_DH_PKCS_PARAMETER_GEN", MechanismKind::GenerateParameters, GENERATE).of(ck::CKK_DH, PRIME_BITS_MIN, PRIME_BITS_MAX),
    line(ck::CKM_DH_PKCS_KEY_PAIR_GEN, "CKM_DH_PKCS_KEY_PAIR_GEN", MechanismKind::GenerateFiniteField, GENERATE_PAIR).of(ck::CKK_DH, PRIME_BITS_MIN, PRIME_BITS_MAX),
    line(ck::CKM_DH_PKCS_DERIVE, "CKM_DH_PKCS_DERIVE", MechanismKind::Dh, DERIVE).of(ck::CKK_DH, PRIME_BITS_MIN, PRIME_BITS_MAX),
];
