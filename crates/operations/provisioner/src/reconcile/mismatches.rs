//! Differences between the directory's servers and the cluster's members that only the owner can resolve.

use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};

use crate::directory::{ClusterDir, HsmDescription, ServerLocation, shell_quote};

/// Describes a server that the directory has and the cluster does not list, with the cure.
pub fn unlisted_server(cluster_dir: &ClusterDir, hsm: &HsmDescription) -> String {
    format!(
        "the cluster no longer lists {name}. If another copy of this directory has removed it, run `strongroom leave \
         {}{}`",
        shell_quote(&hsm.name()),
        cluster_dir.dir_option(),
        name = hsm.name(),
    )
}

/// If this member has a leader and lists a server that the directory lacks: that problem, with the cure.
pub fn unknown_servers(
    cluster_dir: &ClusterDir,
    hsms: &[HsmDescription],
    status: &StatusReply,
) -> Option<String> {
    let named = || status.members.iter().filter(|member| !member.name.is_empty());
    let is_unknown = |member: &MemberStatus| hsms.iter().all(|hsm| hsm.hsm_id != member.hsm_id);
    if status.leader.is_empty() || status.cut_off_ms > 0 || !named().any(is_unknown) {
        return None;
    }
    let location = |member| shell_quote(&ServerLocation::of_member(member).to_string());
    Some(format!(
        "this directory is out of date: too few of its servers are left to confirm the cluster's new ones. If these are \
         your servers, run `strongroom init {}{}`",
        named().map(location).collect::<Vec<_>>().join(" "),
        cluster_dir.dir_option()
    ))
}

/// If this server waits to join a cluster whose `level` it does not support: that problem, with the cures.
pub fn too_old(
    cluster_dir: &ClusterDir,
    hsm: &HsmDescription,
    status: &StatusReply,
    level: u32,
) -> Option<String> {
    let is_too_old = status.state() == HsmState::Waiting && status.level_known < level;
    let name = shell_quote(&hsm.location().filter(|_| is_too_old)?.to_string());
    Some(format!(
        "{name} runs version {}, which is too old for this cluster. Install version {} there, restart its service, and \
         run `strongroom add {name}{option}`. Or give it up: `strongroom leave {name}{option}`",
        status.release(),
        env!("CARGO_PKG_VERSION"),
        option = cluster_dir.dir_option()
    ))
}

/// The cure for a directory that knows none of the cluster's servers.
pub fn replaced_servers_cure(cluster_dir: &ClusterDir) -> String {
    format!(
        "If another copy of this directory has replaced its servers, run `strongroom init SERVER…{}` with today's names. \
         After a restore, use the restored cluster's directory",
        cluster_dir.dir_option()
    )
}
