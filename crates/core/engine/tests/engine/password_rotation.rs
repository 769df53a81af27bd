//! A password that is rotated while programs use the previous one.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use cryptoki_sys::*;
use strongroom_vault::{Command, LogIndex};
use strongroom_wire::message::{ListUsers, Operation, Outcome, Role};

use crate::follower::*;
use crate::support::*;

const NEW: &[u8] = b"battery staple";
const WRONG: &[u8] = b"wrong password";
const HOUR_MS: u64 = 3_600_000;

fn rotate_alice(new: &[u8]) -> Operation {
    rotate_password("Alice", Role::CryptoUser, new, HOUR_MS / 1000)
}

fn rotated() -> Hsm {
    let hsm = Hsm::raised();
    hsm.admin().done(rotate_alice(NEW));
    hsm
}

fn attempt(hsm: &Hsm, password: &[u8]) -> Result<(), (u64, String)> {
    hsm.client()
        .log_in("alice", Role::CryptoUser, password)
        .map_err(|refused| (refused.status, refused.message))
}

fn status(hsm: &Hsm, password: &[u8]) -> u64 {
    attempt(hsm, password).map_or_else(|(status, _)| status, |()| CKR_OK)
}

fn failures(hsm: &Hsm) -> u32 {
    hsm.memory.user("alice").failures
}

fn listed_until_ms(hsm: &Hsm) -> u64 {
    match hsm.client().call(Operation::ListUsers(ListUsers {})) {
        Ok(Some(Outcome::Users(list))) => list.users[2].previous_password_until_ms,
        other => panic!("{other:?}"),
    }
}

#[test]
fn previous_password_neither_raises_nor_resets_the_count() {
    let hsm = Hsm::raised();
    let mut running = hsm.alice();
    let key = running.pair(p256()).1;
    hsm.alice().done(rotate_alice(NEW));
    assert_eq!(listed_until_ms(&hsm), now_ms() + HOUR_MS);
    let wrong = [(); 4].map(|()| attempt(&hsm, WRONG));
    for _ in 0..6 {
        hsm.alice().bytes(ecdsa(key));
    }
    assert_eq!(failures(&hsm), 4);

    pass_ms(HOUR_MS);
    for _ in 0..6 {
        assert_eq!(attempt(&hsm, PASSWORD), wrong[0]);
    }
    assert!(hsm.uses.events.lock().unwrap().last().unwrap().previous_password);
    assert_eq!((failures(&hsm), listed_until_ms(&hsm)), (4, 0));
    running.another(&hsm.restart()).bytes(ecdsa(key));
    assert_eq!((status(&hsm, NEW), failures(&hsm)), (CKR_OK, 0));
}

#[test]
fn five_guesses_lock_both_passwords() {
    let hsm = rotated();
    for _ in 0..5 {
        assert_eq!(
            [PASSWORD, WRONG].map(|password| status(&hsm, password)),
            [CKR_OK, CKR_PIN_INCORRECT]
        );
    }
    pass_ms(60_000);
    assert_eq!([PASSWORD, NEW].map(|password| status(&hsm, password)), [CKR_PIN_LOCKED; 2]);
}

#[test]
fn login_waits_for_the_refund_of_an_attempt_on_another_hsm() {
    let hsm = rotated();
    for _ in 0..4 {
        status(&hsm, WRONG);
    }
    hsm.memory.system(Command::ChargeLogin {
        name: "alice".to_owned(),
        role: strongroom_vault::Role::CryptoUser,
    });
    let (user, charge) = (hsm.memory.user("alice").id, LogIndex(hsm.memory.durable()));
    std::thread::scope(|scope| {
        let login = scope.spawn(|| status(&hsm, PASSWORD));
        let refused_charge = LogIndex(charge.0 + 1);
        assert!(hsm.memory.shared.wait(refused_charge, std::time::Duration::from_secs(60)));
        hsm.memory.system(Command::RefundCharge { user, charge });
        assert_eq!(login.join().unwrap(), CKR_OK);
    });
    assert_eq!(failures(&hsm), 4);
}

