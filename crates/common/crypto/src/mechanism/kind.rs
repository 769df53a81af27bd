//! The facts that mechanisms of one kind share: the implementation, the keys, the parameter, how data may be cut, and
//! what the manual says.
//!
//! A new kind is one row in [`MechanismKind::facts`] and its function in `cipher`, `sign`, `wrap`, `derive` or
//! `key`; the engine, the client library and the manual follow from the row.

use cryptoki_sys as ck;

use super::{GENERIC_SECRET_BYTES_MAX, PRIME_BITS_MAX, PRIME_BITS_MIN, RSA_BITS_MAX, RSA_BITS_MIN};
use crate::bip32::{CKK_BIP32, SEED_BYTES_MAX, SEED_BYTES_MIN};

/// The implementation that a mechanism selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MechanismKind {
    /// [`crate::generate_secret`] of an AES key.
    GenerateAes,
    /// [`crate::generate_secret`] of a generic secret.
    GenerateGeneric,
    /// [`crate::generate_secret`] of a key whose type has one length.
    GenerateFixed,
    /// [`crate::generate_rsa`].
    GenerateRsa,
    /// [`crate::generate_ec`].
    GenerateEc,
    /// RSASSA-PKCS1-v1_5 and RSAES-PKCS1-v1_5 (RFC 8017). Without a hash: the data itself is padded (a DigestInfo,
    /// mostly).
    RsaPkcs,
    /// The bare RSA function (X.509), without any padding.
    RsaRaw,
    /// RSASSA-PSS (RFC 8017). Without a hash: the data is the hash.
    RsaPss,
    /// RSAES-OAEP (RFC 8017).
    RsaOaep,
    /// ECDSA (FIPS 186-5), signatures as r || s. Without a hash: the data is the hash.
    Ecdsa,
    /// HMAC (FIPS 198-1).
    Hmac,
    /// HMAC, cut to the length that the parameter says.
    HmacGeneral,
    /// AES-CMAC (SP 800-38B).
    Cmac,
    /// AES-CMAC, cut to the length that the parameter says.
    CmacGeneral,
    /// AES-GMAC (SP 800-38D): the tag of AES-GCM over data that isn't encrypted.
    Gmac,
    /// A hash function.
    Digest,
    /// AES-GCM (SP 800-38D): ciphertext || tag.
    AesGcm,
    /// AES-GCM with an IV made here: IV (12 bytes) || ciphertext || tag.
    AesGcmWithIv,
    /// AES-CBC (SP 800-38A) of whole blocks.
    AesCbc,
    /// AES-CBC with PKCS#7 padding.
    AesCbcPad,
    /// AES-ECB of whole blocks.
    AesEcb,
    /// AES-CTR.
    AesCtr,
    /// AES-CFB with 8-bit segments.
    AesCfb8,
    /// AES-CFB with whole blocks for segments.
    AesCfb128,
    /// AES-OFB.
    AesOfb,
    /// AES-XTS (SP 800-38E) of one data unit.
    AesXts,
    /// AES-CCM (SP 800-38C): ciphertext || tag.
    AesCcm,
    /// ChaCha20 (RFC 8439).
    ChaCha20,
    /// ChaCha20-Poly1305 (RFC 8439): ciphertext || tag.
    ChaCha20Poly1305,
    /// Triple-DES in ECB mode of whole blocks.
    Des3Ecb,
    /// Triple-DES in CBC mode of whole blocks.
    Des3Cbc,
    /// Triple-DES in CBC mode with PKCS#7 padding.
    Des3CbcPad,
    /// AES key wrap (RFC 3394, SP 800-38F KW) of whole 8-byte blocks.
    AesKeyWrap,
    /// AES key wrap with padding (RFC 5649, SP 800-38F KWP).
    AesKeyWrapPad,
    /// AES key wrap (RFC 3394) after PKCS#5 padding to 8-byte blocks.
    AesKeyWrapPkcs5,
    /// [`crate::generate_scheme`] of Ed25519.
    GenerateEdwards,
    /// [`crate::generate_scheme`] of X25519.
    GenerateMontgomery,
    /// [`crate::generate_scheme`] of ML-DSA.
    GenerateMlDsa,
    /// [`crate::generate_scheme`] of SLH-DSA.
    GenerateSlhDsa,
    /// SLH-DSA (FIPS 205) of a message.
    SlhDsa,
    /// HashSLH-DSA (FIPS 205, 10.2.2). Without a hash: the data is the hash that the parameter names.
    HashSlhDsa,
    /// [`crate::generate_scheme`] of ML-KEM.
    GenerateMlKem,
    /// EdDSA (RFC 8032): Ed25519, Ed25519ctx and Ed25519ph.
    Eddsa,
    /// ML-DSA (FIPS 204) of a message.
    MlDsa,
    /// HashML-DSA (FIPS 204, 5.4). Without a hash: the data is the hash that the parameter names.
    HashMlDsa,
    /// ML-DSA of the message representative mu, made elsewhere.
    MlDsaMu,
    /// ML-KEM (FIPS 203).
    MlKem,
    /// ECDH (SP 800-56A) with a key derivation function: see [`crate::derive()`].
    Ecdh,
    /// RSA-OAEP of a one-time AES key || AES key wrap with padding (RFC 5649) under it.
    RsaAesKeyWrap,
    /// SP 800-108's counter mode over HMAC or AES-CMAC.
    CounterKdf,
    /// HKDF (RFC 5869).
    Hkdf,
    /// Data that the caller gives, encrypted by AES-ECB.
    AesEcbData,
    /// Data that the caller gives, encrypted by AES-CBC.
    AesCbcData,
    /// The hash of a key.
    HashDerive,
    /// SHAKE128 of a key.
    Shake128Derive,
    /// SHAKE256 of a key.
    Shake256Derive,
    /// PBKDF2 (RFC 8018): a key from a password.
    Pbkdf2,
    /// Schnorr signatures on secp256k1 (BIP-340).
    Schnorr,
    /// [`crate::bip32::master`].
    Bip32Master,
    /// [`crate::bip32::descendant`].
    Bip32Child,
    /// DES in CBC mode with PKCS#7 padding. Its other modes share triple-DES's kinds.
    DesCbcPad,
    /// Data that the caller gives, encrypted by DES or triple-DES in ECB mode.
    DesEcbData,
    /// The same in CBC mode.
    DesCbcData,
    /// [`crate::DomainParameters::generate`].
    GenerateParameters,
    /// [`crate::DomainParameters::generate_key`].
    GenerateFiniteField,
    /// DSA (FIPS 186-4), signatures as r || s. Without a hash: the data is the hash.
    Dsa,
    /// Diffie-Hellman (PKCS #3).
    Dh,
}

