//! The login of a program, and the tickets of its children.
//!
//! A server reads the names of its keys, gives up its rights and forks, some for each connection
//! (PostgreSQL). A password costs an HSM some 60 ms of its processor, and each login is one of the cluster's
//! until it has rested for a day. So the first process that logs in leaves the login where its children find
//! it; each child proves its ticket and gets one of its own. Only the parent logs out, and only if no child is
//! left: a daemon's parent ends first.
//!
//! The PIN stays in memory, as it does in the environment that it came from: a login may have ended.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use cryptoki_sys::*;
use strongroom_client::{Client, Error};
use strongroom_ffi_support::shared::{self, SharedMemorySlot, SharedSlotVersion};
use zeroize::Zeroizing;

use crate::error::{ErrorReason, ProviderError, Result, not_logged_in};

/// The PIN's variable, and the one that CloudHSM's first clients had.
const PIN_VARIABLES: [&str; 2] = ["CLOUDHSM_PIN", "n3fips_password"];

/// The credentials that a program's processes share.
pub(crate) struct SharedLogin {
    /// From the environment, or else the first correct PIN from a URI or a prompt.
    pin: OnceLock<Zeroizing<Vec<u8>>>,
    /// Raised when the PIN was refused: each further attempt would count towards the user's lock-out.
    refused: &'static AtomicBool,
    /// Why, if this process or its parent saw it. Loading a key does not report a failed login.
    refusal: OnceLock<String>,
    /// The login with this PIN.
    shared: &'static SharedMemorySlot,
    /// The process that loaded the provider.
    parent: u32,
}

impl SharedLogin {
    /// Starts with the PIN of the environment, if there is one.
    pub(crate) fn new() -> Self {
        let pin = PIN_VARIABLES.iter().find_map(|name| std::env::var(name).ok());
        let pin = pin.filter(|pin| !pin.is_empty()).map(|pin| Zeroizing::new(pin.into_bytes()));
        let pin = pin.map_or_else(OnceLock::new, OnceLock::from);
        Self {
            pin,
            refused: shared::flag(),
            refusal: OnceLock::new(),
            shared: shared::slot(),
            parent: std::process::id(),
        }
    }

    /// Whether there is a PIN, so that nobody has to be asked.
    pub(crate) fn has_pin(&self) -> bool {
        self.pin.get().is_some()
    }

    /// Logs in unless another thread has: as another process did, else by the token, key or PIN. Pass the result to
    /// [`Self::leave`] when the process ends.
    pub(crate) fn log_in(&self, client: &Client) -> Result<Option<SharedSlotVersion>> {
        if client.logged_in().is_some() {
            return Ok(None);
        }
        let has_workload_credential = client.config().login.is_some();
        if !has_workload_credential && !self.has_pin() {
            return if client.resume_crypto_user() { Ok(None) } else { Err(not_logged_in()) };
        }
        if let Some((login, held)) = self.shared.take() {
            match client.resume(&login) {
                Ok(()) => {
                    if self.is_child()
                        && let Err(error) = client.take_own_ticket()
                    {
                        tracing::warn!(
                            "cannot get a separate login ticket for this process, so it uses its parent's: {error}"
                        );
                    }
                    return Ok(Some(held));
                }
                Err(error) => {
                    self.shared.leave(held, false);
                    if error.ckr() != CKR_USER_NOT_LOGGED_IN {
                        return Err(error.into());
                    }
                }
            }
        }
        let Some(pin) = self.pin.get().filter(|_| !has_workload_credential) else {
            // A refused token or key locks nobody out, so the next call tries again.
            prove(client, &[])?;
            return Ok(self.share(client));
        };
        if self.refused.load(Ordering::Relaxed) {
            let cause =
                self.refusal.get().map(|message| format!("{message}. ")).unwrap_or_default();
            let message = cause
                + "CLOUDHSM_PIN was refused, and is not tried again so that the user is not \
                   locked out: restart the program with the right one";
            return Err(ProviderError::new(ErrorReason::Login, message));
        }
        prove(client, pin).inspect_err(|error| {
            if error.reason == ErrorReason::Login {
                self.refusal.get_or_init(|| error.message.clone());
                self.refused.store(true, Ordering::Relaxed);
            }
        })?;
        Ok(self.share(client))
    }

    /// Logs in with a PIN that somebody typed, which is the program's if it had none.
    pub(crate) fn log_in_with(
        &self,
        client: &Client,
        pin: &[u8],
    ) -> Result<Option<SharedSlotVersion>> {
        if client.logged_in().is_some() && !client.uses_remembered_login() {
            return Ok(None);
        }
        prove(client, pin)?;
        let first = self.pin.set(Zeroizing::new(pin.to_vec())).is_ok();
        Ok(first.then(|| self.share(client)).flatten())
    }

    fn share(&self, client: &Client) -> Option<SharedSlotVersion> {
        self.shared.write(&client.login_to_share()?)
    }

    fn is_child(&self) -> bool {
        std::process::id() != self.parent
    }

    /// The process no longer uses the login.
    pub(crate) fn leave(&self, client: Option<&Client>, held: Option<SharedSlotVersion>) {
        // A child leaves the login for the next child. Without a client there is no connection to log out on.
        let may_end = client.is_some() && !self.is_child();
        let last = held.is_none_or(|held| self.shared.leave(held, may_end) && may_end);
        if let Some(client) = client.filter(|_| last) {
            client.log_out_at_once();
        }
    }
}

fn prove(client: &Client, pin: &[u8]) -> Result<()> {
    match client.login_with_pin(pin) {
        Ok(()) | Err(Error::Caller { status: CKR_USER_ALREADY_LOGGED_IN, .. }) => Ok(()),
        Err(error) => {
            let message = format!("the login failed: {error}");
            Err(ProviderError::new(ProviderError::from(error).reason, message))
        }
    }
}
