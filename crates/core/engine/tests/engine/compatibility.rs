//! What generic tokens take from programs that were written for SoftHSM2, and `cloudhsm` still refuses.

use cryptoki_sys::*;
use strongroom_vault::{Command, LEVEL, Personality};
use strongroom_wire::message::{DeriveKey, EcdhParameter, GcmParameter, Operation, Parameter};

use crate::support::*;

const X25519: &[u8] = &[0x06, 0x03, 0x2b, 0x65, 0x6e];

/// Runs `test` as the user of each personality, at the newest level.
pub(crate) fn in_each_personality(test: impl Fn(&mut Client, Personality)) {
    let cloudhsm = Hsm::raised();
    test(&mut cloudhsm.alice(), Personality::CloudHsm);
    for personality in [Personality::Token, Personality::SoftHsm2] {
        let hsm = Hsm::generic_token(personality);
        hsm.memory.system(Command::RaiseLevel { level: LEVEL });
        test(&mut hsm.user(), personality);
    }
}

/// Sends a request that generic tokens take, and that `cloudhsm` refuses with `code`.
fn only_generic(client: &mut Client, personality: Personality, request: Operation, code: u64) {
    if personality.is_generic_token() {
        client.call(request).unwrap();
    } else {
        assert_eq!(client.refused(request), code);
    }
}

fn long_secret(bytes: u64) -> Operation {
    generate(CKM_GENERIC_SECRET_KEY_GEN, &[(CKA_VALUE_LEN, &number(bytes))])
}

fn x25519_as_edwards() -> Operation {
    generate_pair(CKM_EC_EDWARDS_KEY_PAIR_GEN, &[(CKA_EC_PARAMS, X25519)], &[(CKA_DERIVE, TRUE)])
}

fn agree(handle: u64, public_data: Vec<u8>, length: u64) -> Operation {
    let ecdh = EcdhParameter { kdf: CKD_NULL, shared_data: Vec::new(), public_data };
    Operation::DeriveKey(DeriveKey {
        handle,
        mechanism: with(CKM_ECDH1_DERIVE, Parameter::Ecdh(ecdh)),
        template: Some(template(&[
            (CKA_CLASS, &number(CKO_SECRET_KEY)),
            (CKA_KEY_TYPE, &number(CKK_GENERIC_SECRET)),
            (CKA_VALUE_LEN, &number(length)),
        ])),
    })
}

#[test]
fn long_secrets_and_x25519_by_the_edwards_generator() {
    in_each_personality(|user, personality| {
        only_generic(user, personality, long_secret(1024), CKR_KEY_SIZE_RANGE);
        assert_eq!(user.refused(long_secret(8193)), CKR_KEY_SIZE_RANGE);
        only_generic(user, personality, x25519_as_edwards(), CKR_CURVE_NOT_SUPPORTED);
    });
}

#[test]
fn keys_that_an_older_hsm_cannot_use_wait_for_the_level() {
    let hsm = Hsm::token();
    let mut user = hsm.user();
    assert_eq!(user.refused(long_secret(801)), CKR_ACTION_PROHIBITED);
    assert_eq!(user.refused(x25519_as_edwards()), CKR_ACTION_PROHIBITED);
    user.object(long_secret(800));
}

#[test]
fn ecdh_with_length_zero_gives_the_whole_secret() {
    in_each_personality(|user, personality| {
        let (curve, derives) = ([(CKA_EC_PARAMS, P256)], [(CKA_DERIVE, TRUE)]);
        let (public, private) = user.pair(generate_pair(CKM_EC_KEY_PAIR_GEN, &curve, &derives));
        let request = agree(private, user.attribute(public, CKA_EC_POINT).unwrap(), 0);
        if personality.is_generic_token() {
            let secret = user.object(request);
            assert_eq!(user.attribute(secret, CKA_VALUE_LEN).unwrap(), number(32));
        } else {
            assert_eq!(user.refused(request), CKR_KEY_SIZE_RANGE);
        }
    });
}

