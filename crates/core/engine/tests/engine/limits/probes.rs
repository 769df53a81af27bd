//! One function for each limit that the engine alone enforces: see [`super::Check::Probe`].

use cryptoki_sys::*;
use strongroom_crypto::MechanismKind;
use strongroom_crypto::mechanism::{MECHANISMS, ParameterForm};
use strongroom_wire::message::{
    self, GcmParameter, Operation, Outcome, Parameter, Role, SetKeyRules,
};

use crate::support::*;

type Probed = Result<(), Refused>;

fn made(client: &mut Client, operation: Operation) -> Result<u64, Refused> {
    match client.call(operation)? {
        Some(Outcome::Object(reply)) => Ok(reply.handle),
        other => panic!("{other:?}"),
    }
}

/// An object with this attribute can be read and destroyed.
fn stored(make: impl Fn(&[(u64, &[u8])]) -> Operation, kind: u64, bytes: usize) -> Probed {
    let (mut alice, value) = (Hsm::raised().alice(), vec![b'a'; bytes]);
    let handle = made(&mut alice, make(&[(kind, &value)]))?;
    assert!(alice.attribute(handle, kind) == Ok(value));
    alice.call(destroy(handle)).map(drop)
}

pub(super) fn data_object(attributes: &[(u64, &[u8])]) -> Operation {
    create(&[&[(CKA_CLASS, &number(CKO_DATA)[..])], attributes].concat())
}

fn certificate(attributes: &[(u64, &[u8])]) -> Operation {
    let (class, kind) = (number(CKO_CERTIFICATE), number(CKC_X_509));
    let mut all = vec![
        (CKA_CLASS, &class[..]),
        (CKA_CERTIFICATE_TYPE, &kind),
        (CKA_TOKEN, TRUE),
        (CKA_SUBJECT, b"s"),
        (CKA_VALUE, b"v"),
    ];
    all.retain(|(kind, _)| *kind != attributes[0].0);
    create(&[&all, attributes].concat())
}

pub(super) fn label(bytes: usize) -> Probed {
    stored(aes, CKA_LABEL, bytes)
}

pub(super) fn id(bytes: usize) -> Probed {
    stored(aes, CKA_ID, bytes)
}

pub(super) fn object_value(bytes: usize) -> Probed {
    stored(certificate, CKA_VALUE, bytes).and(stored(data_object, CKA_VALUE, bytes))
}

pub(super) fn other_attribute(bytes: usize) -> Probed {
    stored(certificate, CKA_ISSUER, bytes)
}

pub(super) fn template_value(bytes: usize) -> Probed {
    let find = message::FindObjects {
        template: Some(template(&[(CKA_MODULUS, &vec![1; bytes])])),
        max: 1,
        ..Default::default()
    };
    Hsm::raised().alice().call(Operation::FindObjects(find)).map(drop)
}

pub(super) fn template_attributes(count: usize) -> Probed {
    let find = message::FindObjects {
        template: Some(template(&vec![(CKA_TOKEN, TRUE); count])),
        max: 1,
        ..Default::default()
    };
    Hsm::raised().alice().call(Operation::FindObjects(find)).map(drop)
}

/// Makes `count` things. If the last is refused, removing another makes room for it.
fn counted(
    client: &mut Client,
    count: usize,
    make: impl Fn(usize) -> Operation,
    remove: impl Fn(Option<Outcome>) -> Operation,
) -> Probed {
    let mut outcomes = Vec::from_iter((1..count).map(|number| client.call(make(number)).unwrap()));
    client.call(make(count)).map(drop).inspect_err(|_| {
        client.call(remove(outcomes.swap_remove(0))).unwrap();
        client.call(make(count)).unwrap();
    })
}

pub(super) fn session_objects(count: usize) -> Probed {
    let first = |outcome| match outcome {
        Some(Outcome::Object(reply)) => destroy(reply.handle),
        other => panic!("{other:?}"),
    };
    counted(&mut Hsm::raised().alice(), count, |_| aes(&[(CKA_TOKEN, FALSE)]), first)
}

pub(super) fn users(count: usize) -> Probed {
    let first = |_| {
        Operation::DeleteUser(message::DeleteUser {
            user: "u1".to_owned(),
            role: Role::CryptoUser.into(),
        })
    };
    // The admin, the appliance user, alice and bob exist.
    counted(
        &mut Hsm::raised().admin(),
        count - 4,
        |number| create_user(&format!("u{number}"), Role::CryptoUser),
        first,
    )
}

pub(super) fn versions(count: usize) -> Probed {
    let mut alice = Hsm::raised().alice();
    let first = alice.object(aes(&[]));
    let rotate = |alice: &mut Client, handle| {
        made(alice, Operation::RotateKey(message::RotateKey { handle }))
    };
    let newest = (2..count).fold(first, |handle, _| rotate(&mut alice, handle).unwrap());
    let rotated = rotate(&mut alice, newest).inspect_err(|_| {
        alice.done(destroy(first));
        rotate(&mut alice, newest).unwrap();
    });
    alice.call(Operation::DeleteKey(message::DeleteKey { handle: rotated? })).map(drop)
}