/// The keys of a kind: their type, and their sizes in the unit that PKCS#11 gives the mechanism.
#[derive(Clone, Copy, Debug)]
pub struct KeyConstraints {
    /// `CKK_…`; `None` if the mechanism has no key.
    pub key_type: Option<u64>,
    /// Smallest.
    pub min: u64,
    /// Largest.
    pub max: u64,
}

const fn keys(key_type: u64, min: u64, max: u64) -> KeyConstraints {
    KeyConstraints { key_type: Some(key_type), min, max }
}

const RSA: KeyConstraints = keys(ck::CKK_RSA, RSA_BITS_MIN as u64, RSA_BITS_MAX as u64);
const DSA: KeyConstraints = keys(ck::CKK_DSA, PRIME_BITS_MIN, PRIME_BITS_MAX);
const EC: KeyConstraints = keys(ck::CKK_EC, 224, 521);
const SECP256K1: KeyConstraints = keys(ck::CKK_EC, 256, 256);
const BIP32: KeyConstraints = keys(CKK_BIP32, 256, 256);
const SEED: KeyConstraints =
    keys(ck::CKK_GENERIC_SECRET, SEED_BYTES_MIN as u64, SEED_BYTES_MAX as u64);
const EDWARDS: KeyConstraints = keys(ck::CKK_EC_EDWARDS, 255, 255);
const MONTGOMERY: KeyConstraints = keys(ck::CKK_EC_MONTGOMERY, 255, 255);
const ML_DSA: KeyConstraints = keys(ck::CKK_ML_DSA, 1312, 2592);
const SLH_DSA: KeyConstraints = keys(ck::CKK_SLH_DSA, 32, 64);
const ML_KEM: KeyConstraints = keys(ck::CKK_ML_KEM, 800, 1568);
const AES: KeyConstraints = keys(ck::CKK_AES, 16, 32);
const SECRET: KeyConstraints = keys(ck::CKK_GENERIC_SECRET, 1, GENERIC_SECRET_BYTES_MAX as u64);
const SECRET_BITS: KeyConstraints =
    keys(ck::CKK_GENERIC_SECRET, 8, 8 * GENERIC_SECRET_BYTES_MAX as u64);
