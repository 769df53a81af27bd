//! The previous password: its logins, its charges, and its time.

use cryptoki_sys::*;

use super::*;
use crate::quorum::Service;
use crate::testing::members::member;
use crate::testing::{TestVault, ckr, create_user, verifier};
use crate::{Actor, Command, LoginId, Member};

const HOUR_MS: u64 = 3_600_000;

fn rotate(name: &str, role: Role, password: &str, keep_previous_seconds: u64) -> Command {
    let (name, verifier) = (name.to_owned(), verifier(password));
    Command::RotatePassword { name, role, verifier, keep_previous_seconds }
}

fn rotate_alice(password: &str, keep_previous_seconds: u64) -> Command {
    rotate("alice", Role::CryptoUser, password, keep_previous_seconds)
}

fn change(name: &str, role: Role) -> Command {
    Command::ChangePassword { name: name.to_owned(), role, verifier: verifier("changed") }
}

/// A cluster whose admin has rotated alice's password for an hour; the admin; and alice's login from before.
fn rotated() -> (TestVault, Actor, Actor) {
    let mut vault = TestVault::cloudhsm();
    vault.time_ms = 1000 * HOUR_MS;
    vault.add(Member { level: 2, ..member(1) }).unwrap();
    let (before, admin) = (vault.crypto_user("alice"), vault.admin());
    vault.must(admin, rotate_alice("second", 3600));
    (vault, admin, before)
}

fn alice(vault: &TestVault) -> User {
    vault.state.user_by_name("alice").unwrap().clone()
}

/// Charges an attempt, and returns the command that refunds it.
fn charge(vault: &mut TestVault) -> Command {
    vault.must(
        Actor::Anonymous,
        Command::ChargeLogin { name: "alice".to_owned(), role: Role::CryptoUser },
    );
    Command::RefundCharge { user: alice(vault).id, charge: vault.state.applied() }
}

fn open_at(vault: &mut TestVault, epoch: u64) -> Result<Actor, u64> {
    let open = vault.open_login(&User { epoch, ..alice(vault) });
    match vault.apply(Actor::Anonymous, open) {
        Ok(Outcome::LoginOpened(login)) => Ok(Actor::Login(login)),
        other => Err(ckr(other)),
    }
}

#[test]
fn previous_password_opens_logins_until_its_time_and_they_go_on() {
    let (mut vault, admin, before) = rotated();
    charge(&mut vault);
    vault.time_ms += HOUR_MS - 1;
    let during = open_at(&mut vault, 1).unwrap();
    let adopt = |number, user| {
        let login = LoginId(LoginId::CUT_OFF_BIT | number);
        Command::AdoptLogin { login, user, epoch: 1, client_key: [1; 32] }
    };
    let id = alice(&vault).id;
    vault.must(Actor::System, adopt(1, id));
    assert_eq!(alice(&vault).failures, 1, "it resets no count");
    vault.time_ms += 1;
    assert_eq!(open_at(&mut vault, 1), Err(CKR_PIN_INCORRECT));
    assert_eq!(ckr(vault.apply(Actor::System, adopt(2, id))), CKR_PIN_INCORRECT);
    assert!([before, during].iter().all(|login| vault.state.principal(*login).is_ok()));
    vault.check();

    vault.must(admin, change("alice", Role::CryptoUser));
    assert!([before, during].iter().all(|login| vault.state.principal(*login).is_err()));
    assert_eq!(alice(&vault).previous, None);
}

#[test]
fn refund_takes_back_its_own_charge_once() {
    let (mut vault, ..) = rotated();
    let (refund, _guess) = (charge(&mut vault), charge(&mut vault));
    vault.check();
    for _ in 0..2 {
        vault.must(Actor::Anonymous, refund.clone());
        assert_eq!(alice(&vault).failures, 1);
    }
    // A login with the current password and a guess overtake the attempt.
    let late = charge(&mut vault);
    vault.login("alice", Role::CryptoUser);
    charge(&mut vault);
    vault.must(Actor::Anonymous, late);
    assert_eq!(alice(&vault).failures, 1);
    vault.check();
}

#[test]
fn login_with_the_previous_password_cannot_keep_the_account() {
    let (mut vault, admin, before) = rotated();
    for login in [before, open_at(&mut vault, 1).unwrap()] {
        for command in [
            change("alice", Role::CryptoUser),
            rotate_alice("third", 1),
            rotate_alice("second", 9999),
        ] {
            assert_eq!(ckr(vault.apply(login, command)), CKR_ACTION_PROHIBITED);
        }
    }
    let old_admin = vault.admin();
    vault.must(admin, rotate("admin", Role::Admin, "second", 3600));
    vault.must(admin, create_user("ada", Role::Admin));
    for command in
        [change("admin", Role::Admin), change("ada", Role::Admin), create_user("eve", Role::Admin)]
    {
        assert_eq!(ckr(vault.apply(old_admin, command)), CKR_ACTION_PROHIBITED);
    }
    vault.must(old_admin, create_user("bob", Role::CryptoUser));
    vault.check();
}

