//! Attributes that depend on an object's origin: derived data, a password's key, imported and unwrapped keys.

use cryptoki_sys::*;
use strongroom_wire::message::{self, HkdfParameter, Operation, Parameter, Pbkdf2Parameter};

use crate::support::*;

const SHARED_SECRET_BYTES: u64 = 32;

fn derive(base: u64, kind: u64, attributes: &[(u64, &[u8])]) -> Operation {
    let hkdf = HkdfParameter {
        extract: true,
        expand: true,
        hash: CKM_SHA256,
        salt: Vec::new(),
        info: b"tls13 iv".to_vec(),
    };
    Operation::DeriveKey(message::DeriveKey {
        handle: base,
        mechanism: with(kind, Parameter::Hkdf(hkdf)),
        template: Some(template(attributes)),
    })
}

/// A generic secret to derive from, with these attributes beside.
fn base(client: &mut Client, attributes: &[(u64, &[u8])]) -> u64 {
    let length = number(SHARED_SECRET_BYTES);
    let usual = [(CKA_VALUE_LEN, &length[..]), (CKA_DERIVE, TRUE)];
    client.object(generate(CKM_GENERIC_SECRET_KEY_GEN, &[&usual, attributes].concat()))
}

#[test]
fn hkdf_gives_data_to_read_where_it_could_give_a_key_to_read() {
    let class = number(CKO_DATA);
    let data = |length: &[u8]| -> Vec<(u64, Vec<u8>)> {
        vec![(CKA_CLASS, class.to_vec()), (CKA_VALUE_LEN, length.to_vec())]
    };
    let borrowed = |template: &[(u64, Vec<u8>)]| -> Vec<(u64, &'static [u8])> {
        template.iter().map(|(kind, value)| (*kind, &*value.clone().leak())).collect()
    };
    let token = Hsm::token();
    let mut user = token.user();
    let secret = base(&mut user, &[]);
    let twelve = borrowed(&data(&number(12)));
    let made = user.object(derive(secret, CKM_HKDF_DATA, &twelve));
    let value = user.attribute(made, CKA_VALUE).unwrap();
    assert_eq!(value.len(), 12, "an IV of TLS 1.3");
    assert!(user.boolean(made, CKA_PRIVATE), "as its base");
    let key = [(CKA_VALUE_LEN, &number(16)[..]), (CKA_SENSITIVE, FALSE), (CKA_EXTRACTABLE, TRUE)];
    let key = user.object(derive(secret, CKM_HKDF_DERIVE, &key));
    assert_eq!(user.attribute(key, CKA_VALUE).unwrap()[..12], value, "the same function");

    let trusted_only = base(&mut user, &[(CKA_WRAP_WITH_TRUSTED, TRUE)]);
    let refused = user.refused(derive(trusted_only, CKM_HKDF_DATA, &twelve));
    assert_eq!(refused, CKR_KEY_FUNCTION_NOT_PERMITTED);
    let as_key = [(CKA_CLASS, &number(CKO_SECRET_KEY)[..]), (CKA_VALUE_LEN, &number(16))];
    assert_eq!(user.refused(derive(secret, CKM_HKDF_DATA, &as_key)), CKR_TEMPLATE_INCONSISTENT);

    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let stays = base(&mut alice, &[(CKA_EXTRACTABLE, FALSE)]);
    let refused = alice.refused(derive(stays, CKM_HKDF_DATA, &twelve));
    assert_eq!(refused, CKR_KEY_FUNCTION_NOT_PERMITTED);
    let leaves = base(&mut alice, &[(CKA_EXTRACTABLE, TRUE)]);
    let made = alice.object(derive(leaves, CKM_HKDF_DATA, &twelve));
    assert_eq!(alice.attribute(made, CKA_VALUE).unwrap().len(), 12);
}

#[test]
fn a_passwords_key_is_made_here_and_known_elsewhere() {
    for (_hsm, mut user) in users() {
        let mut parameter = Pbkdf2Parameter::default();
        parameter.hash = CKM_SHA256;
        parameter.password = b"password".to_vec();
        parameter.salt = vec![1; 16];
        parameter.iterations = 1000;
        let (length, kind) = (number(32), number(CKK_AES));
        let key = user.object(Operation::GenerateKey(message::GenerateKey {
            mechanism: with(CKM_PKCS5_PBKD2, Parameter::Pbkdf2(parameter)),
            template: Some(template(&[(CKA_KEY_TYPE, &kind), (CKA_VALUE_LEN, &length)])),
        }));
        assert!(user.boolean(key, CKA_LOCAL));
        assert_eq!(user.attribute(key, CKA_KEY_GEN_MECHANISM).unwrap(), number(CKM_PKCS5_PBKD2));
        assert!(!user.boolean(key, CKA_ALWAYS_SENSITIVE));
        assert!(!user.boolean(key, CKA_NEVER_EXTRACTABLE));
    }
}

