//! No branch and no address depends on a secret, in the machine code of the release build.
//!
//! Each test runs itself again under Valgrind's memcheck, to which a secret is uninitialised memory. Our code declassifies
//! what may be known. `tests/suites/constant_time.supp` lists the reports from libraries, each with its reason.

use std::hint::black_box;
use std::path::Path;

use cryptoki_sys::*;
use strongroom_crypto::bip32::{self, HARDENED, TreeCurve};
use strongroom_crypto::{
    Curve, Hash, Key, KeyRange, MAC_PART_BYTES, Mechanism, Params, Scheme, SecretBytes,
    constant_time, decrypt, encrypt, generate_ec, generate_rsa, generate_scheme, mac_check,
    mac_update, mechanism, shares, sign, unwrap, verify, wrap,
};
use strongroom_engine::fuzzing;
use strongroom_tests::{Scratch, compile_module, program};

const UNDER_VALGRIND: &str = "STRONGROOM_UNDER_VALGRIND";
const GCM: Params<'static> = Params::Gcm { iv: &[1; 12], aad: b"", tag_bits: 128 };

/// `valgrind_secrets.c` replaces it.
#[inline(never)]
fn mark_secret(bytes: &mut [u8]) {
    black_box(bytes);
}

fn secret(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    mark_secret(&mut bytes);
    bytes
}

/// Runs `work` under Valgrind, and gives the reports. `None` in the process that Valgrind runs.
fn reports(work: fn()) -> Option<String> {
    if std::env::var_os(UNDER_VALGRIND).is_some() {
        work();
        return None;
    }
    let scratch = Scratch::new("valgrind");
    let suppressions = Path::new(env!("CARGO_MANIFEST_DIR")).join("suites/constant_time.supp");
    let output = program("valgrind")
        .args(["--quiet", "--num-callers=30", "--error-limit=no", "--leak-check=no"])
        .arg(format!("--suppressions={}", suppressions.display()))
        .arg(format!("--log-file={}", scratch.file("log").display()))
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", "--include-ignored", std::thread::current().name().unwrap()])
        .env("LD_PRELOAD", compile_module("valgrind_secrets", &scratch))
        .env(UNDER_VALGRIND, "1")
        .text();
    assert!(output.contains("test result: ok. 1 passed"), "{output}");
    Some(std::fs::read_to_string(scratch.file("log")).unwrap())
}

fn assert_no_reports(work: fn()) {
    let reports = reports(work).unwrap_or_default();
    assert!(reports.is_empty(), "{reports}");
}

fn find(number: CK_MECHANISM_TYPE) -> &'static Mechanism {
    mechanism::find(number).unwrap()
}

/// The same key twice: one that the test may look at, and a secret one.
fn symmetric_keys(key_type: CK_KEY_TYPE) -> [Key; 2] {
    [vec![7; 32], secret(&[7; 32])].map(|bytes| Key::from_secret(key_type, bytes).unwrap())
}

fn rsa_pair() -> (Key, Key) {
    let private = generate_rsa(1024, &[1, 0, 1]).unwrap();
    (private.public_key().unwrap(), private)
}

/// The data as it is, and with its first or last bit changed.
fn with_changes(data: &[u8]) -> [Vec<u8>; 3] {
    let mut all = [0; 3].map(|_| data.to_vec());
    all[1][0] ^= 1;
    all[2][data.len() - 1] ^= 1;
    all
}

#[test]
#[ignore = "needs Debian's Valgrind: cargo xtask test --system"]
fn planted_branch_and_table_lookup_are_reported() {
    #[inline(never)]
    fn planted_branch(bytes: &[u8]) {
        black_box(bytes.iter().position(|byte| black_box(*byte) == 0));
    }
    #[inline(never)]
    fn planted_lookup(bytes: &[u8]) {
        black_box(black_box([1u8; 256])[usize::from(bytes[0])]);
    }
    // On results, which shows that the marks pass through the library's ciphers and numbers.
    let Some(reports) = reports(|| {
        let [_, key] = symmetric_keys(CKK_AES);
        planted_lookup(
            decrypt(&key, find(CKM_AES_ECB), &Params::None, &[0; 16]).unwrap().as_bytes(),
        );
        let (public, private) = rsa_pair();
        let ciphertext =
            secret(&encrypt(&public, find(CKM_RSA_PKCS), &Params::None, b"abc").unwrap());
        planted_branch(
            decrypt(&private, find(CKM_RSA_PKCS), &Params::None, &ciphertext).unwrap().as_bytes(),
        );
    }) else {
        return;
    };
    assert!(reports.contains("planted_branch") && reports.contains("planted_lookup"), "{reports}");
}

#[test]
#[ignore = "needs Debian's Valgrind: cargo xtask test --system"]
fn unpadding_and_unwrapping_do_not_depend_on_secrets() {
    assert_no_reports(|| {
        let [known, key] = symmetric_keys(CKK_AES);
        for (number, params) in [
            (CKM_AES_CBC_PAD, Params::Iv(&[1; 16])),
            (CKM_AES_GCM, GCM),
            (CKM_AES_KEY_WRAP, Params::None),
            (CKM_AES_KEY_WRAP_KWP, Params::None),
            (CKM_AES_KEY_WRAP_PKCS7, Params::None),
        ] {
            wrap(&key, find(number), &params, &secret(&[9; 24])).unwrap();
            let wrapped = with_changes(&wrap(&known, find(number), &params, &[9; 24]).unwrap());
            let [good, _, bad] =
                wrapped.map(|wrapped| unwrap(&key, find(number), &params, &wrapped));
            assert!(bad.is_err());
            Key::from_secret(CKK_AES, good.unwrap().into_plain()).unwrap();
        }

        // What a secret ciphertext decrypts to is secret.
        let (public, private) = rsa_pair();
        let (hash, mgf, label) = (Hash::Sha256, Hash::Sha256, &[][..]);
        for (number, params) in [
            (CKM_RSA_PKCS, Params::None),
            (CKM_RSA_PKCS_OAEP, Params::Oaep { hash, mgf, label }),
            (CKM_RSA_AES_KEY_WRAP, Params::RsaAes { aes_bits: 256, hash, mgf, label }),
        ] {
            let wrapped = with_changes(&wrap(&public, find(number), &params, &[3; 48]).unwrap());
            let all =
                wrapped.map(|wrapped| unwrap(&private, find(number), &params, &secret(&wrapped)));
            assert!(all[0].as_ref().is_ok_and(|message| message.ct_eq(&[3; 48])));
            for message in all.into_iter().flatten() {
                constant_time::tls_premaster(message.as_bytes(), [0x0303, 0]).unwrap();
            }
        }
    });
}

