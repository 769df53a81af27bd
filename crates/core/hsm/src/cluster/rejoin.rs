//! An HSM rejoins under a new number if its disk is damaged, rolled back, or from before a recovery. It sets its store
//! aside and fetches everything from the members, as a learner. Its device key and secrets stay.

use std::sync::Arc;
use std::time::Duration;

use strongroom_cluster::{DeviceKeyHash, MemberRole, MemberStatus, NodeStatus, Transport as _};
use strongroom_store::Store;
use strongroom_vault::{Command, Endorsement, Outcome, Replicator as _};
use strongroom_wire::peer::{
    LogPositionReply, LogPositionRequest, PeerOperation, PeerRequest, PeerResult, Rejoin,
    RejoinReply,
};

use crate::cluster::joining::peer_member;
use crate::data_dir::membership::Membership;
use crate::hsm::{Hsm, Member};
use crate::service::propose;

/// Why a copy serves nobody.
pub(crate) const COPY: &str = "it is fenced, because it runs on a copy of the data directory of an \
    HSM that is still running. Stop it";

/// The time for a member to commit the new number.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The time for a member to say whether it is in touch.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after no member has helped.
const PAUSE: Duration = Duration::from_secs(1);

/// Stops `old` and rejoins, unless another rejoin or a recovery has already stopped it.
pub(crate) fn begin(
    hsm: &Arc<Hsm>,
    old: Arc<Member>,
    mut membership: Membership,
    why: &'static str,
) {
    let Some(guard) = hsm.lock_if_current(&old) else {
        return tracing::info!(
            "not rejoining, because this HSM has already stopped or restarted: {why}"
        );
    };
    hsm.retire(why);
    drop(guard);
    membership.add_peers(&old.node.introduced());
    old.node.stop();
    drop(old);
    run(hsm, &membership, why);
}

/// Waits for a new number from a member, then restarts the retired HSM with it. Also returns if it is refused.
pub(crate) fn run(hsm: &Arc<Hsm>, membership: &Membership, why: &str) {
    tracing::error!("this HSM is rejoining its cluster with an empty store: {why}");
    loop {
        match ask(hsm, membership) {
            Ok(reply) => {
                let next = Membership::welcomed(
                    membership.cluster_id.clone(),
                    reply.node,
                    membership.witness,
                    &reply.members,
                );
                let begun = hsm.restart_member(hsm.lock_membership(), None, next, |folder| {
                    let aside = Store::set_aside(folder)?;
                    tracing::warn!(?aside, "moved the old store aside");
                    Ok(())
                });
                if let Err(e) = begun {
                    tracing::error!("stopping this HSM: cannot rejoin the cluster: {e}");
                    hsm.stop.request();
                }
                return;
            }
            Err(RejoinError::Removed) => return hsm.was_removed(),
            Err(RejoinError::GivenUp) => {
                return hsm.retire("the cluster was recovered without this HSM");
            }
            Err(RejoinError::Copy) => return hsm.retire(COPY),
            Err(RejoinError::Later(e)) => {
                tracing::warn!("cannot rejoin the cluster yet; will retry: {e}")
            }
        }
        std::thread::sleep(PAUSE);
    }
}

/// Whether the others have the keys, and a majority without this HSM.
pub(crate) fn is_redundant(hsm: &Hsm, member: &Member) -> bool {
    let status = member.node.status();
    let voters = status.members.iter().filter(|other| other.role != MemberRole::Learner);
    let (mut voting, mut in_touch, mut with_keys) = (0, 0, false);
    for voter in voters {
        voting += 1;
        if voter.node == status.node {
            continue;
        }
        let Some(reply) = survey(hsm, &status, voter) else { continue };
        // Only a leader's entries show whether its log conflicts with this one. Its keepalives don't.
        if reply.last.is_some_and(|last| last.term > status.last_term) {
            return false;
        }
        if reply.cut_off_ms == 0 {
            in_touch += 1;
            with_keys |= !voter.peer.witness;
        }
    }
    // The others may have gone on from older disks, and the node may find that out during the surveys.
    with_keys && in_touch * 2 > voting && member.node.follows_majority()
}