#[test]
fn a_public_key_info_in_a_template_must_be_the_keys() {
    let hsm = Hsm::token();
    let mut user = hsm.user();
    let open = [(CKA_SENSITIVE, FALSE), (CKA_EXTRACTABLE, TRUE)];
    let pair = |user: &mut Client| {
        user.pair(generate_pair(CKM_EC_KEY_PAIR_GEN, &[(CKA_EC_PARAMS, P256)], &open))
    };
    let (public, private) = pair(&mut user);
    let (other, _) = pair(&mut user);
    let mut read = |handle, kind| user.attribute(handle, kind).unwrap();
    let (own, others) = (read(public, CKA_PUBLIC_KEY_INFO), read(other, CKA_PUBLIC_KEY_INFO));
    let (value, point) = (read(private, CKA_VALUE), read(public, CKA_EC_POINT));
    let (private, public) = (number(CKO_PRIVATE_KEY), number(CKO_PUBLIC_KEY));
    let ec = number(CKK_EC);
    for (class, material) in [(private, (CKA_VALUE, &value)), (public, (CKA_EC_POINT, &point))] {
        let import = |info: &[u8]| {
            create(&[
                (CKA_CLASS, &class),
                (CKA_KEY_TYPE, &ec),
                (CKA_EC_PARAMS, P256),
                (material.0, material.1),
                (CKA_PUBLIC_KEY_INFO, info),
            ])
        };
        let key = user.object(import(&own));
        assert_eq!(user.attribute(key, CKA_PUBLIC_KEY_INFO).unwrap(), own);
        user.object(import(&[]));
        assert_eq!(user.refused(import(&others)), CKR_ATTRIBUTE_VALUE_INVALID);
    }
}

#[test]
fn what_is_unwrapped_or_decapsulated_may_leave_unless_the_template_says_otherwise() {
    let hsm = Hsm::token();
    let mut user = hsm.user();
    let wrapping = user.object(aes(&[]));
    let target = user.object(aes(&[(CKA_EXTRACTABLE, TRUE)]));
    let kwp = || mechanism(CKM_AES_KEY_WRAP_KWP);
    let wrapped = user.bytes(wrap(wrapping, kwp(), target));
    let (class, kind) = (number(CKO_SECRET_KEY), number(CKK_AES));
    let declared: [(u64, &[u8]); 2] = [(CKA_CLASS, &class), (CKA_KEY_TYPE, &kind)];
    let stays = [&declared[..], &[(CKA_EXTRACTABLE, FALSE)]].concat();
    let key = user.object(unwrap(wrapping, kwp(), &wrapped, &declared));
    assert!(user.boolean(key, CKA_EXTRACTABLE));
    let key = user.object(unwrap(wrapping, kwp(), &wrapped, &stays));
    assert!(!user.boolean(key, CKA_EXTRACTABLE));

    let set = number(CKP_ML_KEM_768);
    let (public, private) =
        user.pair(generate_pair(CKM_ML_KEM_KEY_PAIR_GEN, &[(CKA_PARAMETER_SET, &set)], &[]));
    for (template_of, leaves) in [(&declared[..], true), (&stays[..], false)] {
        let sent = user.call(Operation::EncapsulateKey(message::EncapsulateKey {
            handle: public,
            mechanism: mechanism(CKM_ML_KEM),
            template: Some(template(template_of)),
        }));
        let Ok(Some(message::Outcome::Encapsulated(sent))) = sent else { panic!("no key") };
        let got = user.object(Operation::DecapsulateKey(message::DecapsulateKey {
            handle: private,
            mechanism: mechanism(CKM_ML_KEM),
            ciphertext: sent.ciphertext,
            template: Some(template(template_of)),
        }));
        for key in [sent.handle, got] {
            assert_eq!(user.boolean(key, CKA_EXTRACTABLE), leaves);
        }
    }
}

#[test]
fn data_and_certificates_have_up_to_a_mebibyte() {
    let class = number(CKO_DATA);
    for (_hsm, mut user) in users() {
        for token in [TRUE, FALSE] {
            let value = vec![7; 1024 * 1024];
            let label = [b'l'; 1000];
            let data = |value: &[u8]| {
                create(&[
                    (CKA_CLASS, &class),
                    (CKA_TOKEN, token),
                    (CKA_LABEL, &label),
                    (CKA_VALUE, value),
                ])
            };
            let object = user.object(data(&value));
            assert!(user.attribute(object, CKA_VALUE) == Ok(value.clone()));
            let longer = [&value[..], &[7]].concat();
            assert_eq!(user.refused(data(&longer)), CKR_ATTRIBUTE_VALUE_INVALID);
        }
    }
}
