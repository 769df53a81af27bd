//! `docs/manual/reference/mechanisms.md` must match the table of mechanisms.
//!
//! The page is derived from the table. `STRONGROOM_BLESS=1 cargo test -p strongroom-crypto` writes it again after a
//! change.

use std::fmt::Write as _;
use std::path::Path;

use cryptoki_sys::*;
use strongroom_crypto::Hash;
use strongroom_crypto::mechanism::{MECHANISMS, Mechanism, MechanismFamily, SOFTHSM2_MECHANISMS};

const HEAD: &str = "\
# Mechanisms

<!-- Written by crates/common/crypto/tests/crypto/mechanisms_page.rs out of the one table of mechanisms. -->

C_GetMechanismList shows these. Key sizes are in the unit of
C_GetMechanismInfo: bits for RSA, EC, ChaCha20 and the generation of generic secrets, bytes for AES, DES3 and MACs.

- Keys: RSA of 2,048 to 4,096 bits in steps of 256 (personality `token`, for tests of others: from 1,024); curves P-224, P-256, P-384, P-521, secp256k1, brainpoolP256r1, P384r1 and P512r1, Ed25519 and X25519; ML-DSA-44, 65
  and 87; ML-KEM-512, 768 and 1024; SLH-DSA's twelve sets; AES of
  128, 192 and 256 bits; generic secrets of 1 to 800 bytes (personalities `token` and `softhsm2`: to 8,192).