/// Every symmetric cipher opens what it has sealed, and every MAC and signature of whole data verifies.
pub(super) fn data(bytes: usize) -> Probed {
    let (mut user, data) = (Hsm::token().user(), vec![7; bytes]);
    let (mut results, uses) =
        (Vec::new(), [CKA_ENCRYPT, CKA_DECRYPT, CKA_SIGN, CKA_VERIFY].map(|it| (it, TRUE)));
    for row in MECHANISMS.iter().filter(|it| it.offers(CKF_ENCRYPT) || it.offers(CKF_SIGN)) {
        let (key_type, length) = match row.key_type {
            Some(CKK_DES3) => (CKK_DES3, 24),
            Some(CKK_AES_XTS) => (CKK_AES_XTS, 64),
            Some(key_type @ (CKK_AES | CKK_CHACHA20)) => (key_type, 32),
            _ if row.kind == MechanismKind::Hmac => (CKK_GENERIC_SECRET, 64),
            _ => continue,
        };
        let aead = |iv_bytes| {
            Parameter::Gcm(GcmParameter {
                iv: vec![1; iv_bytes],
                aad: vec![2; if row.offers(CKF_ENCRYPT) { 100 } else { 0 }],
                tag_bits: 128,
            })
        };
        let parameter = match row.parameter() {
            ParameterForm::Iv(bytes) => Some(Parameter::Iv(vec![1; bytes])),
            ParameterForm::Counter | ParameterForm::ChaCha20 => Some(Parameter::Iv(vec![1; 16])),
            ParameterForm::Gcm if row.number >= CKM_VENDOR_DEFINED => Some(aead(0)),
            ParameterForm::Gcm | ParameterForm::Ccm | ParameterForm::ChaCha20Poly1305 => {
                Some(aead(12))
            }
            ParameterForm::MacLength => Some(Parameter::MacLength(8)),
            _ => None,
        };
        let (class, key_type, value) = (
            number(CKO_SECRET_KEY),
            number(key_type),
            Vec::from_iter((0..length).map(|it| 2 * it + 1)),
        );
        let key = user.object(create(
            &[
                &[(CKA_CLASS, &class[..]), (CKA_KEY_TYPE, &key_type), (CKA_VALUE, &value)],
                &uses[..],
            ]
            .concat(),
        ));
        let mechanism =
            || Some(message::Mechanism { kind: row.number, parameter: parameter.clone() });
        let operation = if row.offers(CKF_ENCRYPT) {
            encrypt(key, mechanism(), &data)
        } else {
            sign(key, mechanism(), &data)
        };
        results.push(user.call(operation).map(|outcome| match outcome {
            Some(Outcome::Encrypted(sealed)) => {
                assert!(user.bytes(decrypt(key, mechanism(), &sealed.data)) == data, "{}", row.name)
            }
            Some(Outcome::Signature(mac)) => user.done(verify(key, mechanism(), &data, &mac.data)),
            other => panic!("{other:?}"),
        }));
    }
    // Modes without padding take only whole blocks.
    let needs_blocks = |it: &Probed| {
        it.as_ref().is_err_and(|it| it.status == CKR_DATA_LEN_RANGE && bytes % 16 == 15)
    };
    results.retain(|it| !needs_blocks(it));
    assert!(
        results.len() > 20 && results.iter().all(|it| it.is_ok() == results[0].is_ok()),
        "{results:?}"
    );
    results.remove(0)
}

pub(super) fn random(bytes: usize) -> Probed {
    Hsm::raised().alice().call(Operation::Random(message::Random { bytes: bytes as u32 })).map(drop)
}

pub(super) fn pbkdf2(iterations: usize) -> Probed {
    let mut parameter = message::Pbkdf2Parameter::default();
    (parameter.hash, parameter.iterations) = (CKM_SHA256, iterations as u32);
    (parameter.password, parameter.salt) = (vec![1; 8], vec![2; 16]);
    let template =
        Some(template(&[(CKA_KEY_TYPE, &number(CKK_AES)), (CKA_VALUE_LEN, &number(16))]));
    let mechanism = with(CKM_PKCS5_PBKD2, Parameter::Pbkdf2(parameter));
    Hsm::token()
        .user()
        .call(Operation::GenerateKey(message::GenerateKey { mechanism, template }))
        .map(drop)
}

