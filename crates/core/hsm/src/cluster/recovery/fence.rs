//! Announces a recovery's fence to the HSMs that the recovery gave up.
//!
//! Their own requests don't always reach a survivor: followers call only voters, and every survivor may have been a
//! learner. So each HSM that learns of a fence records the members that it knew before, and keeps calling them. The
//! survivors do so until a member takes over the address; a fenced HSM does so for as long as it runs.

use std::sync::atomic::Ordering;
use std::time::Duration;

use strongroom_cluster::{Peer, Transport as _};
use strongroom_vault::{Replicator as _, State};
use strongroom_wire::peer::{PeerOperation, PeerRequest, PreVote};

use crate::Error;
use crate::data_dir::membership::{Membership, peer_of};
use crate::hsm::Hsm;

/// Announcements repeat every second, so a slower one is of no use.
const TIMEOUT: Duration = Duration::from_secs(1);

fn file_name(fence: u64) -> String {
    format!("members-before-recovery-{fence}.json")
}

/// Records the members from before the recovery that raised the fence to `fence`.
///
/// # Errors
/// If the file can't be written.
pub(crate) fn record_members(hsm: &Hsm, fence: u64, before: &Membership) -> Result<(), Error> {
    before.save_as(hsm.path(), &file_name(fence))
}

/// Sends one round of announcements, without waiting for replies.
pub(crate) fn announce(hsm: &Hsm) {
    match hsm.member() {
        Some(member) => {
            let fence = member.node.state().read().fence();
            for recovery in 1..=fence {
                send(hsm, recovery, fence, |peer| is_given_up(&member.node.state().read(), peer));
            }
        }
        None => match hsm.fenced_by.load(Ordering::Acquire) {
            0 => {}
            fence => send(hsm, fence, fence, |_| true),
        },
    }
}

/// Whether the cluster has expelled this HSM, and it could still return to its address.
fn is_given_up(state: &State, peer: &Peer) -> bool {
    state.is_revoked(&peer.device_key)
        && !state.members().filter_map(peer_of).any(|member| member.address == peer.address)
}

/// Announces `fence` to the selected members from before one recovery.
fn send(hsm: &Hsm, recovery: u64, fence: u64, is_recipient: impl Fn(&Peer) -> bool) {
    let Some(transport) = &hsm.transport else { return };
    let before = match Membership::load_from(hsm.path(), &file_name(recovery)) {
        Ok(Some(before)) => before,
        // This HSM joined later, or the operator has deleted the file.
        Ok(None) => return,
        Err(e) => return tracing::warn!("cannot tell the former members about the recovery: {e}"),
    };
    for (node, peer) in before.peers().filter(|(_, peer)| is_recipient(peer)) {
        // Every version compares the fence before it checks the addressee. No member has the number 0, so a recipient
        // that has this fence already refuses the request without any effect.
        let request = PeerRequest {
            fence,
            from: before.node().0,
            to: 0,
            delays: None,
            operation: Some(PeerOperation::PreVote(PreVote::default())),
            disk_room: None,
        };
        // The reply is ignored: the old side may have removed this HSM since, and must not be able to end it.
        hsm.runtime.spawn(transport.call(node, &peer, request, TIMEOUT));
    }
}
