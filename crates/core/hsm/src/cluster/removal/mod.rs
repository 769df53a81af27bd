//! This process's part in a removal. [`strongroom_cluster::removal`] decides.

mod receipt;

use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message as _;
use strongroom_cluster::removal::{self, RemovalFlag, RemovalGuard, RemovalHost, Requirement};
use strongroom_cluster::{MemberRole, MemberStatus, Node, Transport as _};
use strongroom_vault::level::AGREES_ON_DEPARTURES;
use strongroom_vault::{Member as MemberRecord, NodeId, Replicator as _};
use strongroom_wire::admin::{RemovalReply, RemoveHsm};
use strongroom_wire::leaving::{LeaveAnswer, LeaveMessage, ReceiptStatement};
use strongroom_wire::peer::{
    Leave, LogPositionReply, LogPositionRequest, PeerOperation, PeerRequest, PeerResult,
};

use self::receipt::{check_receipt, sign_receipt};
use crate::certificates::P256Key;
use crate::cluster::{UNEXPECTED_REPLY, call_member, hand_over, recovery};
use crate::hsm::{Hsm, Member};
use crate::lock;
use crate::os::clock;

/// The time for a leaver to check the others, hand over leadership, destroy its secrets and say so, on a fast disk.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(15);
/// A leaver ends after this long, whether or not it has heard of its removal. On a busy machine that may take long, and
/// of two HSMs the other one is lost without it.
const LEAVER_LIFE: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(20);

struct MemberProcess<'a> {
    hsm: &'a Hsm,
    member: &'a Member,
}

impl RemovalHost for MemberProcess<'_> {
    fn node(&self) -> &Node {
        &self.member.node
    }

    fn is_witness(&self) -> bool {
        self.member.membership.witness
    }

    fn flag(&self) -> &RemovalFlag {
        &self.member.removing
    }

    fn survey(&self, members: &[MemberStatus], timeout: Duration) -> Vec<Option<LogPositionReply>> {
        let (Self { hsm, member }, status) = (self, self.member.node.status());
        let ask = |other: &MemberStatus| {
            if other.node == status.node {
                return Some(recovery::survey(member, &LogPositionRequest::default()));
            }
            let request = PeerRequest {
                fence: status.fence,
                from: status.node.0,
                to: other.node.0,
                delays: None,
                operation: Some(PeerOperation::Survey(LogPositionRequest::default())),
                disk_room: None,
            };
            let call = hsm.transport.as_ref()?.call(other.node, &other.peer, request, timeout);
            match hsm.runtime.block_on(call).ok()?.result? {
                PeerResult::Survey(reply) => Some(reply),
                _ => None,
            }
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = members.iter().map(|other| scope.spawn(|| ask(other))).collect();
            let answers = threads.into_iter().map(|thread| thread.join());
            answers.map(|it| it.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
        })
    }

    fn ask_to_leave(&self, leaver: &MemberRecord) -> Result<Vec<u8>, String> {
        let cluster_id = self.member.node.state().read().cluster_id().to_owned();
        let message = LeaveMessage { cluster_id, hsm_id: leaver.hsm_id.clone() };
        let operation = PeerOperation::Leave(Leave { request: message.encode_to_vec() });
        match call_member(self.hsm, self.member, leaver, operation, LEAVE_TIMEOUT)? {
            PeerResult::Leave(reply) => {
                let answer = LeaveAnswer::parse(&reply.reply).map_err(|e| e.to_string())?;
                if answer.refusal.is_empty() { Ok(answer.receipt) } else { Err(answer.refusal) }
            }
            _ => Err(UNEXPECTED_REPLY.to_owned()),
        }
    }

    fn check_receipt(&self, receipt: &[u8], leaver: &MemberRecord) -> Result<(), String> {
        let cluster_id = self.member.node.state().read().cluster_id().to_owned();
        check_receipt(receipt, leaver, &cluster_id).map(drop).map_err(|e| e.to_string())
    }

    fn elapsed(&self) -> Duration {
        self.hsm.started.elapsed()
    }

    fn sleep(&self, duration: Duration) {
        std::thread::sleep(duration);
    }
}

/// Removes a member.
///
/// # Errors
/// Why it is still a member, and what to do.
pub(crate) fn remove(
    hsm: &Arc<Hsm>,
    member: &Member,
    asked: &RemoveHsm,
) -> Result<RemovalReply, String> {
    if asked.hsm_id == hsm.secrets.hsm_id && asked.receipt.is_empty() {
        return leave_by_itself(hsm, member);
    }
    removal::remove(&MemberProcess { hsm, member }, asked)
}

/// Completes the audit log for its last archiving. From level 3 on, this HSM gets its release first, and sends its clients
/// to the others.
///
/// # Errors
/// Why it may not leave.
pub(crate) fn prepare(hsm: &Hsm, member: &Member) -> Result<(), String> {
    let has_releases = member.node.state().read().level() >= AGREES_ON_DEPARTURES;
    if has_releases {
        removal::agree(
            &MemberProcess { hsm, member },
            member.membership.node(),
            Requirement::Removal,
        )
        .map_err(|error| format!("cannot remove {}: {error}", hsm.secrets.hsm_id))?;
        stop_serving(hsm, member);
    }
    if let Some(service) = &member.service {
        service.audit.pause_commits();
    }
    Ok(())
}

