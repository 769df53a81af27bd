//! An HSM that is cut off from the majority: it uses keys for a while, takes no change, and counts failed
//! logins so that nobody gains a guess.

use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_vault::limits::LOGIN_FAILURES_MAX;
use strongroom_wire::message::{
    FindObjects, Login, Operation, Ping, Reply, Retry, Role, RotateKey, SetAttributes,
    SetCutOffPolicy, ShareKey, Topology, TransferKey,
};

use crate::follower::*;
use crate::support::*;

fn elsewhere(reply: &Reply) -> bool {
    reply.status == CKR_DEVICE_ERROR && reply.retry() == Retry::Elsewhere
}

fn failures(hsm: &Hsm, user: &str) -> u32 {
    hsm.memory.user(user).failures
}

#[test]
fn keys_are_used_for_as_long_as_the_policy_says_and_nothing_is_changed() {
    let hsm = Hsm::active();
    let (other, link) = follower(&hsm, None);
    let mut admin = hsm.admin();
    let mut alice = other.alice();
    let key = alice.pair(p256()).1;
    for (policy, cut_off, used) in [
        (3600, 2, true),
        (3600, 3599, true),
        (3600, 3600, false),
        (0, 1, false),
        (10, 11, false),
        (u64::MAX, 1_000_000_000, true),
    ] {
        admin.done(Operation::SetCutOffPolicy(SetCutOffPolicy { seconds: policy }));
        link.catch_up();
        link.cut_off_for(Some(cut_off));
        for session_key in [false, true] {
            let request = if session_key { aes(&[(CKA_TOKEN, FALSE)]) } else { ecdsa(key) };
            let sequence = alice.sequence + 1;
            alice.sequence = sequence;
            let reply = alice.send(sequence, request);
            if used {
                assert_eq!(reply.status, CKR_OK, "{policy} {cut_off}: {}", reply.message);
            } else {
                assert!(elsewhere(&reply), "{policy} {cut_off}");
                assert!(reply.message.contains("cut off"), "{}", reply.message);
            }
        }
        alice.sequence += 1;
        let change = alice.send(alice.sequence, aes(&[]));
        assert!(elsewhere(&change), "no change, {policy} {cut_off}");
        if used {
            assert!(change.message.contains("strongroom recover"), "{}", change.message);
        }
        // It always names the other HSMs.
        alice.call(Operation::Topology(Topology {})).unwrap();
        alice.done(Operation::Ping(Ping {}));
        link.cut_off_for(None);
        alice.bytes(ecdsa(key));
        alice.object(aes(&[]));
    }
}

#[test]
fn cut_off_policy_applies_until_the_hsm_has_caught_up() {
    let hsm = Hsm::active();
    let (other, link) = follower(&hsm, None);
    let mut alice = other.alice();
    let key = alice.pair(p256()).1;
    hsm.admin().done(Operation::SetCutOffPolicy(SetCutOffPolicy { seconds: 10 }));
    link.catch_up();
    let catch_up_for = |seconds: Option<u64>| {
        *link.catching_up_for.lock().unwrap() = seconds.map(std::time::Duration::from_secs);
    };
    catch_up_for(Some(9));
    alice.bytes(ecdsa(key));
    catch_up_for(Some(10));
    alice.sequence += 1;
    let reply = alice.send(alice.sequence, ecdsa(key));
    assert!(elsewhere(&reply) && reply.message.contains("has not caught up"), "{}", reply.message);
    catch_up_for(None);
    alice.bytes(ecdsa(key));
}

#[test]
fn what_is_not_known_here_is_answered_from_here_while_it_is_cut_off() {
    let hsm = Hsm::active();
    let (other, link) = follower(&hsm, None);
    let mut here = other.alice();
    let known = here.object(aes(&[]));
    link.cut_off_for(Some(5));
    let mut alice = hsm.alice();
    let unknown = alice.object(aes(&[]));
    assert_eq!(here.attribute(unknown, CKA_LABEL), Err(CKR_OBJECT_HANDLE_INVALID));
    assert_eq!(here.find(template(&[]), 10), [known]);
    // But never to a client that has seen more, whatever it says that it needs.
    for needs in [None, Some(0)] {
        here.seen_index = alice.seen_index;
        here.needs_index = needs;
        here.sequence += 1;
        let get = sign(unknown, mechanism(CKM_ECDSA_SHA256), b"data");
        assert!(elsewhere(&here.send(here.sequence, get)));
    }
    here.needs_index = None;
    assert_eq!(other.engine.newest_seen_by_clients().0, alice.seen_index);
    link.cut_off_for(None);
    link.catch_up();
    assert_eq!(here.find(template(&[]), 10), [known, unknown]);
}

