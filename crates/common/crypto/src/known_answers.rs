//! Known-answer tests beyond aws-lc's own (RSA, ECDSA, ECDH, EdDSA, ML-DSA, ML-KEM, hashes, HMAC, AES): the signer for
//! secp256k1, BIP-340, BIP-32, X25519, key derivation out of an agreed secret, and SLH-DSA.
//!
//! In: nothing. Out: whether all came out as published. It never draws a key that anybody uses.

use cryptoki_sys as ck;

use crate::backend::slh_dsa::{SlhDsaInput, SlhDsaKey};
use crate::bip32::{self, HARDENED, TreeCurve, VersionBytes};
use crate::{
    AgreementKdf, Curve, Error, Hash, Key, MechanismKind, Params, Scheme, SlhDsaSet, agreement,
    mechanism, verify,
};

/// One test.
pub(crate) struct KnownAnswerTest {
    /// Its name in an error.
    pub(crate) name: &'static str,
    /// The kinds of mechanisms that it tests.
    pub(crate) covers: &'static [MechanismKind],
    /// Whether the answer was the known one.
    pub(crate) run: fn() -> Result<bool, Error>,
}

const fn check(
    name: &'static str,
    covers: &'static [MechanismKind],
    run: fn() -> Result<bool, Error>,
) -> KnownAnswerTest {
    KnownAnswerTest { name, covers, run }
}

const SLH_DSA: &[MechanismKind] =
    &[MechanismKind::GenerateSlhDsa, MechanismKind::SlhDsa, MechanismKind::HashSlhDsa];

/// All of them; [`crate::self_test`] runs each before the first use of what it covers.
pub(crate) const CHECKS: &[KnownAnswerTest] = &[
    check(
        "self-test of ECDSA on secp256k1",
        &[MechanismKind::GenerateEc, MechanismKind::Ecdsa],
        secp256k1,
    ),
    check("self-test of BIP-340", &[MechanismKind::Schnorr], schnorr),
    check("self-test of BIP-32", &[MechanismKind::Bip32Master, MechanismKind::Bip32Child], bip32),
    check("self-test of X25519", &[MechanismKind::GenerateMontgomery, MechanismKind::Ecdh], x25519),
    check("self-test of ANSI X9.63's key derivation", &[MechanismKind::Ecdh], x963),
    check("self-test of SP 800-56C's one-step key derivation", &[MechanismKind::Ecdh], one_step),
    check("self-test of SLH-DSA with SHA2", SLH_DSA, slh_dsa_sha2),
    check("self-test of SLH-DSA with SHAKE", SLH_DSA, slh_dsa_shake),
];

/// Signatures have random nonces, so there is none to compare with: the other library must accept the signature for
/// this message only.
fn secp256k1() -> Result<bool, Error> {
    let key = Key::from_ec_private(Curve::Secp256k1, &[0x5a; 32])?;
    let public = key.public_key().ok_or(Error::KeyInvalid)?;
    let ecdsa = mechanism::find(ck::CKM_ECDSA).ok_or(Error::MechanismInvalid)?;
    let signature = crate::sign(&key, ecdsa, &Params::None, &[7; 32], false)?;
    let good = verify(&public, ecdsa, &Params::None, &[7; 32], false, &signature);
    let other = verify(&public, ecdsa, &Params::None, &[8; 32], false, &signature);
    Ok(good.is_ok() && other == Err(Error::SignatureInvalid))
}

/// BIP-340's vector 0. Signing verifies its own result.
fn schnorr() -> Result<bool, Error> {
    const SIGNATURE: [u8; 64] =
        *b"\xe9\x07\x83\x1f\x80\x84\x8d\x10\x69\xa5\x37\x1b\x40\x24\x10\x36\
        \x4b\xdf\x1c\x5f\x83\x07\xb0\x08\x4c\x55\xf1\xce\x2d\xca\x82\x15\
        \x25\xf6\x6a\x4a\x85\xea\x8b\x71\xe4\x82\xa7\x4f\x38\x2d\x2c\xe5\
        \xeb\xee\xe8\xfd\xb2\x17\x2f\x47\x7d\xf4\x90\x0d\x31\x05\x36\xc0";
    let public =
        Key::from_ec_private(Curve::Secp256k1, &[3])?.public_key().ok_or(Error::KeyInvalid)?;
    let schnorr =
        mechanism::find(mechanism::CKM_STRONGROOM_SCHNORR).ok_or(Error::MechanismInvalid)?;
    let verifies =
        |message| verify(&public, schnorr, &Params::None, message, false, &SIGNATURE).is_ok();
    Ok(verifies(&[0; 32]) && !verifies(&[1; 32]))
}

/// BIP-32's vector 1, at m/0'/1.
fn bip32() -> Result<bool, Error> {
    const XPUB: &str = "xpub6ASuArnXKPbfEwhqN6e3mwBcDTgzisQN1wXN9BJcM47sSikHjJf3UFHKkNAWbWMiGj7Wf5uMash7SyYq527Hqck2AxYysAA7xmALppuCkwQ";
    let seed = Key::from_secret(ck::CKK_GENERIC_SECRET, (0..16).collect())?;
    let (master, info) = bip32::master(&seed, TreeCurve::Secp256k1)?;
    let (key, info) = bip32::descendant(&master, info, &[HARDENED, 1])?;
    Ok(bip32::encode_public(&key, &info, VersionBytes::MAIN.public).as_deref() == Some(XPUB))
}