#[test]
fn second_rotation_drops_the_oldest_password_and_no_login() {
    let (mut vault, _, before) = rotated();
    let own = vault.login("alice", Role::CryptoUser);
    vault.must(own, rotate_alice("third", 60));
    assert_eq!(alice(&vault).previous.unwrap().verifier, verifier("second"));
    assert_eq!(open_at(&mut vault, 1), Err(CKR_PIN_INCORRECT));
    assert!(open_at(&mut vault, 2).is_ok() && vault.state.principal(before).is_ok());
    vault.must(own, rotate_alice("fourth", 60));
    vault.check();
}

#[test]
fn repeated_rotation_moves_the_time_but_revives_nothing() {
    let (mut vault, admin, _) = rotated();
    let first = alice(&vault).previous.unwrap().verifier;
    vault.must(admin, rotate_alice("second", 7200));
    vault.time_ms += HOUR_MS;
    assert!(open_at(&mut vault, 1).is_ok());
    for seconds in [0, 7200] {
        vault.must(admin, rotate_alice("second", seconds));
        assert_eq!(open_at(&mut vault, 1), Err(CKR_PIN_INCORRECT));
    }
    assert_eq!(alice(&vault).previous.unwrap().verifier, first);
}

#[test]
fn rotation_has_the_rules_of_a_change() {
    let mut old = TestVault::cluster(1);
    let own = old.crypto_user("alice");
    assert_eq!(ckr(old.apply(own, rotate_alice("second", 1))), CKR_ACTION_PROHIBITED);

    let (mut vault, admin, _) = rotated();
    let bob = vault.crypto_user("bob");
    assert_eq!(ckr(vault.apply(bob, rotate_alice("third", 1))), CKR_ACTION_PROHIBITED);
    assert_eq!(ckr(vault.apply(Actor::System, rotate_alice("third", 1))), CKR_USER_NOT_LOGGED_IN);
    for seconds in [KEEP_PREVIOUS_SECONDS_MAX + 1, u64::MAX] {
        assert_eq!(ckr(vault.apply(admin, rotate_alice("third", seconds))), CKR_ARGUMENTS_BAD);
    }
    (0..5).for_each(|_| drop(charge(&mut vault)));
    vault.must(admin, rotate_alice("third", KEEP_PREVIOUS_SECONDS_MAX));
    assert!(!alice(&vault).is_locked());

    vault.another_admin("ada");
    vault.must(admin, Command::SetQuorumValue { service: Service::User, value: 2 });
    assert_eq!(vault.apply(admin, rotate_alice("fourth", 1)), Err(Service::User.lacking()));
    vault.must(admin, rotate("admin", Role::Admin, "second", 1));
}

#[test]
fn unlocking_an_admin_ends_the_previous_password_and_its_logins() {
    let (mut vault, admin, _) = rotated();
    let before = vault.admin();
    vault.must(admin, rotate("admin", Role::Admin, "second", 3600));
    for _ in 0..5 {
        vault.must(
            Actor::Anonymous,
            Command::ChargeLogin { name: "admin".to_owned(), role: Role::Admin },
        );
    }
    let User { id, epoch, .. } = *vault.state.user_by_name("admin").unwrap();
    vault.must(Actor::System, Command::UnlockAdmin { user: id, epoch });
    let user = vault.state.user(id).unwrap();
    assert!(user.previous_epoch(vault.time_ms).is_none() && !user.keeps_login_of(epoch));
    assert!(vault.state.principal(before).is_err());
    vault.check();
}

#[test]
fn corrected_clock_leaves_the_previous_password_its_time() {
    // The clock jumps ahead after the rotation.
    let (mut vault, ..) = rotated();
    vault.time_ms += 100 * HOUR_MS;
    assert!(open_at(&mut vault, 1).is_err());
    vault.time_ms -= 100 * HOUR_MS;
    assert!(open_at(&mut vault, 1).is_ok());
    // It was ahead during the rotation.
    vault.time_ms -= 100 * HOUR_MS;
    assert!(open_at(&mut vault, 1).is_ok());
    vault.time_ms += HOUR_MS;
    assert!(open_at(&mut vault, 1).is_err());
    vault.time_ms -= 100 * HOUR_MS;
    assert!(open_at(&mut vault, 1).is_err());
    vault.check();
}

#[test]
fn restore_gives_the_previous_password_no_new_time() {
    for (later_ms, epoch) in [(HOUR_MS - 1, Some(1)), (HOUR_MS, None)] {
        let (mut vault, ..) = rotated();
        vault.state.restore_to(member(9), 1, vault.time_ms + later_ms);
        assert_eq!(alice(&vault).previous_epoch(vault.state.time_ms()), epoch);
    }
}
