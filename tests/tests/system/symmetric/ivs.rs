//! IVs that the HSM of a CloudHSM program makes: they come back with their ciphertext, and only then.

use std::ptr;

use super::*;

/// CK_GCM_PARAMS over an IV's place.
fn gcm(iv: &mut [u8]) -> CK_GCM_PARAMS {
    CK_GCM_PARAMS {
        pIv: if iv.is_empty() { ptr::null_mut() } else { iv.as_mut_ptr() },
        ulIvLen: iv.len() as CK_ULONG,
        ulIvBits: 0,
        pAAD: ptr::null_mut(),
        ulAADLen: 0,
        ulTagBits: 128,
    }
}

#[test]
fn the_hsms_iv_comes_with_what_it_sealed_and_needs_a_place() {
    let (module, session) = session();
    let (wrapping, payload) = (counting(CKK_AES, 32), counting(CKK_AES, 16));

    // The question for the length comes first, and must leave the zeros that ask for an IV.
    let mut iv = [0; 12];
    let mut params = gcm(&mut iv);
    let wrapped = module.wrap(session, with_parameter(CKM_AES_GCM, &mut params), wrapping, payload);
    let wrapped = wrapped.expect("a wrapped key");
    assert_eq!(iv != [0; 12], module.is_cloudhsm(), "`token` takes the caller's IV");
    let (class, kind) = (CKO_SECRET_KEY, CKK_AES);
    let template = [attribute(CKA_CLASS, &class), attribute(CKA_KEY_TYPE, &kind)];
    let mechanism = with_parameter(CKM_AES_GCM, &mut params);
    module.unwrap(session, mechanism, wrapping, &wrapped, &template).expect("the key again");

    // Without room for the IV, nobody could ever decrypt.
    let lengths: &[usize] = if module.is_cloudhsm() { &[0, 8, 16] } else { &[0] };
    for &length in lengths {
        let mut none = vec![0; length];
        let mut params = gcm(&mut none);
        let mut mechanism = || with_parameter(CKM_AES_GCM, &mut params);
        let refused = module.encrypt_by(session, mechanism(), payload, b"data");
        assert_eq!(code(&refused), CKR_MECHANISM_PARAM_INVALID, "{length}");
        let refused = module.wrap(session, mechanism(), wrapping, payload);
        assert_eq!(code(&refused), CKR_MECHANISM_PARAM_INVALID, "{length}");
    }
}
