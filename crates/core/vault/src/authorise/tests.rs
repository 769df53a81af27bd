//! Tests of permissions on an active vault.

use cryptoki_sys::*;

use super::*;
use crate::attributes::{Attribute, AttributeValue, encode_template};
use crate::testing::{TestVault, aes, aes_with, ckr, public_key};
use crate::trust::{LoginBinding, TrustChange, VerifiedBinding};
use crate::{Command, Handle, LEVEL, Outcome};

const CLOUDHSM: Personality = Personality::CloudHsm;
const TOKEN: Personality = Personality::Token;

fn ask(vault: &TestVault, actor: Actor, action: Action<'_>) -> u64 {
    let who = vault.state.principal(actor).expect("an open login");
    ckr(vault.state.authorise(&who, &action))
}

fn found(vault: &TestVault, actor: Actor) -> Vec<Handle> {
    let who = vault.state.principal(actor).expect("an open login");
    vault.state.find(&who, &[], Handle(0)).map(|(object, _)| object.handle).collect()
}

fn object(vault: &TestVault, handle: Handle) -> &Object {
    vault.state.object(handle).expect("an object")
}

#[test]
fn a_cloudhsm_user_sees_and_uses_their_own_keys_and_all_public_ones() {
    let mut vault = TestVault::cloudhsm();
    let alice = vault.crypto_user("alice");
    let bob = vault.crypto_user("bob");
    let secret = vault.object(alice, aes(CLOUDHSM));
    let public = vault.object(alice, public_key(AttributeFlags::PRIVATE | AttributeFlags::VERIFY));
    assert_eq!(found(&vault, alice), [secret, public]);
    assert_eq!(found(&vault, bob), [public]);
    assert!(found(&vault, Actor::Anonymous).is_empty());
    let (secret, public) = (object(&vault, secret), object(&vault, public));
    let sign = |object| Action::Use { object, flag: AttributeFlags::SIGN };
    let verify = |object| Action::Use { object, flag: AttributeFlags::VERIFY };
    assert_eq!(ask(&vault, alice, sign(secret)), CKR_OK);
    assert_eq!(ask(&vault, bob, sign(secret)), CKR_KEY_HANDLE_INVALID);
    assert_eq!(ask(&vault, bob, verify(public)), CKR_OK);
    assert_eq!(ask(&vault, Actor::Anonymous, sign(secret)), CKR_USER_NOT_LOGGED_IN);
    assert_eq!(ask(&vault, alice, sign(public)), CKR_KEY_FUNCTION_NOT_PERMITTED);
    assert_eq!(ask(&vault, bob, Action::Destroy(secret)), CKR_OBJECT_HANDLE_INVALID);
    assert_eq!(ask(&vault, bob, Action::Destroy(public)), CKR_ACTION_PROHIBITED);
    assert_eq!(ask(&vault, alice, Action::Destroy(secret)), CKR_OK);
    assert_eq!(ask(&vault, bob, Action::Copy(secret)), CKR_OBJECT_HANDLE_INVALID);
    assert_eq!(ask(&vault, bob, Action::Copy(public)), CKR_ACTION_PROHIBITED);
    assert_eq!(ask(&vault, alice, Action::Copy(secret)), CKR_OK);
}

#[test]
fn a_cloudhsm_admin_sees_keys_and_uses_none() {
    let mut vault = TestVault::cloudhsm();
    let alice = vault.crypto_user("alice");
    let key = vault.object(alice, aes(CLOUDHSM));
    let admin = vault.admin();
    assert_eq!(found(&vault, admin), [key]);
    let key = object(&vault, key);
    let used = ask(&vault, admin, Action::Use { object: key, flag: AttributeFlags::SIGN });
    assert_eq!(used, CKR_KEY_FUNCTION_NOT_PERMITTED);
    assert_eq!(ask(&vault, admin, Action::Destroy(key)), CKR_ACTION_PROHIBITED);
    let meta = aes(CLOUDHSM);
    assert_eq!(ask(&vault, admin, Action::Create { meta: &meta }), CKR_ACTION_PROHIBITED);
    let mut renamed = key.meta.clone();
    renamed.label = b"mine".to_vec();
    let rename = Action::ChangeMeta { object: key, new: &renamed };
    assert_eq!(ask(&vault, admin, rename), CKR_ATTRIBUTE_READ_ONLY);
}