#[test]
fn only_the_current_password_changes_the_password() {
    let hsm = rotated();
    let mut old = hsm.alice();
    let change = |given| change_password("alice", Role::CryptoUser, given, b"third password");
    assert_eq!(old.refused(rotate_alice(b"third password")), CKR_ACTION_PROHIBITED);
    assert_eq!(old.refused(change(None)), CKR_ACTION_PROHIBITED);
    assert_eq!(old.refused(change(Some(PASSWORD))), CKR_PIN_INCORRECT);
    assert_eq!(failures(&hsm), 0);
    old.done(change(Some(NEW)));
    assert_eq!(old.refused(aes(&[])), CKR_USER_NOT_LOGGED_IN);
    assert_eq!([PASSWORD, NEW].map(|password| status(&hsm, password)), [CKR_PIN_INCORRECT; 2]);
    assert_eq!(failures(&hsm), 2, "a plain change keeps no password");
}

#[test]
fn rotation_to_the_same_password_keeps_the_previous_one() {
    let hsm = rotated();
    hsm.admin().done(rotate_alice(NEW));
    assert_eq!([PASSWORD, NEW].map(|password| status(&hsm, password)), [CKR_OK; 2]);
    hsm.admin().done(rotate_alice(b"third password"));
    assert_eq!([PASSWORD, NEW].map(|password| status(&hsm, password)), [CKR_PIN_INCORRECT, CKR_OK]);
}

#[test]
fn rotation_is_not_proposed_below_level_2() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let entries = hsm.memory.durable();
    assert!(alice.call(rotate_alice(NEW)).unwrap_err().message.contains("upgrade --raise"));
    assert_eq!(hsm.memory.durable(), entries);
    let on_token = rotate_password("user", Role::CryptoUser, NEW, 1);
    assert_eq!(Hsm::token().user().refused(on_token), CKR_FUNCTION_NOT_SUPPORTED);
}

#[test]
fn cut_off_hsm_treats_the_previous_password_alike() {
    let hsm = rotated();
    let counters = Arc::new(Counters::default());
    let (other, link) = follower(&hsm, Some(&counters));
    link.cut_off_for(Some(5));
    let wrong = attempt(&other, WRONG);
    let mut logins = [(); 6].map(|()| other.alice());
    link.cut_off_for(None);
    other.engine.housekeeping();
    assert_eq!(failures(&hsm), 1);
    logins[0].another(&hsm).object(aes(&[]));
    assert_eq!(logins[1].refused(rotate_alice(b"third password")), CKR_ACTION_PROHIBITED);

    link.cut_off_for(Some(5));
    pass_ms(HOUR_MS);
    for _ in 0..6 {
        assert_eq!(attempt(&other, PASSWORD), wrong);
    }
    assert!(counters.0.lock().unwrap().is_empty());
    assert_eq!(status(&other, NEW), CKR_OK);
}

#[test]
fn login_on_an_hsm_that_missed_the_rotation_goes_on() {
    let hsm = Hsm::raised();
    let (other, link) = follower(&hsm, Some(&Arc::default()));
    link.cut_off_for(Some(5));
    hsm.admin().done(rotate_alice(NEW));
    let mut alice = other.alice();
    link.cut_off_for(None);
    alice.object(aes(&[]));
    assert_eq!(alice.refused(rotate_alice(b"third password")), CKR_ACTION_PROHIBITED);
}

#[test]
fn refund_that_an_election_lost_is_repeated() {
    let hsm = rotated();
    let (other, link) = follower(&hsm, None);
    link.loses_refunds.store(true, Ordering::Relaxed);
    for _ in 0..6 {
        assert_eq!((status(&other, PASSWORD), failures(&hsm)), (CKR_DEVICE_ERROR, 1));
    }
    link.loses_refunds.store(false, Ordering::Relaxed);
    other.engine.housekeeping();
    assert_eq!(failures(&hsm), 0);
}
