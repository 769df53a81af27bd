//! How a member leaves its cluster, and what it leaves behind.
//!
//! ```text
//! provisioner ── RemoveHsm ──▶ a member ── Leave (2225) ──▶ the leaver: destroys its secrets on disk
//!                                        ◀── receipt ─────  (it votes on, with those in memory)
//!                 RemoveMember { receipt } in the log; the leaver ends
//! provisioner ── Leave ──────▶ the leaver: the same, and puts its removal into the log itself
//! ```
//! Without a receipt, a member is only removed if that is forced, and then the cluster makes a new key for the owner to
//! sign.

mod receipt;

use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message as _;
use strongroom_cluster::MemberRole;
use strongroom_vault::{Command, MajorityContact, Member as MemberRecord, NodeId, Replicator as _};
use strongroom_wire::admin::{RemovalReply, RemoveHsm};
use strongroom_wire::leaving::{LeaveAnswer, LeaveMessage, ReceiptStatement};
use strongroom_wire::peer::{Leave, PeerOperation, PeerResult};

use self::receipt::{check_receipt, sign_receipt};
use crate::certificates::P256Key;
use crate::cluster::{UNEXPECTED_REPLY, call_member, hand_over};
use crate::hsm::{Hsm, Member};
use crate::os::clock;
use crate::service::propose;
use crate::{Error, lock};

/// The time for a leaver to hand over leadership, destroy its secrets and say so, on a fast disk.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);
/// A leaver ends after this long, whether or not it has heard of its removal. On a busy machine that may take long, and
/// of two HSMs the other one is lost without it.
const LEAVER_LIFE: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(20);

/// Removes a member.
///
/// # Errors
/// Why it is still a member, and what to do.
pub(crate) fn remove(
    hsm: &Arc<Hsm>,
    member: &Member,
    asked: &RemoveHsm,
) -> Result<RemovalReply, String> {
    let (leaver, cluster_id) = {
        let state = member.node.state().read();
        let leaver = state.members().find(|other| other.hsm_id == asked.hsm_id).cloned();
        (leaver, state.cluster_id().to_owned())
    };
    let leaver =
        leaver.ok_or_else(|| format!("{} is not a member of the cluster", asked.hsm_id))?;
    let own = leaver.node == member.membership.node();
    let given = if !asked.receipt.is_empty() {
        Ok(asked.receipt.clone())
    } else if own {
        return leave_by_itself(hsm, member);
    } else {
        ask_to_leave(hsm, member, &leaver, &cluster_id)
    };
    let receipt = given.and_then(|receipt| {
        check_receipt(&receipt, &leaver, &cluster_id).map_err(|e| e.to_string())?;
        Ok(receipt)
    });
    let receipt = match receipt {
        Ok(receipt) => receipt,
        Err(problem) if asked.force && !own => {
            tracing::warn!(
                hsm = leaver.hsm_id,
                "the HSM is removed without a receipt that it destroyed its secrets: {problem}"
            );
            Vec::new()
        }
        Err(problem) => {
            return Err(format!(
                "{} gave no receipt that it destroyed its secrets ({problem}). If it is lost, remove it \
                 by force: the owner then has to sign a new cluster key",
                leaver.hsm_id
            ));
        }
    };
    expel(member, leaver.node, !receipt.is_empty()).map_err(|e| e.to_string())?;
    let generation = member.node.state().read().generation();
    Ok(RemovalReply { receipt, generation })
}

/// Removes a member from the vault. Succeeds if it is already gone.
fn expel(member: &Member, node: NodeId, receipt: bool) -> Result<(), Error> {
    if member.node.state().read().member(node).is_none() {
        return Ok(());
    }
    propose(&*member.node, Command::RemoveMember { node, receipt }).map(drop)
}

fn ask_to_leave(
    hsm: &Hsm,
    member: &Member,
    leaver: &MemberRecord,
    cluster_id: &str,
) -> Result<Vec<u8>, String> {
    let message = LeaveMessage { cluster_id: cluster_id.to_owned(), hsm_id: leaver.hsm_id.clone() };
    let operation = PeerOperation::Leave(Leave { request: message.encode_to_vec() });
    match call_member(hsm, member, leaver, operation, LEAVE_TIMEOUT)? {
        PeerResult::Leave(reply) => {
            let answer = LeaveAnswer::parse(&reply.reply).map_err(|e| e.to_string())?;
            if answer.refusal.is_empty() { Ok(answer.receipt) } else { Err(answer.refusal) }
        }
        _ => Err(UNEXPECTED_REPLY.to_owned()),
    }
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
        if let Err(e) = expel(member, member.membership.node(), true) {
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
    if member.node.contact() != MajorityContact::Connected {
        return Err(
            "this HSM cannot reach a majority, so the cluster could not record its removal".into(),
        );
    }
    let others = |state: &strongroom_vault::State| {
        let own = member.membership.node();
        state.members().any(|other| !other.witness && other.node != own)
    };
    if !member.membership.witness && !others(&member.node.state().read()) {
        return Err("it is the last HSM with the keys; add another HSM first".to_owned());
    }
    hand_over(hsm);
    let key = P256Key::from_pkcs8("device signing key", hsm.secrets.device_key.as_bytes());
    let statement = ReceiptStatement {
        cluster_id: message.cluster_id.clone(),
        hsm_id: message.hsm_id.clone(),
        node: member.membership.node().0,
        time_ms: clock::now_ms(),
    };
    let receipt = key.and_then(|key| sign_receipt(&statement, &key)).map_err(|e| e.to_string())?;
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