#[test]
fn only_an_admin_makes_a_key_trusted() {
    let mut vault = TestVault::cloudhsm();
    let alice = vault.crypto_user("alice");
    let handle = vault.object(alice, aes_with(CLOUDHSM, &[(CKA_WRAP, true)]));
    let admin = vault.admin();
    let mut trusted = vault.meta(handle);
    trusted.flags.set(AttributeFlags::TRUSTED, true);
    assert_eq!(ask(&vault, alice, Action::Create { meta: &trusted }), CKR_ATTRIBUTE_READ_ONLY);
    let set = Command::SetMeta { handle, version: 1, meta: trusted.clone() };
    assert_eq!(ckr(vault.apply(alice, set.clone())), CKR_ATTRIBUTE_READ_ONLY);
    vault.must(admin, set);
    // Its owner cannot make it decrypt what it wraps.
    let mut decrypting = trusted;
    decrypting.flags.set(AttributeFlags::DECRYPT, true);
    let set = Command::SetMeta { handle, version: 2, meta: decrypting };
    assert_eq!(ckr(vault.apply(alice, set)), CKR_ATTRIBUTE_READ_ONLY);
}

#[test]
fn a_tokens_so_and_strangers_reach_public_objects_only() {
    let (mut vault, so, user) = TestVault::token();
    let secret = vault.object(user, aes(TOKEN));
    let public = vault.object(Actor::Anonymous, public_key(AttributeFlags::VERIFY));
    assert_eq!(found(&vault, user), [secret, public]);
    for actor in [so, Actor::Anonymous] {
        assert_eq!(found(&vault, actor), [public]);
        let (secret, public) = (object(&vault, secret), object(&vault, public));
        let used = ask(&vault, actor, Action::Use { object: secret, flag: AttributeFlags::SIGN });
        assert_eq!(used, CKR_USER_NOT_LOGGED_IN);
        assert_eq!(ask(&vault, actor, Action::Destroy(secret)), CKR_OBJECT_HANDLE_INVALID);
        assert_eq!(ask(&vault, actor, Action::Destroy(public)), CKR_OK);
        assert_eq!(ask(&vault, actor, Action::Copy(secret)), CKR_OBJECT_HANDLE_INVALID);
        assert_eq!(ask(&vault, actor, Action::Copy(public)), CKR_OK);
        let meta = aes(TOKEN);
        let created = ask(&vault, actor, Action::Create { meta: &meta });
        assert_eq!(created, CKR_USER_NOT_LOGGED_IN);
    }
    assert_eq!(ask(&vault, user, Action::Destroy(object(&vault, public))), CKR_OK);
}

#[test]
fn nothing_is_made_on_a_token_before_it_is_initialised() {
    let vault = TestVault::created(TOKEN);
    let meta = public_key(AttributeFlags::VERIFY);
    let created = ask(&vault, Actor::Anonymous, Action::Create { meta: &meta });
    assert_eq!(created, CKR_USER_PIN_NOT_INITIALIZED);
}

