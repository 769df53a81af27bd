//! Access to HSMs' audit logs: a logged-in client has it for the cluster, and a server's supervisor for its own HSM.

use strongroom_client::{CallOptions, Client};
use strongroom_provisioner::Result;
use strongroom_wire::message::{
    AuditRecord, AuditStatusReply, Operation, PruneAudit, RequestIntent,
};

/// The operations on audit logs. Each is that of [`Client`] with the same name.
pub trait AuditLogAccess {
    /// `cluster-…`.
    fn cluster_id(&self) -> String;

    /// The HSMs whose logs it reaches. Empty for a local HSM.
    fn audited_hsms(&self) -> Result<Vec<String>>;

    /// Has an HSM sign its log to the end, and returns the log's status.
    fn signed_status(&self, hsm_id: &str) -> Result<AuditStatusReply>;

    /// Has an HSM record an inventory in its log. Returns whether it did.
    fn record_inventory(&self, hsm_id: &str, with_keys: bool) -> Result<bool>;

    /// Records from `from` on, as many as one reply holds.
    fn audit_records(&self, hsm_id: &str, from: u64) -> Result<Vec<AuditRecord>>;

    /// Deletes records up to a checkpoint. With a `reason` it files a quorum request if it needs one, and waits.
    fn prune_audit(&self, request: PruneAudit, reason: Option<&str>) -> Result;
}

impl AuditLogAccess for Client {
    fn cluster_id(&self) -> String {
        self.info().cluster_id
    }

    fn audited_hsms(&self) -> Result<Vec<String>> {
        Ok(Client::audited_hsms(self)?)
    }

    fn signed_status(&self, hsm_id: &str) -> Result<AuditStatusReply> {
        Ok(self.audit_status(hsm_id, true)?)
    }

    fn record_inventory(&self, hsm_id: &str, with_keys: bool) -> Result<bool> {
        Ok(Client::record_inventory(self, hsm_id, with_keys)?)
    }

    fn audit_records(&self, hsm_id: &str, from: u64) -> Result<Vec<AuditRecord>> {
        Ok(Client::audit_records(self, hsm_id, from)?)
    }

    fn prune_audit(&self, request: PruneAudit, reason: Option<&str>) -> Result {
        let Some(reason) = reason else { return Ok(Client::prune_audit(self, request)?) };
        let options = CallOptions {
            intent: Some(RequestIntent { reason: reason.to_owned(), ..RequestIntent::default() }),
            wait: Some(|line| eprintln!("{}", strongroom_files::escape::line(line))),
            ..CallOptions::default()
        };
        Ok(self.call_with(0, Operation::PruneAudit(request), options).map(drop)?)
    }
}
