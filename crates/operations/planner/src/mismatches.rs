//! Differences between the directory's servers and the cluster's members that only the owner can resolve. `option` is
//! ` --dir DIR`.

use strongroom_description::{
    ClusterDescription, GatewayKind, HsmDescription, PendingRemoval, ServerLocation,
};
use strongroom_escape::shell_quote;
use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};

use crate::{DirectoryState, Refusal, RefusalReason};

/// Describes a server that the directory has and the cluster does not list, with the cure.
pub fn unlisted_server(hsm: &HsmDescription, option: &str) -> String {
    format!(
        "the cluster no longer lists {name}. If another copy of this directory has removed it, run `strongroom leave \
         {}{option}`",
        shell_quote(&hsm.name()),
        name = hsm.name(),
    )
}

/// If this member has a leader and lists a server that the directory lacks: that problem, with the cure.
pub fn unknown_servers(
    hsms: &[HsmDescription],
    status: &StatusReply,
    option: &str,
) -> Option<String> {
    let named = || status.members.iter().filter(|member| !member.name.is_empty());
    let is_unknown = |member: &MemberStatus| hsms.iter().all(|hsm| hsm.hsm_id != member.hsm_id);
    if status.leader.is_empty() || status.cut_off_ms > 0 || !named().any(is_unknown) {
        return None;
    }
    let location = |member| shell_quote(&ServerLocation::of_member(member).to_string());
    Some(format!(
        "this directory is out of date: too few of its servers are left to confirm the cluster's new ones. If these are \
         your servers, run `strongroom init {}{option}`",
        named().map(location).collect::<Vec<_>>().join(" "),
    ))
}

/// If this server waits to join a cluster whose `level` it does not support: that problem, with the cures.
pub fn too_old(
    hsm: &HsmDescription,
    status: &StatusReply,
    level: u32,
    option: &str,
) -> Option<String> {
    let is_too_old = status.state() == HsmState::Waiting && status.level_known < level;
    let name = shell_quote(&hsm.location().filter(|_| is_too_old)?.to_string());
    Some(format!(
        "{name} runs version {}, which is too old for this cluster. Install version {} there, restart its service, and \
         run `strongroom add {name}{option}`. Or give it up: `strongroom leave {name}{option}`",
        status.release(),
        env!("CARGO_PKG_VERSION"),
    ))
}

/// The cure for a directory that knows none of the cluster's servers.
pub fn replaced_servers_cure(option: &str) -> String {
    format!(
        "If another copy of this directory has replaced its servers, run `strongroom init SERVER…{option}` with today's \
         names. After a restore, use the restored cluster's directory"
    )
}

/// Describes a server that `init` or `restore` names and the cluster does not have, with the cures.
pub fn not_a_member(directory: &DirectoryState, server: &ServerLocation) -> String {
    format!(
        "{} is the directory of {}, which has no server {server}. `strongroom add {server}{}` adds it; a new cluster \
         needs a new --dir",
        directory.path, directory.description.cluster_id, directory.option
    )
}

/// The option of a `wanted` gateway that the directory lacks, or has with other names.
pub fn missing_gateway(
    found: &ClusterDescription,
    wanted: &[(GatewayKind, Vec<String>)],
) -> Option<String> {
    let mut found = found.clone();
    let (kind, _) = wanted.iter().find(|(kind, names)| {
        found.gateways(*kind).as_ref().is_none_or(|it| !names.is_empty() && it.names != *names)
    })?;
    Some(format!("--{0} or --{0}-name", kind.command()))
}

/// For a repeated `--force`: checks that an HSM has left in that way. `leaving` is what the directory has noted.
pub fn check_left_by_force(
    name: &str,
    leaving: Option<&PendingRemoval>,
    option: &str,
) -> Result<(), Refusal> {
    let problem = match leaving {
        None => "through another copy of this directory, so the cluster may have kept its key",
        Some(leaving) if leaving.force => return Ok(()),
        Some(_) => "with a receipt for its secrets, so the cluster has kept its key",
    };
    Err(RefusalReason::InvalidRequest.with(format_args!(
        "{name} has left {problem}. For a new key, run `strongroom replace HSM --force{option}` on any member"
    )))
}
