//! IVs that the HSM of a CloudHSM program makes: they come back with their ciphertext, and only then.

use std::ptr;

use cryptoki_sys::*;
use strongroom_tests::{Module, Region, attribute, code, logged_in, plain, with_parameter};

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

fn key(
    module: &Module,
    session: CK_SESSION_HANDLE,
    usages: [CK_ATTRIBUTE_TYPE; 2],
) -> CK_OBJECT_HANDLE {
    let length: CK_ULONG = 32;
    let [one, other] = usages.map(|usage| attribute(usage, &CK_TRUE));
    let extractable = attribute(CKA_EXTRACTABLE, &CK_TRUE);
    let template = [attribute(CKA_VALUE_LEN, &length), one, other, extractable];
    module.generate(session, plain(CKM_AES_KEY_GEN), &template).expect("a key")
}

#[test]
fn the_hsms_iv_comes_with_what_it_sealed_and_needs_a_place() {
    let region = Region::up("ivs");
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let session = module.session().expect("a session");
    let wrapping = key(&module, session, [CKA_WRAP, CKA_UNWRAP]);
    let payload = key(&module, session, [CKA_ENCRYPT, CKA_DECRYPT]);

    // The question for the length comes first, and must leave the zeros that ask for an IV.
    let mut iv = [0; 12];
    let mut params = gcm(&mut iv);
    let wrapped = module.wrap(session, with_parameter(CKM_AES_GCM, &mut params), wrapping, payload);
    let wrapped = wrapped.expect("a wrapped key");
    assert_ne!(iv, [0; 12]);
    let (class, kind) = (CKO_SECRET_KEY, CKK_AES);
    let template = [attribute(CKA_CLASS, &class), attribute(CKA_KEY_TYPE, &kind)];
    let mechanism = with_parameter(CKM_AES_GCM, &mut params);
    module.unwrap(session, mechanism, wrapping, &wrapped, &template).expect("the key again");

    // Without room for the IV, nobody could ever decrypt.
    for length in [0, 8, 16] {
        let mut none = vec![0; length];
        let mut params = gcm(&mut none);
        let mut mechanism = || with_parameter(CKM_AES_GCM, &mut params);
        let refused = module.encrypt_by(session, mechanism(), payload, b"data");
        assert_eq!(code(&refused), CKR_MECHANISM_PARAM_INVALID, "{length}");
        let refused = module.wrap(session, mechanism(), wrapping, payload);
        assert_eq!(code(&refused), CKR_MECHANISM_PARAM_INVALID, "{length}");
    }
    module.finalize().expect("C_Finalize");
}