- Personality `softhsm2` also has RSA of 512 to 16,384 bits, 18 more prime curves, Ed448, X448, CKK_MD5_HMAC, and
  [more mechanisms](#only-in-personality-softhsm2).
- Brainpool curves use aws-lc's generic code: Montgomery arithmetic, and a fixed window whose table it reads in full. That is
  written to be constant-time, but we have not measured it. FIPS mode and the FIPS build don't have these curves.
- [Wallets](../use/wallets.md) describes BIP-32 and Schnorr signatures. ECDSA signatures on secp256k1 have a low S.
- C_SignInit and its like also ask the key: its CKA_SIGN, CKA_WRAP, … and CKA_ALLOWED_MECHANISMS.
- Data of RSA, ECDSA and HashML-DSA and HashSLH-DSA signatures with a hash is hashed in the library, so it may be of any size.
  Everything else goes to the HSM, up to 1 MiB for one operation; but ciphers without a tag (AES-XTS
  excepted) and MACs take any size.
- A CKK_SHA256_HMAC key and its like are generic secrets for that one HMAC.
";

const FOOT: &str = "
## Left out

Personality `softhsm2` has [some of these](../develop/softhsm2.md#mechanisms-and-keys).

| what | why |
|---|---|
| CKM_CONCATENATE_…, CKM_XOR_BASE_AND_DATA, CKM_EXTRACT_KEY_FROM_KEY | a user who may derive could take a key apart, piece by piece (Clulow 2003) |
| derived keys of less than 14 bytes | an attacker could brute-force such keys, and learn a secret byte by byte |
| a key for HKDF's salt (CKF_HKDF_SALT_KEY); additional keys of SP 800-108; its feedback and double-pipeline modes | nobody has asked |
| CKM_AES_CBC for wrapping in personality `cloudhsm` and in FIPS mode, CKM_AES_ECB for wrapping and unwrapping | an altered wrapped key unwraps as another key; CKM_AES_CBC_PAD stays, for keys of other tokens |
| AES-XTS with AES-128, KMAC, BLAKE2, CKM_POLY1305, XChaCha20, Salsa20 | the backend lacks them |
| ChaCha20 with a nonce of 64 bits or a counter of 64 | RFC 8439 has neither |
| CKM_AES_CFB1, CKM_AES_CFB64, CKM_AES_CTS, CKM_AES_XCBC_MAC | no program that we know wants them |
| DES with one key, RC2, RC4, MD2, MD5 and what uses them | broken. HMAC-MD5 is not, and stays for legacy programs |
| SHAKE as a digest | PKCS#11 has no mechanism for it; CKM_SHAKE_…_KEY_DERIVATION is there |
| SHAKE as HashSLH-DSA's and HashML-DSA's hash | as a digest it is not there either |
| SLH-DSA without hedging | as for ML-DSA |
| Ed448, X448, P-192 | aws-lc has none; RustCrypto's crate for the first two says that nobody has audited it |
| BLS12-381 | PKCS#11 has no mechanism, and validators' signers sign in their own memory |
| LMS, XMSS | their keys have a state that must never be copied, which a replicated key can't promise; use ML-DSA or SLH-DSA |
| TR-31 key blocks | PKCS#11 has no mechanism, and their users need certified payment HSMs |
| ML-DSA without hedging (CKH_DETERMINISTIC_REQUIRED) | aws-lc has no such function, and a fault in a signature would reveal its key |
| ML-DSA and ML-KEM private keys without their seed | the seed is what is kept and wrapped (RFC 9881 and 9935) |
| RSA of less than 2,048 bits in personality `cloudhsm` and in FIPS mode, and in `token` of less than 1,024 | too short |
| public exponents below 65,537 for new RSA keys in personality `cloudhsm` and in FIPS mode | FIPS 186-5 (A.1.1); keys that come from elsewhere may have 3 |
| CKM_RSA_9796, CKM_RSA_X9_31, CKM_RSA_PKCS_TPM_1_1 | CloudHSM has none, and nobody should begin with them |
| DSA and Diffie-Hellman over integers, with the making of their parameters | withdrawn (FIPS 186-5) and on the way out (RFC 9325, 4.1); CloudHSM has none |
| triple-DES of two keys (CKK_DES2) in personality `cloudhsm` and in FIPS mode | 80 bits of strength; SP 800-131A disallows it, decryption too |
| CKM_AES_MAC, CKM_AES_MAC_GENERAL | CBC-MAC can be forged if message lengths vary; use CKM_AES_CMAC |
| curves by their parameters and not their names | a caller could give weak parameters (CVE-2020-0601) |
| tags of AES-GCM below 96 bits, except in personality `softhsm2` | [attacks.md](attacks.md) |
| asynchronous sessions | answer CKR_FUNCTION_NOT_SUPPORTED: nothing runs in the background |

CloudHSM's limits of some 16 KB for HMAC, AES-CBC and AES-GCM are not imposed: a program that keeps them finds no
difference.
";

#[test]
fn the_mechanisms_page_equals_the_table() {
    let mut text = String::from(HEAD);
    for (family, title) in MechanismFamily::ALL {
        write!(text, "\n## {title}\n\n").expect("a string");
        text.push_str("| mechanism | number | key | size | functions |\n|---|---|---|---|---|\n");
        let rows = MECHANISMS.iter().filter(|row| row.kind.facts().family == *family);
        let rows =
            rows.chain(SOFTHSM2_MECHANISMS.iter().filter(|_| *family == MechanismFamily::SoftHsm2));
        for row in rows.clone() {
            writeln!(
                text,
                "| {} | {:#010x} | {} | {} | {} |",
                row.name,
                row.number,
                key_type(row),
                size(row),
                functions(row)
            )
            .expect("a string");
        }
        text.push('\n');
        let mut told: Vec<&str> = Vec::new();
        // The kinds that DES and MD5 share have their notes in other sections.
        for row in rows.filter(|row| row.kind.facts().family == *family) {
            let note = row.kind.facts().note;
            if !note.is_empty() && !told.contains(&note) {
                told.push(note);
                writeln!(text, "- {note}").expect("a string");
            }
        }
        if told.is_empty() {
            text.pop();
        }
    }
    text.push_str(FOOT);
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/manual/reference/mechanisms.md");
    if std::env::var_os("STRONGROOM_BLESS").is_some() {
        std::fs::write(&path, &text).expect("a writable file");
    }
    let kept = std::fs::read_to_string(&path).expect("docs/manual/reference/mechanisms.md");
    assert!(
        kept == text,
        "docs/manual/reference/mechanisms.md is old: run the test with STRONGROOM_BLESS=1"
    );
}

#[test]
fn every_family_has_its_section() {
    for mechanism in MECHANISMS {
        let family = mechanism.kind.facts().family;
        let sections = MechanismFamily::ALL.iter().filter(|(other, _)| *other == family).count();
        assert_eq!(sections, 1, "{}", mechanism.name);
    }
}

fn key_type(mechanism: &Mechanism) -> &'static str {
    match mechanism.key_type {
        None => "–",
        Some(CKK_RSA) => "RSA",
        Some(CKK_EC) => "EC",
        Some(CKK_EC_EDWARDS) => "Edwards",
        Some(CKK_EC_MONTGOMERY) => "Montgomery",
        Some(CKK_ML_DSA) => "ML-DSA",
        Some(CKK_SLH_DSA) => "SLH-DSA",
        Some(CKK_ML_KEM) => "ML-KEM",
        Some(CKK_AES) => "AES",
        Some(CKK_GENERIC_SECRET) => "generic secret",
        Some(CKK_DSA) => "DSA",
        Some(CKK_DH) => "DH",
        Some(CKK_DES) => "DES",
        Some(CKK_DES2) => "DES2",
        Some(CKK_DES3) => "DES3",
        Some(CKK_CHACHA20) => "ChaCha20",
        Some(CKK_AES_XTS) => "AES-XTS",
        Some(CKK_HKDF) => "HKDF",
        Some(strongroom_crypto::bip32::CKK_BIP32) => "BIP-32",
        Some(other) if Hash::ALL.iter().any(|hash| hash.hmac_key_type() == other) => "HMAC",
        Some(other) => panic!("{}: key type {other:#x} has no name here", mechanism.name),
    }
}

fn size(mechanism: &Mechanism) -> String {
    match (mechanism.min_size, mechanism.max_size) {
        (0, 0) => "–".to_owned(),
        (min, max) => format!("{min}–{max}"),
    }
}

fn functions(mechanism: &Mechanism) -> String {
    let names = [
        (CKF_GENERATE, "generate"),
        (CKF_GENERATE_KEY_PAIR, "generate pair"),
        (CKF_SIGN, "sign"),
        (CKF_VERIFY, "verify"),
        (CKF_SIGN_RECOVER, "sign with recovery"),
        (CKF_VERIFY_RECOVER, "verify with recovery"),
        (CKF_DIGEST, "digest"),
        (CKF_ENCRYPT, "encrypt"),
        (CKF_DECRYPT, "decrypt"),
        (CKF_MESSAGE_ENCRYPT, "encrypt messages"),
        (CKF_MESSAGE_DECRYPT, "decrypt messages"),
        (CKF_WRAP, "wrap"),
        (CKF_UNWRAP, "unwrap"),
        (CKF_DERIVE, "derive"),
        (CKF_ENCAPSULATE, "encapsulate"),
        (CKF_DECAPSULATE, "decapsulate"),
    ];
    let offered = names.iter().filter(|(flag, _)| mechanism.offers(*flag)).map(|(_, name)| *name);
    let mut text = offered.collect::<Vec<_>>().join(", ");
    let hidden = names.iter().filter(|(flag, _)| mechanism.not_fips & flag != 0);
    let hidden = hidden.map(|(_, name)| *name).collect::<Vec<_>>().join(", ");
    if !hidden.is_empty() {
        write!(text, " (not in FIPS mode: {hidden})").expect("a string");
    }
    for (_, name) in names.iter().filter(|(flag, _)| mechanism.weak_flags & flag != 0) {
        write!(text, " ({name}: not in personality `cloudhsm` or FIPS mode)").expect("a string");
    }
    if mechanism.weak {
        text.push_str(" (not in personality `cloudhsm` or FIPS mode)");
    }
    text
}
