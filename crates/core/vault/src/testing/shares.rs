//! Shared keys: the rights of their users and of their owner.

use cryptoki_sys::*;

use super::users::TestUsers;
use super::{TestVault, aes, ckr, public_key};
use crate::{Action, Actor, AttributeFlags, Command, Handle, Personality, Role};

fn share(handle: Handle, name: &str, share: bool) -> Command {
    let (name, role) = (name.to_owned(), Role::CryptoUser);
    Command::ShareObject { handle, name, role, share }
}

fn found(vault: &TestVault, actor: Actor) -> Vec<Handle> {
    let who = vault.state.principal(actor).expect("an open login");
    vault.state.find(&who, &[], Handle(0)).map(|(object, _)| object.handle).collect()
}

fn vault() -> (TestVault, Actor, Actor, Handle) {
    let mut vault = TestVault::cloudhsm();
    let alice = vault.crypto_user("alice");
    let bob = vault.crypto_user("bob");
    let handle = vault.object(alice, aes(Personality::CloudHsm));
    (vault, alice, bob, handle)
}

#[test]
fn who_shares_a_key_uses_it_and_does_nothing_else_with_it() {
    let (mut vault, alice, bob, handle) = vault();
    let wrapped = vault.object(bob, aes(Personality::CloudHsm));
    assert_eq!(found(&vault, bob), [wrapped]);
    vault.must(alice, share(handle, "bob", true));
    assert_eq!(found(&vault, bob), [handle, wrapped]);
    let mut meta = vault.meta(handle);
    meta.flags.set(
        AttributeFlags::DERIVE
            | AttributeFlags::WRAP
            | AttributeFlags::UNWRAP
            | AttributeFlags::ENCRYPT,
        true,
    );
    vault.must(alice, Command::SetMeta { handle, version: 1, meta: meta.clone() });
    let ask = |actor, action: Action<'_>| {
        let who = vault.state.principal(actor).expect("an open login");
        ckr(vault.state.authorise(&who, &action))
    };
    let object = vault.state.object(handle).expect("there");
    let own = vault.state.object(wrapped).expect("there");
    for flag in [
        AttributeFlags::SIGN,
        AttributeFlags::VERIFY,
        AttributeFlags::ENCRYPT,
        AttributeFlags::UNWRAP,
    ] {
        assert_eq!(ask(bob, Action::Use { object, flag }), CKR_OK);
    }
    for flag in [AttributeFlags::WRAP, AttributeFlags::DERIVE] {
        assert_eq!(ask(bob, Action::Use { object, flag }), CKR_KEY_FUNCTION_NOT_PERMITTED);
        assert_eq!(ask(alice, Action::Use { object, flag }), CKR_OK);
    }
    assert_eq!(ask(bob, Action::Destroy(object)), CKR_ACTION_PROHIBITED);
    assert_eq!(ask(bob, Action::Copy(object)), CKR_ACTION_PROHIBITED);
    assert_eq!(ask(bob, Action::ChangeMeta { object, new: &meta }), CKR_ACTION_PROHIBITED);
    let export = Action::Wrap { wrapping: own, target: object };
    assert_ne!(ask(bob, export), CKR_OK);
    let wrap = Action::Wrap { wrapping: object, target: own };
    assert_eq!(ask(bob, wrap), CKR_KEY_FUNCTION_NOT_PERMITTED);
    assert_eq!(ckr(vault.apply(bob, share(handle, "alice", true))), CKR_ACTION_PROHIBITED);
    assert_eq!(ckr(vault.apply(bob, share(handle, "bob", false))), CKR_ACTION_PROHIBITED);
    vault.must(alice, share(handle, "bob", false));
    assert_eq!(found(&vault, bob), [wrapped]);
    assert_eq!(vault.state.access(handle), None);
    vault.check();
}

