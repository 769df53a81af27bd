//! [`Session`]: a client's typed operations.

use strongroom_wire::message::{Operation, Outcome};

use super::{CallOptions, Client};
use crate::{Error, operations::Call, pkcs11::CKR_USER_NOT_LOGGED_IN};

/// A client with a session number. Its operations are the methods of [`Call`].
#[derive(Clone, Copy)]
pub struct Session<'a> {
    client: &'a Client,
    number: u64,
}

impl Client {
    /// The operations of session `number` (0 for none). Sends nothing.
    #[must_use]
    pub fn session(&self, number: u64) -> Session<'_> {
        Session { client: self, number }
    }
}

impl Session<'_> {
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
        let Self { client, number } = self;
        let generation = client.0.logins.generation();
        let mut request = CallOptions::default().into_request(number, operation);
        match client.0.request_for_program(&mut request) {
            // If the same login still holds, it lacks a right, and a retry would not help.
            Err(Error::Hsm { status: CKR_USER_NOT_LOGGED_IN, .. })
                if client.logged_in().is_none() || client.0.logins.generation() != generation =>
            {
                client.ensure_login(login)?;
                Ok(client.0.request_for_program(&mut request)?)
            }
            result => Ok(result?),
        }
    }
}

impl Call for Session<'_> {
    type Error = Error;

    fn call(self, operation: Operation) -> Result<Option<Outcome>, Error> {
        self.client.call(self.number, operation)
    }
}