const DES3: KeyConstraints = keys(ck::CKK_DES3, 24, 24);
const CHACHA20: KeyConstraints = keys(ck::CKK_CHACHA20, 256, 256);
const AES_XTS: KeyConstraints = keys(ck::CKK_AES_XTS, 64, 64);
const NO_KEY: KeyConstraints = KeyConstraints { key_type: None, min: 0, max: 0 };

/// The form of a mechanism's parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParameterForm {
    /// None.
    None,
    /// Exactly this many bytes.
    Iv(usize),
    /// CK_AES_CTR_PARAMS: a counter block, and how much of it counts.
    Counter,
    /// AES key wrap's initial value, or nothing.
    KeyWrapIv,
    /// CK_GCM_PARAMS.
    Gcm,
    /// CK_CCM_PARAMS.
    Ccm,
    /// CK_CHACHA20_PARAMS.
    ChaCha20,
    /// CK_SALSA20_CHACHA20_POLY1305_PARAMS.
    ChaCha20Poly1305,
    /// CK_MAC_GENERAL_PARAMS: a length in bytes.
    MacLength,
    /// CK_RSA_PKCS_PSS_PARAMS.
    Pss,
    /// CK_RSA_PKCS_OAEP_PARAMS.
    Oaep,
    /// CK_RSA_AES_KEY_WRAP_PARAMS.
    RsaAes,
    /// CK_SP800_108_KDF_PARAMS.
    CounterKdf,
    /// CK_HKDF_PARAMS.
    Hkdf,
    /// CK_PKCS5_PBKD2_PARAMS2.
    Pbkdf2,
    /// The other side's Diffie-Hellman public value.
    PublicValue,
    /// CK_ECDH1_DERIVE_PARAMS.
    Ecdh,
    /// CK_KEY_DERIVATION_STRING_DATA, or CK_AES_CBC_ENCRYPT_DATA_PARAMS if there is an IV: data to encrypt.
    EncryptData {
        /// Whether there is an IV.
        iv: bool,
    },
    /// CK_EDDSA_PARAMS, or nothing.
    Eddsa,
    /// CK_SIGN_ADDITIONAL_CONTEXT, or nothing.
    SigningContext,
    /// CK_HASH_SIGN_ADDITIONAL_CONTEXT.
    HashSigningContext,
    /// CK_STRONGROOM_TAPROOT_PARAMS, or nothing.
    Taproot,
    /// CK_BIP32_MASTER_DERIVE_PARAMS or CK_BIP32_CHILD_DERIVE_PARAMS, which become a request of their own.
    Bip32,
}

/// How the data of an encryption can be cut into requests that run separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chunking {
    /// The data can't be split.
    Whole,
    /// The data can't be split; encryption adds the tag, and this many bytes of IV in front.
    Sealed(usize),
    /// Into whole blocks of this many bytes, each on its own.
    Blocks(usize),
    /// Into whole blocks, each with the ciphertext block before it for its IV.
    Chained(usize),
    /// As [`Chunking::Chained`], and a padded last block: all before it goes by the mechanism that is
    /// named, which doesn't pad.
    Padded(usize, u64),
    /// At blocks of a key stream that an incremented counter block makes.
    Counted(usize),
    /// Anywhere: the next IV is the last bytes of ciphertext, this many.
    Shifted(usize),
    /// At whole blocks of ciphertext, the last of which is the next IV.
    Feedback(usize),
    /// At whole blocks of key stream, the last of which is the next IV.
    KeyStream(usize),
}

/// The sections of the manual's page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MechanismFamily {
    /// Making keys.
    Generation,
    /// RSA.
    Rsa,
    /// ECDSA.
    Ecdsa,
    /// EdDSA.
    Eddsa,
    /// BIP-32, SLIP-10 and BIP-340.
    Wallets,
    /// ML-DSA, SLH-DSA and ML-KEM.
    PostQuantum,
    /// Key agreement.
    Agreement,
    /// Deriving keys.
    Derivation,
    /// MACs.
    Macs,
    /// Digests.
    Digests,
    /// AES.
    Aes,
    /// AES key wrap.
    AesKeyWrap,
    /// ChaCha20.
    ChaCha20,
    /// Triple-DES.
    Des3,
    /// Kinds that only [`super::SOFTHSM2_MECHANISMS`] have.
    SoftHsm2,
}

