//! Login and logout.
//!
//! An attempt is charged, durably and for the whole cluster, before its hash is computed, and given
//! back when the hash was right: a crash, or many HSMs asked at once, win no guesses. An unknown user,
//! a wrong role and a wrong password cost the same work and give the same error. An attempt with the password
//! that a rotation has replaced gets back its own charge and no other. A login that finds the count full waits for the
//! attempts that other HSMs are still checking.

use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_audit::records::{ChangeRecord, LOGIN_ADDRESS};
use strongroom_vault::level::{HAS_AUDITORS, HAS_REMEMBERED_LOGINS};
use strongroom_vault::{Actor, Command, LoginId, Outcome, Phase, Role, State, User, UserId};
use strongroom_wire::limits;
use strongroom_wire::message::{self, ChildTicket, Login, LoginReply, MfaProof};

use crate::auth::cut_off_logins::MergeWait;
use crate::auth::password::{HashPermit, PasswordHasher, PasswordMatch};
use crate::auth::ticket::{ChildKey, LoginClaim};
use crate::connection::Connection;
use crate::engine::Engine;
use crate::error::{Error, bail};

/// The message for every failed login.
const WRONG: &str = "user name, role or password is wrong";
const DISABLED: &str = "this user's password is disabled: set STRONGROOM_LOGIN_TOKEN_FILE or STRONGROOM_LOGIN_KEY_FILE";
/// The first level at which every HSM accepts a child's ticket.
const CHILD_TICKETS: u32 = 1;
/// How long a login waits for other attempts' refunds in all.
const CHARGE_TIMEOUT_MS: u64 = 20_000;

/// A user whose password was right.
pub(crate) struct ProvenUser {
    /// The user as charged.
    pub(crate) user: User,
    /// The epoch of that password: below the user's for the previous password, whose charge is refunded already.
    pub(crate) epoch: u64,
}

impl Connection {
    /// C_Login: proves a password, gives a ticket. The connection itself does not change: the client attaches with the
    /// ticket.
    pub(crate) fn log_in(&mut self, login: &Login) -> Result<message::Outcome, Error> {
        let public_key = client_key(&login.client_public_key)?;
        let role = self.requested_role(login.role)?;
        self.check_pin_is_set(role)?;
        let proof = login.mfa.as_ref().map(|proof| (proof, &public_key));
        self.check_factor_is_given(&login.user, role, proof.is_some())?;
        let engine = Arc::clone(&self.engine);
        // The permit lasts until `OpenLogin` has refunded the charge.
        let (ProvenUser { user, epoch }, _permit) =
            match self.check_password(&engine, &login.user, role, &login.password, proof) {
                // Applications start then, too.
                Err(Error::CutOff(_)) if !login.only_in_touch && !login.is_remembered => {
                    return self.log_in_while_cut_off(login, role, public_key);
                }
                proven => proven?,
            };
        let is_remembered =
            login.is_remembered && self.read_state(State::level) >= HAS_REMEMBERED_LOGINS;
        let open =
            Command::OpenLogin { user: user.id, epoch, client_key: public_key, is_remembered };
        match self.step(Actor::Anonymous, open) {
            Ok(Outcome::LoginOpened(id)) => self.give_ticket(id, &user, public_key),
            Ok(_) => Err(Error::Bug("login")),
            // The password was right, so a full table of logins must not lock the user.
            Err(refused @ (Error::Refused(_) | Error::OverShare(..))) if epoch == user.epoch => {
                self.refund_login(&user)?;
                Err(refused)
            }
            Err(error) => Err(error),
        }
    }

    /// The ticket of a login that was opened.
    pub(crate) fn give_ticket(
        &mut self,
        login: LoginId,
        user: &User,
        client_key: [u8; 32],
    ) -> Result<message::Outcome, Error> {
        let claim = LoginClaim { login, user: user.id, role: user.role, client_key, child: None };
        // A second factor approves `client_key`, so its holder must still prove that key.
        self.request.opened_login = (!user.has_mfa()).then_some(claim);
        self.record_login_address(login, user);
        self.issue(claim)
    }

