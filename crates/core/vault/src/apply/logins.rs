//! Logins: charged before the password is checked, opened or given back after.

use cryptoki_sys::{CKR_PIN_INCORRECT, CKR_PIN_LOCKED, CKR_USER_PIN_NOT_INITIALIZED};

use super::Reply;
use crate::level::{ADOPTS_LOGINS_ONCE, CHARGES_ARE_SETTLED, HAS_REMEMBERED_LOGINS};
use crate::limits::{LOGINS_MAX, REMEMBERED_LOGIN_SECONDS, SEEN_LOGINS_MAX};
use crate::refusal::failed;
use crate::{
    Action, LogIndex, Login, LoginCharge, LoginId, Outcome, Personality, Principal, Refusal, Role,
    State, User, UserId,
};

impl State {
    /// Counts a failure before the hash is computed, so that many guesses at once, or a crash
    /// between a guess and its count, buy no more of them.
    pub(super) fn charge_login(&mut self, who: &Principal, name: &str, role: Role) -> Reply {
        self.authorise(who, &Action::LogIn)?;
        let user = self.users.of_role(name, role).filter(|user| user.verifier.is_some());
        let Some(user) = user.cloned() else {
            // Everybody sees in the token's flags whether the user's PIN is set.
            if role == Role::CryptoUser && self.personality().is_generic_token() {
                return Err(Refusal::new(
                    CKR_USER_PIN_NOT_INITIALIZED,
                    "the SO has not set the user's PIN: call C_InitPIN",
                ));
            }
            return Ok(Outcome::LoginCharged { user: None });
        };
        if user.is_locked() {
            return Err(Refusal::new(
                CKR_PIN_LOCKED,
                "the user is locked after too many failed logins: ask an admin (or the SO) to set a new password. \
                 The cluster's owner can unlock an admin with `strongroom unlock`, and its own signing key with `cloudhsm-cli user unlock`",
            ));
        }
        // SoftHSM2 only remembers that the last attempt failed, and never locks.
        let failures =
            if self.personality() == Personality::SoftHsm2 { 1 } else { user.failures + 1 };
        let mut user = User { failures, ..user };
        if self.level() >= CHARGES_ARE_SETTLED {
            user.open_charges.push(LoginCharge { index: self.applied(), time_ms: self.time_ms() });
        }
        self.put_user(user.clone());
        Ok(Outcome::LoginCharged { user: Some(user) })
    }

    /// Ends the attempt that the entry `index` charged. With `refund`, it no longer counts as a failure.
    pub(super) fn settle_charge(
        &mut self,
        who: &Principal,
        id: UserId,
        index: LogIndex,
        refund: bool,
    ) -> Reply {
        self.authorise(who, &Action::LogIn)?;
        self.require_level(CHARGES_ARE_SETTLED)?;
        if let Some(mut user) = self.user(id).cloned()
            && let Some(at) = user.open_charges.iter().position(|charge| charge.index == index)
        {
            user.open_charges.remove(at);
            user.failures = user.failures.saturating_sub(refund.into());
            self.put_user(user);
        }
        Ok(Outcome::Done)
    }

    pub(super) fn open_login(
        &mut self,
        who: &Principal,
        user: UserId,
        epoch: u64,
        client_key: [u8; 32],
        is_remembered: bool,
    ) -> Reply {
        self.authorise(who, &Action::LogIn)?;
        if is_remembered {
            self.require_level(HAS_REMEMBERED_LOGINS)?;
        }
        // Each login has its own client key. A retry, perhaps through another HSM, must not leave a second login that
        // nobody ends.
        let asked = (user, epoch, client_key);
        let mut logins = self.logins.values().filter(|login| login.verified.is_none());
        if let Some(login) =
            logins.find(|login| (login.user, login.epoch, login.client_key) == asked)
        {
            let id = login.id;
            self.accept_password(user, epoch)?;
            return Ok(Outcome::LoginOpened(id));
        }
        self.room_for_a_login()?;
        self.accept_password(user, epoch)?;
        let id = LoginId::from(self.progress.applied);
        let seen_ms = self.progress.time_ms;
        let expires_ms = if is_remembered { seen_ms + REMEMBERED_LOGIN_SECONDS * 1000 } else { 0 };
        self.put_login(Login { id, user, epoch, client_key, seen_ms, verified: None, expires_ms });
        Ok(Outcome::LoginOpened(id))
    }

