//! Differences between the directory's servers and the cluster's members that only the owner can resolve.

use strongroom_description::{
    ClusterDescription, GatewayKind, HsmDescription, PendingRemoval, ServerLocation,
};
use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};
use strongroom_wire::cure::{Advice, CureContext};
use strongroom_wire::{advice, command, cure};

use crate::{Observation, Refusal, RefusalReason};

/// Describes a server that the directory has and the cluster does not list, with the cure.
pub fn unlisted_server(hsm: &HsmDescription) -> Advice {
    let name = hsm.name();
    advice![
        format!(
            "the cluster no longer lists {name}. If another copy of this directory has removed it, run "
        ),
        command!("leave {}", name),
    ]
}

/// If this member has a leader and lists a server that the directory lacks: that problem, with the cure.
pub fn unknown_servers(hsms: &[HsmDescription], status: &StatusReply) -> Option<Advice> {
    let named = || status.members.iter().filter(|member| !member.name.is_empty());
    let is_unknown = |member: &MemberStatus| hsms.iter().all(|hsm| hsm.hsm_id != member.hsm_id);
    if status.leader.is_empty() || status.cut_off_ms > 0 || !named().any(is_unknown) {
        return None;
    }
    Some(advice![
        "this directory is out of date: too few of its servers are left to confirm the cluster's new ones. If these are \
         your servers, run ",
        command!("init").with_arguments(named().map(ServerLocation::of_member)),
    ])
}

/// If this server waits to join a cluster whose `level` it does not support: that problem, with the cures.
pub fn too_old(hsm: &HsmDescription, status: &StatusReply, level: u32) -> Option<Advice> {
    let is_too_old = status.state() == HsmState::Waiting && status.level_known < level;
    let name = hsm.location().filter(|_| is_too_old)?;
    Some(advice![
        format!(
            "{name} runs version {}, which is too old for this cluster. Install version {} there, restart its service, \
             and run ",
            status.release(),
            env!("CARGO_PKG_VERSION"),
        ),
        command!("add {}", name),
        ". Or give it up: ",
        command!("leave {}", name),
    ])
}

/// The cure for a directory that knows none of the cluster's servers.
pub fn replaced_servers_cure() -> Advice {
    advice![
        "If another copy of this directory has replaced its servers, run ",
        command!("init SERVER…"),
        " with today's names. After a restore, use the restored cluster's directory",
    ]
}

/// Describes a server that `init` or `restore` names and the cluster does not have, with the cures.
pub fn not_a_member(state: &Observation, server: &ServerLocation) -> String {
    let (dir, id) = (&state.cure_context().dir, &state.description().cluster_id);
    let cure = match state.members().next() {
        Some(_) => {
            format!("{} adds it; a new cluster needs a new --dir", cure!(state, "add {}", server))
        }
        None => {
            "None of its HSMs responds. To restore it or to make a new cluster, give a new --dir"
                .to_owned()
        }
    };
    format!("{dir} is the directory of {id}, which has no server {server}. {cure}")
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
pub(crate) fn check_left_by_force(
    name: &str,
    leaving: Option<&PendingRemoval>,
    context: &CureContext,
) -> Result<(), Refusal> {
    let problem = match leaving {
        None => "through another copy of this directory, so the cluster may have kept its key",
        Some(leaving) if leaving.force => return Ok(()),
        Some(_) => "with a receipt for its secrets, so the cluster has kept its key",
    };
    Err(RefusalReason::InvalidRequest.with(format_args!(
        "{name} has left {problem}. For a new key, run {} on any member",
        cure!(context, "replace HSM --force")
    )))
}
