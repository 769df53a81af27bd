//! The requests that the owner of a cluster of servers signs, and the records of who has sent a request.

use prost::Message as _;
use strongroom_audit::records::{ActorKind, ChangeRecord};
use strongroom_files::pem;
use strongroom_pki::{Certificate, chain, verify_message};
use strongroom_vault::level::HAS_OWNERSHIP;
use strongroom_vault::{Command, Replicator as _, State};
use strongroom_wire::ownership::{
    KitRotation, Ownership, RESET_PASSWORD_INFO, RecordCaller, ResetAdminPassword, SetOwnership,
};

use super::supervision::{check_supervised, open};
use crate::hsm::{ClientComponents, Hsm, Member};
use crate::net::request_loop::MALFORMED_REQUEST;
use crate::service::ownership::settings;
use crate::service::propose;

const CONFLICT: &str = "another command has just changed the cluster: repeat this one";
/// Of each text in a caller's record.
const TEXT_CHARS_MAX: usize = 1024;

/// Checks a signature of customerCA's key.
pub(super) fn check_signature(
    state: &State,
    statement: &[u8],
    signature: &[u8],
) -> Result<(), String> {
    let owner = state.trust_anchor().and_then(|der| Certificate::from_der(der).ok());
    let owner = owner.ok_or("the cluster has no customerCA")?;
    verify_message(&owner.public_key, statement, signature).map_err(|_| {
        "the signature is not that of customerCA's key; sign with customerCA.key".to_owned()
    })
}

/// Waits for all committed changes. Without a leader it fails at once.
pub(super) fn catch_up(member: &Member) -> Result<(), String> {
    member.node.status().leader.ok_or("this HSM is not in touch with a majority")?;
    member.node.read_barrier().map(drop).map_err(|e| e.to_string())
}

pub(super) fn set_ownership(
    hsm: &Hsm,
    member: &Member,
    request: SetOwnership,
) -> Result<(), String> {
    check_supervised(hsm)?;
    catch_up(member)?;
    let state = member.node.state().read();
    // Before the log has the command: an older HSM would stop at it.
    state.require_level(HAS_OWNERSHIP).map_err(|refusal| refusal.message)?;
    check_signature(&state, &request.statement(state.cluster_id()), &request.signature)?;
    let new = Ownership::decode(&request.ownership[..]).map_err(|_| MALFORMED_REQUEST)?;
    let version = settings(&state).map_or(0, |it| it.version);
    if version != request.previous_version || new.version <= version {
        return Err(CONFLICT.to_owned());
    }
    let rotation =
        new.rotation.as_ref().filter(|it| Some(&it.trust_anchor[..]) != state.trust_anchor());
    rotation.map(|it| check_rotation(&state, it, &new)).transpose()?;
    let command = Command::SetOwnership {
        previous: state.ownership().to_vec(),
        members_version: state.topology_version(),
        ownership: request.ownership,
        trust_anchor: rotation.map(|it| it.trust_anchor.clone()),
    };
    drop(state);
    propose(&*member.node, command).map(drop).map_err(|e| e.to_string())
}

/// A new kit must leave no server unreachable for its owner, and no client without a certificate that it accepts.
fn check_rotation(state: &State, rotation: &KitRotation, new: &Ownership) -> Result<(), String> {
    let anchor = Certificate::from_der(&rotation.trust_anchor).map_err(|e| e.to_string())?;
    chain::verify_root(&anchor).map_err(|fault| format!("the new customerCA {fault}"))?;
    let parse =
        |text: &String| Certificate::from_der(&pem::certificate(text.as_bytes()).ok()?).ok();
    let servers: Vec<_> = rotation.server_certificates.iter().filter_map(parse).collect();
    let is_certified =
        |id: &str| servers.iter().filter_map(Certificate::common_name).any(|it| it.ends_with(id));
    let keeps_clients = new.former_identity.as_ref().is_some_and(|former| {
        Some(&former.certificate[..]) == state.cluster_certificate()
            && former.generation == state.certified_generation()
    });
    if keeps_clients && state.members().all(|it| is_certified(&it.hsm_id)) {
        Ok(())
    } else {
        Err(CONFLICT.to_owned())
    }
}

pub(super) fn reset_admin_password(
    hsm: &Hsm,
    (member, service): (&Member, &ClientComponents),
    request: &ResetAdminPassword,
) -> Result<(), String> {
    catch_up(member)?;
    let state = member.node.state().read();
    state.require_level(HAS_OWNERSHIP).map_err(|refusal| refusal.message)?;
    check_signature(&state, &request.statement(state.cluster_id()), &request.signature)?;
    let user = state.user_by_name(&request.name).map(|user| user.id);
    drop(state);
    let user = user.ok_or_else(|| format!("the cluster has no user named {:?}", request.name))?;
    let password = open(hsm, RESET_PASSWORD_INFO, &request.sealed_password)?;
    service.engine.reset_admin_for_supervisor(user, password.as_bytes())
}

pub(super) fn record_caller(
    hsm: &Hsm,
    member: &Member,
    request: &RecordCaller,
) -> Result<(), String> {
    check_supervised(hsm)?;
    let bounded = |text: &str| text.chars().take(TEXT_CHARS_MAX).collect::<String>();
    let (action, target) = request.action.split_once(' ').unwrap_or((&request.action, ""));
    member.node.append_event(ChangeRecord {
        time_ms: crate::os::clock::now_ms(),
        actor: ActorKind::System.into(),
        command: format!("server-{}", bounded(action)),
        user_name: bounded(&request.caller),
        target_user: bounded(target),
        peer: bounded(&request.peer),
        ..ChangeRecord::default()
    });
    Ok(())
}