#[test]
fn failed_logins_count_on_top_of_what_was_known_and_a_restart_forgets_none() {
    let hsm = Hsm::active();
    let counters = Arc::new(Counters::default());
    for _ in 0..2 {
        hsm.client().log_in("alice", Role::CryptoUser, b"wrong password").unwrap_err();
    }
    let (mut other, link) = follower(&hsm, Some(&counters));
    link.cut_off_for(Some(5));
    for _ in 0..3 {
        let refused = other.client().log_in("alice", Role::CryptoUser, b"wrong password");
        assert_eq!(refused.unwrap_err().status, CKR_PIN_INCORRECT);
        other = restarted(&hsm, &link, Some(&counters));
    }
    for password in [PASSWORD, b"wrong password"] {
        let refused = other.client().log_in("alice", Role::CryptoUser, password).unwrap_err();
        assert_eq!(refused.status, CKR_PIN_LOCKED);
    }
    for (user, role) in [("nobody", Role::CryptoUser), ("bob", Role::Admin)] {
        let refused = other.client().log_in(user, role, PASSWORD).unwrap_err();
        assert_eq!(refused.status, CKR_PIN_INCORRECT);
    }
    assert_eq!(failures(&hsm, "alice"), 2, "nothing has reached the cluster");
    link.cut_off_for(None);
    other.engine.housekeeping();
    assert_eq!(failures(&hsm, "alice"), LOGIN_FAILURES_MAX);
    assert_eq!(failures(&hsm, "bob"), 0);
    assert!(counters.0.lock().unwrap().is_empty(), "and they count once");
    let refused = hsm.client().log_in("alice", Role::CryptoUser, PASSWORD).unwrap_err();
    assert_eq!(refused.status, CKR_PIN_LOCKED);
}

#[test]
fn failures_from_before_a_restart_reach_the_cluster_before_the_next_login() {
    let hsm = Hsm::active();
    let counters = Arc::new(Counters::default());
    let (other, link) = follower(&hsm, Some(&counters));
    link.cut_off_for(Some(5));
    for _ in 0..4 {
        other.client().log_in("alice", Role::CryptoUser, b"wrong password").unwrap_err();
    }
    let other = restarted(&hsm, &link, Some(&counters));
    link.cut_off_for(None);
    for status in [CKR_PIN_INCORRECT, CKR_PIN_LOCKED] {
        let refused = other.client().log_in("alice", Role::CryptoUser, b"wrong password");
        assert_eq!(refused.unwrap_err().status, status);
    }
}

#[test]
fn failures_that_could_not_be_merged_are_kept() {
    let hsm = Hsm::active();
    let counters = Arc::new(Counters::default());
    let (other, link) = follower(&hsm, Some(&counters));
    link.cut_off_for(Some(5));
    other.client().log_in("alice", Role::CryptoUser, b"wrong password").unwrap_err();
    let mut alice = other.client();
    alice.log_in("bob", Role::CryptoUser, PASSWORD).unwrap();
    link.cut_off_for(None);
    hsm.cut_off(true);
    other.engine.housekeeping();
    assert_eq!(counters.0.lock().unwrap().len(), 1);
    hsm.cut_off(false);
    other.engine.housekeeping();
    assert_eq!(failures(&hsm, "alice"), 1);
    assert!(counters.0.lock().unwrap().is_empty());
    alice.another(&hsm).object(aes(&[]));
}

#[test]
fn a_login_while_cut_off_counts_here_and_then_everywhere() {
    let hsm = Hsm::active();
    let counters = Arc::new(Counters::default());
    let (other, link) = follower(&hsm, Some(&counters));
    let key = hsm.alice().pair(p256()).1;
    link.catch_up();
    link.cut_off_for(Some(5));
    other.client().log_in("alice", Role::CryptoUser, b"wrong password").unwrap_err();
    let mut alice = other.client();
    alice.log_in("alice", Role::CryptoUser, PASSWORD).unwrap();
    assert!(counters.0.lock().unwrap().is_empty(), "a good login forgives");
    alice.bytes(ecdsa(key));
    let session_key = alice.object(aes(&[(CKA_TOKEN, FALSE), (CKA_ENCRYPT, TRUE)]));
    alice.another(&other).bytes(ecdsa(key));
    assert_eq!(alice.refused(aes(&[])), CKR_DEVICE_ERROR);

    // Elsewhere it is not known yet, and not here either after a restart.
    for hsm in [&hsm, &restarted(&hsm, &link, Some(&counters))] {
        let mut unknown = hsm.client();
        unknown.ticket.clone_from(&alice.ticket);
        unknown.id = alice.id;
        let pkcs8 = alice.key.to_pkcs8().unwrap();
        unknown.key = aws_lc_rs::signature::Ed25519KeyPair::from_pkcs8(pkcs8.as_ref()).unwrap();
        assert_eq!(unknown.attach().unwrap_err().status, CKR_USER_NOT_LOGGED_IN);
    }

    link.cut_off_for(None);
    other.engine.housekeeping();
    alice.object(aes(&[]));
    let mut moved = alice.moved(&hsm);
    moved.bytes(ecdsa(key));
    assert!(moved.boolean(session_key, CKA_ENCRYPT));
    moved.object(aes(&[]));
    moved.done(logout());
    link.catch_up();
    assert_eq!(alice.refused(ecdsa(key)), CKR_USER_NOT_LOGGED_IN);
}

