//! [`Session`]: a client's typed operations, and the re-login after the HSM has ended a login.

use std::sync::{OnceLock, PoisonError};

use strongroom_wire::message::{Operation, Outcome};
use zeroize::Zeroizing;

use crate::{
    CallOptions, Client, Error,
    operations::Call,
    pkcs11::{CKR_PIN_INCORRECT, CKR_PIN_LOCKED, CKR_USER_NOT_LOGGED_IN},
};

/// A client with a session number. Its operations are the methods of [`Call`].
#[derive(Clone, Copy)]
pub struct Session<'a> {
    client: &'a Client,
    number: u64,
    options: Option<&'a CallOptions>,
}

impl Client {
    /// The operations of session `number` (0 for none). Sends nothing.
    #[must_use]
    pub fn session(&self, number: u64) -> Session<'_> {
        Session { client: self, number, options: None }
    }

    /// Runs `login` unless the client is logged in. If several threads call this at once, only one logs in.
    ///
    /// # Errors
    /// Those of `login`.
    pub fn ensure_login<E>(&self, login: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        if self.logged_in().is_some() {
            return Ok(());
        }
        let _guard = self.0.relogin_lock.lock().unwrap_or_else(PoisonError::into_inner);
        if self.logged_in().is_some() { Ok(()) } else { login() }
    }
}

impl<'a> Session<'a> {
    /// Sends `options` with each operation.
    #[must_use]
    pub fn with_options(self, options: &'a CallOptions) -> Self {
        Self { options: Some(options), ..self }
    }

    /// As [`Call::call`]. If the operation fails for lack of a login, passes `login` to [`Client::ensure_login`] and
    /// repeats the operation once.
    ///
    /// # Errors
    /// As [`Client::call`], or those of `login`.
    pub fn call_with_relogin<E: From<Error>>(
        self,
        operation: Operation,
        login: impl FnOnce() -> Result<(), E>,
    ) -> Result<Option<Outcome>, E> {
        let Self { client, number, .. } = self;
        let generation = client.0.logins.generation();
        let mut request = self.options().into_request(number, operation);
        match client.0.request(&mut request) {
            // If the same login still holds, it lacks a right, and a retry would not help.
            Err(Error::Hsm { status: CKR_USER_NOT_LOGGED_IN, .. })
                if client.logged_in().is_none() || client.0.logins.generation() != generation =>
            {
                client.ensure_login(login)?;
                Ok(client.0.request(&mut request)?)
            }
            result => Ok(result?),
        }
    }

    fn options(&self) -> CallOptions {
        self.options.cloned().unwrap_or_default()
    }
}

impl Call for Session<'_> {
    type Error = Error;

    fn call(self, operation: Operation) -> Result<Option<Outcome>, Error> {
        self.client.call_with(self.number, operation, self.options())
    }
}

/// A PIN that a program keeps for logging in again. Once the HSM has rejected it, it is never sent again: more attempts
/// would lock the user out. It takes no lock, so it is safe across a fork.
pub struct StoredPin {
    pin: Zeroizing<Vec<u8>>,
    rejection: OnceLock<Error>,
}

impl StoredPin {
    /// Stores a copy of a PIN for [`Client::login_with_pin`].
    #[must_use]
    pub fn new(pin: &[u8]) -> Self {
        Self { pin: Zeroizing::new(pin.to_vec()), rejection: OnceLock::new() }
    }

    /// Logs `client` in.
    ///
    /// # Errors
    /// The earlier rejection if there is one, else as [`Client::login_with_pin`].
    pub fn login(&self, client: &Client) -> Result<(), Error> {
        if let Some(rejection) = self.rejection() {
            return Err(rejection.clone());
        }
        client.login_with_pin(&self.pin).inspect_err(|error| {
            if [CKR_PIN_INCORRECT, CKR_PIN_LOCKED].contains(&error.ckr()) {
                self.rejection.get_or_init(|| error.clone());
            }
        })
    }

    /// The error with which the PIN was rejected, if it was.
    #[must_use]
    pub fn rejection(&self) -> Option<&Error> {
        self.rejection.get()
    }
}
