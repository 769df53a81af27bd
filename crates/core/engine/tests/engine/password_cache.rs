//! Logins with a password that the HSM has verified before, and the lock-out beside them.

use cryptoki_sys::*;
use strongroom_vault::{Command, LogIndex};
use strongroom_wire::message::{DeleteUser, ListUsers, Operation, Outcome, Role};

use crate::memory::pass_ms;
use crate::support::*;

const WRONG: &[u8] = b"wrong password";

/// An attempt's status, and how many hashes and log entries it has cost.
fn attempt(hsm: &Hsm, user: &str, password: &[u8]) -> (u64, u64, u64) {
    let (hashes, index) = (hsm.engine.password_hashes(), hsm.memory.durable());
    let result = hsm.client().log_in(user, Role::CryptoUser, password);
    let status = result.map_or_else(|refused| refused.status, |()| CKR_OK);
    (status, hsm.engine.password_hashes() - hashes, hsm.memory.durable() - index)
}

/// Charges an attempt as another HSM would, and leaves it open.
fn charge_elsewhere(hsm: &Hsm) -> LogIndex {
    let role = strongroom_vault::Role::CryptoUser;
    hsm.memory.system(Command::ChargeLogin { name: "alice".to_owned(), role });
    LogIndex(hsm.memory.durable())
}

#[test]
fn only_a_right_password_skips_the_hash_and_only_until_a_restart() {
    let hsm = Hsm::raised();
    assert_eq!(attempt(&hsm, "alice", PASSWORD), (CKR_OK, 1, 2));
    assert_eq!(attempt(&hsm, "alice", PASSWORD), (CKR_OK, 0, 2));
    for user in ["alice", "alice", "nobody"] {
        assert_eq!(attempt(&hsm, user, WRONG), (CKR_PIN_INCORRECT, 1, 2), "{user}");
    }
    assert_eq!(attempt(&hsm, "bob", PASSWORD).1, 1, "another user with the same password");
    assert_eq!(attempt(&hsm.restart(), "alice", PASSWORD), (CKR_OK, 1, 2));
}

#[test]
fn a_change_a_lock_and_a_deletion_clear_another_hsms_entry() {
    let changes: [fn(&Hsm); 3] = [
        |hsm| {
            hsm.admin().done(change_password("alice", Role::CryptoUser, None, b"another password"))
        },
        |hsm| (0..5).for_each(|_| assert_eq!(attempt(hsm, "alice", WRONG).0, CKR_PIN_INCORRECT)),
        |hsm| {
            let delete = DeleteUser { user: "alice".to_owned(), role: Role::CryptoUser.into() };
            hsm.admin().done(Operation::DeleteUser(delete));
        },
    ];
    for change in changes {
        let hsm = Hsm::raised();
        let other = hsm.beside();
        other.alice().done(logout());
        other.engine.housekeeping();
        assert_eq!(other.engine.cached_passwords(), 1);
        change(&hsm);
        assert_ne!(attempt(&other, "alice", PASSWORD).0, CKR_OK, "even before the sweep");
        other.engine.housekeeping();
        assert_eq!(other.engine.cached_passwords(), 0);
    }
}

#[test]
fn a_login_waits_for_attempts_in_flight_and_is_locked_out_if_they_miss() {
    for is_right in [true, false] {
        let hsm = Hsm::raised();
        hsm.alice();
        let charges = [(); 5].map(|()| charge_elsewhere(&hsm));
        let user = hsm.memory.user("alice");
        std::thread::scope(|scope| {
            let login = scope.spawn(|| attempt(&hsm, "alice", PASSWORD).0);
            let refused_charge = LogIndex(charges[4].0 + 1);
            assert!(hsm.memory.shared.wait(refused_charge, std::time::Duration::from_secs(60)));
            if is_right {
                hsm.memory.system(Command::RefundLogin { user: user.id, epoch: user.epoch });
            } else {
                for charge in charges {
                    hsm.memory.system(Command::ConfirmCharge { user: user.id, charge });
                }
            }
            assert_eq!(login.join().unwrap(), if is_right { CKR_OK } else { CKR_PIN_LOCKED });
        });
    }
}

#[test]
fn attempts_whose_hsm_has_died_count_after_their_time_out() {
    let hsm = Hsm::raised();
    hsm.alice();
    let listed = || match hsm.client().call(Operation::ListUsers(ListUsers {})) {
        Ok(Some(Outcome::Users(list))) => (list.users[2].failures, list.users[2].locked),
        other => panic!("{other:?}"),
    };
    for _ in 0..5 {
        charge_elsewhere(&hsm);
    }
    assert_eq!(listed(), (0, false));
    pass_ms(10_000);
    assert_eq!(listed(), (5, true));
    assert_eq!(attempt(&hsm, "alice", PASSWORD), (CKR_PIN_LOCKED, 0, 1));
}