/// Asks a member at its listed address for its status. One that waits to rejoin does not answer.
fn survey(hsm: &Hsm, own: &NodeStatus, other: &MemberStatus) -> Option<LogPositionReply> {
    let operation = Some(PeerOperation::Survey(LogPositionRequest::default()));
    let request = PeerRequest {
        fence: own.fence,
        from: own.node.0,
        to: other.node.0,
        delays: None,
        operation,
        disk_room: None,
    };
    let call = hsm.transport.as_ref()?.call(other.node, &other.peer, request, SURVEY_TIMEOUT);
    match hsm.runtime.block_on(call).ok()?.result? {
        PeerResult::Survey(reply) => Some(reply),
        _ => None,
    }
}

enum RejoinError {
    Removed,
    GivenUp,
    Copy,
    Later(String),
}

fn ask(hsm: &Hsm, membership: &Membership) -> Result<RejoinReply, RejoinError> {
    let transport = hsm.transport.as_ref().ok_or_else(|| {
        RejoinError::Later("this is a local HSM, which cannot contact other HSMs".to_owned())
    })?;
    let mut last = "this HSM knows no other member".to_owned();
    for (node, peer) in membership.peers().filter(|(node, _)| *node != membership.node()) {
        let request = PeerRequest {
            // It belongs to no fence now: the member that answers names the current one.
            fence: 0,
            from: membership.node().0,
            to: node.0,
            delays: None,
            operation: Some(PeerOperation::Rejoin(Rejoin {})),
            disk_room: None,
        };
        let call = transport.call(node, &peer, request, TIMEOUT);
        match hsm.runtime.block_on(call).map(|reply| reply.result) {
            Ok(Some(PeerResult::Rejoin(reply))) if reply.node > 0 => return Ok(reply),
            Ok(Some(PeerResult::Rejoin(reply))) if reply.runs_elsewhere => {
                return Err(RejoinError::Copy);
            }
            Ok(Some(PeerResult::Removed(_))) => return Err(RejoinError::Removed),
            Ok(Some(PeerResult::Fenced(_))) => return Err(RejoinError::GivenUp),
            Ok(Some(PeerResult::Refused(refused))) => last = refused.reason,
            Ok(_) => {
                last = format!(
                    "{} sent an unexpected reply; check that the HSMs' versions match",
                    peer.hsm_id
                )
            }
            Err(e) => last = format!("{}: {e}", peer.hsm_id),
        }
    }
    Err(RejoinError::Later(last))
}

/// Gives the member of this device key a new number, unless it still serves: then a copy asks.
///
/// # Errors
/// The reason, for the caller.
pub(crate) fn answer(
    hsm: &Hsm,
    member: &Member,
    from: &DeviceKeyHash,
) -> Result<RejoinReply, String> {
    let status = member.node.status();
    let record = {
        let state = member.node.state().read();
        // The state still lists the HSMs that were given up. One that rejoined now would be removed a moment later,
        // and would destroy the secrets of its store.
        if state.fence() < status.fence {
            return Err("the cluster's recovery is not committed yet; retry shortly".to_owned());
        }
        state.member_by_key(from).cloned().ok_or("no member has this device key")?
    };
    let seated = status.members.iter().find(|other| other.node == record.node);
    if seated.is_some_and(|seated| survey(hsm, &status, seated).is_some()) {
        tracing::error!(
            "refused a copy of {} that tried to rejoin: the original is still running",
            record.hsm_id
        );
        return Ok(RejoinReply { runs_elsewhere: true, ..RejoinReply::default() });
    }
    let replaces = Some(record.node);
    let command =
        Command::AddMember { member: record, endorsement: Endorsement::Provisioner, replaces };
    let node = match propose(&*member.node, command).map_err(|e| e.to_string())? {
        Outcome::MemberAdded(node) => node.0,
        other => return Err(format!("internal error: unexpected result of AddMember: {other:?}")),
    };
    let state = member.node.state().read();
    Ok(RejoinReply {
        node,
        members: state.members().filter_map(peer_member).collect(),
        runs_elsewhere: false,
    })
}
