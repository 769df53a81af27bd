//! CKM_ECDSA and its like.

use super::*;

#[test]
fn a_signature_whose_halves_are_both_a_byte_shorter_verifies() {
    let (module, session) = session();
    let curve = hex("06052b81040023");
    let public = [bytes(CKA_EC_PARAMS, &curve), attribute(CKA_VERIFY, &CK_TRUE)];
    let private = [attribute(CKA_SIGN, &CK_TRUE)];
    let pair = module.pair(session, CKM_EC_KEY_PAIR_GEN, &public, &private).expect("a pair");
    // The first byte of r and of s holds one bit on P-521: it is 0 in one of four signatures.
    let sign = || module.sign_by(session, plain(CKM_ECDSA_SHA512), pair.1, b"data");
    let whole = std::iter::repeat_with(|| sign().expect("a signature"));
    let whole =
        whole.take(200).find(|whole| whole[0] == 0 && whole[66] == 0).expect("zeros in front");
    let verify = |signature: &[u8]| {
        code(&module.verify_by(session, plain(CKM_ECDSA_SHA512), pair.0, b"data", signature))
    };
    let shorter = [&whole[1..66], &whole[67..]].concat();
    assert_eq!(verify(&shorter), CKR_OK);
    assert_eq!(verify(&shorter[1..]), CKR_SIGNATURE_LEN_RANGE);
    assert_eq!(verify(&[]), CKR_SIGNATURE_LEN_RANGE);
}

#[test]
fn a_public_key_info_in_a_template_is_compared_with_the_key() {
    let (module, session) = session();
    let p256 = hex("06082a8648ce3d030107");
    let curve = bytes(CKA_EC_PARAMS, &p256);
    let [own, other] = [(); 2]
        .map(|()| module.pair(session, CKM_EC_KEY_PAIR_GEN, &[curve], &[]).expect("a pair").0);
    let point = module.value(session, own, CKA_EC_POINT).expect("a point");
    for (key, expected) in [(own, CKR_OK), (other, CKR_ATTRIBUTE_VALUE_INVALID)] {
        let info = module.value(session, key, CKA_PUBLIC_KEY_INFO).expect("its info");
        let template = [
            attribute(CKA_CLASS, &CKO_PUBLIC_KEY),
            attribute(CKA_KEY_TYPE, &CKK_EC),
            curve,
            bytes(CKA_EC_POINT, &point),
            bytes(CKA_PUBLIC_KEY_INFO, &info),
        ];
        assert_eq!(code(&module.create(session, &template)), expected);
    }
}
