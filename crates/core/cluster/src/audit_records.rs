//! Describes an applied entry for the audit log.

use strongroom_store::audit::{ActorKind, ChangeRecord, HeadRecord};
use strongroom_vault::limits::{HSM_ID_CHARS_MAX, USER_NAME_CHARS_MAX};
use strongroom_vault::requests::RequestCommand;
use strongroom_vault::whole_key::KeyCommand;
use strongroom_vault::{
    Actor, AttributeFlags, Command, Entry, LogIndex, NodeId, Outcome, Refusal, Role, State,
};

/// Describes an entry before it is applied, while `state` still has the login that it may end.
pub(crate) fn before(state: &State, index: LogIndex, entry: &Entry) -> ChangeRecord {
    let (actor, login) = match entry.actor {
        Actor::System => (ActorKind::System, 0),
        Actor::Anonymous => (ActorKind::Anonymous, 0),
        Actor::Login(login) => (ActorKind::Login, login.0),
    };
    let user = match entry.actor {
        Actor::Login(login) => state.login(login).and_then(|login| state.user(login.user)),
        Actor::System | Actor::Anonymous => None,
    };
    let (request, command) = match &entry.command {
        Command::Requested { id, command, .. } => (Some(*id), &**command),
        command => (None, command),
    };
    let (classes, generated) = made(command);
    let (handles, target_user) = targets(state, command);
    let mut record = ChangeRecord {
        index: index.0,
        time_ms: entry.time_ms,
        actor: actor.into(),
        login,
        user: user.map_or(0, |user| user.id.0),
        command: name(command).to_owned(),
        handles,
        target_role: target_role(state, command),
        target_user,
        result: 0,
        target_hsms: target_hsms(state, command),
        user_name: user.map(|user| user.name.clone()).unwrap_or_default(),
        user_role: user.map_or(0, |user| user.role as u32),
        classes,
        generated,
        head: head(command),
        approvers: approvers(command),
        previous_password: proves_previous_password(state, command),
        keep_previous_seconds: keep_previous_seconds(command),
        is_witness: removes_witness(state, command),
        caller: crate::name_records::caller(command),
        appliance_changes: crate::appliance_records::changes(state, command),
        ..ChangeRecord::default()
    };
    crate::name_records::add_gateway_keys(&mut record, state, command);
    crate::trust_records::complete(&mut record, state, command);
    crate::lifecycle_records::complete(&mut record, state, command);
    if let Some(command) = request_command(command) {
        crate::request_records::complete(&mut record, state, command);
    }
    if let Some(id) = request {
        crate::request_records::add_spent(&mut record, state, id);
    }
    record.target_number = state.user_by_name(&record.target_user).map_or(0, |user| user.id.0);
    crate::name_records::add_labels(&mut record, state);
    record
}

fn removes_witness(state: &State, command: &Command) -> bool {
    match command {
        Command::OwnerSigned { command, .. } => removes_witness(state, command),
        Command::RemoveMember { node, .. } => state.member(*node).is_some_and(|it| it.witness),
        _ => false,
    }
}

fn request_command(command: &Command) -> Option<&RequestCommand> {
    match command {
        Command::Approved { command, .. } | Command::OwnerSigned { command, .. } => {
            request_command(command)
        }
        Command::Request(command) => Some(command),
        _ => None,
    }
}

/// Classes of the objects that a command makes, and whether they are keys that were made in the HSM.
fn made(command: &Command) -> (Vec<u64>, bool) {
    let objects: Vec<_> = match command {
        Command::CreateObjects { objects } | Command::CreateShared { objects, .. } => {
            objects.iter().collect()
        }
        Command::WriteRecords { transaction } => {
            transaction.puts.iter().flat_map(|put| &put.add).map(|key| &key.object).collect()
        }
        Command::RunSchedule { successor, .. } => successor.iter().collect(),
        Command::InsertObject { object, .. } => return (vec![object.meta.class], false),
        Command::Approved { command, .. } => return made(command),
        Command::RotateKeys { keys } => {
            return (keys.iter().map(|(_, new)| new.meta.class).collect(), true);
        }
        _ => return (Vec::new(), false),
    };
    let generated = objects.iter().all(|object| object.meta.flags.contains(AttributeFlags::LOCAL));
    (objects.iter().map(|object| object.meta.class).collect(), generated)
}

