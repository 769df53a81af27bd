//! Requests of the server that supervises this HSM. They need no login, so the process must accept them from its own
//! supervisor alone.

use std::sync::Arc;

use cryptoki_sys::CKR_ACTION_PROHIBITED;
use strongroom_vault::{PasswordVerifier, Personality, Refusal};
use strongroom_wire::message::{AuditStatus, Operation, Outcome, Reply, Request};

use crate::auth::password;
use crate::connection::{Channel, Connection};
use crate::engine::Engine;
use crate::error::{Error, bail};

/// The supervisor's name in the audit log. No user can have it, because of the blank.
pub(crate) const SUPERVISOR_NAME: &str = "strongroom server";

impl Engine {
    /// Hashes a password that the owner has chosen for a user. It may wait for its turn behind logins.
    ///
    /// # Errors
    /// The password breaks the rules, or too many hashes are waiting.
    pub fn verifier_for_supervisor(&self, password: &[u8]) -> Result<PasswordVerifier, Refusal> {
        let hash = || -> Result<_, Error> {
            password::check_rules(Personality::CloudHsm, password)?;
            self.passwords.permit(strongroom_vault::UserId(0))?.verifier(password)
        };
        hash().map_err(|error| Refusal::new(error.ckr(), error.to_string()))
    }

    /// Answers `AuditStatus`, `ReadAudit` and `PruneAudit` on this HSM's own log, and refuses all other operations. It
    /// reads only the request's operation and sequence.
    ///
    /// The log is this HSM's alone, so this works while it is full and while the HSM is cut off from the majority.
    /// Only the inventory is left out then.
    pub fn audit_for_supervisor(self: &Arc<Self>, request: Request) -> Reply {
        let mut connection = self.supervisor_connection();
        connection.request.header.sequence = request.sequence;
        let result = connection.run_for_supervisor(request.operation);
        connection.reply(result)
    }

    pub(crate) fn supervisor_connection(self: &Arc<Self>) -> Connection {
        let peer = SUPERVISOR_NAME.to_owned();
        let mut connection =
            self.connect(Channel { binding: [0; 32], local: false, peer, anchor: None });
        connection.is_supervisor = true;
        connection
    }
}

impl Connection {
    fn run_for_supervisor(
        &mut self,
        operation: Option<Operation>,
    ) -> Result<Option<Outcome>, Error> {
        match operation {
            Some(Operation::AuditStatus(request)) => {
                // An HSM that is cut off or catching up would sign an old state as today's.
                let inventory = request.inventory && self.engine.replicator.stale_for().is_none();
                self.audit_status(&AuditStatus { inventory, ..request }).map(Some)
            }
            Some(Operation::ReadAudit(request)) => self.read_audit(&request).map(Some),
            Some(Operation::PruneAudit(request)) => self.prune_audit(&request).map(|()| None),
            _ => {
                bail!(CKR_ACTION_PROHIBITED, "a server may only read and prune its HSM's audit log")
            }
        }
    }
}
