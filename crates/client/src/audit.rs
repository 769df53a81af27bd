//! The audit logs of the cluster's HSMs. Each HSM has one of its own: a request names whose it is, and an
//! HSM that is asked for another's sends the client on, as when it can't serve.

use strongroom_wire::message::{
    AuditRecord, AuditStatus, AuditStatusReply, Operation, Outcome, PruneAudit, ReadAudit, Topology,
};

use crate::{Client, Error};

/// Requests of no application's session.
const NO_SESSION: u64 = 0;

impl Client {
    /// The HSMs that have audit logs: those that serve clients. Empty for a local HSM.
    ///
    /// # Errors
    /// Where no HSM answers.
    pub fn audited_hsms(&self) -> Result<Vec<String>, Error> {
        match self.call(NO_SESSION, Operation::Topology(Topology {}))? {
            Some(Outcome::Topology(topology)) => {
                Ok(topology.hsms.into_iter().map(|hsm| hsm.hsm_id).collect())
            }
            _ => Err(unexpected()),
        }
    }

    /// How an HSM's log stands; where `sign`, signed to its end. Needs an admin's login, or the appliance
    /// user's, as what follows. An empty `hsm_id` means any HSM.
    ///
    /// # Errors
    /// The HSM's refusal, or where that HSM does not answer.
    pub fn audit_status(&self, hsm_id: &str, sign: bool) -> Result<AuditStatusReply, Error> {
        let request = AuditStatus { hsm_id: hsm_id.to_owned(), sign };
        match self.call(NO_SESSION, Operation::AuditStatus(request))? {
            Some(Outcome::AuditStatus(status)) => Ok(status),
            _ => Err(unexpected()),
        }
    }

    /// Records from `from` on, as many as one reply holds; none where the log ends before.
    ///
    /// # Errors
    /// As [`Client::audit_status`].
    pub fn audit_records(&self, hsm_id: &str, from: u64) -> Result<Vec<AuditRecord>, Error> {
        let request = ReadAudit { hsm_id: hsm_id.to_owned(), from };
        match self.call(NO_SESSION, Operation::ReadAudit(request))? {
            Some(Outcome::AuditPage(page)) => Ok(page.records),
            _ => Err(unexpected()),
        }
    }

    /// Has an HSM's log forget its beginning up to a checkpoint, whose hash the caller knows.
    ///
    /// # Errors
    /// As [`Client::audit_status`].
    pub fn prune_audit(&self, request: PruneAudit) -> Result<(), Error> {
        self.call(NO_SESSION, Operation::PruneAudit(request)).map(drop)
    }
}

fn unexpected() -> Error {
    Error::Protocol("it answers another question".to_owned())
}
