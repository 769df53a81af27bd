//! Users and their passwords.

use cryptoki_sys::CKR_PIN_INVALID;

use super::{Reply, bad};
use crate::level::{HAS_AUDITORS, KEEPS_DELETED_KEYS};
use crate::limits::{USER_NAME_CHARS_MAX, VERIFIER_BYTES_MAX};
use crate::quorum::SignerKey;
use crate::refusal::{failed, prohibited};
use crate::{
    Action, LoginId, Outcome, PasswordVerifier, Principal, Refusal, Role, Signer, State, User,
    UserId,
};

impl State {
    pub(super) fn create_user(
        &mut self,
        who: &Principal,
        (name, role): (&str, Role),
        verifier: PasswordVerifier,
        factor: Option<SignerKey>,
        signing_key: Option<Vec<u8>>,
    ) -> Reply {
        self.authorise(who, &Action::ManageUsers)?;
        check_verifier(&verifier)?;
        let name = canonical_name(name)?;
        match role {
            Role::CryptoUser => {}
            // The new admin could change the old one's password.
            Role::Admin => self.require_current_password(who)?,
            Role::Auditor if factor.is_some() || signing_key.is_some() => {
                return Err(auditor_has_no_key());
            }
            Role::Auditor => self.require_level(HAS_AUDITORS)?,
            Role::UnactivatedAdmin | Role::ApplianceUser => {
                return Err(bad("the role must be admin, crypto-user or auditor"));
            }
        }
        self.check_name_is_free(&name)?;
        self.check_room_for_user()?;
        self.check_first_key(role, factor.as_ref(), signing_key.as_deref())?;
        let proven = factor.as_ref().map(|key| self.check_factor(who, key)).transpose()?;
        let signer = factor.map(|SignerKey { public_key, .. }| Signer {
            public_key,
            mfa: true,
            quorum: true,
        });
        let created = self.put_new_user((name, role), verifier, signer)?;
        if let Some(token) = proven {
            self.remove_token(token);
        }
        if let (Outcome::UserCreated(id), Some(key)) = (&created, signing_key)
            && let Some(user) = self.user(*id).cloned()
        {
            self.put_user(user.with_signing_key(key));
        }
        Ok(created)
    }

    pub(super) fn check_name_is_free(&self, name: &str) -> Result<(), Refusal> {
        self.user_by_name(name)
            .map_or(Ok(()), |_| Err(bad(format!("a user named {name} already exists"))))
    }

    pub(super) fn check_room_for_user(&self) -> Result<(), Refusal> {
        let max = self.users_max();
        if self.users.len() >= max {
            let message =
                format!("cannot create the user: the cluster is at its limit of {max} users");
            return Err(failed(message));
        }
        Ok(())
    }

    pub(super) fn put_new_user(
        &mut self,
        (name, role): (String, Role),
        verifier: PasswordVerifier,
        signer: Option<Signer>,
    ) -> Reply {
        let id = self.next_user()?;
        self.put_user(User { signer, ..User::new(id, name, role, verifier) });
        Ok(Outcome::UserCreated(id))
    }

    pub(super) fn delete_user(&mut self, who: &Principal, name: &str, role: Role) -> Reply {
        let id = self.check_user_deletion(who, name, role)?;
        if self.objects.owned_by(id) > 0 {
            return Err(prohibited(if self.level() >= KEEPS_DELETED_KEYS {
                format!(
                    "the user owns objects: give them to another user with --keys-to, or log in as {name} and delete them first"
                )
            } else {
                format!("the user owns objects: log in as {name} and delete them first")
            }));
        }
        self.check_logged_out(id, name)?;
        self.finish_user_deletion(id);
        Ok(Outcome::Done)
    }

    /// Checks that `who` may delete a user, and that the cluster can do without it.
    pub(super) fn check_user_deletion(
        &self,
        who: &Principal,
        name: &str,
        role: Role,
    ) -> Result<UserId, Refusal> {
        self.authorise(who, &Action::ManageUsers)?;
        let user = self.named(name, role)?;
        if role == Role::Admin && self.users.admins() == 1 {
            return Err(prohibited("cannot delete the last admin: create another one first"));
        }
        self.check_not_needed(user)?;
        Ok(user.id)
    }

