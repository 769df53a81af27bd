//! A remembered login lies in a file for hours. So it expires, and changes no credential of its user.

use cryptoki_sys::{CKR_ACTION_PROHIBITED, CKR_USER_NOT_LOGGED_IN};
use strongroom_wire::message::{Operation, REMEMBERED_LOGIN_REFUSAL};

use crate::connection::Connection;
use crate::error::{Error, bail};

impl Connection {
    /// When this connection's login expires; 0 unless it is a remembered one.
    pub(crate) fn read_login_expiry(&self) -> u64 {
        let state = self.engine.replicator.state().read();
        self.login().and_then(|it| state.login(it.id)).map_or(0, |it| it.expires_ms)
    }

    /// Refuses what a remembered login may not do.
    pub(crate) fn check_remembered_login(&mut self, operation: &Operation) -> Result<(), Error> {
        let Some(claim) = self.claim.filter(|_| self.login_expires_ms != 0) else { return Ok(()) };
        let is_ending = matches!(operation, Operation::Logout(_) | Operation::CloseSession(_));
        if !is_ending && (self.engine.clock)() >= self.login_expires_ms {
            bail!(
                CKR_USER_NOT_LOGGED_IN,
                "the remembered login has expired: run `strongroom login` again"
            );
        }
        let state = self.engine.replicator.state().read();
        if state.user(claim.user).is_some_and(|it| operation.changes_credentials_of(&it.name)) {
            bail!(CKR_ACTION_PROHIBITED, "{REMEMBERED_LOGIN_REFUSAL}");
        }
        Ok(())
    }
}
