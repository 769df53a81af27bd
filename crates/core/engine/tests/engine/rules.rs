//! Policies of keys, their counted uses, and their versions.

use cryptoki_sys::*;
use strongroom_wire::message::{
    GcmParameter, KeyInfo, KeyInfoReply, MechanismList, NetworkList, Operation, Outcome, Parameter,
    RotateKey, SetKeyRules, UseRate,
};
use strongroom_wire::vendor::{CKA_STRONGROOM_TAG, CKA_STRONGROOM_VERSION};

use crate::support::*;

const DAY_MS: u64 = 86_400_000;

/// An AES key that encrypts and decrypts, and signs and verifies.
fn key(client: &mut Client) -> u64 {
    let flags = [CKA_ENCRYPT, CKA_DECRYPT, CKA_WRAP, CKA_UNWRAP, CKA_SIGN, CKA_VERIFY];
    let mut template: Vec<(u64, &[u8])> = flags.map(|flag| (flag, TRUE)).into();
    template.push((CKA_LABEL, b"rotated"));
    client.object(aes(&template))
}

fn set(handle: u64, change: SetKeyRules) -> Operation {
    Operation::SetKeyRules(SetKeyRules { handle, ..change })
}

fn info(client: &mut Client, handle: u64) -> KeyInfoReply {
    match client.call(Operation::KeyInfo(KeyInfo { handle })) {
        Ok(Some(Outcome::KeyInfo(info))) => *info,
        other => panic!("{other:?}"),
    }
}

fn gcm(iv: &[u8]) -> Option<strongroom_wire::message::Mechanism> {
    let gcm = GcmParameter { iv: iv.to_vec(), aad: Vec::new(), tag_bits: 128 };
    with(CKM_AES_GCM, Parameter::Gcm(gcm))
}

/// A message of a key with the IV that the HSM made for it.
fn sealed(client: &mut Client, handle: u64, text: &[u8]) -> (Vec<u8>, Vec<u8>) {
    match client.call(encrypt(handle, gcm(&[0; 12]), text)) {
        Ok(Some(Outcome::Encrypted(reply))) => (reply.data, reply.iv),
        other => panic!("{other:?}"),
    }
}

fn opened(client: &mut Client, handle: u64, (data, iv): &(Vec<u8>, Vec<u8>)) -> Vec<u8> {
    client.bytes(decrypt(handle, gcm(iv), data))
}

fn by_name(client: &mut Client) -> Vec<u64> {
    client.find(template(&[(CKA_LABEL, b"rotated")]), 10)
}

#[test]
fn a_policy_holds_for_every_use_and_from_its_change_on() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let handle = key(&mut alice);
    let cmac = |handle| sign(handle, mechanism(CKM_AES_CMAC), b"data");
    alice.bytes(cmac(handle));
    let only_gcm = Some(MechanismList { kinds: vec![CKM_AES_GCM] });
    alice.done(set(handle, SetKeyRules { mechanisms: only_gcm, ..Default::default() }));
    assert_eq!(alice.refused(cmac(handle)), CKR_MECHANISM_INVALID);
    let message = sealed(&mut alice, handle, b"text");
    let all = Some(MechanismList::default());
    let expires_ms = Some(now_ms() + 1000);
    alice.done(set(handle, SetKeyRules { mechanisms: all, expires_ms, ..Default::default() }));
    alice.bytes(cmac(handle));
    pass_ms(1000);
    // On the connection that was allowed it a moment ago, too.
    assert_eq!(alice.refused(cmac(handle)), CKR_KEY_FUNCTION_NOT_PERMITTED);
    assert_eq!(opened(&mut alice, handle, &message), b"text");
    let elsewhere = Some(NetworkList { networks: vec!["192.0.2.0/24".to_owned()] });
    alice.done(set(handle, SetKeyRules { networks: elsewhere, ..Default::default() }));
    let refused = alice.refused(decrypt(handle, gcm(&message.1), &message.0));
    assert_eq!(refused, CKR_KEY_FUNCTION_NOT_PERMITTED);
    let wrong = Some(NetworkList { networks: vec!["somewhere".to_owned()] });
    let wrong = set(handle, SetKeyRules { networks: wrong, ..Default::default() });
    assert_eq!(alice.refused(wrong), CKR_ARGUMENTS_BAD);
}