/// The role of the user that a command is about; 0 if it is about none.
fn target_role(state: &State, command: &Command) -> u32 {
    let role = match command {
        Command::Approved { command, .. } | Command::OwnerSigned { command, .. } => {
            return target_role(state, command);
        }
        Command::CreateUser { role, .. }
        | Command::DeleteUser { role, .. }
        | Command::ChangeSigner { role, .. }
        | Command::InsertUser { role, .. }
        | Command::ShareObject { role, .. }
        | Command::ChangePassword { role, .. }
        | Command::RotatePassword { role, .. }
        | Command::ChargeLogin { role, .. } => Some(*role),
        Command::OpenLogin { user, .. }
        | Command::AdoptLogin { user, .. }
        | Command::UnlockAdmin { user, .. }
        | Command::ResetAdminPassword { user, .. }
        | Command::RefundCharge { user, .. }
        | Command::ConfirmCharge { user, .. }
        | Command::RefundLogin { user, .. } => state.user(*user).map(|user| user.role),
        Command::ActivateCluster { .. } => Some(Role::UnactivatedAdmin),
        Command::ResetGatewayUser { .. } => Some(Role::CryptoUser),
        Command::WholeKey(command) => match **command {
            KeyCommand::Share { role, .. } => Some(role),
            _ => None,
        },
        _ => None,
    };
    role.map_or(0, |role| role as u32)
}

fn proves_previous_password(state: &State, command: &Command) -> bool {
    let (Command::OpenLogin { user, epoch, .. } | Command::AdoptLogin { user, epoch, .. }) =
        command
    else {
        return false;
    };
    state.user(*user).is_some_and(|user| *epoch < user.epoch && user.keeps_login_of(*epoch))
}

fn keep_previous_seconds(command: &Command) -> Option<u64> {
    match command {
        Command::Approved { command, .. } => keep_previous_seconds(command),
        Command::RotatePassword { keep_previous_seconds, .. } => Some(*keep_previous_seconds),
        _ => None,
    }
}

fn approvers(command: &Command) -> Vec<String> {
    let Command::Approved { approval, .. } = command else { return Vec::new() };
    approval.signatures.iter().map(|(name, _)| cut(name).to_ascii_lowercase()).collect()
}

/// The head of an audit chain that a command commits.
fn head(command: &Command) -> Option<HeadRecord> {
    let Command::CommitAuditHead { head, .. } = command else { return None };
    Some(HeadRecord {
        hsm_id: head.hsm_id.chars().take(HSM_ID_CHARS_MAX).collect(),
        sequence: head.sequence,
        hash: head.hash.to_vec(),
        chain: head.chain.to_vec(),
    })
}

/// Adds the result.
pub(crate) fn after(record: &mut ChangeRecord, result: &Result<Outcome, Refusal>, state: &State) {
    match result {
        Ok(Outcome::Created(handles)) => record.handles = handles.iter().map(|h| h.0).collect(),
        Ok(Outcome::RequestFiled(id)) => {
            record.request.iter_mut().for_each(|request| request.id = *id)
        }
        Ok(_) => {}
        Err(refusal) => {
            record.result = refusal.ckr;
            record.approvers.clear();
            record.aliases.clear();
            record.appliance_changes.clear();
        }
    }

    crate::lifecycle_records::add_events(record, state.key_events(), state.keeps_deleted_keys());
    crate::name_records::add_labels(record, state);
    crate::name_records::add_links(record, state);
}