#[test]
fn rsa_of_2432_bits_with_empty_crt_attributes_and_a_zero_in_front() {
    let (bits, readable) = (number(2432), [(CKA_SENSITIVE, FALSE), (CKA_EXTRACTABLE, TRUE)]);
    let generation =
        || generate_pair(CKM_RSA_PKCS_KEY_PAIR_GEN, &[(CKA_MODULUS_BITS, &bits)], &readable);
    let source = Hsm::token();
    let mut maker = source.user();
    let (_, private) = maker.pair(generation());
    let [modulus, exponent] =
        [CKA_MODULUS, CKA_PRIVATE_EXPONENT].map(|kind| maker.attribute(private, kind).unwrap());
    assert_eq!(modulus.len(), 2432 / 8);
    let modulus = [&[0], &modulus[..]].concat();
    let request = generate_pair(CKM_RSA_PKCS_KEY_PAIR_GEN, &[(CKA_MODULUS_BITS, &bits)], &[]);
    assert_eq!(Hsm::active().alice().refused(request), CKR_KEY_SIZE_RANGE);

    in_each_personality(|user, personality| {
        let (class, key_type) = (number(CKO_PRIVATE_KEY), number(CKK_RSA));
        let numbers: [(u64, &[u8]); 5] = [
            (CKA_CLASS, &class),
            (CKA_KEY_TYPE, &key_type),
            (CKA_MODULUS, &modulus),
            (CKA_PUBLIC_EXPONENT, &[1, 0, 1]),
            (CKA_PRIVATE_EXPONENT, &exponent),
        ];
        let key = user.object(create(&numbers));
        let found = user.find(template(&[(CKA_MODULUS, &modulus)]), 10);
        assert_eq!(found.contains(&key), personality.is_generic_token());
        let empty = [CKA_PRIME_1, CKA_PRIME_2, CKA_EXPONENT_1, CKA_EXPONENT_2, CKA_COEFFICIENT]
            .map(|kind| (kind, &[][..]));
        let request = create(&[numbers, empty].concat());
        only_generic(user, personality, request, CKR_ATTRIBUTE_VALUE_INVALID);
    });
}

#[test]
fn a_private_key_is_filled_with_zeros_to_whole_blocks() {
    in_each_personality(|user, personality| {
        let wrapping =
            user.object(aes(&[CKA_WRAP, CKA_UNWRAP, CKA_DECRYPT].map(|usage| (usage, TRUE))));
        let (curve, leaves) = ([(CKA_EC_PARAMS, P256)], [(CKA_EXTRACTABLE, TRUE)]);
        let (_, private) = user.pair(generate_pair(CKM_EC_KEY_PAIR_GEN, &curve, &leaves));
        let (class, key_type) = (number(CKO_PRIVATE_KEY), number(CKK_EC));
        for (mechanism, code) in [
            (mechanism(CKM_AES_KEY_WRAP), CKR_KEY_SIZE_RANGE),
            (with(CKM_AES_CBC, Parameter::Iv(vec![7; 16])), CKR_MECHANISM_INVALID),
        ] {
            let request = wrap(wrapping, mechanism.clone(), private);
            if !personality.is_generic_token() {
                assert_eq!(user.refused(request), code);
                continue;
            }
            let wrapped = user.bytes(request);
            let given = [(CKA_CLASS, &class[..]), (CKA_KEY_TYPE, &key_type)];
            let back = user.object(unwrap(wrapping, mechanism, &wrapped, &given));
            let [before, after] =
                [private, back].map(|key| user.attribute(key, CKA_EC_POINT).unwrap());
            assert_eq!(before, after);
        }
    });
}

#[test]
fn only_softhsm2_takes_short_gcm_tags() {
    in_each_personality(|user, personality| {
        let key = user.object(aes(&[(CKA_ENCRYPT, TRUE), (CKA_DECRYPT, TRUE)]));
        let gcm = GcmParameter { iv: vec![0; 12], aad: Vec::new(), tag_bits: 64 };
        let gcm = with(CKM_AES_GCM, Parameter::Gcm(gcm));
        let request = encrypt(key, gcm.clone(), b"plain");
        if personality == Personality::SoftHsm2 {
            let sealed = user.bytes(request);
            assert_eq!(sealed.len(), 5 + 8);
            assert_eq!(user.bytes(decrypt(key, gcm, &sealed)), b"plain");
        } else {
            assert_eq!(user.refused(request), CKR_MECHANISM_PARAM_INVALID);
            assert_eq!(user.refused(decrypt(key, gcm, &[0; 13])), CKR_MECHANISM_PARAM_INVALID);
        }
    });
}

#[test]
fn a_repeated_attribute_does_not_undo_inherited_protection() {
    let hsm = Hsm::generic_token(Personality::SoftHsm2);
    let mut user = hsm.user();
    let guarded = [(CKA_DERIVE, TRUE), (CKA_WRAP_WITH_TRUSTED, TRUE)];
    let (public, private) =
        user.pair(generate_pair(CKM_EC_KEY_PAIR_GEN, &[(CKA_EC_PARAMS, P256)], &guarded));
    let point = user.attribute(public, CKA_EC_POINT).unwrap();
    let Operation::DeriveKey(mut request) = agree(private, point, 32) else { unreachable!() };
    request.template = Some(template(&[(CKA_SENSITIVE, TRUE), (CKA_SENSITIVE, FALSE)]));
    assert_eq!(user.refused(Operation::DeriveKey(request)), CKR_TEMPLATE_INCONSISTENT);
}
