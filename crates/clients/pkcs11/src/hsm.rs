//! The HSM as the module sees it: one request, one answer.
//!
//! A trait, so that the module's own rules (sessions, operations, templates) are tested without a
//! process behind them. The real implementations are [`Client`], and [`TokenSlot`], which makes a client when it needs one.

use cryptoki_sys::*;
use strongroom_client::softhsm2::TokenSlot;
use strongroom_client::{Call, Client, Error, Pipeline};
use strongroom_wire::message::{Operation, Outcome, Personality, Role};

use crate::error::{Ckr, Result};

/// How the module names itself to the HSM, for its audit log.
pub(crate) const PROGRAM: &str = concat!("strongroom-pkcs11 ", env!("CARGO_PKG_VERSION"));

/// An HSM with this application's login.
pub(crate) trait Hsm: Send + Sync {
    /// The token's personality.
    fn personality(&self) -> Personality;
    /// The version of the HSM's software, from its greeting.
    fn version(&self) -> String;
    /// Makes the first connection, if that was postponed.
    fn connect(&self) -> Result<()> {
        Ok(())
    }
    /// One request of session `session` (0: of none).
    fn call(&self, session: u64, operation: Operation) -> Result<Option<Outcome>>;
    /// Whether `approval_wait` is set.
    fn waits_for_approvals(&self) -> bool {
        false
    }

    /// See [`Client::approved_calls`].
    fn approved_calls(&self) -> u64 {
        0
    }

    /// A way to have many requests of a session under way.
    fn pipeline(&self, session: u64) -> Result<Pipeline>;
    /// Logs the application in.
    fn login(&self, user: &str, role: Role, password: &[u8]) -> Result<()>;
    /// Whether a password is right, without touching the application's login. Counts as an attempt.
    fn prove(&self, user: &str, role: Role, password: &[u8]) -> Result<()>;
    /// Whether a token or key is configured. It then replaces the user's PIN.
    fn has_workload_credential(&self) -> bool;
    /// Logs the application in with that token or key.
    fn login_workload(&self) -> Result<()>;
    /// Logs the application in as `strongroom login` has. Returns whether that worked.
    fn resume_remembered_login(&self) -> bool {
        false
    }
    /// Logs the application out, on all its connections.
    fn logout(&self) -> Result<()>;
    /// The role of the application's login.
    fn role(&self) -> Option<Role>;
    /// In a forked child: closes the copies of the parent's connections, in silence.
    fn forget(&self);
}

impl Hsm for Client {
    fn approved_calls(&self) -> u64 {
        Client::approved_calls(self)
    }

    fn waits_for_approvals(&self) -> bool {
        self.config().approval_wait.is_some()
    }

    fn personality(&self) -> Personality {
        self.info().personality
    }

    fn version(&self) -> String {
        self.info().version
    }

    fn call(&self, session: u64, operation: Operation) -> Result<Option<Outcome>> {
        Ok(Client::call(self, session, operation)?)
    }

    fn pipeline(&self, session: u64) -> Result<Pipeline> {
        Ok(Client::pipeline(self, session)?)
    }

    fn login(&self, user: &str, role: Role, password: &[u8]) -> Result<()> {
        Ok(Client::login(self, user, role, password)?)
    }

    fn prove(&self, user: &str, role: Role, password: &[u8]) -> Result<()> {
        // Use a separate client, so that the attempt has its own short login.
        let client = Client::open(self.config().clone(), PROGRAM)?;
        client.login(user, role, password)?;
        Ok(client.logout()?)
    }

    fn has_workload_credential(&self) -> bool {
        self.config().login.is_some()
    }

    fn resume_remembered_login(&self) -> bool {
        // An empty PIN asks for it, also after a logout.
        let login = self.remembered_login().filter(|it| it.role() == Role::CryptoUser);
        login.is_some_and(|it| {
            self.resume_remembered(&it).inspect_err(|error| tracing::warn!("{error}")).is_ok()
        })
    }

    fn login_workload(&self) -> Result<()> {
        // CKR_PIN_INCORRECT does not explain a refused token, so the cause must be in the log.
        Client::login_workload(self, Role::CryptoUser).inspect_err(|error| {
            if matches!(error, Error::Hsm { status: CKR_PIN_INCORRECT, .. }) {
                tracing::error!("{error}");
            }
        })?;
        Ok(())
    }

    fn logout(&self) -> Result<()> {
        Ok(Client::logout(self)?)
    }

    fn role(&self) -> Option<Role> {
        self.logged_in()
    }

    fn forget(&self) {
        Client::forget(self.clone());
    }
}

impl Hsm for TokenSlot {
    fn personality(&self) -> Personality {
        Personality::SoftHsm2
    }

    fn version(&self) -> String {
        self.directory_client().version()
    }

    fn connect(&self) -> Result<()> {
        Ok(self.client().map(drop)?)
    }

    fn call(&self, session: u64, operation: Operation) -> Result<Option<Outcome>> {
        match operation {
            // Programs ask every slot these two.
            Operation::TokenInfo(_) => Ok(Some(Outcome::Token(self.token_info()?))),
            Operation::ListMechanisms(_) if self.connected().is_none() => {
                let list = |client: &Client| client.session(0).list_mechanisms();
                let list = list(self.directory_client()).or_else(|_| list(self.client()?))?;
                Ok(Some(Outcome::Mechanisms(list)))
            }
            _ => Hsm::call(self.client()?, session, operation),
        }
    }

    fn pipeline(&self, session: u64) -> Result<Pipeline> {
        Hsm::pipeline(self.client()?, session)
    }

    fn login(&self, user: &str, role: Role, password: &[u8]) -> Result<()> {
        Hsm::login(self.client()?, user, role, password)
    }

    fn prove(&self, user: &str, role: Role, password: &[u8]) -> Result<()> {
        Hsm::prove(self.client()?, user, role, password)
    }

    fn has_workload_credential(&self) -> bool {
        false
    }

    fn login_workload(&self) -> Result<()> {
        Hsm::login_workload(self.client()?)
    }

    fn logout(&self) -> Result<()> {
        Hsm::logout(self.client()?)
    }

    fn role(&self) -> Option<Role> {
        self.connected()?.logged_in()
    }

    fn forget(&self) {
        TokenSlot::forget(self);
    }
}

/// The typed operations of one session.
#[derive(Clone, Copy)]
pub(crate) struct HsmSession<'a>(pub(crate) &'a dyn Hsm, pub(crate) u64);

impl Call for HsmSession<'_> {
    type Error = Ckr;

    fn call(self, operation: Operation) -> Result<Option<Outcome>> {
        self.0.call(self.1, operation)
    }
}

/// Turns an invalid object handle into an invalid key handle.
pub(crate) fn key_handle(error: Ckr) -> Ckr {
    match error {
        Ckr(CKR_OBJECT_HANDLE_INVALID) => Ckr(CKR_KEY_HANDLE_INVALID),
        other => other,
    }
}
