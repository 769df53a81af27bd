//! Logs the changes that the engine refuses before they reach the cluster's log, at a limited rate.

use std::sync::Mutex;

use cryptoki_sys::CKA_TOKEN;
use strongroom_audit::records::ChangeRecord;
use strongroom_vault::Handle;
use strongroom_vault::limits::USER_NAME_CHARS_MAX;
use strongroom_wire::message::{
    CreateObject, GenerateKey, GenerateKeyPair, Operation, Retry, Template,
};

use crate::connection::Connection;
use crate::error::Error;
use crate::lock;

const LOGGED_REFUSALS_PER_SECOND: u32 = 16;

/// Counts the refusals of the current second.
#[derive(Default)]
pub(crate) struct RefusalLimiter(Mutex<RefusalCounts>);

#[derive(Default)]
struct RefusalCounts {
    second: u64,
    logged: u32,
    unlogged: u64,
}

impl RefusalLimiter {
    /// `None` if this refusal is one too many; else the number of such refusals before it.
    pub(crate) fn admit(&self, monotonic_ms: u64) -> Option<u64> {
        let mut counts = lock(&self.0);
        if counts.second != monotonic_ms / 1000 {
            (counts.second, counts.logged) = (monotonic_ms / 1000, 0);
        }
        if counts.logged == LOGGED_REFUSALS_PER_SECOND {
            counts.unlogged += 1;
            return None;
        }
        counts.logged += 1;
        Some(std::mem::take(&mut counts.unlogged))
    }
}

/// A requested change, as its record would name it.
pub(crate) struct ChangeAttempt {
    command: &'static str,
    handle: Option<u64>,
    target_user: String,
}

impl ChangeAttempt {
    /// `None` for an operation that changes nothing, or whose refusal is logged as a use of a key or a failed login.
    pub(crate) fn of(operation: &Operation) -> Option<Self> {
        let (command, handle, user): (_, _, &str) = match operation {
            Operation::GenerateKey(GenerateKey { template, .. })
            | Operation::GenerateKeyPair(GenerateKeyPair { private_template: template, .. })
            | Operation::CreateObject(CreateObject { template })
                if template.as_ref().is_some_and(is_token_object) =>
            {
                ("create-objects", None, "")
            }
            Operation::GenerateKeyPair(m)
                if m.public_template.as_ref().is_some_and(is_token_object) =>
            {
                ("create-objects", None, "")
            }
            Operation::CopyObject(m) if m.template.as_ref().is_some_and(is_token_object) => {
                ("create-objects", Some(m.handle).filter(|it| !Handle(*it).is_session()), "")
            }
            Operation::CopyObject(m) => ("create-objects", Some(m.handle), ""),
            Operation::DestroyObject(m) => ("destroy-object", Some(m.handle), ""),
            Operation::DeleteKey(m) => ("destroy-object", Some(m.handle), ""),
            Operation::SetAttributes(m) => ("set-meta", Some(m.handle), ""),
            Operation::ShareKey(m) if m.share => ("share-object", Some(m.handle), &m.user),
            Operation::ShareKey(m) => ("unshare-object", Some(m.handle), &m.user),
            Operation::TransferKey(m) => ("transfer-keys", Some(m.handle), &m.new_owner),
            Operation::SetApprovers(m) => ("set-approvers", Some(m.handle), ""),
            Operation::SetKeyRules(m) => ("set-key-rules", Some(m.handle), ""),
            Operation::RotateKey(m) => ("rotate-keys", Some(m.handle), ""),
            Operation::CreateUser(m) => ("create-user", None, &m.user),
            Operation::DeleteUser(m) => ("delete-user", None, &m.user),
            Operation::TransferAndDeleteUser(m) => ("delete-user", None, &m.user),
            Operation::UndeleteUser(m) => ("undelete-user", None, &m.user),
            Operation::ChangePassword(m) => ("change-password", None, &m.user),
            Operation::RotatePassword(m) => ("rotate-password", None, &m.user),
            Operation::DisablePassword(m) => ("disable-password", None, &m.user),
            Operation::ChangeMfa(m) => ("change-signer", None, &m.user),
            operation => (command_without_target(operation)?, None, ""),
        };
        // A session object is no part of the cluster's state.
        if handle.is_some_and(|handle| Handle(handle).is_session()) {
            return None;
        }
        let target_user = user.chars().take(USER_NAME_CHARS_MAX + 1).collect();
        Some(Self { command, handle, target_user })
    }
}

