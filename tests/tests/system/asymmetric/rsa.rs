//! RSA: sizes, exponents, every padding, and what wrong padding tells (nothing).

use std::sync::atomic::{AtomicBool, Ordering};

use std::sync::OnceLock;

use super::*;

fn pair(bits: CK_ULONG, exponent: &[u8]) -> Result<(CK_OBJECT_HANDLE, CK_OBJECT_HANDLE), CK_RV> {
    let (module, session) = session();
    let public = [attribute(CKA_MODULUS_BITS, &bits), bytes(CKA_PUBLIC_EXPONENT, exponent)];
    module.pair(session, CKM_RSA_X9_31_KEY_PAIR_GEN, &public, &[]).map_err(|failed| failed.code)
}

/// One RSA-2048 pair for all tests that don't care which.
fn shared_pair() -> (CK_OBJECT_HANDLE, CK_OBJECT_HANDLE) {
    static PAIR: OnceLock<(CK_OBJECT_HANDLE, CK_OBJECT_HANDLE)> = OnceLock::new();
    *PAIR.get_or_init(|| pair(2048, &[1, 0, 1]).expect("a pair"))
}

#[test]
fn sizes_are_steps_of_256_and_exponents_odd_and_3_or_more() {
    let (module, session) = session();
    for bits in [1024, 2304] {
        let (public, _) = pair(bits, &[1, 0, 1]).expect("a pair");
        let modulus = module.value(session, public, CKA_MODULUS).expect("a modulus");
        assert_eq!(modulus.len() as CK_ULONG * 8, bits);
    }
    for bits in [0, 768, 1056, 2047, 4352, 1 << 40] {
        assert_eq!(pair(bits, &[1, 0, 1]), Err(CKR_KEY_SIZE_RANGE), "{bits}");
    }
    let (public, _) = pair(2048, &[3]).expect("a pair");
    assert_eq!(module.value(session, public, CKA_PUBLIC_EXPONENT), Ok(vec![3]));
    for exponent in [&[1][..], &[2], &[1, 0, 0], &[1; 5], &[]] {
        assert_eq!(pair(2048, exponent), Err(CKR_ATTRIBUTE_VALUE_INVALID), "{exponent:?}");
    }
    // A public key with e = 1 would let everybody sign.
    let modulus = module.value(session, shared_pair().0, CKA_MODULUS).expect("a modulus");
    for exponent in [&[1][..], &[2], &[]] {
        let refused = module.create(
            session,
            &[
                attribute(CKA_CLASS, &CKO_PUBLIC_KEY),
                attribute(CKA_KEY_TYPE, &CKK_RSA),
                bytes(CKA_MODULUS, &modulus),
                bytes(CKA_PUBLIC_EXPONENT, exponent),
            ],
        );
        assert_eq!(code(&refused), CKR_ATTRIBUTE_VALUE_INVALID, "{exponent:?}");
    }
}

#[test]
fn the_bare_function_fills_up_with_zeros_and_undoes_itself() {
    let (module, session) = session();
    let (public, private) = shared_pair();
    let raw = plain(CKM_RSA_X_509);
    let padded = [&[0; 250][..], b"abcdef"].concat();
    let sealed = module.encrypt_by(session, raw, public, b"abcdef").expect("encrypted");
    assert_eq!(module.decrypt_by(session, raw, private, &sealed), Ok(padded.clone()));
    let signature = module.sign_by(session, raw, private, &padded).expect("a signature");
    assert_eq!(module.encrypt_by(session, raw, public, &signature), Ok(padded));
    module.verify_by(session, raw, public, b"abcdef", &signature).expect("it verifies");
    let other = module.verify_by(session, raw, public, b"abcdeg", &signature);
    assert_eq!(code(&other), CKR_SIGNATURE_INVALID);
    // At and above the modulus, and longer than it.
    assert_eq!(code(&module.sign_by(session, raw, private, &[0xff; 256])), CKR_DATA_INVALID);
    assert_eq!(code(&module.sign_by(session, raw, private, &[0; 257])), CKR_DATA_LEN_RANGE);
    let short = module.decrypt_by(session, raw, private, &sealed[1..]);
    assert_eq!(code(&short), CKR_ENCRYPTED_DATA_LEN_RANGE);
}

/// C_SignRecover and C_VerifyRecover, each with its Init, and the code of the first that fails.
fn recover(
    sign: bool,
    kind: CK_MECHANISM_TYPE,
    key: CK_OBJECT_HANDLE,
    data: &[u8],
    room: usize,
) -> (CK_RV, Vec<u8>) {
    let (module, session) = session();
    // SAFETY: the list is the module's.
    let functions = unsafe { &*module.functions() };
    let (init, act) = if sign {
        (functions.C_SignRecoverInit, functions.C_SignRecover)
    } else {
        (functions.C_VerifyRecoverInit, functions.C_VerifyRecover)
    };
    let mut out = vec![0; room];
    let mut length = room as CK_ULONG;
    let (start, count) = (data.as_ptr().cast_mut(), data.len() as CK_ULONG);
    // SAFETY: each pointer is valid for its length throughout the calls.
    let code = unsafe {
        match init.expect("a function")(session, &mut plain(kind), key) {
            CKR_OK => {
                let act = act.expect("a function");
                let mut told = 0;
                let asked = act(session, start, count, std::ptr::null_mut(), &mut told);
                if asked == CKR_OK {
                    assert_eq!(told, 256);
                    let code = act(session, start, count, out.as_mut_ptr(), &mut length);
                    // A short buffer keeps the operation, and anything else ends it.
                    let mut room = [0; 256];
                    let left = act(session, start, count, room.as_mut_ptr(), &mut told);
                    let small = code == CKR_BUFFER_TOO_SMALL;
                    assert_eq!(left, if small { CKR_OK } else { CKR_OPERATION_NOT_INITIALIZED });
                    code
                } else {
                    asked
                }
            }
            code => code,
        }
    };
    out.truncate(length as usize);
    (code, out)
}