    pub(super) fn check_logged_out(&self, id: UserId, name: &str) -> Result<(), Refusal> {
        if let Some(binding) =
            self.logins().filter(|it| it.user == id).find_map(crate::Login::binding)
        {
            return Err(prohibited(format!(
                "the user is logged in: wait until {name} logs out, or force a logout with `user binding remove --id {binding}`"
            )));
        }
        // CloudHSM: a user who is logged in cannot be deleted. A remembered login is no running program.
        if self.logins().any(|login| login.user == id && login.expires_ms == 0) {
            return Err(prohibited(format!(
                "the user is logged in: wait until {name} logs out, or change the password to force a logout"
            )));
        }
        Ok(())
    }

    pub(super) fn finish_user_deletion(&mut self, id: UserId) {
        let remembered = self.logins().filter(|it| it.user == id && it.expires_ms != 0);
        for login in Vec::from_iter(remembered.map(|it| it.id)) {
            self.remove_login(login);
        }
        self.keep_user(id);
        self.remove_user(id);
        self.end_shares(id);
        self.withdraw_approvals(id);
        if self.owner_name(id).is_none() {
            self.forget_transfer_party(id);
        }
    }

    pub(super) fn change_password(
        &mut self,
        who: &Principal,
        name: &str,
        role: Role,
        verifier: PasswordVerifier,
    ) -> Reply {
        if *who == Principal::Anonymous {
            return Err(Refusal::not_logged_in());
        }
        let user = self.named(name, role)?;
        self.authorise(who, &Action::ChangePassword(user))?;
        check_verifier(&verifier)?;
        let id = user.id;
        // PKCS#11 programs go on in their session after C_SetPIN; CloudHSM's log in again.
        let keep = match who {
            Principal::User { login, user, .. }
                if *user == id && self.personality().is_generic_token() =>
            {
                Some(*login)
            }
            _ => None,
        };
        self.set_password(id, verifier, keep);
        Ok(Outcome::Done)
    }

    /// Sets a user's password, unlocks the user, and ends the user's logins but `keep`.
    pub(super) fn set_password(
        &mut self,
        id: UserId,
        verifier: PasswordVerifier,
        keep: Option<LoginId>,
    ) {
        self.end_logins(id, keep);
        let Some(user) = self.user(id).cloned() else { return };
        self.put_user(self.with_password(user, verifier));
    }

    /// The user with a new password, unlocked, and without a previous password.
    pub(super) fn with_password(&self, user: User, verifier: PasswordVerifier) -> User {
        // CloudHSM: "Changing an MFA user's password drops the quorum registration."
        let keeps_vote =
            |signer: &Signer| signer.quorum && (!signer.mfa || self.has_dual_control());
        let signer = user.signer.map(|signer| Signer { quorum: keeps_vote(&signer), ..signer });
        User { verifier: Some(verifier), signer, previous: None, ..user }.without_failures()
    }

    /// Ends a user's password logins except `keep`, and voids earlier password checks. The previous password expires.
    pub(super) fn end_logins(&mut self, id: UserId, keep: Option<LoginId>) {
        let Some(mut user) = self.user(id).cloned() else { return };
        let epoch = user.epoch + 1;
        if let Some(previous) = &mut user.previous {
            previous.oldest_login_epoch = epoch;
        }
        let logins = self.logins().filter(|login| login.user == id && login.verified.is_none());
        let logins: Vec<_> = logins.cloned().collect();
        for login in logins {
            if Some(login.id) == keep {
                self.put_login(crate::Login { epoch, ..login });
            } else {
                self.remove_login(login.id);
            }
        }
        self.put_user(User { epoch, ..user });
    }

    /// The number of the next user: never one that was given before.
    pub(super) fn next_user(&mut self) -> Result<UserId, Refusal> {
        let id = self.progress.next_user;
        let next = id.0.checked_add(1);
        self.progress.next_user = UserId(next.ok_or_else(|| failed("no user ids are left"))?);
        Ok(id)
    }

    /// An admin, crypto user or auditor, by name and role.
    ///
    /// # Errors
    /// CKR_ARGUMENTS_BAD if there is none.
    pub fn named(&self, name: &str, role: Role) -> Result<&User, Refusal> {
        let user = self.users.of_role(name, role);
        let user =
            user.ok_or_else(|| bad(format!("there is no user '{name:.32}' with this role")))?;
        match role {
            Role::Admin | Role::CryptoUser | Role::Auditor => Ok(user),
            Role::UnactivatedAdmin => Err(bad("activate the cluster first: `cluster activate`")),
            Role::ApplianceUser => Err(bad("the appliance user is built in and cannot be changed")),
        }
    }
}