impl MechanismFamily {
    /// All, in the page's order, with their titles.
    pub const ALL: &[(Self, &str)] = &[
        (Self::Generation, "Making keys"),
        (Self::Rsa, "RSA"),
        (Self::Ecdsa, "ECDSA"),
        (Self::Eddsa, "EdDSA"),
        (Self::Agreement, "Key agreement"),
        (Self::Derivation, "Key derivation"),
        (Self::Wallets, "Wallets"),
        (Self::PostQuantum, "ML-DSA, SLH-DSA and ML-KEM"),
        (Self::Macs, "MACs"),
        (Self::Digests, "Digests"),
        (Self::Aes, "AES"),
        (Self::AesKeyWrap, "AES key wrap"),
        (Self::ChaCha20, "ChaCha20"),
        (Self::Des3, "Triple-DES"),
        (Self::SoftHsm2, "Only in personality `softhsm2`"),
    ];
}

/// One row of [`MechanismKind::facts`].
#[derive(Clone, Copy, Debug)]
pub struct MechanismProperties {
    /// Its section in the manual.
    pub family: MechanismFamily,
    /// Its keys.
    pub keys: KeyConstraints,
    /// Its parameter.
    pub parameter: ParameterForm,
    /// How its data can be cut.
    pub cut: Chunking,
    /// Its note in the manual; may be empty.
    pub note: &'static str,
}

const fn facts(
    family: MechanismFamily,
    keys: KeyConstraints,
    parameter: ParameterForm,
    cut: Chunking,
    note: &'static str,
) -> MechanismProperties {
    MechanismProperties { family, keys, parameter, cut, note }
}

