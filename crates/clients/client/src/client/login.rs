//! Logging in and out, sharing a login with a child process, and logging in again after the HSM has ended a login.

use std::sync::{Mutex, OnceLock};

use strongroom_wire::message::{self, LoginReply, Logout, Operation, Personality, Role};
use zeroize::Zeroizing;

use super::{Client, ClientState};
use crate::{
    Call, Error,
    lock::lock,
    pin,
    pkcs11::*,
    state::login::{Login, LoginSigningKey},
};

impl Client {
    /// Proves a password and puts all connections under the login.
    ///
    /// # Errors
    /// CKR_USER_ALREADY_LOGGED_IN, CKR_USER_ANOTHER_ALREADY_LOGGED_IN, or as [`Client::call`].
    pub fn login(&self, user: &str, role: Role, password: &[u8]) -> Result<(), Error> {
        self.prove((user, role, password), false, |_| Ok(None))
    }

    /// As [`Client::login`] for a crypto user, by a PIN: `user:password` in personality `cloudhsm`, else
    /// the one user's password. If the configuration has a token or key, it uses that and ignores the PIN.
    ///
    /// # Errors
    /// CKR_PIN_INCORRECT, without an attempt, if the PIN is malformed; else as [`Client::login`].
    pub fn login_with_pin(&self, pin: &[u8]) -> Result<(), Error> {
        let role = Role::CryptoUser;
        if self.config().login.is_some() {
            return self.login_workload(role).map(drop);
        }
        let (user, password) = match self.info().personality {
            Personality::CloudHsm => pin::user_and_password(pin).ok_or_else(|| {
                Error::caller(CKR_PIN_INCORRECT, "invalid PIN: expected the form user:password")
            })?,
            _ => (pin::token_user(role), pin),
        };
        self.login(user, role, password)
    }