#[test]
fn a_key_is_shared_once_with_another_crypto_user() {
    let (mut vault, alice, bob, handle) = vault();
    for (name, role) in [
        ("alice", Role::CryptoUser),
        ("nobody", Role::CryptoUser),
        ("admin", Role::Admin),
        ("admin", Role::CryptoUser),
        ("app_user", Role::ApplianceUser),
    ] {
        let name = name.to_owned();
        let share = Command::ShareObject { handle, name, role, share: true };
        assert_eq!(ckr(vault.apply(alice, share)), CKR_ARGUMENTS_BAD);
    }
    vault.must(alice, share(handle, "BOB", true));
    vault.apply(alice, share(handle, "bob", true)).expect_err("shared already");
    vault.apply(alice, share(handle, "alice", false)).expect_err("not shared");
    let public = vault.object(alice, public_key(AttributeFlags::VERIFY));
    vault.apply(alice, share(public, "bob", true)).expect_err("everybody's");
    let public = vault.object(alice, public_key(AttributeFlags::PRIVATE | AttributeFlags::VERIFY));
    vault.apply(alice, share(public, "bob", true)).expect_err("everybody's, too");
    assert_eq!(ckr(vault.apply(bob, share(Handle(1), "alice", true))), CKR_OBJECT_HANDLE_INVALID);
    let admin = vault.admin();
    vault.apply(admin, share(handle, "bob", false)).expect_err("the owner's to say");
    vault.check();
}

#[test]
fn sharing_ends_with_the_user_and_with_the_key() {
    let (mut vault, alice, bob, handle) = vault();
    let other = vault.object(alice, aes(Personality::CloudHsm));
    vault.must(alice, share(handle, "bob", true));
    vault.must(alice, share(other, "bob", true));
    vault.must(alice, Command::DestroyObject { handle: other });
    vault.check();
    let Actor::Login(login) = bob else { unreachable!() };
    vault.must(bob, Command::CloseLogins { logins: vec![login] });
    let admin = vault.admin();
    let delete = Command::DeleteUser { name: "bob".to_owned(), role: Role::CryptoUser };
    vault.must(admin, delete);
    assert_eq!(vault.state.access(handle), None);
    vault.check();
    // One of the same name is another user.
    let bob = vault.crypto_user("bob");
    assert!(found(&vault, bob).is_empty());
}

#[test]
fn quorum_values_are_of_those_who_can_approve() {
    let mut fixture = TestUsers::new();
    for (shared, manage, uses) in
        [(&["bob"][..], 3, 0), (&["bob"], 0, 3), (&[], 2, 0), (&["bob", "carol"], 9, 0)]
    {
        let refused = fixture.key_with(shared, manage, uses).expect_err("too many");
        assert_eq!(refused.message, "Invalid quorum value provided.");
    }
    fixture.key_with(&["bob", "alice"], 0, 0).expect_err("her own");
    fixture.key_with(&["admin"], 0, 0).expect_err("an admin");
    let plain = fixture.key_with(&[], 1, 1).expect("one is none");
    assert!(!fixture.vault.state.needs_quorum(crate::quorum::Service::KeyUsage, plain));
    fixture.key_with(&["bob", "carol", "mallory"], 4, 4).expect("all four");
    // You can't remove a user whose approval a key's quorum still needs.
    let handle = fixture.key_with(&["mallory"], 0, 2).expect("two");
    let refused = fixture.apply("alice", share(handle, "mallory", false)).expect_err("needed");
    assert!(refused.message.contains("fewer users"), "{refused}");
    let crate::Actor::Login(login) = fixture.actor("mallory") else { unreachable!() };
    fixture.apply("mallory", Command::CloseLogins { logins: vec![login] }).expect("logged out");
    let about = (crate::quorum::Service::User, Handle(0));
    let approval = fixture.approval("admin", about, &["admin", "ada"]);
    let delete = Command::DeleteUser { name: "mallory".to_owned(), role: Role::CryptoUser };
    let refused = fixture.approved("admin", approval, delete).expect_err("needed");
    assert!(refused.message.contains("needed for the quorum of a key"), "{refused}");
    fixture.vault.check();
}
