//! Describes quorum requests and their decisions for the audit log.

use prost::Message;
use strongroom_audit::records::{ChangeRecord, RequestRecord};
use strongroom_crypto::Hash;
use strongroom_vault::requests::{RequestCommand, RequestTerms};
use strongroom_vault::{Role, State};
use strongroom_wire::message::RequestStatement;

use crate::audit_records::cut;

/// A command's name in the audit log: part of the format, never changed.
pub(crate) fn name(command: &RequestCommand) -> &'static str {
    match command {
        RequestCommand::File(_) => "file-request",
        RequestCommand::Approve { .. } => "approve-request",
        RequestCommand::Deny(_) | RequestCommand::DenySigned { .. } => "deny-request",
        RequestCommand::UnlockByKey(_) => "unlock-admin",
        RequestCommand::ReplaceKey(_) => "replace-signing-key",
        RequestCommand::Cancel(_) => "cancel-request",
        RequestCommand::Expire(_) => "expire-request",
        RequestCommand::SetEnforcement(true) => "enforce-requests",
        RequestCommand::SetEnforcement(false) => "allow-tokens",
        RequestCommand::SetApprovers { .. } => "set-approvers",
    }
}

/// Adds what such a command is about, before it is applied.
pub(crate) fn complete(record: &mut ChangeRecord, state: &State, command: &RequestCommand) {
    match command {
        RequestCommand::File(terms) => add_terms(record, 0, terms),
        RequestCommand::Approve { id, .. }
        | RequestCommand::Deny(id)
        | RequestCommand::DenySigned { id, .. }
        | RequestCommand::Cancel(id)
        | RequestCommand::Expire(id) => match state.quorum_request(*id) {
            Some(request) => add_terms(record, *id, &request.terms),
            None => {
                record.request =
                    Some(Box::new(RequestRecord { id: *id, ..RequestRecord::default() }))
            }
        },
        RequestCommand::SetEnforcement(_) => {}
        RequestCommand::UnlockByKey(key) | RequestCommand::ReplaceKey(key) => {
            record.target_user = state.user(key.user).map(|it| it.name.clone()).unwrap_or_default();
            record.target_role = Role::Admin as u32;
            // It tells this from the owner's unlocking.
            record.approvers.extend(
                matches!(command, RequestCommand::UnlockByKey(_))
                    .then(|| record.target_user.clone()),
            );
        }
        RequestCommand::SetApprovers { key, approvers } => {
            record.handles = vec![key.0];
            record.new_approvers =
                approvers.keys().filter_map(|id| Some(state.user(*id)?.name.clone())).collect();
        }
    }
    if let RequestCommand::Approve { id, public_key, .. }
    | RequestCommand::DenySigned { id, public_key, .. } = command
    {
        let signer =
            state.quorum_request(*id).and_then(|request| state.signer_of(request, public_key));
        record.approvers = Vec::from_iter(signer.map(|user| user.name.clone()));
    }
}

/// Adds the request that a command runs under, and those whose approvals count.
pub(crate) fn add_spent(record: &mut ChangeRecord, state: &State, id: u32) {
    let request = state.quorum_request(id);
    let hash = request.map(|it| Hash::Sha256.digest(&it.terms.statement)).unwrap_or_default();
    record.request = Some(Box::new(RequestRecord { id, hash, ..RequestRecord::default() }));
    let approvers =
        request.iter().flat_map(|it| state.tallies(it)).flat_map(|tally| tally.approved_by);
    record.approvers = approvers.map(|user| user.name.clone()).collect();
    record.approvers.sort_unstable();
    record.approvers.dedup();
}

fn add_terms(record: &mut ChangeRecord, id: u32, terms: &RequestTerms) {
    let RequestStatement { action, reason, user, keys, .. } =
        Message::decode(&terms.statement[..]).unwrap_or_default();
    (record.handles, record.target_user) =
        (keys.iter().map(|key| key.handle).collect(), cut(&user));
    record.request = Some(Box::new(RequestRecord {
        id,
        hash: Hash::Sha256.digest(&terms.statement),
        action,
        reason,
    }));
}