impl MechanismKind {
    /// The facts that all mechanisms of this kind share.
    #[rustfmt::skip] // one row each
    pub const fn facts(self) -> MechanismProperties {
        use Chunking::{Blocks, Chained, Counted, Feedback, KeyStream, Padded, Sealed, Shifted, Whole};
        match self {
            Self::GenerateAes => facts(MechanismFamily::Generation, AES, ParameterForm::None, Whole,
                "CKM_AES_KEY_GEN: CKA_VALUE_LEN is 16, 24 or 32."),
            Self::GenerateGeneric => facts(MechanismFamily::Generation, SECRET_BITS, ParameterForm::None, Whole,
                "CKM_GENERIC_SECRET_KEY_GEN: CKA_VALUE_LEN is in bytes."),
            Self::GenerateRsa => facts(MechanismFamily::Generation, RSA, ParameterForm::None, Whole,
                "CKM_RSA_PKCS_KEY_PAIR_GEN and CKM_RSA_X9_31_KEY_PAIR_GEN are the same generator: \
                 probable primes as in FIPS 186-5, not X9.31's auxiliary primes. CKA_PUBLIC_EXPONENT \
                 must be odd, at least 65,537 (the default) and at most 4 bytes long. Outside FIPS mode, personality `token` \
                 also accepts exponents from 3 and sizes in steps of 128 bits, which other projects' test suites use."),
            Self::GenerateEc => facts(MechanismFamily::Generation, EC, ParameterForm::None, Whole,
                "CKM_EC_KEY_PAIR_GEN: CKA_EC_PARAMS is the DER object identifier of a named curve, or its name as a \
                 PrintableString; Ed25519's identifier gives an Ed25519 pair of type CKK_EC, as CloudHSM does."),
            Self::RsaPkcs => facts(MechanismFamily::Rsa, RSA, ParameterForm::None, Whole,
                "CKM_RSA_PKCS signs its input as it is, usually a DER DigestInfo. For bad \
                 padding, decryption and unwrapping return unrelated bytes instead of an error (implicit \
                 rejection), so an attacker learns nothing. C_SignRecover and C_VerifyRecover need CKA_SIGN_RECOVER and CKA_VERIFY_RECOVER."),
            Self::RsaRaw => facts(MechanismFamily::Rsa, RSA, ParameterForm::None, Whole,
                "CKM_RSA_X_509 is raw RSA: the data is left-padded with zeros, and must be below the \
                 modulus. A user who can sign with it can also decrypt. Use CKA_ALLOWED_MECHANISMS to forbid it for a key."),
            Self::RsaPss => facts(MechanismFamily::Rsa, RSA, ParameterForm::Pss, Whole,
                "PSS: hashAlg is the mechanism's hash, mgf any of CKG_MGF1_SHA1 to SHA512, and the salt any length that fits the modulus. CKM_RSA_PKCS_PSS takes the digest."),
            Self::RsaOaep => facts(MechanismFamily::Rsa, RSA, ParameterForm::Oaep, Whole,
                "OAEP: any hash and mask function of SHA-1 to SHA-512, and a label."),
            Self::Ecdsa => facts(MechanismFamily::Ecdsa, EC, ParameterForm::None, Whole,
                "ECDSA signatures are r || s, each as long as the curve's field. CKM_ECDSA takes the digest, of \
                 which the leftmost bits count (FIPS 186-5, 6.4). On secp256k1, s is always the lower of its two values."),
            Self::Schnorr => facts(MechanismFamily::Wallets, SECP256K1, ParameterForm::Taproot, Whole,
                "CKM_STRONGROOM_SCHNORR signs the message itself by BIP-340, with a key on secp256k1. With \
                 CK_STRONGROOM_TAPROOT_PARAMS it uses the key as BIP-341 tweaks it."),
            Self::Bip32Master => facts(MechanismFamily::Wallets, SEED, ParameterForm::Bip32, Whole,
                "CKM_BIP32_MASTER_DERIVE and CKM_BIP32_CHILD_DERIVE have Thales Luna's numbers and structures: see [wallets](../use/wallets.md)."),
            Self::Bip32Child => facts(MechanismFamily::Wallets, BIP32, ParameterForm::Bip32, Whole, ""),
            Self::GenerateEdwards => facts(MechanismFamily::Generation, EDWARDS, ParameterForm::None, Whole,
                "CKM_EC_EDWARDS_KEY_PAIR_GEN: CKA_EC_PARAMS names Ed25519, by object identifier or as `edwards25519`. \
                 Ed448 is only in personality `softhsm2`."),
            Self::GenerateMontgomery => facts(MechanismFamily::Generation, MONTGOMERY, ParameterForm::None, Whole,
                "CKM_EC_MONTGOMERY_KEY_PAIR_GEN: CKA_EC_PARAMS names X25519, by object identifier or as \
                 `curve25519`. X448 is only in personality `softhsm2`."),
            Self::GenerateMlDsa => facts(MechanismFamily::Generation, ML_DSA, ParameterForm::None, Whole,
                "CKM_ML_DSA_KEY_PAIR_GEN and CKM_ML_KEM_KEY_PAIR_GEN: put CKA_PARAMETER_SET in the public key's \
                 template. Sizes are of the public key, in bytes. A private key is kept as its seed (CKA_SEED)."),
            Self::GenerateSlhDsa => facts(MechanismFamily::Generation, SLH_DSA, ParameterForm::None, Whole,
                "CKM_SLH_DSA_KEY_PAIR_GEN: all twelve parameter sets of FIPS 205, by CKA_PARAMETER_SET in the public \
                 key's template. A private key has CKA_VALUE in FIPS 205's encoding. The HSM tests a new pair, so \
                 generation takes a little longer than a signature."),
            Self::SlhDsa => facts(MechanismFamily::PostQuantum, SLH_DSA, ParameterForm::SigningContext, Whole,
                "CKM_SLH_DSA signs the message itself, up to 1 MiB, with an optional CK_SIGN_ADDITIONAL_CONTEXT. Signatures are \
                 hedged. A signature takes from 15 ms (SHA2-128f) to 4 s (SHAKE-192s) on the machine of \
                 performance.md: SHA2 sets are about five times as fast as SHAKE sets, and `f` sets twenty times as fast as `s` sets."),
            Self::HashSlhDsa => facts(MechanismFamily::PostQuantum, SLH_DSA, ParameterForm::SigningContext, Whole,
                "CKM_HASH_SLH_DSA_SHA256 and others hash the message in the library; CKM_HASH_SLH_DSA takes the digest, \
                 of the hash in CK_HASH_SIGN_ADDITIONAL_CONTEXT. SHA-1 is refused; SHAKE is not supported."),
            Self::GenerateMlKem => facts(MechanismFamily::Generation, ML_KEM, ParameterForm::None, Whole, ""),
            Self::Eddsa => facts(MechanismFamily::Eddsa, EDWARDS, ParameterForm::Eddsa, Whole,
                "CKM_EDDSA is Ed25519 by default, Ed25519ctx with a context (up to 255 bytes) in CK_EDDSA_PARAMS, and Ed25519ph \
                 if phFlag is true; the library then hashes the message. The HSM verifies each signature before returning it."),
            Self::MlDsa => facts(MechanismFamily::PostQuantum, ML_DSA, ParameterForm::SigningContext, Whole,
                "CKM_ML_DSA: a parameter may give a context of at most 255 bytes. Signatures are always hedged: \
                 CKH_DETERMINISTIC_REQUIRED is CKR_MECHANISM_PARAM_INVALID, because the backend cannot sign deterministically."),
            Self::HashMlDsa => facts(MechanismFamily::PostQuantum, ML_DSA, ParameterForm::SigningContext, Whole,
                "HashML-DSA: the message is hashed in the library, so it may be of any size. CKM_HASH_ML_DSA takes \
                 the digest, and in its parameter the hash; SHA-1 is refused."),
            Self::MlDsaMu => facts(MechanismFamily::PostQuantum, ML_DSA, ParameterForm::None, Whole,
                "CKM_CLOUDHSM_EXT_MU_ML_DSA: the data is the 64 bytes of mu."),
            Self::MlKem => facts(MechanismFamily::PostQuantum, ML_KEM, ParameterForm::None, Whole,
                "CKM_ML_KEM: the new key has 32 bytes, or is truncated to CKA_VALUE_LEN (at least 14). A ciphertext of the right length that is not for the key \
                 gives another key and no error (implicit rejection)."),
            Self::Ecdh => facts(MechanismFamily::Agreement, EC, ParameterForm::Ecdh, Whole,
                "CKM_ECDH1_DERIVE: pPublicData is the peer's point, bare or in its OCTET STRING; one off the curve \
                 is CKR_MECHANISM_PARAM_INVALID. The KDF is CKD_NULL (the last bytes of the secret, without shared \
                 data), CKD_SHA1_KDF to CKD_SHA512_KDF (ANSI X9.63) or CKD_SHA1_KDF_SP800 to \
                 CKD_SHA512_KDF_SP800 (SP 800-56C); these ten need CKA_VALUE_LEN. A derived key has 14 \
                 bytes at least. X25519 keys work too. All curves have the cofactor 1, so CKM_ECDH1_COFACTOR_DERIVE is the same."),
            Self::RsaAesKeyWrap => facts(MechanismFamily::Rsa, RSA, ParameterForm::RsaAes, Whole,
                "CKM_RSA_AES_KEY_WRAP: RSA-OAEP wraps a temporary AES key (128, 192 or 256 bits), which wraps the target \
                 as in RFC 5649. It takes private keys and secrets of any length."),
            Self::CounterKdf => facts(MechanismFamily::Derivation, SECRET, ParameterForm::CounterKdf, Whole,
                "CKM_SP800_108_COUNTER_KDF and CloudHSM's number for it: HMAC of a generic secret or an AES \
                 key, or CKM_AES_CMAC of an AES key; byte arrays, one counter of 8 to 32 bits and at most one \
                 length of 8 to 64, in any order. Additional derived keys are refused. A derived key has 14 bytes at least."),
            Self::Hkdf => facts(MechanismFamily::Derivation, SECRET, ParameterForm::Hkdf, Whole,
                "CKM_HKDF_DERIVE: extract, expand or both, with any supported hash; the salt is null or bytes, not a key. \
                 CKM_HKDF_DATA gives the same as a CKO_DATA object, of any length, which you can read. Its base key must \
                 have CKA_WRAP_WITH_TRUSTED false, and in personality `cloudhsm` CKA_EXTRACTABLE true."),
            Self::AesEcbData => facts(MechanismFamily::Derivation, AES, ParameterForm::EncryptData { iv: false }, Whole,
                "CKM_AES_ECB_ENCRYPT_DATA and CKM_AES_CBC_ENCRYPT_DATA: the new key is the caller's data, whole blocks \
                 of 16 bytes, encrypted by the base key; a shorter key takes the first bytes. FIPS mode refuses both."),
            Self::AesCbcData => facts(MechanismFamily::Derivation, AES, ParameterForm::EncryptData { iv: true }, Whole, ""),
            Self::HashDerive => facts(MechanismFamily::Derivation, SECRET, ParameterForm::None, Whole,
                "CKM_…_KEY_DERIVATION: the hash of an AES key's or generic secret's value, truncated to \
                 CKA_VALUE_LEN if you give it."),
            Self::Shake128Derive | Self::Shake256Derive => facts(MechanismFamily::Derivation, SECRET, ParameterForm::None, Whole, ""),
            Self::Pbkdf2 => facts(MechanismFamily::Generation, NO_KEY, ParameterForm::Pbkdf2, Whole,
                "CKM_PKCS5_PBKD2: C_GenerateKey makes a key from a password. CKA_KEY_TYPE defaults to \
                 CKK_GENERIC_SECRET. 1 to 2,000,000 iterations; FIPS mode needs at least 1,000, and 16 bytes of salt (SP 800-132)."),
            Self::GenerateFixed => facts(MechanismFamily::Generation, NO_KEY, ParameterForm::None, Whole,
                "Fixed-length key types (three-key and two-key triple-DES, ChaCha20, AES-XTS): CKA_VALUE_LEN may be left out."),
            Self::Hmac => facts(MechanismFamily::Macs, SECRET, ParameterForm::None, Whole,
                "HMAC takes generic secrets, and keys of its own type (CKK_SHA256_HMAC for CKM_SHA256_HMAC). \
                 CKM_…_KEY_GEN makes those."),
            Self::HmacGeneral => facts(MechanismFamily::Macs, SECRET, ParameterForm::MacLength, Whole,
                "CKM_…_GENERAL: the MAC must have at least 4 bytes; a shorter one is too easy to guess (SP 800-224)."),
            Self::Cmac => facts(MechanismFamily::Macs, AES, ParameterForm::None, Whole, ""),
            Self::CmacGeneral => facts(MechanismFamily::Macs, AES, ParameterForm::MacLength, Whole, ""),
            Self::Gmac => facts(MechanismFamily::Macs, AES, ParameterForm::Gcm, Whole,
                "CKM_AES_GMAC: CK_GCM_PARAMS with the caller's IV, no pAAD, and a tag of 96 to 128 bits. Never reuse \
                 an IV with the same key."),
            Self::Digest => facts(MechanismFamily::Digests, NO_KEY, ParameterForm::None, Whole,
                "Digests are computed in the library and need no login."),
            Self::AesGcm => facts(MechanismFamily::Aes, AES, ParameterForm::Gcm, Sealed(0),
                "CKM_AES_GCM in personality `cloudhsm`: the HSM generates the IV. Pass 12 zero bytes, which it \
                 overwrites. Personality `token` uses the caller's IV, of 1 to 1,024 bytes. \
                 ulTagBits is 96, 104, 112, 120 or 128. Ciphertext and tag are one piece; decryption \
                 gives nothing before the tag is checked."),
            Self::AesGcmWithIv => facts(MechanismFamily::Aes, AES, ParameterForm::Gcm, Sealed(12),
                "CKM_CLOUDHSM_AES_GCM puts the HSM's IV, 12 bytes, in front of the ciphertext, and expects \
                 it there."),
            Self::AesCbc => facts(MechanismFamily::Aes, AES, ParameterForm::Iv(16), Chained(16),
                "CKM_AES_CBC and CKM_AES_ECB take whole blocks of 16 bytes. CKM_AES_CBC fills a key with zeros \
                 to wrap it; unwrap a secret key with its CKA_VALUE_LEN. The unwrapping key also needs CKA_DECRYPT."),
            Self::AesCbcPad => facts(MechanismFamily::Aes, AES, ParameterForm::Iv(16), Padded(16, ck::CKM_AES_CBC),
                "CKM_AES_CBC_PAD pads as PKCS#7. The unwrapping key also needs CKA_DECRYPT."),
            Self::AesEcb => facts(MechanismFamily::Aes, AES, ParameterForm::None, Blocks(16), ""),
            Self::AesCtr => facts(MechanismFamily::Aes, AES, ParameterForm::Counter, Counted(16),
                "CKM_AES_CTR: ulCounterBits from 1 to 128; a counter never wraps within an operation."),
            Self::AesCfb8 => facts(MechanismFamily::Aes, AES, ParameterForm::Iv(16), Shifted(16), ""),
            Self::AesCfb128 => facts(MechanismFamily::Aes, AES, ParameterForm::Iv(16), Feedback(16), ""),
            Self::AesOfb => facts(MechanismFamily::Aes, AES, ParameterForm::Iv(16), KeyStream(16), ""),
            Self::AesXts => facts(MechanismFamily::Aes, AES_XTS, ParameterForm::Iv(16), Whole,
                "CKM_AES_XTS: CKK_AES_XTS keys of 64 bytes (two AES-256 keys), the parameter the tweak; one \
                 operation is one data unit, of 16 bytes at least. The backend has no XTS with \
                 AES-128."),
            Self::AesCcm => facts(MechanismFamily::Aes, AES, ParameterForm::Ccm, Sealed(0),
                "CKM_AES_CCM: a unique nonce of 7 to 13 bytes, a MAC of 8 to 16 \
                 bytes (decryption: 4 to 16), and ulDataLen as long as the plaintext. Wrapping a key ignores ulDataLen."),
            Self::ChaCha20 => facts(MechanismFamily::ChaCha20, CHACHA20, ParameterForm::ChaCha20, Counted(64),
                "CKM_CHACHA20: the nonce has 96 bits and the counter 32 (RFC 8439); other widths are refused."),
            Self::ChaCha20Poly1305 => facts(MechanismFamily::ChaCha20, CHACHA20, ParameterForm::ChaCha20Poly1305, Sealed(0),
                "CKM_CHACHA20_POLY1305: the nonce has 12 bytes and must be unique for the key; the tag has \
                 16 bytes and follows the ciphertext."),
            Self::Des3Ecb => facts(MechanismFamily::Des3, DES3, ParameterForm::None, Blocks(8),
                "Triple-DES is for legacy data: FIPS mode decrypts with it and does nothing else. Adjacent subkeys must differ. Existing two-key keys (CKK_DES2) work too."),
            Self::Des3Cbc => facts(MechanismFamily::Des3, DES3, ParameterForm::Iv(8), Chained(8), ""),
            Self::Des3CbcPad => facts(MechanismFamily::Des3, DES3, ParameterForm::Iv(8), Padded(8, ck::CKM_DES3_CBC), ""),
            Self::DesCbcPad => facts(MechanismFamily::SoftHsm2, DES3, ParameterForm::Iv(8), Padded(8, ck::CKM_DES_CBC), ""),
            Self::DesEcbData => facts(MechanismFamily::SoftHsm2, DES3, ParameterForm::EncryptData { iv: false }, Whole, ""),
            Self::DesCbcData => facts(MechanismFamily::SoftHsm2, DES3, ParameterForm::EncryptData { iv: true }, Whole, ""),
            Self::GenerateParameters | Self::GenerateFiniteField | Self::Dsa => facts(MechanismFamily::SoftHsm2, DSA, ParameterForm::None, Whole, ""),
            Self::Dh => facts(MechanismFamily::SoftHsm2, DSA, ParameterForm::PublicValue, Whole, ""),
            Self::AesKeyWrap => facts(MechanismFamily::AesKeyWrap, AES, ParameterForm::KeyWrapIv, Whole,
                "CKM_AES_KEY_WRAP (RFC 3394): the wrapped key must have whole blocks of 8 bytes. Key wrap works on keys only: a key \
                 that could also C_Decrypt would reveal the keys that it wrapped."),
            Self::AesKeyWrapPad => facts(MechanismFamily::AesKeyWrap, AES, ParameterForm::None, Whole,
                "CKM_AES_KEY_WRAP_KWP (RFC 5649). CKM_AES_KEY_WRAP_PAD, whose padding PKCS#11 2.40 leaves open, is the same."),
            Self::AesKeyWrapPkcs5 => facts(MechanismFamily::AesKeyWrap, AES, ParameterForm::KeyWrapIv, Whole,
                "CKM_CLOUDHSM_AES_KEY_WRAP_PKCS5_PAD: RFC 3394 after PKCS#5 padding to 8 bytes."),
        }
    }

    /// Whether it signs with a secret key.
    pub const fn is_mac(self) -> bool {
        matches!(self, Self::Hmac | Self::HmacGeneral | Self::Cmac | Self::CmacGeneral | Self::Gmac)
    }
}
