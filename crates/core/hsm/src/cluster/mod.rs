//! How an HSM's membership begins, changes and ends. The crate `strongroom-cluster` replicates the log.
//!
//! [`bootstrap`] creates a cluster, [`joining`] adds an HSM, and [`removal`] removes one. [`rejoin`] rebuilds an HSM
//! whose disk is damaged or outdated, and [`recovery`] a cluster that has lost its majority. [`events`] reacts to what
//! the Raft node reports.

pub(crate) mod bootstrap;
pub(crate) mod events;
pub(crate) mod joining;
pub(crate) mod recovery;
pub(crate) mod rejoin;
pub(crate) mod removal;

use std::time::Duration;

use strongroom_cluster::{NodeStatus, Transport as _};
use strongroom_vault::{MajorityContact, Member as MemberRecord, Replicator as _};
use strongroom_wire::peer::{PeerOperation, PeerRequest, PeerResult};

use crate::data_dir::membership::peer_of;
use crate::hsm::{Hsm, Member};

/// A leader that stops waits this long for another one to lead.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);
/// Slow disks add at most this, so that the HSM stops before its supervisor kills it.
const SLOW_HAND_OVER_MAX: Duration = Duration::from_secs(4);
/// A welcome creates a store, and a removal overwrites several files.
const SYNCS_PER_REQUEST_MAX: u32 = 20;
/// The error for a reply of the wrong kind.
const UNEXPECTED_REPLY: &str =
    "the other HSM sent an unexpected reply; check that the HSMs' versions match";

/// An HSM that stops or leaves sends its clients to the others, and if it leads, it lets another one lead first:
/// changes go on without an election.
pub(crate) fn hand_over(hsm: &Hsm, member: &Member) {
    let others = {
        let state = member.node.state().read();
        state.members().filter(|member| !member.witness).count() > 1
    };
    // A client of the only HSM has nowhere else to go: its connection closes, and it comes again.
    if let Some(service) = member.service.as_ref().filter(|_| others) {
        service.engine.drain();
    }
    let status = member.node.status();
    if status.leader != Some(status.node) || status.members.len() < 2 {
        return;
    }
    // Two writes for the entries under way, and three for the election.
    let timeout = HAND_OVER_TIMEOUT + (5 * member.node.slowest_write()).min(SLOW_HAND_OVER_MAX);
    let handed_over =
        async { tokio::time::timeout(timeout, member.node.transfer_leadership()).await };
    match hsm.runtime.block_on(handed_over) {
        Ok(Ok(())) => tracing::info!("transferred leadership to another HSM"),
        Ok(Err(e)) => tracing::info!("cannot transfer leadership: {e}"),
        Err(_) => tracing::info!("timed out transferring leadership"),
    }
}

/// Sends a request to another member and waits for its result. A refusal is an error. `timeout` holds for fast disks.
fn call_member(
    hsm: &Hsm,
    from: &Member,
    to: &MemberRecord,
    operation: PeerOperation,
    timeout: Duration,
) -> Result<PeerResult, String> {
    let transport =
        hsm.transport.as_ref().ok_or("this is a local HSM, which cannot contact other HSMs")?;
    let peer = peer_of(to)
        .ok_or_else(|| format!("{} has an invalid address: {}", to.hsm_id, to.address))?;
    let request = PeerRequest {
        fence: from.node.fence(),
        from: from.membership.node().0,
        to: to.node.0,
        delays: None,
        operation: Some(operation),
        disk_room: None,
    };
    let timeout = timeout + from.node.slowest_write() * SYNCS_PER_REQUEST_MAX;
    let reply = hsm.runtime.block_on(transport.call(to.node, &peer, request, timeout));
    match reply.map_err(|e| e.to_string())?.result.ok_or(UNEXPECTED_REPLY)? {
        PeerResult::Refused(refusal) => Err(refusal.reason),
        result => Ok(result),
    }
}

/// How long the node has been without a majority; 0 while it has one.
pub(crate) fn cut_off_ms(status: &NodeStatus) -> u64 {
    match status.contact {
        MajorityContact::Connected => 0,
        MajorityContact::CutOff { for_ } => {
            u64::try_from(for_.as_millis()).unwrap_or(u64::MAX).max(1)
        }
    }
}