#[test]
fn a_login_may_ask_for_an_hsm_that_is_in_touch() {
    let hsm = Hsm::active();
    let (other, link) = follower(&hsm, Some(&Arc::new(Counters::default())));
    let mut alice = other.client();
    let mut log_in = |client_public_key| {
        let mut login = Login::default();
        login.user = "alice".to_owned();
        login.role = Role::CryptoUser.into();
        login.password = PASSWORD.to_vec();
        login.client_public_key = client_public_key;
        login.only_in_touch = true;
        alice.sequence += 1;
        alice.send(alice.sequence, Operation::Login(login))
    };
    link.cut_off_for(Some(5));
    assert!(elsewhere(&log_in(vec![7; 32])));
    link.cut_off_for(None);
    assert_eq!(log_in(vec![7; 32]).status, CKR_OK);
}

/// A briefly cut-off HSM grants a login, and its client moves on before the cluster knows of it. The next HSM must not
/// say that the login has ended.
#[test]
fn a_login_that_is_about_to_be_the_clusters_is_waited_for() {
    let hsm = Hsm::active();
    let (other, link) = follower(&hsm, Some(&Arc::new(Counters::default())));
    let key = hsm.alice().pair(p256()).1;
    link.cut_off_for(Some(5));
    let mut alice = other.client();
    alice.log_in("alice", Role::CryptoUser, PASSWORD).unwrap();
    link.cut_off_for(None);
    std::thread::scope(|scope| {
        let moved = scope.spawn(|| alice.another(&hsm).bytes(ecdsa(key)));
        other.engine.housekeeping();
        moved.join().unwrap();
    });
}

#[test]
fn the_first_change_after_contact_is_back_makes_the_login_the_clusters() {
    let hsm = Hsm::active();
    let counters = Arc::new(Counters::default());
    let (other, link) = follower(&hsm, Some(&counters));
    link.cut_off_for(Some(5));
    let mut alice = other.client();
    alice.log_in("alice", Role::CryptoUser, PASSWORD).unwrap();
    link.cut_off_for(None);
    let key = alice.object(aes(&[]));
    alice.another(&hsm).done(destroy(key));
}

#[test]
fn a_login_while_cut_off_ends_where_the_password_has_changed_meanwhile() {
    let hsm = Hsm::active();
    let counters = Arc::new(Counters::default());
    let (other, link) = follower(&hsm, Some(&counters));
    let mut owner = hsm.alice();
    let used = owner.pair(p256()).1;
    owner.done(logout());
    link.catch_up();
    link.cut_off_for(Some(5));
    let mut alice = other.client();
    alice.log_in("alice", Role::CryptoUser, PASSWORD).unwrap();
    alice.bytes(ecdsa(used));
    let before = hsm.memory.shared_logins();
    hsm.admin().done(change_password("alice", Role::CryptoUser, None, b"another one"));
    let key = alice.object(aes(&[(CKA_TOKEN, FALSE)]));
    link.cut_off_for(None);
    other.engine.housekeeping();
    link.catch_up();
    // It is told that its login has ended, rather than that there are no keys.
    let find = Operation::FindObjects(FindObjects { max: 10, ..FindObjects::default() });
    for request in [aes(&[]), ecdsa(used), destroy(used), find] {
        assert_eq!(alice.refused(request), CKR_USER_NOT_LOGGED_IN);
    }
    assert_eq!(alice.refused(destroy(key)), CKR_OBJECT_HANDLE_INVALID);
    assert_eq!(hsm.memory.shared_logins(), before + 1, "the admin's");
}

