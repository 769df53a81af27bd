//! Keys whose approvers are named.

use cryptoki_sys::*;
use strongroom_wire::message::{
    DeleteKey, KeyAccess, Operation, Role, RotateKey, SetAttributes, SetDeletionPolicy, ShareKey,
    UndeleteKeys, UndeleteUser,
};

use super::team::*;
use crate::quorum::cmac;
use crate::support::*;

#[test]
fn owner_and_users_have_no_vote_unless_named() {
    let team = QuorumFixture::new();
    let shared_users = vec!["bob".to_owned()];
    let key = team.key(KeyAccess { shared_users, ..named(&["ada", "carol"]) });
    let mut alice = team.login("alice");
    let id = alice.file(&cmac(key));
    for name in ["alice", "bob", "admin"] {
        assert_eq!(alice.approve(id, &ApproverKey::of(name)), Err(CKR_ACTION_PROHIBITED), "{name}");
    }
    for name in ["ada", "carol"] {
        team.login(name).approve(id, &ApproverKey::of(name)).unwrap();
    }
    assert_eq!(team.login("carol").request(&cmac(key)).status, CKR_KEY_HANDLE_INVALID);
    alice.run(&cmac(key)).unwrap();
}

#[test]
fn approver_keeps_its_key_until_it_is_renewed() {
    let team = QuorumFixture::new();
    let (key, mut alice) = (team.key(named(&["ada", "bob", "carol"])), team.login("alice"));
    let (old, new) = (ApproverKey::of("carol"), ApproverKey::of("carol's new key"));
    new.register(&mut team.login("carol")).unwrap();
    let mut votes = || {
        let id = alice.file_another(&cmac(key));
        [&old, &new].map(|key| alice.approve(id, key).is_ok())
    };
    assert_eq!(votes(), [true, false]);
    let names = ["alice", "bob", "carol"];
    team.run("alice", &set_approvers(key, &names, &[]));
    assert_eq!(votes(), [true, false]);

    let (mut owner, renew) = (team.login("alice"), set_approvers(key, &names, &["carol"]));
    let id = owner.file_approved(&renew);
    assert!(owner.statement(id).details.concat().contains("ask carol whether that key is theirs"));
    owner.run(&renew).unwrap();
    assert_eq!(votes(), [false, true]);
}

#[test]
fn key_that_is_registered_after_the_approval_is_not_named() {
    let team = QuorumFixture::new();
    let (key, mut alice) = (team.key(named(&["bob", "carol"])), team.login("alice"));
    let add = set_approvers(key, &["bob", "carol", "mallory"], &[]);
    let id = alice.file_approved(&add);
    ApproverKey::of("another").register(&mut team.login("mallory")).unwrap();
    assert_ne!(alice.file(&add), id);
}

#[test]
fn approvers_are_set_after_the_newest_version_is_destroyed() {
    let team = QuorumFixture::new();
    let (first, mut alice) = (team.key(named(&["ada", "bob"])), team.login("alice"));
    team.run("alice", &Operation::RotateKey(RotateKey { handle: first }));
    team.run("alice", &destroy(alice.find(template(&[]), 9)[0]));
    team.run("alice", &set_approvers(first, &["ada", "adam"], &[]));
    let id = alice.file(&cmac(first));
    assert_eq!(alice.request_info(id).quorums[0].approvers, ["ada", "adam"]);
}

#[test]
fn changes_to_all_versions_need_the_quorum_and_say_so() {
    let team = QuorumFixture::new();
    let (first, mut alice) = (team.key(named(&["ada", "carol"])), team.login("alice"));
    team.run("alice", &Operation::RotateKey(RotateKey { handle: first }));
    let handle = alice.find(template(&[]), 9)[0];
    let (user, role) = ("bob".to_owned(), Role::CryptoUser.into());
    for operation in [
        Operation::ShareKey(ShareKey { handle, user, role, share: true, all_versions: true }),
        share(handle, "bob", false),
        Operation::SetAttributes(SetAttributes {
            handle,
            template: Some(template(&[(CKA_SIGN, FALSE)])),
        }),
        Operation::DeleteKey(DeleteKey { handle }),
    ] {
        assert!(alice.call(duplicate(&operation)).is_err());
        let id = alice.file_approved(&operation);
        assert!(alice.statement(id).details.concat().contains("ALL versions"));
        alice.run(&operation).unwrap();
    }
    assert_eq!(alice.attribute(first, CKA_LABEL), Err(CKR_OBJECT_HANDLE_INVALID));
}