#[test]
fn a_key_leaves_only_wrapped_by_a_key_that_may() {
    let mut vault = TestVault::cloudhsm();
    let alice = vault.crypto_user("alice");
    let bob = vault.crypto_user("bob");
    let mut key = |flags: &[(u64, bool)]| {
        let handle = vault.object(alice, aes_with(CLOUDHSM, flags));
        object(&vault, handle).clone()
    };
    let plain = key(&[]);
    let kept = key(&[(CKA_EXTRACTABLE, false)]);
    let careful = key(&[(CKA_WRAP_WITH_TRUSTED, true)]);
    let wrapping = key(&[(CKA_WRAP, true)]);
    let mut trusted = wrapping.clone();
    trusted.meta.flags.set(AttributeFlags::TRUSTED, true);
    let wrap = |wrapping, target| ask(&vault, alice, Action::Wrap { wrapping, target });
    assert_eq!(wrap(&wrapping, &plain), CKR_OK);
    assert_eq!(wrap(&plain, &plain), CKR_KEY_FUNCTION_NOT_PERMITTED);
    assert_eq!(wrap(&wrapping, &kept), CKR_KEY_UNEXTRACTABLE);
    assert_eq!(wrap(&wrapping, &careful), CKR_KEY_NOT_WRAPPABLE);
    assert_eq!(wrap(&trusted, &careful), CKR_OK);
    let action = Action::Wrap { wrapping: &wrapping, target: &plain };
    assert_eq!(ask(&vault, bob, action), CKR_KEY_HANDLE_INVALID);
}

#[test]
fn a_wrap_template_keeps_other_keys_in() {
    let mut vault = TestVault::cloudhsm();
    let alice = vault.crypto_user("alice");
    let handle = vault.object(alice, aes_with(CLOUDHSM, &[(CKA_WRAP, true)]));
    let plain = object(&vault, handle).clone();
    let with = |template: &[Attribute]| {
        let mut wrapping = plain.clone();
        wrapping.meta.more.insert(CKA_WRAP_TEMPLATE, encode_template(template));
        wrapping
    };
    let wrap = |wrapping: &Object| ask(&vault, alice, Action::Wrap { wrapping, target: &plain });
    assert_eq!(wrap(&with(&[Attribute::boolean(CKA_TOKEN, true)])), CKR_OK);
    assert_eq!(wrap(&with(&[])), CKR_OK);
    let session_keys = with(&[Attribute::boolean(CKA_TOKEN, false)]);
    assert_eq!(wrap(&session_keys), CKR_KEY_HANDLE_INVALID);
}

#[test]
fn login_by_key_cannot_change_its_password() {
    let mut vault = TestVault::cloudhsm();
    let (alice, admin) = (vault.crypto_user("alice"), vault.admin());
    vault.must(Actor::System, Command::RaiseLevel { level: LEVEL });
    let user = vault.user_of(alice);
    let binding = LoginBinding { user: user.0, public_key: vec![1], ..LoginBinding::default() };
    vault.must(admin, Command::ChangeTrust { change: Box::new(TrustChange::AddBinding(binding)) });
    let verified = VerifiedBinding { binding: vault.state.applied().0, ..Default::default() };
    let (client_key, token_subject) = ([1; 32], String::new());
    let open = Command::OpenWorkloadLogin { verified, client_key, adopted: None, token_subject };
    let Outcome::LoginOpened(login) = vault.must(Actor::Anonymous, open) else { unreachable!() };
    let change = Action::ChangePassword(vault.state.user(user).expect("alice"));
    assert_eq!(ask(&vault, Actor::Login(login), change), CKR_ACTION_PROHIBITED);
    assert_eq!(ask(&vault, alice, change), CKR_OK);
}

#[test]
fn only_the_owner_reads_a_keys_value() {
    let mut vault = TestVault::cloudhsm();
    let (alice, admin) = (vault.crypto_user("alice"), vault.admin());
    let handle = vault.object(alice, aes(CLOUDHSM));
    let mut key = object(&vault, handle).clone();
    key.meta.flags.set(AttributeFlags::SENSITIVE, false);
    let [owner, admin] = [alice, admin].map(|it| vault.state.principal(it).expect("a login"));
    assert_eq!(vault.state.read(&owner, &key, CKA_VALUE), AttributeValue::Body);
    assert_eq!(vault.state.read(&admin, &key, CKA_VALUE), AttributeValue::Sensitive);
    // A search must not confirm a guess either.
    let guess = Attribute::new(CKA_VALUE, [0; 32]);
    assert_eq!(vault.state.matches(&owner, &key, &guess), None);
    assert_eq!(vault.state.matches(&admin, &key, &guess), Some(false));
}