/// A command's name in the audit log: part of the format, never changed.
fn name(command: &Command) -> &'static str {
    match command {
        Command::CreateCluster { .. } => "create-cluster",
        Command::InitialiseCluster { .. } => "initialise-cluster",
        Command::ActivateCluster { .. } => "activate-cluster",
        Command::InitToken { .. } => "init-token",
        Command::InitPin { .. } => "init-pin",
        Command::CreateUser { .. } => "create-user",
        Command::DeleteUser { .. } => "delete-user",
        Command::ChangePassword { .. } => "change-password",
        Command::ChargeLogin { .. } => "charge-login",
        Command::ChangeTrust { change } => crate::trust_records::name(change),
        Command::OpenLogin { .. } | Command::OpenWorkloadLogin { adopted: None, .. } => {
            "open-login"
        }
        Command::AdoptLogin { .. } | Command::OpenWorkloadLogin { .. } => "adopt-login",
        Command::SeeLogins { .. } => "see-logins",
        Command::RefundLogin { .. } | Command::RefundCharge { .. } => "refund-login",
        Command::ConfirmCharge { .. } => "confirm-charge",
        Command::RotatePassword { .. } => "rotate-password",
        Command::CloseLogins { .. } => "close-logins",
        Command::CreateObjects { .. } => "create-objects",
        Command::DestroyObject { .. } => "destroy-object",
        Command::SetMeta { .. } => "set-meta",
        Command::AddMember { .. } => "add-member",
        Command::RequestJoin { .. } => "request-join",
        Command::ApproveJoin { .. } => "approve-join",
        Command::BeginLeave { .. } => "begin-leave",
        Command::CancelLeave { .. } => "cancel-leave",
        Command::ReleaseMember { .. } => "release-member",
        Command::RemoveMember { .. } => "remove-member",
        Command::UpdateMember { .. } => "update-member",
        Command::SetJoinPolicy { .. } => "set-join-policy",
        Command::SetCutOffPolicy { .. } => "set-cut-off-policy",
        Command::SetSecurityGroup { .. } => "set-security-group",
        Command::SetQuota { .. } => "set-quota",
        Command::RaiseLevel { .. } => "raise-level",
        Command::SetRecoveryKeys { .. } => "set-recovery-keys",
        Command::RotateSecrets { .. } => "rotate-secrets",
        Command::Remask { .. } => "remask",
        Command::InstallClusterCertificate { .. } => "install-cluster-certificate",
        Command::MergeFailures { .. } => "merge-failures",
        Command::Recovered { .. } => "recovered",
        Command::CommitAuditHead { .. } => "commit-audit-head",
        Command::ReportUses(_) => "report-uses",
        Command::SetAuditPolicy { .. } => "set-audit-policy",
        Command::SetSecurityDomain { .. } => "set-security-domain",
        // Logged under the approved command's name.
        Command::Approved { command, .. }
        | Command::Requested { command, .. }
        | Command::OwnerSigned { command, .. } => name(command),
        Command::Request(command) => crate::request_records::name(command),
        Command::UseKey { .. } => "use-key",
        Command::GenerateToken { .. } => "generate-token",
        Command::DeleteTokens { .. } => "delete-tokens",
        Command::SetQuorumValue { .. } => "set-quorum-value",
        Command::SetTokenTimeouts { .. } => "set-token-timeouts",
        Command::ChangeSigner { .. } => "change-signer",
        Command::CreateShared { .. } => "create-objects",
        Command::ShareObject { share: true, .. } => "share-object",
        Command::ShareObject { .. } => "unshare-object",
        Command::RegisterTrustAnchor { .. } => "register-trust-anchor",
        Command::DeregisterTrustAnchor { .. } => "deregister-trust-anchor",
        Command::SetMtlsEnforcement { .. } => "set-mtls-enforcement",
        Command::SetRules { .. } => "set-key-rules",
        Command::RotateKeys { .. } => "rotate-keys",
        Command::LeaseUses { .. } => "lease-uses",
        Command::InsertObject { .. } => "insert-masked",
        Command::InsertUser { .. } => "insert-user",
        Command::WriteRecords { .. } => "write-records",
        Command::RunSchedule { .. } => "run-schedule",
        Command::Lifecycle(command) => crate::lifecycle_records::name(command),
        Command::WholeKey(command) => match **command {
            KeyCommand::Link { .. } => "link-objects",
            KeyCommand::Restrict { .. } => "set-meta",
            KeyCommand::Share { .. } => "share-object",
            KeyCommand::Delete { .. } => "destroy-object",
        },
        Command::Tick { .. } => "tick",
        Command::ConfirmClock => "confirm-clock",
        Command::AcceptLoss => "accept-loss",
        Command::UnlockAdmin { .. } => "unlock-admin",
        Command::SetOwnership { .. } => "set-ownership",
        Command::ResetAdminPassword { .. } => "reset-admin-password",
        Command::ResetGatewayUser { .. } => "reset-gateway-user",
    }
}

/// A name as the audit log keeps it. A stranger may give any name, and must not fill the disk with it. A name that was
/// cut is marked.
pub(crate) fn cut(name: &str) -> String {
    name.chars().take(USER_NAME_CHARS_MAX + 1).collect()
}