#[test]
fn approvers_are_set_for_all_versions() {
    let team = QuorumFixture::new();
    let (first, mut alice) = (team.key(shared(2, 2)), team.login("alice"));
    team.run("alice", &Operation::RotateKey(RotateKey { handle: first }));
    let newest = alice.find(template(&[]), 9)[0];
    alice.assert_refused(&set_approvers(first, &["ada", "adam"], &[]), "newest version");
    team.run("alice", &set_approvers(newest, &["ada", "adam"], &[]));
    for version in [first, newest] {
        let id = alice.file(&decrypt(version, mechanism(CKM_AES_ECB), &[7; 16]));
        assert_eq!(alice.request_info(id).quorums[0].approvers, ["ada", "adam"]);
    }
}

#[test]
fn needed_approver_cannot_be_deleted() {
    let team = QuorumFixture::new();
    let key = team.key(named(&["bob", "carol", "mallory"]));
    let mut admin = team.login("admin");
    admin.done(delete_user("mallory"));
    admin.assert_refused(&delete_user("carol"), "key set-approvers");
    // A new user of the same name and key is another user.
    admin.done(create_user("mallory", Role::CryptoUser));
    ApproverKey::of("mallory").register(&mut team.login("mallory")).unwrap();
    let mut alice = team.login("alice");
    let id = alice.file(&cmac(key));
    assert_eq!(alice.approve(id, &ApproverKey::of("mallory")), Err(CKR_ACTION_PROHIBITED));

    team.run("alice", &set_approvers(key, &["ada", "bob"], &[]));
    admin.done(delete_user("carol"));
}

#[test]
fn undeleted_key_has_its_approvers_again() {
    let team = QuorumFixture::new();
    let (mut admin, mut alice) = (team.login("admin"), team.login("alice"));
    admin.done(Operation::SetDeletionPolicy(SetDeletionPolicy { keep_seconds: 3600 }));
    let key = team.key(named(&["bob", "carol"]));
    team.run("alice", &destroy(key));
    admin.done(delete_user("carol"));
    let undelete =
        Operation::UndeleteKeys(UndeleteKeys { ids: vec![key], allow_duplicates: false });
    alice.assert_refused(&undelete, "needs carol");

    let (user, new_name) = ("carol".to_owned(), "carol".to_owned());
    let (role, password) = (Role::CryptoUser.into(), PASSWORD.to_vec());
    admin.done(Operation::UndeleteUser(UndeleteUser { user, role, new_name, password }));
    alice.run(&undelete).unwrap();
    let id = alice.file_approved(&cmac(key));
    assert_eq!(alice.request_info(id).quorums[0].approved_by, ["bob", "carol"]);
    alice.run(&cmac(key)).unwrap();
}

#[test]
fn approvers_who_cannot_protect_a_key_are_refused() {
    let team = QuorumFixture::new();
    team.login("admin").done(create_user("dave", Role::CryptoUser));
    ApproverKey::of("bob").register(&mut team.login("mallory")).unwrap();
    let (mut alice, two) = (team.login("alice"), || named(&["bob", "carol"]));
    for (access, operation, words) in [
        (two(), aes(&[(CKA_TOKEN, FALSE)]), "session key"),
        (named(&["bob"]), aes(&[]), "up to their number"),
        (KeyAccess { use_quorum: 1, ..two() }, aes(&[]), "from 2 up to"),
        (named(&["bob", "nobody"]), aes(&[]), "not a user"),
        (named(&["bob", "dave"]), aes(&[]), "no signing key"),
        (named(&["bob", "mallory"]), aes(&[]), "same signing key"),
    ] {
        alice.access = Some(access);
        alice.assert_refused(&operation, words);
    }
    assert!(alice.find(template(&[]), 9).is_empty());

    let (plain, guarded) = (team.key(shared(1, 1)), team.key(shared(2, 2)));
    alice.assert_refused(&set_approvers(plain, &["bob", "carol"], &[]), "at least 2");
    alice.assert_refused(&set_approvers(guarded, &[], &[]), "name the approvers");
    team.login("bob").assert_refused(&set_approvers(guarded, &["ada", "bob"], &[]), "owner");
}