    /// A login's entry in the cluster's log has no address. A token's socket has none worth logging.
    pub(crate) fn record_login_address(&mut self, login: LoginId, user: &User) {
        if !self.channel.local {
            self.event(ChangeRecord {
                command: LOGIN_ADDRESS.to_owned(),
                login: login.0,
                target_user: user.name.clone(),
                target_number: user.id.0,
                target_role: user.role as u32,
                ..ChangeRecord::default()
            });
        }
    }

    /// Gives a client that has proved its parent's ticket one of its own. Nothing is written.
    pub(crate) fn child_ticket(&mut self, asked: &ChildTicket) -> Result<message::Outcome, Error> {
        let parent = self.login().and(self.claim).ok_or_else(Error::not_logged_in)?;
        if self.read_state(State::level) < CHILD_TICKETS {
            bail!(
                "cannot share a login with child processes: run `strongroom upgrade --raise` first"
            );
        }
        let child = ChildKey::endorsed(asked, &parent.client_key, self.client()?.id)
            .map_err(|error| Error::caller(CKR_SIGNATURE_INVALID, error.to_string()))?;
        self.issue(LoginClaim { child: Some(child), ..parent })
    }

    fn issue(&mut self, claim: LoginClaim) -> Result<message::Outcome, Error> {
        let domain = self.read_state(State::masking_domain);
        let ticket = self.engine.tickets.issue(claim, &domain)?;
        let role = wire_role(claim.role).into();
        let user = self
            .read_state(|state| state.user(claim.user).map(|it| it.name.clone()))
            .unwrap_or_default();
        Ok(message::Outcome::Login(LoginReply { ticket, user_id: claim.user.0, role, user }))
    }

    /// A missing second factor is refused before the password is checked, so the attempt is not counted and reveals
    /// nothing about the password. `user list` shows anyone which users have MFA.
    fn check_factor_is_given(&mut self, name: &str, role: Role, given: bool) -> Result<(), Error> {
        let wants = self.read_state(|state| {
            state.user_by_name(name).is_some_and(|user| user.role == role && user.has_mfa())
        });
        if wants && !given {
            bail!(
                CKR_PIN_INCORRECT,
                "this user needs a signed token as well as the password: use login … mfa-token-sign"
            );
        }
        Ok(())
    }

    /// C_Login: "CKR_USER_PIN_NOT_INITIALIZED: … the normal user's PIN has not yet been initialized
    /// with C_InitPIN" (PKCS#11 2.40, 5.1.3). C_GetTokenInfo tells everybody the same.
    fn check_pin_is_set(&mut self, role: Role) -> Result<(), Error> {
        let missing = self.read_state(|state| {
            state.personality().is_generic_token()
                && state.phase() == Phase::Active
                && role == Role::CryptoUser
                && state.user_by_name(crate::auth::token::USER).is_none_or(|u| u.verifier.is_none())
        });
        if missing {
            bail!(CKR_USER_PIN_NOT_INITIALIZED, "the SO has not set the user's PIN yet");
        }
        Ok(())
    }

    /// Charges an attempt and checks that it has the current password. Returns the charged user. The caller follows with
    /// `OpenLogin` or `RefundLogin`, which refund the charge.
    ///
    /// # Errors
    /// CKR_PIN_INCORRECT, CKR_PIN_LOCKED.
    pub(crate) fn prove(&mut self, name: &str, role: Role, password: &[u8]) -> Result<User, Error> {
        let engine = Arc::clone(&self.engine);
        match self.check_password(&engine, name, role, password, None)?.0 {
            ProvenUser { user, epoch } if epoch == user.epoch => Ok(user),
            _ => Err(self.login_failed(name, role, PasswordMatch::Previous)),
        }
    }