#[test]
fn tags_are_found_and_shown() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let (tagged, other) = (key(&mut alice), key(&mut alice));
    let tags = [("env".to_owned(), "prod".to_owned())].into();
    alice.done(set(tagged, SetKeyRules { tags, ..Default::default() }));
    assert_eq!(alice.find(template(&[(CKA_STRONGROOM_TAG, b"env=prod")]), 10), [tagged]);
    assert!(alice.find(template(&[(CKA_STRONGROOM_TAG, b"env=test")]), 10).is_empty());
    assert_eq!(info(&mut alice, tagged).rules.unwrap().tags["env"], "prod");
    assert_eq!(info(&mut alice, other).rules, None);
}

/// Uses a key until it is refused, and returns the number of successful uses.
fn spend(client: &mut Client, handle: u64) -> u64 {
    let mut uses = 0;
    loop {
        match client.call(sign(handle, mechanism(CKM_AES_CMAC), b"data")) {
            Ok(_) => uses += 1,
            Err(refused) if refused.status == CKR_KEY_EXHAUSTED => return uses,
            Err(refused) => panic!("{refused:?}"),
        }
    }
}

#[test]
fn uses_are_never_more_than_the_limit_on_all_hsms_together() {
    let hsm = Hsm::active();
    let other = hsm.beside();
    let (mut here, mut there) = (hsm.alice(), other.alice());
    let handle = key(&mut here);
    here.done(set(handle, SetKeyRules { uses_max: Some(100), ..Default::default() }));
    here.bytes(sign(handle, mechanism(CKM_AES_CMAC), b"data"));
    let elsewhere = spend(&mut there, handle);
    assert!((60..99).contains(&elsewhere), "{elsewhere}");
    // One HSM returns its unused lease, and the other can use it.
    for _ in 0..2 {
        hsm.engine.housekeeping();
    }
    assert_eq!(1 + elsewhere + spend(&mut there, handle), 100);
    assert_eq!(spend(&mut here, handle), 0);
    let rules = info(&mut here, handle).rules.unwrap();
    assert_eq!((rules.uses_max, rules.uses_taken), (100, 100));
    // A new limit counts from now on, also on connections that were refused before.
    here.done(set(handle, SetKeyRules { uses_max: Some(3), ..Default::default() }));
    assert_eq!(spend(&mut there, handle) + spend(&mut here, handle), 3);
    here.done(set(handle, SetKeyRules { uses_max: Some(0), ..Default::default() }));
    here.bytes(sign(handle, mechanism(CKM_AES_CMAC), b"data"));
}

#[test]
fn a_lease_that_is_lost_with_its_hsm_counts_as_used() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let handle = key(&mut alice);
    alice.done(set(handle, SetKeyRules { uses_max: Some(40), ..Default::default() }));
    alice.bytes(sign(handle, mechanism(CKM_AES_CMAC), b"data"));
    let restarted = hsm.restart();
    let mut alice = restarted.alice();
    assert_eq!(spend(&mut alice, handle), 30);
}

#[test]
fn an_hsm_that_is_cut_off_spends_its_lease_and_no_more() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let handle = key(&mut alice);
    alice.done(set(handle, SetKeyRules { uses_max: Some(40), ..Default::default() }));
    alice.bytes(sign(handle, mechanism(CKM_AES_CMAC), b"data"));
    hsm.cut_off(true);
    for _ in 0..9 {
        alice.bytes(sign(handle, mechanism(CKM_AES_CMAC), b"data"));
    }
    let refused = alice.refused(sign(handle, mechanism(CKM_AES_CMAC), b"data"));
    assert_eq!(refused, CKR_DEVICE_ERROR);
    hsm.cut_off(false);
    alice.bytes(sign(handle, mechanism(CKM_AES_CMAC), b"data"));
}

#[test]
fn a_rate_is_of_each_period() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let handle = key(&mut alice);
    let rate = Some(UseRate { uses: 5, seconds: 60 });
    alice.done(set(handle, SetKeyRules { rate, ..Default::default() }));
    for _ in 0..3 {
        assert_eq!(spend(&mut alice, handle), 5);
        pass_ms(59_999);
        assert_eq!(spend(&mut alice, handle), 0);
        pass_ms(1);
    }
}

