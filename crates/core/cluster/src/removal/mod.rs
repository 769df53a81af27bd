//! How a member leaves its cluster: the cluster agrees first, and the member destroys its secrets last.
//!
//! ```text
//! provisioner ── RemoveHsm ──▶ a member: checks the others, waits for the leaver's release in the log
//!                              ── Leave (2225) ──▶ the leaver: checks the others, destroys its secrets on disk
//!                              ◀── receipt ─────
//!                 RemoveMember { receipt } in the log; the leaver ends
//! provisioner ── Leave ──────▶ the leaver: all of that by itself
//! ```
//! Below level 3 there is no release: [`check`] alone decides, and the leaver votes on with the secrets in its
//! memory until it is removed.
//!
//! Without a receipt, a member is only removed if that is forced, and then the cluster makes a new key for the owner to
//! sign.

mod safety_check;

use std::time::Duration;

use strongroom_vault::guard::{self, AttackGuard};
use strongroom_vault::level::AGREES_ON_DEPARTURES;
use strongroom_vault::{
    Command, Departure, Entry, MajorityContact, Member, NodeId, Replicator as _,
};
use strongroom_wire::admin::{RemovalReply, RemoveHsm};
use strongroom_wire::peer::LogPositionReply;

pub use self::safety_check::{CheckError, RemovalFlag, RemovalGuard, Requirement, check};
use crate::{DEPARTURE_TIMEOUT, MemberStatus, Node};

/// A slow disk adds the time of this many writes to a release: an election, two membership entries, and the decision.
const WRITES_PER_RELEASE_MAX: u32 = 40;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The process of a member that takes part in a removal: its network, its clock and its device key.
pub trait RemovalHost {
    /// Its node.
    fn node(&self) -> &Node;

    /// Whether it only votes.
    fn is_witness(&self) -> bool;

    /// The flag that its answers to a survey report.
    fn flag(&self) -> &RemovalFlag;

    /// Asks these members at once, itself among them. The answers are in their order.
    fn survey(&self, members: &[MemberStatus], timeout: Duration) -> Vec<Option<LogPositionReply>>;

    /// Has another member leave, which calls [`agree`] first. Returns its receipt, or why it gives none.
    fn ask_to_leave(&self, leaver: &Member) -> Result<Vec<u8>, String>;

    /// Checks that a receipt is this member's.
    fn check_receipt(&self, receipt: &[u8], leaver: &Member) -> Result<(), String>;

    /// The time since any fixed point.
    fn elapsed(&self) -> Duration;

    /// Blocks the thread.
    fn sleep(&self, duration: Duration);
}

/// Removes another member, or this one with a receipt that it has given before.
///
/// # Errors
/// Why it is still a member, and what to do.
pub fn remove(host: &dyn RemovalHost, asked: &RemoveHsm) -> Result<RemovalReply, String> {
    let node = host.node();
    let leaver = node.state().read().members().find(|it| it.hsm_id == asked.hsm_id).cloned();
    let leaver =
        leaver.ok_or_else(|| format!("{} is not a member of the cluster", asked.hsm_id))?;
    let no_receipt = |problem: String| {
        format!(
            "{} gave no receipt that it destroyed its secrets ({problem}). If it is lost, remove it by force: the \
             owner then has to sign a new cluster key",
            leaver.hsm_id
        )
    };
    let verify = |receipt: Vec<u8>| host.check_receipt(&receipt, &leaver).map(|()| receipt);
    let may_force = asked.force && leaver.node != node.status().node;
    let given = (!asked.receipt.is_empty()).then(|| verify(asked.receipt.clone()));
    let requirement = match &given {
        // A release is final, so fail before it.
        Some(Err(problem)) if !may_force => return Err(no_receipt(problem.clone())),
        None if !may_force => Requirement::CleanRemoval,
        _ => Requirement::Removal,
    };
    let _guard = agree(host, leaver.node, requirement).map_err(|error| match error {
        AgreementError::Check(CheckError::LeaverSilent) => no_receipt(error.to_string()),
        error => format!("cannot remove {}: {error}", leaver.hsm_id),
    })?;
    let receipt = match given.unwrap_or_else(|| host.ask_to_leave(&leaver).and_then(verify)) {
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
    expel(node, leaver.node, !receipt.is_empty())?;
    let generation = node.state().read().generation();
    Ok(RemovalReply { receipt, generation })
}

/// Why the cluster has not agreed to a removal.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each message explains its variant")]
pub enum AgreementError {
    #[error("this HSM cannot reach a majority, so the cluster could not record the removal")]
    CutOff,
    #[error(transparent)]
    Check(#[from] CheckError),
    #[error("{0}")]
    Proposal(String),
    #[error("the leader could not move its vote to the other members; check that they all respond")]
    Cancelled,
}

/// Checks that the cluster can do without a member and, from level 3 on, waits until the log has released it.
pub fn agree(
    host: &dyn RemovalHost,
    leaver: NodeId,
    requirement: Requirement,
) -> Result<RemovalGuard<'_>, AgreementError> {
    let node = host.node();
    if node.contact() != MajorityContact::Connected {
        return Err(AgreementError::CutOff);
    }
    let guard = check(host, leaver, requirement)?;
    let departure = || node.state().read().departure(leaver);
    let has_releases = node.state().read().level() >= AGREES_ON_DEPARTURES;
    if !has_releases || departure() == Some(Departure::Released) {
        return Ok(guard);
    }
    propose(node, Command::BeginLeave { node: leaver }).map_err(AgreementError::Proposal)?;
    let started = host.elapsed();
    let timeout = || 2 * DEPARTURE_TIMEOUT + node.slowest_write() * WRITES_PER_RELEASE_MAX;
    loop {
        match departure() {
            Some(Departure::Released) => return Ok(guard),
            _ if !guard::is_enforced(AttackGuard::ReleaseBeforeDestruction) => return Ok(guard),
            Some(Departure::Leaving { .. }) if host.elapsed() - started < timeout() => {
                host.sleep(POLL_INTERVAL)
            }
            _ => return Err(AgreementError::Cancelled),
        }
    }
}

/// Removes a member from the vault. Succeeds if it is already gone.
pub fn expel(node: &Node, leaver: NodeId, receipt: bool) -> Result<(), String> {
    if node.state().read().member(leaver).is_none() {
        return Ok(());
    }
    propose(node, Command::RemoveMember { node: leaver, receipt })
}

fn propose(node: &Node, command: Command) -> Result<(), String> {
    let applied = node.propose(Entry::of_system(command)).map_err(|e| e.to_string())?;
    applied.result.map(drop).map_err(|refusal| refusal.to_string())
}