    /// As [`Self::prove`], with a second factor. It also accepts the previous password until that expires.
    fn check_password<'a>(
        &mut self,
        engine: &'a Engine,
        name: &str,
        role: Role,
        password: &[u8],
        factor: Option<(&MfaProof, &[u8; 32])>,
    ) -> Result<(ProvenUser, HashPermit<'a>), Error> {
        // Failures that were counted here while this HSM was cut off count.
        engine.merge_partition_logins(MergeWait::Failures)?;
        engine.retry_refunds()?;
        let (permit, user) = self.charge(&engine.passwords, name, role)?;
        let matched = self.check_factors(&permit, user.as_ref(), password, factor)?;
        let epoch = match (&user, matched) {
            (Some(user), PasswordMatch::Current) => Some(user.epoch),
            (Some(user), PasswordMatch::Previous) => {
                let charge = user.open_charges.last().ok_or(Error::Bug("charge"))?;
                engine.refund_charge(user.id, charge.index)?;
                user.previous_epoch(charge.time_ms)
            }
            _ => {
                engine.confirm_charge(user.as_ref());
                None
            }
        };
        match user.zip(epoch) {
            Some((user, epoch)) => Ok((ProvenUser { user, epoch }, permit)),
            None => Err(self.login_failed(name, role, matched)),
        }
    }

    /// Checks both factors before it reports either: without the second one, no password matches. Call it only for an
    /// attempt that is charged.
    pub(crate) fn check_factors(
        &mut self,
        permit: &HashPermit<'_>,
        user: Option<&User>,
        password: &[u8],
        factor: Option<(&MfaProof, &[u8; 32])>,
    ) -> Result<PasswordMatch, Error> {
        // Without the second factor the cache is not asked, or a quick refusal would confirm the password.
        let user = match user {
            Some(user) if self.has_factor(user, factor)? => user,
            _ => return permit.check(password, user).map(|_| PasswordMatch::Neither),
        };
        if let Some(matched) = self.engine.verified_passwords.find(user, password) {
            return Ok(matched);
        }
        let matched = permit.check(password, Some(user))?;
        self.engine.verified_passwords.insert(user, matched, password);
        Ok(matched)
    }

    /// Waits for a turn to hash, and counts a failure in advance. The user is `None` for an unknown name.
    fn charge<'a>(
        &mut self,
        passwords: &'a PasswordHasher,
        name: &str,
        role: Role,
    ) -> Result<(HashPermit<'a>, Option<User>), Error> {
        let until_ms = self.engine.running_clock.monotonic_ms().saturating_add(CHARGE_TIMEOUT_MS);
        while self.engine.running_clock.monotonic_ms() < until_ms {
            let permit = passwords.permit(self.id_of(name))?;
            if name.chars().count() > limits::USER_NAME_CHARS_MAX {
                return Ok((permit, None));
            }
            let locked = match self
                .step(Actor::Anonymous, Command::ChargeLogin { name: name.to_owned(), role })
            {
                Ok(Outcome::LoginCharged { user }) => return Ok((permit, user)),
                Ok(_) => return Err(Error::Bug("charge")),
                Err(error) if error.ckr() == CKR_PIN_LOCKED => error,
                Err(error) => return Err(error),
            };
            drop(permit);
            if !self.engine.await_refund(name) {
                return Err(locked);
            }
        }
        Err(Error::Busy)
    }

    /// The user whose turn a login waits for. All unknown names share one.
    pub(crate) fn id_of(&self, name: &str) -> UserId {
        self.engine.replicator.state().read().user_by_name(name).map_or(UserId(0), |user| user.id)
    }

    /// Takes back the failure that [`Self::prove`] counted in advance.
    pub(crate) fn refund_login(&mut self, user: &User) -> Result<(), Error> {
        let refund = Command::RefundLogin { user: user.id, epoch: user.epoch };
        self.step(Actor::Anonymous, refund).map(drop)
    }

    /// Puts a login that failed into the audit log, and returns the error for the caller.
    pub(crate) fn login_failed(&mut self, name: &str, role: Role, matched: PasswordMatch) -> Error {
        tracing::info!(role = ?role, "a login failed");
        self.event(ChangeRecord {
            command: "login".to_owned(),
            // A stranger may give any name; one that is too long shows that it is.
            target_user: name.chars().take(limits::USER_NAME_CHARS_MAX + 1).collect(),
            target_role: role as u32,
            result: CKR_PIN_INCORRECT,
            previous_password: matched == PasswordMatch::Previous,
            ..ChangeRecord::default()
        });
        // `user list` shows this to anyone.
        let is_disabled = self.read_state(|state| {
            !state.personality().is_generic_token()
                && state.user_by_name(name).is_some_and(User::is_password_disabled)
        });
        Error::caller(CKR_PIN_INCORRECT, if is_disabled { DISABLED } else { WRONG })
    }

    /// C_Logout: ends the login on all of the client's connections, and the private session objects
    /// that were made under it ("any of the application's private session objects are destroyed",
    /// PKCS#11 2.40, 5.6). A child only leaves the login, which is its parent's.
    pub(crate) fn log_out(&mut self) -> Result<(), Error> {
        let login = Arc::clone(self.login().ok_or_else(Error::not_logged_in)?);
        let is_child = self.claim.is_some_and(|claim| claim.child.is_some());
        if is_child {
            self.leave_login();
        } else {
            // End it locally first, whatever becomes of the proposal.
            login.end();
        }
        self.authorizations.clear();
        let objects = &self.client()?.objects;
        objects.destroy_where(|o| o.is_private() && o.login == Some(login.id));
        if is_child || self.engine.partition_logins.end(login.id) {
            return Ok(());
        }
        self.close_login(login.id)
    }

    /// Closes a login in the cluster. It is no error if the login has ended already.
    pub(crate) fn close_login(&mut self, login: LoginId) -> Result<(), Error> {
        match self.step(Actor::Login(login), Command::CloseLogins { logins: vec![login] }) {
            // It had ended already: the password changed, or the user is gone.
            Err(error) if error.ckr() == CKR_USER_NOT_LOGGED_IN => Ok(()),
            result => result.map(drop),
        }
    }

    /// The role that a request names. Every role passes through here before it enters the log.
    pub(crate) fn requested_role(&mut self, role: i32) -> Result<Role, Error> {
        match message::Role::try_from(role) {
            Ok(message::Role::Admin) => Ok(Role::Admin),
            Ok(message::Role::CryptoUser) => Ok(Role::CryptoUser),
            Ok(message::Role::UnactivatedAdmin) => Ok(Role::UnactivatedAdmin),
            Ok(message::Role::ApplianceUser) => Ok(Role::ApplianceUser),
            Ok(message::Role::Auditor) => self.require_level(HAS_AUDITORS).map(|()| Role::Auditor),
            Ok(message::Role::Unspecified) | Err(_) => {
                Err(Error::caller(CKR_USER_TYPE_INVALID, format!("unknown role {role}")))
            }
        }
    }
}

/// The key that will prove a new login's ticket.
pub(crate) fn client_key(bytes: &[u8]) -> Result<[u8; 32], Error> {
    bytes
        .try_into()
        .map_err(|_| Error::arguments("the client's Ed25519 public key must be 32 bytes long"))
}

/// A vault's role on the wire.
pub(crate) fn wire_role(role: Role) -> message::Role {
    match role {
        Role::UnactivatedAdmin => message::Role::UnactivatedAdmin,
        Role::Admin => message::Role::Admin,
        Role::CryptoUser => message::Role::CryptoUser,
        Role::ApplianceUser => message::Role::ApplianceUser,
        Role::Auditor => message::Role::Auditor,
    }
}