#[test]
#[ignore = "needs Debian's Valgrind: cargo xtask test --system"]
fn checks_of_tags_tickets_and_passwords_do_not_depend_on_secrets() {
    assert_no_reports(|| {
        let data = [5; 2 * MAC_PART_BYTES];
        for (number, key_type, params) in [
            (CKM_SHA256_HMAC, CKK_GENERIC_SECRET, Params::None),
            (CKM_SHA3_256_HMAC, CKK_GENERIC_SECRET, Params::None),
            (CKM_AES_CMAC, CKK_AES, Params::None),
            (CKM_AES_GMAC, CKK_AES, GCM),
        ] {
            let ([known, key], mac) = (symmetric_keys(key_type), find(number));
            let tags = with_changes(&sign(&known, mac, &params, &data, false).unwrap());
            let (first, rest) = data.split_at(MAC_PART_BYTES);
            let state = mac_update(&key, mac, &[], first).unwrap();
            for (tag, is_right) in tags.iter().zip([true, false, false]) {
                assert_eq!(verify(&key, mac, &params, &data, false, tag).is_ok(), is_right);
                assert_eq!(mac_check(&key, mac, &params, &state, rest, tag).is_ok(), is_right);
            }
        }

        let mut ticket = fuzzing::ticket(&[1; 32]);
        mark_secret(ticket.last_chunk_mut::<32>().unwrap());
        black_box(fuzzing::check_ticket(&ticket, &[0; 64], &[0; 32]));

        for fips_mode in [false, true] {
            let check = |given| fuzzing::check_password(b"password", &secret(given), fips_mode);
            assert_eq!([check(b"password"), check(b"passwore")], [Some(true), Some(false)]);
        }
    });
}

#[test]
#[ignore = "needs Debian's Valgrind: cargo xtask test --system"]
fn shares_and_bip32_do_not_depend_on_secrets() {
    assert_no_reports(|| {
        let mut split = shares::split(&SecretBytes::new(secret(&[7; 32])), 3, 5).unwrap();
        split.iter_mut().for_each(|share| mark_secret(&mut share.as_mut_bytes()[1..]));
        assert!(shares::combine(&split[1..4]).unwrap().ct_eq(&[7; 32]));

        let [_, seed] = symmetric_keys(CKK_GENERIC_SECRET);
        for (curve, last) in [(TreeCurve::Secp256k1, 0), (TreeCurve::Ed25519, HARDENED)] {
            let (master, info) = bip32::master(&seed, curve).unwrap();
            bip32::descendant(&master, info, &[HARDENED + 44, last, last]).unwrap();
        }
    });
}

#[test]
#[ignore = "needs Debian's Valgrind: cargo xtask test --system"]
fn encodings_of_private_keys_do_not_depend_on_secrets() {
    /// A copy in which these parts are secret, and their tags and lengths are not.
    fn with_secret_parts(encoded: &SecretBytes, parts: &[&SecretBytes]) -> Vec<u8> {
        let mut copy = encoded.as_bytes().to_vec();
        for part in parts {
            let at = encoded.as_bytes().windows(part.len()).position(|it| it == part.as_bytes());
            mark_secret(&mut copy[at.unwrap()..][..part.len()]);
        }
        copy
    }
    fn read_and_write(key: &Key, parts: &[&SecretBytes]) {
        let stored = Key::from_stored(key.kind(), &with_secret_parts(&key.to_stored(), parts));
        let pkcs8 = with_secret_parts(&key.to_pkcs8().unwrap(), parts);
        for key in [stored.unwrap(), KeyRange::SoftHsm2.parse_pkcs8(&pkcs8).unwrap()] {
            black_box((key.to_stored(), key.to_pkcs8().unwrap()));
        }
    }
    assert_no_reports(|| {
        let secp192k1 = KeyRange::SoftHsm2.curve(b"\x06\x05\x2b\x81\x04\x00\x1f").unwrap();
        let curves = [Curve::P256, Curve::P384, Curve::Secp256k1, secp192k1].map(generate_ec);
        let schemes = [Scheme::Ed25519, Scheme::X25519].map(generate_scheme);
        for key in curves.into_iter().chain(schemes).map(Result::unwrap) {
            read_and_write(&key, &[&key.to_stored()]);
        }
        let (_, rsa) = rsa_pair();
        let it = rsa.rsa_private_parts().unwrap();
        read_and_write(&rsa, &[&it.d, &it.p, &it.q, &it.dp, &it.dq, &it.qinv]);

        // The recovery kit has its private key in hex.
        black_box(strongroom_files::hex(&secret(&[0xa7; 32])));
        black_box(strongroom_files::from_hex::<Vec<u8>>(&strongroom_files::hex(&secret(
            &[0xa7; 32],
        ))));
    });
}