    pub(super) fn room_for_a_login(&self) -> Result<(), Refusal> {
        if self.logins.len() < LOGINS_MAX {
            return Ok(());
        }
        Err(failed(
            "the cluster is at its limit of 65,536 open logins: log out of some, or wait a few minutes for idle ones \
             to expire",
        ))
    }

    /// Adopts a cut-off HSM's login unchanged, so that its ticket works everywhere.
    pub(super) fn adopt_login(
        &mut self,
        who: &Principal,
        id: LoginId,
        user: UserId,
        epoch: u64,
        client_key: [u8; 32],
    ) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        if !id.began_cut_off() {
            return Err(super::bad(
                "cannot register this login: it is not from a disconnected HSM",
            ));
        }
        if self.login(id).is_some() {
            // The HSM had no answer and asks again.
            return Ok(Outcome::Done);
        }
        self.room_for_a_login()?;
        if self.level() < ADOPTS_LOGINS_ONCE {
            self.accept_password(user, epoch)?;
        } else if !self.is_previous_password(user, epoch) {
            // The failures may be later than this login, so they stay.
            self.user_with_password(user, epoch)?;
        }
        let seen_ms = self.progress.time_ms;
        self.put_login(Login {
            id,
            user,
            epoch,
            client_key,
            seen_ms,
            verified: None,
            expires_ms: 0,
        });
        Ok(Outcome::Done)
    }

    pub(super) fn see_logins(&mut self, who: &Principal, logins: &[LoginId]) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        if logins.len() > SEEN_LOGINS_MAX {
            return Err(super::bad("cannot report more than 1,024 active logins at once"));
        }
        let seen_ms = self.progress.time_ms;
        for login in logins.iter().filter_map(|id| self.login(*id).cloned()).collect::<Vec<_>>() {
            self.put_login(Login { seen_ms, ..login });
        }
        Ok(Outcome::Done)
    }

    pub(super) fn refund_login(&mut self, who: &Principal, user: UserId, epoch: u64) -> Reply {
        self.authorise(who, &Action::LogIn)?;
        self.refund(user, epoch)?;
        Ok(Outcome::Done)
    }

    /// Checks that the password of `epoch` still opens logins. Only the current one resets the count of failures.
    fn accept_password(&mut self, id: UserId, epoch: u64) -> Result<(), Refusal> {
        if self.is_previous_password(id, epoch) { Ok(()) } else { self.refund(id, epoch) }
    }

    fn is_previous_password(&self, id: UserId, epoch: u64) -> bool {
        self.user(id).and_then(|user| user.previous_epoch(self.time_ms())) == Some(epoch)
    }

    fn user_with_password(&self, id: UserId, epoch: u64) -> Result<&User, Refusal> {
        let user = self.user(id).filter(|user| user.epoch == epoch && user.verifier.is_some());
        user.ok_or_else(|| {
            Refusal::new(
                CKR_PIN_INCORRECT,
                "the user or password was changed during the login: try again",
            )
        })
    }

    /// The password was right: earlier failures are forgotten.
    fn refund(&mut self, id: UserId, epoch: u64) -> Result<(), Refusal> {
        let user = self.user_with_password(id, epoch)?.clone();
        self.put_user(user.without_failures());
        Ok(())
    }

    pub(super) fn close_logins(&mut self, who: &Principal, logins: Vec<LoginId>) -> Reply {
        for login in logins.iter().filter_map(|id| self.login(*id)) {
            self.authorise(who, &Action::CloseLogin(login.user))?;
        }
        for id in logins {
            self.remove_login(id);
        }
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestVault, ckr, verifier};
    use crate::{Actor, Command};

    fn charge(vault: &mut TestVault, name: &str) -> Result<Outcome, Refusal> {
        let command = Command::ChargeLogin { name: name.to_owned(), role: Role::CryptoUser };
        vault.apply(Actor::Anonymous, command)
    }

    #[test]
    fn five_failures_lock_a_user_even_from_the_right_password() {
        let mut vault = TestVault::cloudhsm();
        vault.crypto_user("alice");
        for failures in 1..=5 {
            match charge(&mut vault, "alice") {
                Ok(Outcome::LoginCharged { user: Some(user) }) => {
                    assert_eq!(user.failures, failures);
                }
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(ckr(charge(&mut vault, "alice")), CKR_PIN_LOCKED);
        vault.check();
    }

    #[test]
    fn softhsm2_never_locks_a_pin_and_admits_no_member() {
        let mut vault = TestVault::created(Personality::SoftHsm2);
        let label = vec![b' '; 32];
        let init = Command::InitToken { label, so_verifier: verifier("1234"), so_epoch: 0 };
        vault.must(Actor::Anonymous, init);
        for _ in 0..10 {
            let charge = Command::ChargeLogin { name: "so".to_owned(), role: Role::Admin };
            vault.must(Actor::Anonymous, charge);
        }
        assert_eq!(vault.state.user_by_name("so").expect("the SO").failures, 1);
        let add = Command::AddMember {
            member: crate::testing::members::member(1),
            endorsement: crate::Endorsement::Provisioner,
            replaces: None,
        };
        assert_eq!(ckr(vault.apply(Actor::System, add)), cryptoki_sys::CKR_ACTION_PROHIBITED);
    }

    #[test]
    fn the_fifth_attempt_may_still_be_the_right_one() {
        let mut vault = TestVault::cloudhsm();
        vault.crypto_user("alice");
        for _ in 0..4 {
            assert!(charge(&mut vault, "alice").is_ok());
        }
        vault.login("alice", Role::CryptoUser);
        let user = vault.state.user_by_name("alice").expect("alice");
        assert_eq!(user.failures, 0);
    }

    #[test]
    fn a_new_password_unlocks_and_ends_logins() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        for _ in 0..5 {
            assert!(charge(&mut vault, "alice").is_ok());
        }
        let admin = vault.admin();
        vault.must(
            admin,
            Command::ChangePassword {
                name: "ALICE".to_owned(),
                role: Role::CryptoUser,
                verifier: verifier("new"),
            },
        );
        assert!(charge(&mut vault, "alice").is_ok());
        assert_eq!(ckr(vault.state.principal(alice)), cryptoki_sys::CKR_USER_NOT_LOGGED_IN);
        vault.check();
    }

    #[test]
    fn a_password_that_changes_while_it_is_checked_opens_nothing() {
        let mut vault = TestVault::cloudhsm();
        vault.crypto_user("alice");
        let Ok(Outcome::LoginCharged { user: Some(user) }) = charge(&mut vault, "alice") else {
            panic!("alice is not known");
        };
        let admin = vault.admin();
        vault.must(
            admin,
            Command::ChangePassword {
                name: "alice".to_owned(),
                role: Role::CryptoUser,
                verifier: verifier("new"),
            },
        );
        for command in [
            Command::OpenLogin {
                user: user.id,
                epoch: user.epoch,
                client_key: [7; 32],
                is_remembered: false,
            },
            Command::RefundLogin { user: user.id, epoch: user.epoch },
        ] {
            assert_eq!(ckr(vault.apply(Actor::Anonymous, command)), CKR_PIN_INCORRECT);
        }
    }

    #[test]
    fn a_login_that_is_asked_for_again_is_the_same() {
        let mut vault = TestVault::cloudhsm();
        let Actor::Login(login) = vault.crypto_user("alice") else { unreachable!() };
        let Login { user, epoch, client_key, .. } = *vault.state.login(login).expect("open");
        let again = Command::OpenLogin { user, epoch, client_key, is_remembered: false };
        assert!(charge(&mut vault, "alice").is_ok());
        assert_eq!(vault.must(Actor::Anonymous, again), Outcome::LoginOpened(login));
        assert_eq!(vault.state.user(user).expect("alice").failures, 0);
        let another =
            Command::OpenLogin { user, epoch, client_key: [0xff; 32], is_remembered: false };
        assert_ne!(vault.must(Actor::Anonymous, another), Outcome::LoginOpened(login));
        vault.check();
    }

    #[test]
    fn an_unknown_name_is_answered_like_a_known_one() {
        let mut vault = TestVault::cloudhsm();
        let before = vault.state.users.iter().cloned().collect::<Vec<_>>();
        assert_eq!(charge(&mut vault, "nobody"), Ok(Outcome::LoginCharged { user: None }));
        assert!(vault.state.users().eq(before.iter()));
        // A name under another role, and users without a password, are unknown too.
        for (name, role) in
            [("admin", Role::CryptoUser), ("app_user", Role::ApplianceUser), ("", Role::Admin)]
        {
            let command = Command::ChargeLogin { name: name.to_owned(), role };
            let result = vault.apply(Actor::Anonymous, command);
            assert_eq!(result, Ok(Outcome::LoginCharged { user: None }), "{name}");
        }
    }

    #[test]
    fn nobody_ends_another_users_login() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let bob = vault.crypto_user("bob");
        let (Actor::Login(login), Actor::Login(own)) = (alice, bob) else { unreachable!() };
        let close = Command::CloseLogins { logins: vec![own, login] };
        assert!(vault.apply(bob, close.clone()).is_err());
        assert!(vault.apply(Actor::Anonymous, close.clone()).is_err());
        assert!(vault.state.principal(alice).is_ok());
        assert!(vault.state.principal(bob).is_ok());
        vault.must(Actor::System, close.clone());
        assert!(vault.state.principal(alice).is_err());
        // Logins that are gone are skipped.
        vault.must(Actor::System, close);
        vault.check();
    }

    #[test]
    fn a_login_that_began_apart_is_adopted_once_and_for_its_epoch_only() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let user = vault.state.user_by_name("alice").expect("alice").clone();
        let id = LoginId(LoginId::CUT_OFF_BIT | 5);
        let adopt =
            |login, epoch| Command::AdoptLogin { login, user: user.id, epoch, client_key: [7; 32] };
        assert!(charge(&mut vault, "alice").is_ok());
        for actor in [alice, Actor::Anonymous] {
            assert!(vault.apply(actor, adopt(id, user.epoch)).is_err());
        }
        assert!(vault.apply(Actor::System, adopt(LoginId(5), user.epoch)).is_err());
        assert!(vault.apply(Actor::System, adopt(id, user.epoch + 1)).is_err());
        assert!(vault.state.principal(Actor::Login(id)).is_err());
        vault.must(Actor::System, adopt(id, user.epoch));
        vault.must(Actor::System, adopt(id, user.epoch));
        assert!(vault.state.principal(Actor::Login(id)).is_ok());
        assert_eq!(vault.state.user(user.id).expect("alice").failures, 0);
        assert_eq!(vault.state.login(id).expect("adopted").client_key, [7; 32]);
        vault.check();
    }

    #[test]
    fn a_login_is_seen_when_an_hsm_says_so() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let Actor::Login(login) = alice else { unreachable!() };
        let opened = vault.state.login(login).expect("open").seen_ms;
        let see = Command::SeeLogins { logins: vec![login, LoginId(999_999)] };
        assert!(vault.apply(alice, see.clone()).is_err());
        vault.must(Actor::System, see);
        let seen = vault.state.login(login).expect("open").seen_ms;
        assert!(seen >= opened && seen == vault.state.time_ms());
        let many = Command::SeeLogins { logins: vec![login; SEEN_LOGINS_MAX + 1] };
        assert!(vault.apply(Actor::System, many).is_err());
        vault.check();
    }

    #[test]
    fn a_token_without_a_users_pin_says_so() {
        let (mut vault, ..) = TestVault::token();
        assert!(charge(&mut vault, "user").is_ok());
        let so_epoch = vault.state.user_by_name("so").expect("the SO").epoch;
        vault.must(Actor::Anonymous, crate::testing::init_token(so_epoch));
        assert_eq!(ckr(charge(&mut vault, "user")), CKR_USER_PIN_NOT_INITIALIZED);
    }
}