#[test]
fn what_was_signed_with_recovery_is_read_out_of_the_signature() {
    let (module, session) = session();
    let bits: CK_ULONG = 2048;
    let (public, private) = module
        .pair(
            session,
            CKM_RSA_PKCS_KEY_PAIR_GEN,
            &[attribute(CKA_MODULUS_BITS, &bits), attribute(CKA_VERIFY_RECOVER, &CK_TRUE)],
            &[attribute(CKA_SIGN_RECOVER, &CK_TRUE), attribute(CKA_SIGN, &CK_FALSE)],
        )
        .expect("a pair");
    let padded = [&[0; 250][..], b"abcdef"].concat();
    for (kind, recovered) in [(CKM_RSA_PKCS, &b"abcdef"[..]), (CKM_RSA_X_509, &padded)] {
        let (code, signature) = recover(true, kind, private, b"abcdef", 256);
        assert_eq!((code, signature.len()), (CKR_OK, 256));
        assert_eq!(recover(false, kind, public, &signature, 256), (CKR_OK, recovered.to_vec()));
        module.verify_by(session, plain(kind), public, b"abcdef", &signature).expect("it verifies");
        assert_eq!(recover(false, kind, public, &signature[1..], 256).0, CKR_SIGNATURE_LEN_RANGE);
        assert_eq!(recover(false, kind, public, &signature, 5).0, CKR_BUFFER_TOO_SMALL);
    }
    let (_, mut bent) = recover(true, CKM_RSA_PKCS, private, b"abcdef", 256);
    bent[9] ^= 1;
    assert_eq!(recover(false, CKM_RSA_PKCS, public, &bent, 256).0, CKR_SIGNATURE_INVALID);
    assert_eq!(recover(true, CKM_RSA_PKCS, private, &[1; 246], 256).0, CKR_DATA_LEN_RANGE);
    // It refuses a key that has only CKA_SIGN, and a mechanism that hashes.
    let (other_public, other) = shared_pair();
    let refused = CKR_KEY_FUNCTION_NOT_PERMITTED;
    assert_eq!(recover(true, CKM_RSA_PKCS, other, b"abcdef", 256).0, refused);
    assert_eq!(recover(false, CKM_RSA_PKCS, other_public, &[0; 256], 256).0, refused);
    assert_eq!(recover(true, CKM_SHA256_RSA_PKCS, private, b"", 256).0, CKR_MECHANISM_INVALID);
}

#[test]
fn every_hash_signs_with_both_paddings() {
    let (module, session) = session();
    let (public, private) = shared_pair();
    for (v1_5, pss, hash, mgf, salt) in [
        (CKM_SHA1_RSA_PKCS, CKM_SHA1_RSA_PKCS_PSS, CKM_SHA_1, CKG_MGF1_SHA1, 20),
        (CKM_SHA224_RSA_PKCS, CKM_SHA224_RSA_PKCS_PSS, CKM_SHA224, CKG_MGF1_SHA1, 0),
        (CKM_SHA256_RSA_PKCS, CKM_SHA256_RSA_PKCS_PSS, CKM_SHA256, CKG_MGF1_SHA256, 32),
        (CKM_SHA384_RSA_PKCS, CKM_SHA384_RSA_PKCS_PSS, CKM_SHA384, CKG_MGF1_SHA512, 48),
        (CKM_SHA512_RSA_PKCS, CKM_SHA512_RSA_PKCS_PSS, CKM_SHA512, CKG_MGF1_SHA512, 190),
        (CKM_SHA3_256_RSA_PKCS, CKM_SHA3_256_RSA_PKCS_PSS, CKM_SHA3_256, CKG_MGF1_SHA3_256, 32),
        (CKM_SHA3_512_RSA_PKCS, CKM_SHA3_512_RSA_PKCS_PSS, CKM_SHA3_512, CKG_MGF1_SHA3_512, 64),
    ] {
        let made = module.sign_by(session, plain(v1_5), private, b"data").expect("a signature");
        module.verify_by(session, plain(v1_5), public, b"data", &made).expect("it verifies");
        let mut parameter = CK_RSA_PKCS_PSS_PARAMS { hashAlg: hash, mgf, sLen: salt };
        let mechanism = with_parameter(pss, &mut parameter);
        let made = module.sign_by(session, mechanism, private, b"data").expect("a signature");
        module.verify_by(session, mechanism, public, b"data", &made).expect("it verifies");
        let mut parameter = CK_RSA_PKCS_PSS_PARAMS { hashAlg: hash, mgf, sLen: salt + 1 };
        let mechanism = with_parameter(pss, &mut parameter);
        let other = module.verify_by(session, mechanism, public, b"data", &made);
        assert!(matches!(code(&other), CKR_SIGNATURE_INVALID | CKR_MECHANISM_PARAM_INVALID));
    }
    // More salt than the modulus has room for (RFC 8017, 9.1.1).
    let mut parameter =
        CK_RSA_PKCS_PSS_PARAMS { hashAlg: CKM_SHA512, mgf: CKG_MGF1_SHA512, sLen: 191 };
    let mechanism = with_parameter(CKM_SHA512_RSA_PKCS_PSS, &mut parameter);
    let refused = module.sign_by(session, mechanism, private, b"data");
    assert_eq!(code(&refused), CKR_MECHANISM_PARAM_INVALID);
}