fn is_token_object(template: &Template) -> bool {
    template.attributes.iter().any(|it| it.kind == CKA_TOKEN && it.value != [0])
}

fn command_without_target(operation: &Operation) -> Option<&'static str> {
    Some(match operation {
        Operation::WriteRecords(_) => "write-records",
        Operation::InsertMasked(_) => "insert-masked",
        Operation::UndeleteKeys(_) => "undelete-keys",
        Operation::PurgeKeys(_) => "purge-keys",
        Operation::SetDeletionPolicy(_) => "set-deletion-policy",
        Operation::SetIssuer(_) => "set-issuer",
        Operation::RemoveIssuer(_) => "remove-issuer",
        Operation::AddBinding(_) => "add-binding",
        Operation::RemoveBinding(_) => "remove-binding",
        Operation::EnrolGatewayKey(_) => "enrol-gateway-key",
        Operation::ActivateCluster(_) => "activate-cluster",
        Operation::InitToken(_) => "init-token",
        Operation::InitPin(_) => "init-pin",
        Operation::SetJoinPolicy(_) => "set-join-policy",
        Operation::ApproveJoin(_) => "approve-join",
        Operation::SetCutOffPolicy(_) => "set-cut-off-policy",
        Operation::SetSecurityGroup(_) => "set-security-group",
        Operation::SetRecoveryKeys(_) => "set-recovery-keys",
        Operation::SetSecurityDomain(_) => "set-security-domain",
        Operation::InstallClusterCertificate(_) => "install-cluster-certificate",
        Operation::SetAuditPolicy(_) => "set-audit-policy",
        Operation::PruneAudit(_) => "prune-audit",
        Operation::ApproveRequest(_) => "approve-request",
        Operation::DenyRequest(_) => "deny-request",
        Operation::CancelRequest(_) => "cancel-request",
        Operation::EnforceRequests(m) if m.enforced => "enforce-requests",
        Operation::EnforceRequests(_) => "allow-tokens",
        Operation::GenerateQuorumToken(_) => "generate-token",
        Operation::DeleteQuorumTokens(_) => "delete-tokens",
        Operation::SetQuorumValue(_) => "set-quorum-value",
        Operation::SetTokenTimeouts(_) => "set-token-timeouts",
        Operation::RegisterQuorumKey(_) => "change-signer",
        Operation::RegisterTrustAnchor(_) => "register-trust-anchor",
        Operation::DeregisterTrustAnchor(_) => "deregister-trust-anchor",
        Operation::SetMtlsEnforcement(_) => "set-mtls-enforcement",
        _ => return None,
    })
}

impl Connection {
    /// Logs a user's change that has failed for good, unless the cluster's log has it. Callers without a login are left
    /// out: they could use up the rate.
    pub(crate) fn record_refused_change(&mut self, attempt: ChangeAttempt, error: &Error) {
        let is_final = error.retry() == Retry::Never && !matches!(error, Error::Pending { .. });
        if !is_final || self.request.is_refused_in_log || self.login().is_none() {
            return;
        }
        let now_ms = self.engine.running_clock.monotonic_ms();
        let Some(unlogged_refusals) = self.engine.refused_changes.admit(now_ms) else { return };
        self.event(ChangeRecord {
            command: attempt.command.to_owned(),
            handles: Vec::from_iter(attempt.handle),
            target_user: attempt.target_user,
            result: error.ckr(),
            unlogged_refusals,
            ..ChangeRecord::default()
        });
    }
}