/// The objects and the user that a command is about.
fn targets(state: &State, command: &Command) -> (Vec<u64>, String) {
    match command {
        Command::CreateUser { name, .. }
        | Command::DeleteUser { name, .. }
        | Command::ChangePassword { name, .. }
        | Command::RotatePassword { name, .. }
        | Command::ChangeSigner { name, .. }
        | Command::InsertUser { name, .. }
        | Command::ResetGatewayUser { name, .. }
        | Command::ChargeLogin { name, .. } => (Vec::new(), cut(name)),
        Command::OpenLogin { user, .. }
        | Command::AdoptLogin { user, .. }
        | Command::UnlockAdmin { user, .. }
        | Command::ResetAdminPassword { user, .. }
        | Command::RefundCharge { user, .. }
        | Command::ConfirmCharge { user, .. }
        | Command::RefundLogin { user, .. } => {
            (Vec::new(), state.user(*user).map(|user| user.name.clone()).unwrap_or_default())
        }
        Command::ActivateCluster { .. } => (Vec::new(), "admin".to_owned()),
        Command::UseKey { handle, .. } if handle.0 == 0 => (Vec::new(), String::new()),
        Command::DestroyObject { handle }
        | Command::SetMeta { handle, .. }
        | Command::SetRules { handle, .. }
        | Command::LeaseUses { handle, .. }
        | Command::UseKey { handle, .. } => (vec![handle.0], String::new()),
        Command::ShareObject { handle, name, .. } => (vec![handle.0], cut(name)),
        Command::WholeKey(command) => match &**command {
            KeyCommand::Share { handle, name, .. } => (vec![handle.0], cut(name)),
            command => (Vec::from_iter(command.handle().map(|it| it.0)), String::new()),
        },
        Command::GenerateToken { key, .. } if key.0 != 0 => (vec![key.0], String::new()),
        Command::Approved { command, .. } | Command::OwnerSigned { command, .. } => {
            targets(state, command)
        }
        Command::CreateCluster { .. }
        | Command::InitialiseCluster { .. }
        | Command::InitToken { .. }
        | Command::InitPin { .. }
        | Command::CloseLogins { .. }
        | Command::SeeLogins { .. }
        | Command::ChangeTrust { .. }
        | Command::Lifecycle(_)
        | Command::Request(_)
        | Command::Requested { .. }
        | Command::OpenWorkloadLogin { .. }
        | Command::CreateObjects { .. }
        | Command::CreateShared { .. }
        | Command::InsertObject { .. }
        | Command::WriteRecords { .. }
        | Command::RunSchedule { .. }
        | Command::Tick { .. }
        | Command::ConfirmClock
        | Command::AcceptLoss
        | Command::SetOwnership { .. }
        | Command::GenerateToken { .. }
        | Command::DeleteTokens { .. }
        | Command::SetQuorumValue { .. }
        | Command::SetTokenTimeouts { .. }
        | Command::RegisterTrustAnchor { .. }
        | Command::DeregisterTrustAnchor { .. }
        | Command::SetMtlsEnforcement { .. } => (Vec::new(), String::new()),
        // On success the record names the new keys instead.
        Command::RotateKeys { keys } => {
            (keys.iter().map(|(handle, _)| handle.0).collect(), String::new())
        }
        Command::Remask { objects } => {
            (objects.iter().map(|(handle, ..)| handle.0).collect(), String::new())
        }
        Command::AddMember { .. }
        | Command::RequestJoin { .. }
        | Command::ApproveJoin { .. }
        | Command::BeginLeave { .. }
        | Command::CancelLeave { .. }
        | Command::ReleaseMember { .. }
        | Command::RemoveMember { .. }
        | Command::UpdateMember { .. }
        | Command::SetJoinPolicy { .. }
        | Command::SetCutOffPolicy { .. }
        | Command::SetSecurityGroup { .. }
        | Command::SetQuota { .. }
        | Command::RaiseLevel { .. }
        | Command::SetRecoveryKeys { .. }
        | Command::RotateSecrets { .. }
        | Command::InstallClusterCertificate { .. }
        | Command::MergeFailures { .. }
        | Command::Recovered { .. }
        | Command::CommitAuditHead { .. }
        | Command::ReportUses(_)
        | Command::SetAuditPolicy { .. }
        | Command::SetSecurityDomain { .. } => (Vec::new(), String::new()),
    }
}

/// The HSMs that a command is about, by name: `state` still has those that it takes away.
fn target_hsms(state: &State, command: &Command) -> Vec<String> {
    let named = |node: &NodeId| state.member(*node).map(|member| member.hsm_id.clone());
    match command {
        Command::OwnerSigned { command, .. } => target_hsms(state, command),
        Command::AddMember { member, .. } | Command::RequestJoin { member } => {
            vec![member.hsm_id.chars().take(HSM_ID_CHARS_MAX).collect()]
        }
        Command::ApproveJoin { fingerprint } => {
            let waiting = state.join_requests().find(|(waiting, _)| *waiting == fingerprint);
            waiting.map(|(_, request)| request.member.hsm_id.clone()).into_iter().collect()
        }
        Command::BeginLeave { node }
        | Command::CancelLeave { node, .. }
        | Command::ReleaseMember { node, .. }
        | Command::RemoveMember { node, .. }
        | Command::UpdateMember { node, .. } => named(node).into_iter().collect(),
        Command::RotateSecrets { sealed, .. } => {
            sealed.iter().filter_map(|(node, _)| named(node)).collect()
        }
        Command::Recovered { members, .. } => members.iter().filter_map(named).collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stranger_cannot_fill_the_audit_log_with_a_name() {
        assert_eq!(cut("crypto_user"), "crypto_user");
        assert_eq!(cut(&"ä".repeat(70_000)).chars().count(), USER_NAME_CHARS_MAX + 1);
    }
}