#[test]
fn oaep_takes_a_label_and_a_mask_function_of_its_own() {
    let (module, session) = session();
    let (public, private) = shared_pair();
    let oaep = |hash, mgf, label: &[u8]| CK_RSA_PKCS_OAEP_PARAMS {
        hashAlg: hash,
        mgf,
        source: CKZ_DATA_SPECIFIED,
        pSourceData: label.as_ptr().cast_mut().cast(),
        ulSourceDataLen: label.len() as CK_ULONG,
    };
    for (hash, mgf) in [
        (CKM_SHA_1, CKG_MGF1_SHA1),
        (CKM_SHA256, CKG_MGF1_SHA1),
        (CKM_SHA512, CKG_MGF1_SHA256),
        (CKM_SHA3_256, CKG_MGF1_SHA3_256),
    ] {
        let mut parameter = oaep(hash, mgf, b"label");
        let mechanism = with_parameter(CKM_RSA_PKCS_OAEP, &mut parameter);
        let sealed = module.encrypt_by(session, mechanism, public, b"data").expect("encrypted");
        let opened = module.decrypt_by(session, mechanism, private, &sealed);
        assert_eq!(opened.as_deref(), Ok(&b"data"[..]));
        let mut other = oaep(hash, mgf, b"lable");
        let mechanism = with_parameter(CKM_RSA_PKCS_OAEP, &mut other);
        let refused = module.decrypt_by(session, mechanism, private, &sealed);
        assert_eq!(code(&refused), CKR_ENCRYPTED_DATA_INVALID);
    }
}

/// Bleichenbacher's oracle (CRYPTO '98; against tokens Bardou and others, CRYPTO 2012) needs to be
/// told whether the padding of a ciphertext of the attacker's was right. Each of these is wrong in its
/// own way; each decrypts, to the same bytes each time, and none says why.
#[test]
fn wrong_padding_is_answered_by_other_bytes_and_never_by_an_error() {
    let (module, session) = session();
    let (public, private) = shared_pair();
    let raw = plain(CKM_RSA_X_509);
    let v1_5 = plain(CKM_RSA_PKCS);
    let block = |front: &[u8]| {
        let mut block = vec![0x5a; 256];
        block[..front.len()].copy_from_slice(front);
        block
    };
    let mut short = block(&[0, 2]);
    short[5] = 0;
    for wrong in [block(&[0, 1]), block(&[0, 2]), block(&[1, 2]), short] {
        let Ok(sealed) = module.encrypt_by(session, raw, public, &wrong) else { continue };
        let opened = module.decrypt_by(session, v1_5, private, &sealed).expect("other bytes");
        assert_eq!(module.decrypt_by(session, v1_5, private, &sealed), Ok(opened));
        // Unwrapped, the bytes are a key of a length that may or may not fit its type; if the type takes any length,
        // nothing is told either.
        let template =
            [attribute(CKA_CLASS, &CKO_SECRET_KEY), attribute(CKA_KEY_TYPE, &CKK_GENERIC_SECRET)];
        let unwrapped = module.unwrap(session, v1_5, private, &sealed, &template);
        assert!(matches!(code(&unwrapped), CKR_OK | CKR_WRAPPED_KEY_LEN_RANGE));
    }
}

/// A generation takes seconds at worst, on the thread of the connection that asked for it: others go
/// on signing meanwhile.
#[test]
fn generating_an_rsa_key_does_not_keep_others_from_signing() {
    let (module, session) = session();
    let (_, signer) = module.p256_pair(session, None).expect("a pair");
    let done = AtomicBool::new(false);
    let (mut during, mut out) = (0, [0; 64]);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in 0..3 {
                pair(4096, &[1, 0, 1]).expect("a pair");
            }
            done.store(true, Ordering::Release);
        });
        while !done.load(Ordering::Acquire) {
            module.sign(session, CKM_ECDSA, signer, &[7; 32], &mut out).expect("a signature");
            during += 1;
        }
    });
    // If signatures waited for the generation, there would be one or two.
    assert!(during > 20, "{during} signatures during three generations");
}
