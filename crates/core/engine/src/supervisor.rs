//! Requests of the server that supervises this HSM. They need no login, so the process must accept them from its own
//! supervisor alone.

use std::sync::Arc;

use cryptoki_sys::CKR_ACTION_PROHIBITED;
use strongroom_vault::{Action, Command, Personality, Principal};
use strongroom_wire::message::{AuditStatus, Operation, Outcome, Reply, Request};

use crate::auth::password;
use crate::connection::{Channel, Connection};
use crate::engine::Engine;
use crate::error::{Error, bail};

/// The supervisor's name in the audit log. No user can have it, because of the blank.
pub(crate) const SUPERVISOR_NAME: &str = "strongroom server";

impl Engine {
    /// Sets the first admin's password, as a client's `ActivateCluster` does.
    ///
    /// # Errors
    /// A message for the owner: the password breaks the rules, the cluster is not initialised or is active already,
    /// or the change was not committed.
    pub fn activate_for_supervisor(&self, password: &[u8]) -> Result<(), String> {
        self.activate(password).map_err(|error| error.to_string())
    }

    /// Sets an admin's password. The caller has checked the owner's signature.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn reset_admin_for_supervisor(
        &self,
        user: strongroom_vault::UserId,
        password: &[u8],
    ) -> Result<(), String> {
        let reset = || -> Result<(), Error> {
            password::check_rules(Personality::CloudHsm, password)?;
            let verifier = self.passwords.permit()?.verifier(password)?;
            self.propose_own(Command::ResetAdminPassword { user, verifier }).map(drop)
        };
        reset().map_err(|error| error.to_string())
    }

    fn activate(&self, password: &[u8]) -> Result<(), Error> {
        self.replicator.state().read().authorise(&Principal::System, &Action::Activate)?;
        password::check_rules(Personality::CloudHsm, password)?;
        let verifier = self.passwords.permit()?.verifier(password)?;
        self.propose_own(Command::ActivateCluster { verifier }).map(drop)
    }

    /// Answers `AuditStatus`, `ReadAudit` and `PruneAudit` on this HSM's own log, and refuses all other operations. It
    /// reads only the request's operation and sequence.
    ///
    /// The log is this HSM's alone, so this works while it is full and while the HSM is cut off from the majority.
    /// Only the inventory is left out then.
    pub fn audit_for_supervisor(self: &Arc<Self>, request: Request) -> Reply {
        let peer = SUPERVISOR_NAME.to_owned();
        let mut connection =
            self.connect(Channel { binding: [0; 32], local: false, peer, anchor: None });
        connection.is_supervisor = true;
        connection.header.sequence = request.sequence;
        let result = connection.run_for_supervisor(request.operation);
        connection.reply(result)
    }
}

impl Connection {
    fn run_for_supervisor(
        &mut self,
        operation: Option<Operation>,
    ) -> Result<Option<Outcome>, Error> {
        match operation {
            Some(Operation::AuditStatus(request)) => {
                // A cut-off HSM would sign an old state as today's.
                let inventory = request.inventory && !self.engine.is_cut_off();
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
