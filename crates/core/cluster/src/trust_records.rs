//! Describes changes of issuers and bindings, and logins without a password, for the audit log.

use strongroom_audit::records::{ChangeRecord, WorkloadRecord};
use strongroom_vault::trust::{LoginBinding, TokenIssuer, TrustChange};
use strongroom_vault::{Command, NodeId, State, UserId};

/// A refused command may have texts of any length.
const TEXT_CHARS_MAX: usize = 2048;

/// The name of a change in the audit log.
pub(crate) fn name(change: &TrustChange) -> &'static str {
    match change {
        TrustChange::SetIssuer(_) => "set-issuer",
        TrustChange::RemoveIssuer(_) => "remove-issuer",
        TrustChange::SetFetchedKeys(_) => "fetch-issuer-keys",
        TrustChange::AddBinding(_) => "add-binding",
        TrustChange::RemoveBinding(_) => "remove-binding",
        TrustChange::DisablePassword(_) => "disable-password",
        TrustChange::SetCap(_) => "set-user-cap",
        TrustChange::EnrolGatewayKey(_) => "enrol-gateway-key",
    }
}

/// Adds the user, issuer and subject to the record of a command that has them. Call it before the command is applied.
pub(crate) fn complete(record: &mut ChangeRecord, state: &State, command: &Command) -> Option<()> {
    match command {
        Command::Approved { command, .. } | Command::OwnerSigned { command, .. } => {
            complete(record, state, command)
        }
        Command::OpenWorkloadLogin { verified, token_subject, .. } => {
            add_binding(record, state, state.binding(verified.binding)?)?;
            record.workload.as_mut().map(|it| it.add_token_subject(token_subject))
        }
        Command::CreateUser { application: Some(keys), .. } => add_binding(
            record,
            state,
            &LoginBinding {
                public_key: keys.login_key.clone(),
                kms_access_hash: keys.kms_access_hash.clone(),
                ..LoginBinding::default()
            },
        ),
        Command::ChangeTrust { change } => match &**change {
            TrustChange::SetIssuer(issuer) => add_issuer(record, state, issuer),
            TrustChange::RemoveIssuer(name) => {
                add_issuer(record, state, state.issuer_by_name(name)?)
            }
            TrustChange::SetFetchedKeys(new) => add_issuer(
                record,
                state,
                &TokenIssuer {
                    keys: new.keys.clone(),
                    skipped_keys: new.skipped_keys.clone(),
                    ..state.issuer(new.id)?.clone()
                },
            ),
            TrustChange::AddBinding(binding) | TrustChange::EnrolGatewayKey(binding) => {
                add_binding(record, state, binding)
            }
            TrustChange::RemoveBinding(id) => add_binding(record, state, state.binding(*id)?),
            TrustChange::DisablePassword(user) => add_user(record, state, *user),
            TrustChange::SetCap(cap) => {
                record.cap_percent = cap.percent;
                add_user(record, state, cap.user)
            }
        },
        _ => None,
    }
}

fn add_issuer(record: &mut ChangeRecord, state: &State, issuer: &TokenIssuer) -> Option<()> {
    let keys: Vec<_> = issuer.keys.iter().map(ToString::to_string).collect();
    let source = if issuer.jwks_url.is_empty() { "an admin" } else { &issuer.jwks_url };
    let skipped = match issuer.skipped_keys.as_slice() {
        [] => String::new(),
        skipped => format!(", skipped [{}]", skipped.join("; ")),
    };
    record.workload = Some(Box::new(WorkloadRecord {
        issuer_name: bounded(&issuer.name),
        issuer: bounded(&issuer.url),
        detail: bounded(&format!(
            "audience {}, keys from {source} [{}]{skipped}",
            state.audience(issuer),
            keys.join(", ")
        )),
        ..WorkloadRecord::default()
    }));
    Some(())
}

fn add_binding(record: &mut ChangeRecord, state: &State, binding: &LoginBinding) -> Option<()> {
    let (issuer_name, issuer) = state.issuer_names(binding);
    record.target_hsms.extend(state.member(NodeId(binding.node)).map(|it| it.hsm_id.clone()));
    record.workload = Some(Box::new(WorkloadRecord {
        issuer_name,
        issuer,
        subject: bounded(&binding.display_subject()),
        kms_role: bounded(&binding.kms_role),
        detail: match binding.max_age_seconds {
            0 if !binding.kms_access_hash.is_empty() => "with a KMS access key".to_owned(),
            0 => String::new(),
            seconds => format!("maximum age {seconds} s"),
        },
    }));
    add_user(record, state, binding.user)
}

fn add_user(record: &mut ChangeRecord, state: &State, user: u32) -> Option<()> {
    let user = state.user(UserId(user))?;
    (record.target_user, record.target_role) = (user.name.clone(), user.role as u32);
    Some(())
}

fn bounded(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}
