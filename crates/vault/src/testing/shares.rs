//! Shared keys: the rights of their users and of their owner.

use cryptoki_sys::*;

use super::users::TestUsers;
use super::{TestVault, aes, ckr, public_key};
use crate::{Action, Actor, AttributeFlags, Command, Handle, Personality, Role};

fn share(handle: Handle, name: &str, share: bool) -> Command {
    let (name, role) = (name.to_owned(), Role::CryptoUser);
    Command::ShareObject { handle, name, role, share }
}

fn found(world: &TestVault, actor: Actor) -> Vec<Handle> {
    let who = world.state.principal(actor).expect("an open login");
    world.state.find(&who, &[], Handle(0)).map(|(object, _)| object.handle).collect()
}

fn world() -> (TestVault, Actor, Actor, Handle) {
    let mut world = TestVault::cloudhsm();
    let alice = world.crypto_user("alice");
    let bob = world.crypto_user("bob");
    let handle = world.object(alice, aes(Personality::CloudHsm));
    (world, alice, bob, handle)
}

#[test]
fn who_shares_a_key_uses_it_and_does_nothing_else_with_it() {
    let (mut world, alice, bob, handle) = world();
    let wrapped = world.object(bob, aes(Personality::CloudHsm));
    assert_eq!(found(&world, bob), [wrapped]);
    world.must(alice, share(handle, "bob", true));
    assert_eq!(found(&world, bob), [handle, wrapped]);
    let mut meta = world.meta(handle);
    meta.flags.set(
        AttributeFlags::DERIVE
            | AttributeFlags::WRAP
            | AttributeFlags::UNWRAP
            | AttributeFlags::ENCRYPT,
        true,
    );
    world.must(alice, Command::SetMeta { handle, version: 1, meta: meta.clone() });
    let ask = |actor, action: Action<'_>| {
        let who = world.state.principal(actor).expect("an open login");
        ckr(world.state.authorise(&who, &action))
    };
    let object = world.state.object(handle).expect("there");
    let own = world.state.object(wrapped).expect("there");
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
    assert_eq!(ckr(world.apply(bob, share(handle, "alice", true))), CKR_ACTION_PROHIBITED);
    assert_eq!(ckr(world.apply(bob, share(handle, "bob", false))), CKR_ACTION_PROHIBITED);
    world.must(alice, share(handle, "bob", false));
    assert_eq!(found(&world, bob), [wrapped]);
    assert_eq!(world.state.access(handle), None);
    world.check();
}

#[test]
fn a_key_is_shared_once_with_another_crypto_user() {
    let (mut world, alice, bob, handle) = world();
    for (name, role) in [
        ("alice", Role::CryptoUser),
        ("nobody", Role::CryptoUser),
        ("admin", Role::Admin),
        ("admin", Role::CryptoUser),
        ("app_user", Role::ApplianceUser),
    ] {
        let name = name.to_owned();
        let share = Command::ShareObject { handle, name, role, share: true };
        assert_eq!(ckr(world.apply(alice, share)), CKR_ARGUMENTS_BAD);
    }
    world.must(alice, share(handle, "BOB", true));
    world.apply(alice, share(handle, "bob", true)).expect_err("shared already");
    world.apply(alice, share(handle, "alice", false)).expect_err("not shared");
    let public = world.object(alice, public_key(AttributeFlags::VERIFY));
    world.apply(alice, share(public, "bob", true)).expect_err("everybody's");
    let public = world.object(alice, public_key(AttributeFlags::PRIVATE | AttributeFlags::VERIFY));
    world.apply(alice, share(public, "bob", true)).expect_err("everybody's, too");
    assert_eq!(ckr(world.apply(bob, share(Handle(1), "alice", true))), CKR_OBJECT_HANDLE_INVALID);
    let admin = world.admin();
    world.apply(admin, share(handle, "bob", false)).expect_err("the owner's to say");
    world.check();
}

#[test]
fn sharing_ends_with_the_user_and_with_the_key() {
    let (mut world, alice, bob, handle) = world();
    let other = world.object(alice, aes(Personality::CloudHsm));
    world.must(alice, share(handle, "bob", true));
    world.must(alice, share(other, "bob", true));
    world.must(alice, Command::DestroyObject { handle: other });
    world.check();
    let Actor::Login(login) = bob else { unreachable!() };
    world.must(bob, Command::CloseLogins { logins: vec![login] });
    let admin = world.admin();
    let delete = Command::DeleteUser { name: "bob".to_owned(), role: Role::CryptoUser };
    world.must(admin, delete);
    assert_eq!(world.state.access(handle), None);
    world.check();
    // One of the same name is another user.
    let bob = world.crypto_user("bob");
    assert!(found(&world, bob).is_empty());
}

#[test]
fn quorum_values_are_of_those_who_can_approve() {
    let mut people = TestUsers::new();
    for (shared, manage, uses) in
        [(&["bob"][..], 3, 0), (&["bob"], 0, 3), (&[], 2, 0), (&["bob", "carol"], 9, 0)]
    {
        let refused = people.key_with(shared, manage, uses).expect_err("too many");
        assert_eq!(refused.message, "Invalid quorum value provided.");
    }
    people.key_with(&["bob", "alice"], 0, 0).expect_err("her own");
    people.key_with(&["admin"], 0, 0).expect_err("an admin");
    let plain = people.key_with(&[], 1, 1).expect("one is none");
    assert!(!people.world.state.needs_quorum(crate::quorum::Service::KeyUsage, plain));
    people.key_with(&["bob", "carol", "mallory"], 4, 4).expect("all four");
    // You can't remove a user whose approval a key's quorum still needs.
    let handle = people.key_with(&["mallory"], 0, 2).expect("two");
    let refused = people.apply("alice", share(handle, "mallory", false)).expect_err("needed");
    assert!(refused.message.contains("fewer users"), "{refused}");
    let crate::Actor::Login(login) = people.actor("mallory") else { unreachable!() };
    people.apply("mallory", Command::CloseLogins { logins: vec![login] }).expect("logged out");
    let about = (crate::quorum::Service::User, Handle(0));
    let approval = people.approval("admin", about, &["admin", "ada"]);
    let delete = Command::DeleteUser { name: "mallory".to_owned(), role: Role::CryptoUser };
    let refused = people.approved("admin", approval, delete).expect_err("needed");
    assert!(refused.message.contains("needed for the quorum of a key"), "{refused}");
    people.world.check();
}