#[test]
fn one_logs_out_of_a_login_that_began_apart() {
    let hsm = Hsm::active();
    let counters = Arc::new(Counters::default());
    let (other, link) = follower(&hsm, Some(&counters));
    link.cut_off_for(Some(5));
    let mut alice = other.client();
    alice.log_in("alice", Role::CryptoUser, PASSWORD).unwrap();
    alice.object(aes(&[(CKA_TOKEN, FALSE)]));
    let before = hsm.memory.shared_logins();
    alice.done(logout());
    assert_eq!(alice.refused(aes(&[(CKA_TOKEN, FALSE)])), CKR_USER_NOT_LOGGED_IN);
    link.cut_off_for(None);
    other.engine.housekeeping();
    assert_eq!(hsm.memory.shared_logins(), before);
}

#[test]
fn without_a_disk_for_failures_nobody_logs_in_on_an_hsm_that_is_cut_off() {
    let hsm = Hsm::active();
    let (other, link) = follower(&hsm, None);
    link.cut_off_for(Some(5));
    let mut alice = other.client();
    let refused = alice.log_in("alice", Role::CryptoUser, PASSWORD).unwrap_err();
    assert_eq!(refused.status, CKR_DEVICE_ERROR);
}

#[test]
fn change_of_an_unknown_key_is_sent_elsewhere() {
    let hsm = Hsm::raised();
    let (other, link) = follower(&hsm, None);
    let mut here = other.alice();
    link.cut_off_for(Some(5));
    let handle = hsm.alice().object(aes(&[]));
    for change in [
        destroy(handle),
        set_label(handle, b"new"),
        Operation::RotateKey(RotateKey { handle }),
        transfer_to_bob(handle),
    ] {
        here.sequence += 1;
        let reply = here.send(here.sequence, change);
        assert!(elsewhere(&reply), "{}", reply.message);
    }
    link.cut_off_for(None);
    here.done(destroy(handle));
    assert_eq!(here.refused(destroy(handle)), CKR_OBJECT_HANDLE_INVALID);
}

#[test]
fn setting_a_stale_value_again_is_a_change() {
    let hsm = Hsm::active();
    let (other, link) = follower(&hsm, None);
    let (mut alice, mut here) = (hsm.alice(), other.alice());
    let handle = here.object(aes(&[(CKA_LABEL, b"old")]));
    link.cut_off_for(Some(5));
    alice.done(set_label(handle, b"new"));
    here.sequence += 1;
    assert!(elsewhere(&here.send(here.sequence, set_label(handle, b"old"))));
    link.cut_off_for(None);
    assert_eq!(here.attribute(handle, CKA_LABEL).unwrap(), b"old", "this HSM still lags");
    here.done(set_label(handle, b"old"));
    assert_eq!(alice.attribute(handle, CKA_LABEL).unwrap(), b"old");
}

#[test]
fn lagging_hsm_catches_up_before_it_refuses_a_change() {
    let hsm = Hsm::raised();
    let (other, _link) = follower(&hsm, None);
    let (mut alice, mut here, mut bob) = (hsm.alice(), other.alice(), other.bob());
    let handle = here.object(aes(&[]));
    alice.done(set_label(handle, b"first"));
    here.done(set_label(handle, b"second"));

    let role = Role::CryptoUser.into();
    here.done(Operation::ShareKey(ShareKey {
        handle,
        user: "bob".into(),
        role,
        share: true,
        all_versions: false,
    }));
    assert_eq!(bob.refused(destroy(handle)), CKR_ACTION_PROHIBITED);
    alice.call(transfer_to_bob(handle)).unwrap();
    bob.done(destroy(handle));
}

fn transfer_to_bob(handle: u64) -> Operation {
    Operation::TransferKey(TransferKey { handle, new_owner: "bob".into(), allow_duplicates: false })
}

fn set_label(handle: u64, label: &[u8]) -> Operation {
    let template = Some(template(&[(CKA_LABEL, label)]));
    Operation::SetAttributes(SetAttributes { handle, template })
}

#[test]
fn attempts_that_a_full_disk_refuses_do_not_lock_the_user() {
    let hsm = Hsm::active();
    let counters = Arc::new(Counters::default());
    let (other, link) = follower(&hsm, Some(&counters));
    link.cut_off_for(Some(5));
    counters.1.store(true, std::sync::atomic::Ordering::Relaxed);
    for _ in 0..6 {
        other.client().log_in("alice", Role::CryptoUser, PASSWORD).unwrap_err();
    }
    counters.1.store(false, std::sync::atomic::Ordering::Relaxed);
    other.client().log_in("alice", Role::CryptoUser, PASSWORD).unwrap();
}