pub(super) fn generic_secret(bytes: usize) -> Probed {
    let mut alice = Hsm::raised().alice();
    let key = made(
        &mut alice,
        generate(
            CKM_GENERIC_SECRET_KEY_GEN,
            &[(CKA_VALUE_LEN, &number(bytes as u64)), (CKA_EXTRACTABLE, TRUE)],
        ),
    )?;
    let (wrapping, kwp) = (alice.object(aes(&[(CKA_WRAP, TRUE), (CKA_UNWRAP, TRUE)])), || {
        mechanism(CKM_AES_KEY_WRAP_KWP)
    });
    let wrapped = alice.bytes(wrap(wrapping, kwp(), key));
    let kind =
        [(CKA_CLASS, &number(CKO_SECRET_KEY)[..]), (CKA_KEY_TYPE, &number(CKK_GENERIC_SECRET))];
    alice.call(unwrap(wrapping, kwp(), &wrapped, &kind)).map(drop)
}

/// A key with these rules can be rotated and deleted.
fn rules(change: SetKeyRules) -> Probed {
    let mut alice = Hsm::raised().alice();
    let handle = alice.object(aes(&[]));
    alice.call(Operation::SetKeyRules(SetKeyRules { handle, ..change }))?;
    let handle = alice.object(Operation::RotateKey(message::RotateKey { handle }));
    alice.call(Operation::DeleteKey(message::DeleteKey { handle })).map(drop)
}

pub(super) fn tags(count: usize, name_bytes: usize, value_bytes: usize) -> Probed {
    let tags = (0..count)
        .map(|number| (format!("{number:0name_bytes$}"), "v".repeat(value_bytes)))
        .collect();
    rules(SetKeyRules { tags, ..SetKeyRules::default() })
}

pub(super) fn policy_mechanisms(count: usize) -> Probed {
    let kinds = MECHANISMS.iter().take(count).map(|it| it.number).collect();
    rules(SetKeyRules {
        mechanisms: Some(message::MechanismList { kinds }),
        ..SetKeyRules::default()
    })
}

fn networks(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("10.{number}.0.0/16")).collect()
}

pub(super) fn policy_networks(count: usize) -> Probed {
    rules(SetKeyRules {
        networks: Some(message::NetworkList { networks: networks(count) }),
        ..SetKeyRules::default()
    })
}

pub(super) fn security_group(count: usize) -> Probed {
    let mut admin = Hsm::raised().client_from("10.0.0.1:1");
    admin.log_in("admin", Role::Admin, PASSWORD).unwrap();
    admin
        .call(Operation::SetSecurityGroup(message::SetSecurityGroup { networks: networks(count) }))
        .map(drop)
}

pub(super) fn keep_deleted(seconds: usize) -> Probed {
    let policy = message::SetDeletionPolicy { keep_seconds: seconds as u64 };
    Hsm::raised().admin().call(Operation::SetDeletionPolicy(policy)).map(drop)
}

pub(super) fn user_name(chars: usize) -> Probed {
    let (hsm, name) = (Hsm::raised(), "u".repeat(chars));
    hsm.admin().call(create_user(&name, Role::CryptoUser))?;
    hsm.client().log_in(&name, Role::CryptoUser, PASSWORD)
}

pub(super) fn password(chars: usize) -> Probed {
    let (hsm, password) = (Hsm::raised(), "é".repeat(chars));
    hsm.admin().call(change_password("alice", Role::CryptoUser, None, password.as_bytes()))?;
    hsm.client().log_in("alice", Role::CryptoUser, password.as_bytes())
}

pub(super) fn pin(bytes: usize) -> Probed {
    let (hsm, pin) = (Hsm::blank_token(), vec![b'1'; bytes]);
    hsm.client().call(init_token(&pin))?;
    hsm.client().log_in("so", Role::Admin, &pin)
}

pub(super) fn keep_previous(seconds: usize) -> Probed {
    let hsm = Hsm::raised();
    hsm.admin().call(rotate_password(
        "alice",
        Role::CryptoUser,
        b"another password",
        seconds as u64,
    ))?;
    hsm.client().log_in("alice", Role::CryptoUser, PASSWORD)
}

pub(super) fn put_record(name: &str, bytes: usize, disabled: bool) -> Operation {
    let content =
        Some(message::RecordContent { value: vec![1; bytes], disabled, ..Default::default() });
    let put = message::PutRecord { name: name.to_owned(), content, ..Default::default() };
    Operation::WriteRecords(message::WriteRecords { puts: vec![put], deletes: Vec::new() })
}

/// It can be disabled and enabled again, although that changes its length.
pub(super) fn record(bytes: usize) -> Probed {
    let mut alice = Hsm::raised().alice();
    alice.call(put_record("key/1", bytes, false))?;
    assert_eq!(alice.refused(put_record("key/1", bytes + 2, false)), CKR_DEVICE_MEMORY);
    alice.done(put_record("key/1", bytes + 2, true));
    alice.call(put_record("key/1", bytes, false)).map(drop)
}
