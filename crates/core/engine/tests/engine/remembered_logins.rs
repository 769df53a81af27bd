//! The logins of `strongroom login`, and the users of `strongroom app add`.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use cryptoki_sys::*;
use strongroom_wire::limits::REMEMBERED_LOGIN_SECONDS;
use strongroom_wire::message::*;

use crate::children::child_of;
use crate::support::*;

fn remembered(hsm: &Hsm) -> Client {
    let (mut client, mut login) = (hsm.client(), Login::default());
    (login.user, login.role, login.password) =
        ("alice".into(), Role::CryptoUser.into(), PASSWORD.into());
    login.is_remembered = true;
    client.send_login(login).unwrap();
    client
}

fn application(name: &str, role: Role, kms_access_hash: &[u8]) -> Operation {
    let mut create = CreateUser::default();
    (create.user, create.role, create.kms_access_hash) =
        (name.into(), role.into(), kms_access_hash.into());
    create.login_key =
        Ed25519KeyPair::generate().unwrap().public_key().as_der().unwrap().as_ref().to_vec();
    Operation::CreateUser(create)
}

fn bound_users(client: &mut Client) -> Vec<String> {
    match client.call(Operation::LoginTrust(LoginTrust {})) {
        Ok(Some(Outcome::LoginTrust(reply))) => {
            reply.bindings.into_iter().map(|it| it.user).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn remembered_login_expires_with_its_children_and_after_a_restart() {
    let hsm = Hsm::raised();
    let (mut parent, mut ordinary) = (remembered(&hsm), hsm.alice());
    let (_, key) = parent.pair(p256());
    let mut child = child_of(&parent, &hsm, 1);
    pass_ms(REMEMBERED_LOGIN_SECONDS * 1000 - 60_000);
    child.bytes(ecdsa(key));
    pass_ms(61_000);
    let mut restarted = child.another(&hsm.restart());
    for client in [&mut parent, &mut child, &mut restarted] {
        assert_eq!(client.refused(ecdsa(key)), CKR_USER_NOT_LOGGED_IN);
    }
    ordinary.bytes(ecdsa(key));
}

#[test]
fn remembered_login_changes_no_credential_of_its_user() {
    let hsm = Hsm::raised();
    let mut child = child_of(&remembered(&hsm), &hsm, 1);
    for change in [
        change_password("alice", Role::CryptoUser, None, b"another password"),
        rotate_password("ALICE", Role::CryptoUser, b"another password", 60),
        Operation::ChangeMfa(Default::default()),
        Operation::RegisterQuorumKey(Default::default()),
    ] {
        assert_eq!(child.refused(change), CKR_ACTION_PROHIBITED);
    }
    hsm.alice();
}

#[test]
fn deleting_a_user_ends_its_remembered_login() {
    let hsm = Hsm::raised();
    let mut client = remembered(&hsm);
    hsm.admin().done(Operation::DeleteUser(DeleteUser {
        user: "alice".into(),
        role: Role::CryptoUser.into(),
    }));
    assert_eq!(client.attach().unwrap_err().status, CKR_USER_NOT_LOGGED_IN);
}

#[test]
fn application_needs_level_5_and_is_an_ordinary_crypto_user() {
    Hsm::active().admin().refused(application("shop", Role::CryptoUser, &[]));
    let hsm = Hsm::raised();
    let mut admin = hsm.admin();
    for (name, role, hash) in [
        ("boss", Role::Admin, &[][..]),
        ("KMS_gateway", Role::CryptoUser, &[]),
        ("shop", Role::CryptoUser, &[1; 31]),
    ] {
        assert_eq!(admin.refused(application(name, role, hash)), CKR_ARGUMENTS_BAD, "{name}");
    }
    assert!(bound_users(&mut admin).is_empty());
    admin.done(application("shop", Role::CryptoUser, &[]));
    assert_eq!(bound_users(&mut admin), ["shop"]);
}

#[test]
fn only_the_kms_gateway_sees_the_hashes_of_other_users() {
    let hsm = Hsm::raised();
    let mut admin = hsm.admin();
    admin.done(create_user("kms_gateway", Role::CryptoUser));
    admin.done(application("shop", Role::CryptoUser, &[1; 32]));
    admin.done(application("web", Role::CryptoUser, &[]));
    assert_eq!(admin.refused(application("copy", Role::CryptoUser, &[1; 32])), CKR_ARGUMENTS_BAD);
    assert_eq!(bound_users(&mut hsm.logged_in("kms_gateway", Role::CryptoUser)), ["shop"]);
    assert!(bound_users(&mut hsm.alice()).is_empty());
}
