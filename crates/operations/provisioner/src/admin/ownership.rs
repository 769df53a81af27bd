//! The requests about the owner's settings of a cluster of servers.

use prost::Message as _;
use strongroom_kit::RecoveryKit;
use strongroom_pki::calendar;
use strongroom_vault::level::HAS_OWNERSHIP;
use strongroom_wire::admin::{AdminOperation, StatusReply};
use strongroom_wire::ownership::{
    AccessList, CatchUp, ListAccess, Ownership, REPLACE_KEY_INFO, RESET_GATEWAY_INFO,
    RESET_PASSWORD_INFO, RecordCaller, ReplaceAdminKey, ResetAdminPassword, ResetGatewayUser,
    SetOwnership,
};

use super::AdminClient;
use crate::{Result, bail};

/// The owner's settings in a status.
///
/// # Errors
/// If the cluster's level has none.
pub fn ownership_of(status: &StatusReply) -> Result<Ownership> {
    if status.level < HAS_OWNERSHIP {
        bail!(
            "this needs version 0.4.0 on all servers, and its log format: run `strongroom upgrade --raise` first"
        );
    }
    Ok(status.ownership.clone().unwrap_or_default())
}

impl AdminClient {
    /// Stores changed settings, which still have the version that was read. `action` is for the audit log.
    pub fn set_ownership(
        &mut self,
        kit: &RecoveryKit,
        mut ownership: Ownership,
        action: String,
    ) -> Result {
        let previous_version = ownership.version;
        // With the time, it is also above a version that a server remembers and a recovery has lost.
        ownership.version = previous_version.saturating_add(1).max(calendar::now());
        let mut request = SetOwnership {
            ownership: ownership.encode_to_vec(),
            previous_version,
            signature: Vec::new(),
            action,
        };
        request.signature = kit.customer_ca().sign_message(&request.statement(kit.cluster_id()))?.1;
        self.call(AdminOperation::SetOwnership(request)).map(drop)
    }

    /// Sets an admin's password, and unlocks it.
    pub fn reset_admin_password(
        &mut self,
        kit: &RecoveryKit,
        name: &str,
        password: &[u8],
    ) -> Result {
        let sealed_password = self.seal_to_hsm(RESET_PASSWORD_INFO, password)?;
        let mut request =
            ResetAdminPassword { name: name.to_owned(), sealed_password, signature: Vec::new() };
        request.signature = kit.customer_ca().sign_message(&request.statement(kit.cluster_id()))?.1;
        self.call(AdminOperation::ResetAdminPassword(request)).map(drop)
    }

    /// Gives an admin a new signing key, if `password` is that admin's.
    pub fn replace_admin_key(
        &mut self,
        kit: &RecoveryKit,
        (name, password): (&str, &[u8]),
        public_key: Vec<u8>,
    ) -> Result {
        let sealed_password = self.seal_to_hsm(REPLACE_KEY_INFO, password)?;
        let mut request = ReplaceAdminKey {
            name: name.to_owned(),
            sealed_password,
            public_key,
            signature: Vec::new(),
        };
        request.signature = kit.customer_ca().sign_message(&request.statement(kit.cluster_id()))?.1;
        self.call(AdminOperation::ReplaceAdminKey(request)).map(drop)
    }

    /// Creates a gateway's user, or sets its password, unlocks it and ends its logins by password. It
    /// fails if the user has changed since `status`.
    pub fn reset_gateway_user(
        &mut self,
        kit: &RecoveryKit,
        status: &StatusReply,
        name: &str,
        password: &[u8],
    ) -> Result {
        let users = &status.gateway_users;
        let mut request = ResetGatewayUser {
            name: name.to_owned(),
            epoch: users.iter().find(|user| user.name == name).map_or(0, |user| user.epoch),
            sealed_password: self.seal_to_hsm(RESET_GATEWAY_INFO, password)?,
            signature: Vec::new(),
        };
        request.signature = kit.customer_ca().sign_message(&request.statement(kit.cluster_id()))?.1;
        self.call(AdminOperation::ResetGatewayUser(request)).map(drop)
    }

    /// What gives access to the cluster beside its kit.
    pub fn list_access(&mut self) -> Result<AccessList> {
        self.call(AdminOperation::ListAccess(ListAccess {}))?
            .access
            .ok_or_else(|| self.incomplete_reply())
    }

    /// The status, with all changes that the cluster has committed.
    pub fn current_status(&mut self) -> Result<StatusReply> {
        self.call(AdminOperation::CatchUp(CatchUp {}))?
            .status
            .ok_or_else(|| self.incomplete_reply())
    }

    /// Adds a caller's request to the audit log.
    pub fn record_caller(&mut self, record: RecordCaller) -> Result {
        self.call(AdminOperation::RecordCaller(record)).map(drop)
    }
}
