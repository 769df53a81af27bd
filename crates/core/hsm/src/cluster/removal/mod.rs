//! How a member leaves its cluster: the cluster agrees first, and the member destroys its secrets last.
//!
//! ```text
//! provisioner ── RemoveHsm ──▶ a member: checks the others, waits for the leaver's release in the log
//!                              ── Leave (2225) ──▶ the leaver: checks the others, destroys its secrets on disk
//!                              ◀── receipt ─────
//!                 RemoveMember { receipt } in the log; the leaver ends
//! provisioner ── Leave ──────▶ the leaver: all of that by itself
//! ```
//! Below level 3 there is no release: [`safety_check`] alone decides, and the leaver votes on with the secrets in its
//! memory until it is removed.
//!
//! Without a receipt, a member is only removed if that is forced, and then the cluster makes a new key for the owner to
//! sign.

mod receipt;
mod safety_check;

use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message as _;
use strongroom_cluster::{DEPARTURE_TIMEOUT, MemberRole};
use strongroom_vault::level::AGREES_ON_DEPARTURES;
use strongroom_vault::{
    Command, Departure, MajorityContact, Member as MemberRecord, NodeId, Replicator as _,
};
use strongroom_wire::admin::{RemovalReply, RemoveHsm};
use strongroom_wire::leaving::{LeaveAnswer, LeaveMessage, ReceiptStatement};
use strongroom_wire::peer::{Leave, PeerOperation, PeerResult};

use self::receipt::{check_receipt, sign_receipt};
pub(crate) use self::safety_check::RemovalFlag;
use self::safety_check::{CheckError, RemovalGuard, Requirement};
use crate::certificates::P256Key;
use crate::cluster::{UNEXPECTED_REPLY, call_member, hand_over};
use crate::hsm::{Hsm, Member};
use crate::os::clock;
use crate::service::propose;
use crate::{Error, lock};

/// The time for a leaver to check the others, hand over leadership, destroy its secrets and say so, on a fast disk.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(15);
/// A slow disk adds the time of this many writes to a release: an election, two membership entries, and the decision.
const WRITES_PER_RELEASE_MAX: u32 = 40;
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
    if own && asked.receipt.is_empty() {
        return leave_by_itself(hsm, member);
    }
    let no_receipt = |problem: String| {
        format!(
            "{} gave no receipt that it destroyed its secrets ({problem}). If it is lost, remove it by force: the \
             owner then has to sign a new cluster key",
            leaver.hsm_id
        )
    };
    let verify = |receipt: Vec<u8>| match check_receipt(&receipt, &leaver, &cluster_id) {
        Ok(_) => Ok(receipt),
        Err(e) => Err(e.to_string()),
    };
    let may_force = asked.force && !own;
    let given = (!asked.receipt.is_empty()).then(|| verify(asked.receipt.clone()));
    let requirement = match &given {
        // A release is final, so fail before it.
        Some(Err(problem)) if !may_force => return Err(no_receipt(problem.clone())),
        None if !may_force => Requirement::CleanRemoval,
        _ => Requirement::Removal,
    };
    let _guard = agree(hsm, member, leaver.node, requirement).map_err(|error| match error {
        AgreementError::Check(CheckError::LeaverSilent) => no_receipt(error.to_string()),
        error => format!("cannot remove {}: {error}", leaver.hsm_id),
    })?;
    let ask = || ask_to_leave(hsm, member, &leaver, &cluster_id).and_then(verify);
    let receipt = match given.unwrap_or_else(ask) {
        Ok(receipt) => receipt,
        Err(problem) if may_force => {
            tracing::warn!(
                hsm = leaver.hsm_id,
                "the HSM is removed without a receipt that it destroyed its secrets: {problem}"
            );
            Vec::new()
        }
        Err(problem) => return Err(no_receipt(problem)),
    };
    expel(member, leaver.node, !receipt.is_empty()).map_err(|e| e.to_string())?;
    let generation = member.node.state().read().generation();
    Ok(RemovalReply { receipt, generation })
}

/// Why the cluster has not agreed to a removal.
#[derive(Debug, thiserror::Error)]
enum AgreementError {
    #[error("this HSM cannot reach a majority, so the cluster could not record the removal")]
    CutOff,
    #[error(transparent)]
    Check(#[from] CheckError),
    #[error(transparent)]
    Proposal(#[from] Error),
    #[error("the leader could not move its vote to the other members; check that they all respond")]
    Cancelled,
}

/// Checks that the cluster can do without a member and, from level 3 on, waits until the log has released it.
fn agree<'a>(
    hsm: &Hsm,
    member: &'a Member,
    leaver: NodeId,
    requirement: Requirement,
) -> Result<RemovalGuard<'a>, AgreementError> {
    if member.node.contact() != MajorityContact::Connected {
        return Err(AgreementError::CutOff);
    }
    let guard = safety_check::check(hsm, member, leaver, requirement)?;
    let departure = || member.node.state().read().departure(leaver);
    let has_releases = member.node.state().read().level() >= AGREES_ON_DEPARTURES;
    if !has_releases || departure() == Some(Departure::Released) {
        return Ok(guard);
    }
    propose(&*member.node, Command::BeginLeave { node: leaver })?;
    let started = Instant::now();
    let timeout = || 2 * DEPARTURE_TIMEOUT + member.node.slowest_write() * WRITES_PER_RELEASE_MAX;
    loop {
        match departure() {
            Some(Departure::Released) => return Ok(guard),
            Some(Departure::Leaving { .. }) if started.elapsed() < timeout() => {
                std::thread::sleep(POLL)
            }
            _ => return Err(AgreementError::Cancelled),
        }
    }
}

/// Completes the audit log for its last archiving. From level 3 on, this HSM gets its release first, and sends its clients
/// to the others.
///
/// # Errors
/// Why it may not leave.
pub(crate) fn prepare(hsm: &Hsm, member: &Member) -> Result<(), String> {
    let has_releases = member.node.state().read().level() >= AGREES_ON_DEPARTURES;
    if has_releases {
        agree(hsm, member, member.membership.node(), Requirement::Removal)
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
    safety_check::check(hsm, &member, member.membership.node(), Requirement::Zeroisation)
        .map(RemovalGuard::keep)
        .map_err(|error| error.to_string())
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
    let guard = agree(hsm, member, member.membership.node(), Requirement::Removal)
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