/// Sends the clients to the others, and reports the last uses of keys, which would go with this HSM's log.
fn stop_serving(hsm: &Hsm, member: &Member) {
    hand_over(hsm, member);
    if let Some(service) = &member.service {
        service.engine.report_last_uses(true);
    }
}

/// Checks that another HSM has all keys. After that, this one counts as a holder for nobody.
///
/// # Errors
/// If none responds.
pub(crate) fn check_zeroisation(hsm: &Hsm) -> Result<(), String> {
    // The others don't count a witness or an HSM that takes no part.
    let Some(member) = hsm.member().filter(|member| !member.membership.witness) else {
        return Ok(());
    };
    removal::check(
        &MemberProcess { hsm, member: &member },
        member.membership.node(),
        Requirement::Zeroisation,
    )
    .map(RemovalGuard::keep)
    .map_err(|error| error.to_string())
}

/// Leaves on the provisioner's order, and tells the cluster.
///
/// # Errors
/// The reason for the refusal.
pub(crate) fn leave_by_itself(hsm: &Arc<Hsm>, member: &Member) -> Result<RemovalReply, String> {
    let cluster_id = member.node.state().read().cluster_id().to_owned();
    let hsm_id = hsm.secrets.hsm_id.clone();
    let receipt = leave(hsm, member, &LeaveMessage { cluster_id, hsm_id })?;
    if !member.membership.witness {
        // If the cluster does not commit it, the operator still has the receipt.
        if let Err(e) = removal::expel(&member.node, member.membership.node(), true) {
            tracing::error!("this HSM has left, but cannot commit its removal to the cluster: {e}");
        }
    }
    let generation = member.node.state().read().generation();
    Ok(RemovalReply { receipt, generation })
}

/// Leaves: destroys the secrets on disk, and gives the receipt. The process ends when the cluster has
/// removed it: its vote may be needed for that. Asked again, it gives the same receipt.
///
/// # Errors
/// Why it does not leave; it is a member as before.
pub(crate) fn leave(
    hsm: &Arc<Hsm>,
    member: &Member,
    message: &LeaveMessage,
) -> Result<Vec<u8>, String> {
    let mut left = lock(&hsm.left);
    if let Some(receipt) = &*left {
        return Ok(receipt.clone());
    }
    if message.hsm_id != hsm.secrets.hsm_id || message.cluster_id != member.membership.cluster_id {
        return Err("the request to leave names another HSM or cluster".to_owned());
    }
    let process = MemberProcess { hsm, member };
    let guard = removal::agree(&process, member.membership.node(), Requirement::Removal)
        .map_err(|error| error.to_string())?;
    stop_serving(hsm, member);
    let key = P256Key::from_pkcs8("device signing key", hsm.secrets.device_key.as_bytes());
    let statement = ReceiptStatement {
        cluster_id: message.cluster_id.clone(),
        hsm_id: message.hsm_id.clone(),
        node: member.membership.node().0,
        time_ms: clock::now_ms(),
    };
    let receipt = key.and_then(|key| sign_receipt(&statement, &key)).map_err(|e| e.to_string())?;
    guard.keep();
    // Signed before, given only after: a receipt for secrets that are still there would be a lie.
    hsm.zeroiser()
        .destroy_on_disk(&format!("left {}", message.cluster_id))
        .map_err(|e| e.to_string())?;
    *left = Some(receipt.clone());
    end_when_removed(hsm);
    Ok(receipt)
}

/// Whether an HSM still counts for the majority. That ends a moment after its membership: of two HSMs, the one that
/// stays cannot take the other's vote away without that very vote. Nobody calls an HSM without a vote. It asks when it
/// hears nothing, and learns that it was removed.
pub(crate) fn has_vote(member: &Member, node: NodeId) -> bool {
    let members = member.node.status().members;
    members.iter().any(|other| other.node == node && other.role != MemberRole::Learner)
}

fn end_when_removed(hsm: &Arc<Hsm>) {
    let hsm = Arc::clone(hsm);
    let deadline = Instant::now() + LEAVER_LIFE;
    let wait = move || {
        let removed = || {
            hsm.member().is_none_or(|member| {
                let node = member.membership.node();
                // A witness has no state to see it in.
                !member.membership.witness
                    && member.node.state().read().member(node).is_none()
                    && !has_vote(&member, node)
            })
        };
        while Instant::now() < deadline && !removed() {
            std::thread::sleep(POLL);
        }
        tracing::info!("this HSM has left its cluster");
        hsm.stop.request();
    };
    if let Err(e) = std::thread::Builder::new().name("leaving".to_owned()).spawn(wait) {
        tracing::error!(
            "cannot start a thread to wait for the removal: {e}; stop this HSM manually"
        );
    }
}