    /// As [`Client::login`], for a user with a second factor: `sign` gets the bytes that the user's key has to sign
    /// (RSASSA-PKCS1-v1_5 with SHA-256), and gives the signature.
    ///
    /// # Errors
    /// As [`Client::login`], or those of `sign`.
    pub fn login_signed<E: From<Error>>(
        &self,
        user: &str,
        role: Role,
        password: &[u8],
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<(), E> {
        self.prove((user, role, password), false, |key| {
            self.second_factor(user, key, sign).map(Some)
        })
    }

    pub(super) fn second_factor<E: From<Error>>(
        &self,
        user: &str,
        key: &LoginSigningKey,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<message::MfaProof, E> {
        let challenge = message::MfaChallenge {
            user: user.to_owned(),
            client_public_key: key.public_key(),
            is_for_unlock: false,
        };
        let approval_data = self.session(0).mfa_challenge(challenge)?.approval_data;
        let signature = sign(&approval_data)?;
        Ok(message::MfaProof { approval_data, signature })
    }

    pub(super) fn prove<E: From<Error>>(
        &self,
        (user, role, password): (&str, Role, &[u8]),
        is_remembered: bool,
        factor: impl FnOnce(&LoginSigningKey) -> Result<Option<message::MfaProof>, E>,
    ) -> Result<(), E> {
        self.leave_remembered_login();
        pin::check_possible(self.info().personality, password)?;
        let inner = &*self.0;
        let _guard = lock(&inner.login_lock);
        inner.check_logged_out(role)?;
        let key = LoginSigningKey::generate()?;
        let factor = factor(&key)?;
        let prove = |only_in_touch| {
            let login = message::Login {
                user: user.to_owned(),
                role: role.into(),
                password: password.to_vec(),
                client_public_key: key.public_key(),
                mfa: factor.clone(),
                only_in_touch,
                is_remembered,
            };
            self.session(0).call_as::<LoginReply>(Operation::Login(login))
        };
        // A login from a cut-off HSM works only on that HSM, so accept one only as a last resort.
        let reply = match prove(true) {
            Err(Error::Hsm { status: CKR_DEVICE_ERROR, .. }) if !is_remembered => prove(false)?,
            reply => reply?,
        };
        Ok(inner.adopt_login(Login::new(role, reply.ticket, key))?)
    }

    /// Exports the login for [`Client::resume`] in another process. It is as secret as the password. `None` if logged
    /// out.
    #[must_use]
    pub fn login_to_share(&self) -> Option<Zeroizing<Vec<u8>>> {
        self.0.logins.current().1.and_then(|login| login.to_bytes())
    }

    /// Resumes another process's login, without a password. It ends for both if one logs out.
    ///
    /// # Errors
    /// CKR_USER_NOT_LOGGED_IN if the login has ended, else as [`Client::login`].
    pub fn resume(&self, login: &[u8]) -> Result<(), Error> {
        let inner = &*self.0;
        let _guard = lock(&inner.login_lock);
        if inner.logins.role().is_some() {
            return Err(Error::caller(CKR_USER_ALREADY_LOGGED_IN, "already logged in"));
        }
        let login = Login::from_bytes(login).ok_or_else(|| {
            Error::caller(
                CKR_USER_NOT_LOGGED_IN,
                "cannot resume the parent process's login: its data is malformed",
            )
        })?;
        inner.adopt_login(login)
    }

    /// After [`Client::resume`]: trades the parent's ticket for one that only this process can use, and that
    /// can't end the parent's login. A cluster at the level of 0.1.0 gives none, and the parent's ticket stays.
    ///
    /// # Errors
    /// CKR_USER_NOT_LOGGED_IN, or as [`Client::call`].
    pub fn take_own_ticket(&self) -> Result<(), Error> {
        let inner = &*self.0;
        let _guard = lock(&inner.login_lock);
        let (_, Some(parent)) = inner.logins.current() else {
            return Err(Error::caller(CKR_USER_NOT_LOGGED_IN, "nobody is logged in"));
        };
        let key = LoginSigningKey::generate()?;
        let ask = Operation::ChildTicket(parent.endorse(&inner.client_id, &key));
        match self.session(0).call_as::<LoginReply>(ask) {
            Ok(reply) => {
                tracing::debug!("this process has a ticket of its own");
                inner.adopt_login(Login::new(reply.role(), reply.ticket, key))
            }
            Err(Error::Hsm { status: CKR_ARGUMENTS_BAD, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Ends the login at the HSM. The local login ends even if that fails.
    ///
    /// # Errors
    /// CKR_USER_NOT_LOGGED_IN, or as [`Client::call`].
    pub fn logout(&self) -> Result<(), Error> {
        self.exclude_remembered_login();
        let inner = &*self.0;
        let _guard = lock(&inner.login_lock);
        if inner.logins.role().is_none() {
            return Err(Error::caller(CKR_USER_NOT_LOGGED_IN, "nobody is logged in"));
        }
        let result = self.call(0, Operation::Logout(Logout {}));
        // A request may have repeated a login by token or key meanwhile, and none must do so now.
        let _no_repeat = lock(&inner.repeat_lock);
        inner.logins.end(inner.logins.generation());
        inner.objects.clear();
        match result {
            // It had ended at the HSM already.
            Err(Error::Hsm { status: CKR_USER_NOT_LOGGED_IN, .. }) => Ok(()),
            other => other.map(drop),
        }
    }

    /// Logs out in one attempt, if this thread has a connection: an exiting program must not wait for a dead HSM. A
    /// login that stays open expires after a day.
    pub fn log_out_at_once(&self) {
        let inner = &*self.0;
        if let (generation, Some(_)) = inner.logins.current() {
            inner.log_out_on_own_connection(generation);
            inner.logins.end(generation);
        }
    }

    /// The role that is logged in, as far as this client knows.
    #[must_use]
    pub fn logged_in(&self) -> Option<Role> {
        self.0.logins.role()
    }

    /// Runs `login` unless the client is logged in. If several threads call this at once, only one logs in.
    ///
    /// # Errors
    /// Those of `login`.
    pub fn ensure_login<E>(&self, login: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        if self.logged_in().is_some() {
            return Ok(());
        }
        let _guard = lock(&self.0.relogin_lock);
        if self.logged_in().is_some() { Ok(()) } else { login() }
    }
}

impl ClientState {
    /// PKCS#11 2.40, section 5.6: "CKR_USER_ALREADY_LOGGED_IN", or "CKR_USER_ANOTHER_ALREADY_LOGGED_IN" for another role.
    pub(super) fn check_logged_out(&self, role: Role) -> Result<(), Error> {
        match self.logins.role() {
            Some(present) if [present, Role::Unspecified].contains(&role) => {
                Err(Error::caller(CKR_USER_ALREADY_LOGGED_IN, "already logged in"))
            }
            Some(_) => Err(Error::caller(
                CKR_USER_ANOTHER_ALREADY_LOGGED_IN,
                "another user is logged in: log out first",
            )),
            None => Ok(()),
        }
    }

    /// Puts all connections under a login, this thread's at once.
    pub(super) fn adopt_login(&self, login: Login) -> Result<(), Error> {
        self.logins.begin(login);
        let generation = self.logins.generation();
        self.with_retries(self.config.retry_timeout, true, |_| Ok(()))
            .inspect_err(|_| self.logins.end(generation))
    }
}

/// A PIN that a program keeps for logging in again. Once the HSM has rejected it, it is never sent again: more attempts
/// would lock the user out. It takes no lock, so it is safe across a fork.
pub struct StoredPin {
    /// Wiped once it is rejected.
    pin: Mutex<Zeroizing<Vec<u8>>>,
    rejection: OnceLock<Error>,
}

impl StoredPin {
    /// Stores a copy of a PIN for [`Client::login_with_pin`].
    #[must_use]
    pub fn new(pin: &[u8]) -> Self {
        Self { pin: Mutex::new(Zeroizing::new(pin.to_vec())), rejection: OnceLock::new() }
    }

    /// Logs `client` in.
    ///
    /// # Errors
    /// The earlier rejection if there is one, else as [`Client::login_with_pin`].
    pub fn login(&self, client: &Client) -> Result<(), Error> {
        let mut pin = lock(&self.pin);
        if let Some(rejection) = self.rejection() {
            return Err(rejection.clone());
        }
        client.login_with_pin(&pin).inspect_err(|error| {
            if client.config().login.is_none()
                && [CKR_PIN_INCORRECT, CKR_PIN_LOCKED].contains(&error.ckr())
            {
                self.rejection.get_or_init(|| error.clone());
                *pin = Zeroizing::default();
            }
        })
    }

    /// The error with which the PIN was rejected, if it was.
    #[must_use]
    pub fn rejection(&self) -> Option<&Error> {
        self.rejection.get()
    }
}