/// An auditor approves nothing, and the audit commands can't log in with a second factor.
pub(super) fn auditor_has_no_key() -> Refusal {
    prohibited("an auditor cannot have an MFA or quorum key")
}

/// A name's stored form.
///
/// CloudHSM: at most 31 characters, of which `_` is the only special one, in any case.
pub(super) fn canonical_name(name: &str) -> Result<String, Refusal> {
    let valid = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if name.is_empty() || name.len() > USER_NAME_CHARS_MAX || !name.bytes().all(valid) {
        return Err(bad("the user name must be 1 to 31 letters, digits or underscores"));
    }
    Ok(name.to_ascii_lowercase())
}

pub(super) fn check_verifier(verifier: &PasswordVerifier) -> Result<(), Refusal> {
    if verifier.0.is_empty() || verifier.0.len() > VERIFIER_BYTES_MAX {
        return Err(Refusal::new(CKR_PIN_INVALID, "the password hash is malformed"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::{
        CKR_ACTION_PROHIBITED, CKR_ARGUMENTS_BAD, CKR_FUNCTION_FAILED, CKR_USER_NOT_LOGGED_IN,
    };

    use super::*;
    use crate::limits::USERS_MAX;
    use crate::testing::{TestVault, aes, ckr, create_user, verifier};
    use crate::{Actor, Command};

    fn delete(name: &str, role: Role) -> Command {
        Command::DeleteUser { name: name.to_owned(), role }
    }

    fn new_password(name: &str, role: Role) -> Command {
        Command::ChangePassword { name: name.to_owned(), role, verifier: verifier("new") }
    }

    #[test]
    fn names_are_kept_in_lower_case_and_are_of_one_user() {
        let mut vault = TestVault::cloudhsm();
        let admin = vault.admin();
        vault.must(admin, create_user("Crypto_User1", Role::CryptoUser));
        assert!(vault.state.user_by_name("CRYPTO_user1").is_some());
        for role in [Role::CryptoUser, Role::Admin] {
            assert!(vault.apply(admin, create_user("crypto_USER1", role)).is_err());
        }
    }

    #[test]
    fn a_name_has_letters_digits_and_underscores_only() {
        let mut vault = TestVault::cloudhsm();
        let admin = vault.admin();
        let long = "a".repeat(32);
        for name in ["", "a b", "a:b", "ä", "a-b", "a\0", &long] {
            let result = vault.apply(admin, create_user(name, Role::CryptoUser));
            assert_eq!(ckr(result), CKR_ARGUMENTS_BAD, "{name:?}");
        }
        assert!(vault.apply(admin, create_user(&long[1..], Role::CryptoUser)).is_ok());
    }

    #[test]
    fn numbers_count_from_three_and_are_never_used_again() {
        let mut vault = TestVault::cloudhsm();
        let admin = vault.admin();
        let made = vault.must(admin, create_user("alice", Role::CryptoUser));
        assert_eq!(made, Outcome::UserCreated(UserId(3)));
        vault.must(admin, delete("alice", Role::CryptoUser));
        let made = vault.must(admin, create_user("alice", Role::CryptoUser));
        assert_eq!(made, Outcome::UserCreated(UserId(4)));
        vault.check();
    }

    #[test]
    fn a_cluster_has_1024_users() {
        let mut vault = TestVault::cloudhsm();
        let admin = vault.admin();
        for number in vault.state.users().count()..USERS_MAX {
            vault.must(admin, create_user(&format!("user_{number}"), Role::CryptoUser));
        }
        let one_more = create_user("one_more", Role::CryptoUser);
        assert_eq!(ckr(vault.apply(admin, one_more.clone())), CKR_FUNCTION_FAILED);
        vault.must(admin, delete("user_1000", Role::CryptoUser));
        vault.must(admin, one_more);
        vault.check();
    }

    #[test]
    fn only_an_admin_makes_users_and_of_no_built_in_role() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let admin = vault.admin();
        let bob = || create_user("bob", Role::CryptoUser);
        assert_eq!(ckr(vault.apply(Actor::Anonymous, bob())), CKR_USER_NOT_LOGGED_IN);
        assert_eq!(ckr(vault.apply(alice, bob())), CKR_ACTION_PROHIBITED);
        assert!(vault.apply(Actor::System, bob()).is_err());
        for role in [Role::UnactivatedAdmin, Role::ApplianceUser] {
            assert!(vault.apply(admin, create_user("bob", role)).is_err());
        }
        vault.must(admin, bob());
    }

    #[test]
    fn the_last_admin_stays() {
        let mut vault = TestVault::cloudhsm();
        let first = vault.admin();
        assert_eq!(ckr(vault.apply(first, delete("admin", Role::Admin))), CKR_ACTION_PROHIBITED);
        vault.must(first, create_user("second", Role::Admin));
        vault.must(first, delete("second", Role::Admin));
        assert!(vault.apply(first, delete("admin", Role::Admin)).is_err());
    }

    #[test]
    fn a_user_with_objects_or_a_login_stays() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let key = vault.object(alice, aes(crate::Personality::CloudHsm));
        let admin = vault.admin();
        let refused = vault.apply(admin, delete("alice", Role::CryptoUser));
        assert!(refused.is_err_and(|refusal| refusal.message.contains("owns objects")));
        vault.must(alice, Command::DestroyObject { handle: key });
        let refused = vault.apply(admin, delete("alice", Role::CryptoUser));
        assert!(refused.is_err_and(|refusal| refusal.message.contains("logged in")));
        vault.must(admin, new_password("alice", Role::CryptoUser));
        vault.must(admin, delete("alice", Role::CryptoUser));
        assert!(vault.state.user_by_name("alice").is_none());
        vault.check();
    }

    #[test]
    fn everybody_changes_their_own_password_and_an_admin_every_users() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let bob = vault.crypto_user("bob");
        let admin = vault.admin();
        let of_bob = || new_password("bob", Role::CryptoUser);
        assert_eq!(ckr(vault.apply(alice, of_bob())), CKR_ACTION_PROHIBITED);
        assert_eq!(ckr(vault.apply(Actor::Anonymous, of_bob())), CKR_USER_NOT_LOGGED_IN);
        vault.must(bob, of_bob());
        assert!(vault.state.principal(bob).is_err(), "the login ends with the password");
        vault.must(admin, of_bob());
        assert!(vault.apply(admin, new_password("bob", Role::Admin)).is_err());
        assert!(vault.apply(admin, new_password("app_user", Role::ApplianceUser)).is_err());
    }

    #[test]
    fn a_tokens_user_goes_on_after_a_new_pin_of_their_own() {
        let (mut vault, so, user) = TestVault::token();
        let other = vault.login("user", Role::CryptoUser);
        vault.must(user, new_password("user", Role::CryptoUser));
        assert!(vault.state.principal(user).is_ok());
        assert!(vault.state.principal(other).is_err());
        // The SO sets the user's PIN by C_InitPIN only.
        assert!(vault.apply(so, new_password("user", Role::CryptoUser)).is_err());
        vault.check();
    }

    #[test]
    fn auditor_reads_audit_logs_and_nothing_else() {
        use crate::quorum::Service;
        use crate::{AttributeFlags, Handle};

        let mut vault = TestVault::cloudhsm();
        let (admin, alice) = (vault.admin(), vault.crypto_user("alice"));
        let create = create_user("carol", Role::Auditor);
        assert_eq!(ckr(vault.apply(admin, create.clone())), CKR_ACTION_PROHIBITED);
        vault.must(Actor::System, Command::RaiseLevel { level: HAS_AUDITORS });
        vault.must(admin, create);
        // Anyone may see and use it without a login.
        let meta = crate::testing::public_key(AttributeFlags::VERIFY);
        let handle = vault.object(alice, meta.clone());

        let carol = vault.login("carol", Role::Auditor);
        let (who, object) =
            (vault.state.principal(carol).unwrap(), vault.state.object(handle).unwrap());
        assert_eq!(vault.state.authorise(&who, &Action::ReadAudit), Ok(()));
        for action in [
            Action::PruneAudit,
            Action::See(object),
            Action::Use { object, flag: AttributeFlags::VERIFY },
            Action::Create { meta: &meta },
            Action::ManageUsers,
            Action::KeepRecords,
            Action::Govern,
        ] {
            assert!(vault.state.authorise(&who, &action).is_err(), "{action:?}");
        }
        let token = Command::GenerateToken {
            service: Service::Registration,
            key: Handle(0),
            nonce: [0; 16],
        };
        assert_eq!(ckr(vault.apply(carol, token)), CKR_ACTION_PROHIBITED);
        let share = Command::ShareObject {
            handle,
            name: "carol".to_owned(),
            role: Role::Auditor,
            share: true,
        };
        assert!(vault.apply(alice, share).is_err());
        vault.must(carol, new_password("carol", Role::Auditor));
        vault.check();
        vault.must(admin, delete("carol", Role::Auditor));
    }
}