/// RFC 7748, 5.2.
fn x25519() -> Result<bool, Error> {
    const SCALAR: [u8; 32] = *b"\xa5\x46\xe3\x6b\xf0\x52\x7c\x9d\x3b\x16\x15\x4b\x82\x46\x5e\xdd\
        \x62\x14\x4c\x0a\xc1\xfc\x5a\x18\x50\x6a\x22\x44\xba\x44\x9a\xc4";
    const PEER: [u8; 32] = *b"\xe6\xdb\x68\x67\x58\x30\x30\xdb\x35\x94\xc1\xa4\x24\xb1\x5f\x7c\
        \x72\x66\x24\xec\x26\xb3\x35\x3b\x10\xa9\x03\xa6\xd0\xab\x1c\x4c";
    const SECRET: [u8; 32] = *b"\xc3\xda\x55\x37\x9d\xe9\xc6\x90\x8e\x94\xea\x4d\xf2\x8d\x08\x4f\
        \x32\xec\xcf\x03\x49\x1c\x71\xf7\x54\xb4\x07\x55\x77\xa2\x85\x52";
    let key = Key::from_scheme_seed(Scheme::X25519, &SCALAR)?;
    let params = Params::Agreement { kdf: AgreementKdf::None, shared_info: &[], peer: &PEER };
    Ok(agreement::derive(&key, &params, None)?.ct_eq(&SECRET))
}

/// NIST's CAVP vectors (ansx963_2001), SHA-256, the first.
fn x963() -> Result<bool, Error> {
    const SECRET: [u8; 24] = *b"\x96\xc0\x56\x19\xd5\x6c\x32\x8a\xb9\x5f\xe8\x4b\
        \x18\x26\x4b\x08\x72\x5b\x85\xe3\x3f\xd3\x4f\x08";
    const KEY: [u8; 16] = *b"\x44\x30\x24\xc3\xda\xe6\x6b\x95\xe6\xf5\x67\x06\x01\x55\x8f\x71";
    let kdf = AgreementKdf::X963(Hash::Sha256);
    Ok(agreement::expand(kdf, &SECRET, &[], KEY.len())?.ct_eq(&KEY))
}

/// SP 800-56C, 4.1, as it is written: the hash of counter, secret and fixed information.
fn one_step() -> Result<bool, Error> {
    let expected = Hash::Sha256.digest(&[&[0, 0, 0, 1][..], &[7; 32], b"info"].concat());
    let kdf = AgreementKdf::OneStep(Hash::Sha256);
    Ok(agreement::expand(kdf, &[7; 32], b"info", 32)?.ct_eq(&expected))
}

/// NIST's ACVP vectors (SLH-DSA-keyGen-FIPS205), and a signature without random numbers by the key, whose
/// SHA-256 another implementation gave (see `backend::slh_dsa`'s tests).
fn slh_dsa_sha2() -> Result<bool, Error> {
    const PRIVATE: [u8; 64] = *b"\xc4\x2b\xcb\x3b\x5a\x6f\x33\x1f\x5c\xce\x89\x92\x53\xc6\xd9\xe2\
        \x9f\xf2\xb7\xea\xd7\xa0\x4b\xab\x17\x94\xdb\x8c\xc6\x59\xc3\xb4\
        \xa8\x68\xf1\xbd\x5d\xeb\xc1\x2d\x4c\x9f\xad\x66\xaa\xbd\x0a\x94\
        \xb5\x46\xdf\x24\x7b\xe4\xc4\x57\xf3\xd4\x67\xcd\xfc\xfa\xbd\x39";
    const SIGNED: [u8; 32] = *b"\xc3\xcf\x2c\xd7\xc2\xcf\xc7\x58\xfd\x28\xb4\x3e\x7c\xdc\xe3\x9d\
        \xd8\xe2\x17\x7f\x4f\x65\x8a\xff\xe5\xcc\xe9\x87\x15\xea\x08\x5c";
    slh_dsa(SlhDsaSet::Sha2_128f, &PRIVATE, &SIGNED)
}

fn slh_dsa_shake() -> Result<bool, Error> {
    const PRIVATE: [u8; 64] = *b"\x39\x56\xab\x39\x1b\x4d\x22\xfc\x90\x7a\xf0\x74\x03\x26\xd0\x61\
        \xab\x0e\xb2\x06\x43\x6f\x2b\x86\xeb\xe0\x86\xd7\x77\x39\xb3\xe4\
        \x56\x50\x5c\x22\x9f\x4e\x7f\xa6\xb2\x01\x71\x4c\x7d\xcc\x9d\xa3\
        \x66\x57\x8f\x1f\x24\xc3\xfe\x37\x1c\x97\xc1\x4c\xe0\xe7\x9c\xdc";
    const SIGNED: [u8; 32] = *b"\x92\x27\x69\xbd\x5c\x51\x89\x2e\x2d\xb5\xd2\xdb\x9e\x1e\x21\xd4\
        \xb6\x4f\xdc\xa3\x10\xdc\xe0\xc4\x39\x7f\x07\x5e\x1e\x7c\x33\x39";
    slh_dsa(SlhDsaSet::Shake128f, &PRIVATE, &SIGNED)
}

fn slh_dsa(set: SlhDsaSet, private: &[u8], signed: &[u8]) -> Result<bool, Error> {
    let failed = Error::backend("SLH-DSA");
    let key = SlhDsaKey::from_private(set, private).map_err(&failed)?;
    let input = SlhDsaInput::Message(b"message");
    let signature = key.sign_again(input, b"context").map_err(&failed)?;
    let verified = key.verify(input, b"context", &signature);
    Ok(Hash::Sha256.digest(&signature) == signed && verified.is_ok())
}