#[test]
fn programs_with_an_old_handle_and_with_a_new_one_read_each_other() {
    let hsm = Hsm::active();
    let other = hsm.beside();
    let (mut alice, mut elsewhere) = (hsm.alice(), other.alice());
    let old = key(&mut alice);
    let target = alice.object(aes(&[]));
    let before = sealed(&mut alice, old, b"before");
    let mac = alice.bytes(sign(old, mechanism(CKM_AES_CMAC), b"data"));
    let wrapped = alice.bytes(wrap(old, mechanism(CKM_AES_KEY_WRAP), target));
    let new = alice.object(Operation::RotateKey(RotateKey { handle: old }));
    assert_eq!(by_name(&mut alice), [new]);
    assert_eq!(alice.find(template(&[(CKA_STRONGROOM_VERSION, &[])]), 10), [old, target, new]);
    assert_eq!(alice.attribute(new, CKA_STRONGROOM_VERSION), Ok(number(2).into()));
    assert_ne!(alice.attribute(new, CKA_CHECK_VALUE), alice.attribute(old, CKA_CHECK_VALUE));
    let after = sealed(&mut alice, new, b"after");
    for client in [&mut alice, &mut elsewhere] {
        for handle in [old, new] {
            assert_eq!(opened(client, handle, &before), b"before");
            assert_eq!(opened(client, handle, &after), b"after");
            client.done(verify(handle, mechanism(CKM_AES_CMAC), b"data", &mac));
            let wrong = verify(handle, mechanism(CKM_AES_CMAC), b"other", &mac);
            assert_eq!(client.refused(wrong), CKR_SIGNATURE_INVALID);
        }
    }
    let (class, key_type) = (number(CKO_SECRET_KEY), number(CKK_AES));
    let attributes: [(u64, &[u8]); 2] = [(CKA_CLASS, &class), (CKA_KEY_TYPE, &key_type)];
    alice.object(unwrap(new, mechanism(CKM_AES_KEY_WRAP), &wrapped, &attributes));
    // Only the newest version can be rotated.
    let again = Operation::RotateKey(RotateKey { handle: old });
    assert_eq!(alice.refused(again), CKR_FUNCTION_FAILED);
}

#[test]
fn a_pair_keeps_its_names_and_verifies_what_it_signed_before() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let _another = alice.pair(p256());
    let (public, private) = alice.pair(p256());
    let signature = alice.bytes(ecdsa(private));
    let rotated = alice.call(Operation::RotateKey(RotateKey { handle: private }));
    let Ok(Some(Outcome::Pair(new))) = rotated else { panic!("{rotated:?}") };
    let newer = alice.bytes(ecdsa(new.private_handle));
    let by =
        |handle, signature: &[u8]| verify(handle, mechanism(CKM_ECDSA_SHA256), b"data", signature);
    for signature in [&signature, &newer] {
        alice.done(by(public, signature));
        alice.done(by(new.public_handle, signature));
    }
    let alone = Operation::RotateKey(RotateKey { handle: new.public_handle });
    assert_eq!(alice.refused(alone), CKR_ARGUMENTS_BAD);
    let not_hers = Operation::RotateKey(RotateKey { handle: new.private_handle });
    assert_eq!(hsm.bob().refused(not_hers), CKR_OBJECT_HANDLE_INVALID);
}

#[test]
fn a_rotation_that_is_sent_again_has_happened_once() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let handle = key(&mut alice);
    let rotate = || Operation::RotateKey(RotateKey { handle });
    alice.sequence += 1;
    let sequence = alice.sequence;
    let first = alice.send(sequence, rotate());
    let again = alice.send(sequence, rotate());
    assert_eq!((first.status, &first.outcome), (0, &again.outcome));
    assert_eq!(alice.find(template(&[(CKA_STRONGROOM_VERSION, &[])]), 10).len(), 2);
}

#[test]
fn what_is_due_is_rotated_once_however_many_hsms_look() {
    let hsm = Hsm::active();
    let other = hsm.beside();
    let mut alice = hsm.alice();
    let handle = key(&mut alice);
    let daily = SetKeyRules { rotate_every_s: Some(86_400), ..Default::default() };
    alice.done(set(handle, daily));
    let before = sealed(&mut alice, handle, b"before");
    let mut handles = vec![handle];
    for _ in 0..3 {
        for hsm in [&hsm, &other, &hsm] {
            hsm.engine.housekeeping();
        }
        assert_eq!(by_name(&mut alice), handles[handles.len() - 1..]);
        pass_ms(DAY_MS);
        for hsm in [&other, &hsm, &other] {
            hsm.engine.housekeeping();
        }
        let newest = by_name(&mut alice);
        assert_eq!(newest.len(), 1);
        assert!(!handles.contains(&newest[0]));
        handles.extend(newest);
    }
    assert_eq!(alice.find(template(&[(CKA_STRONGROOM_VERSION, &[])]), 10), handles);
    assert_eq!(opened(&mut alice, handles[3], &before), b"before");
}
