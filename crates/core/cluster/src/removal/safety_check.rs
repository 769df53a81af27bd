//! Checks that the others can do without a member, by asking them now. The log can't show that: a member's disk may
//! have been lost since its last entry.
//!
//! An HSM first sets its [`RemovalFlag`] and then asks the others for theirs. Of two removals at once, at least one
//! therefore sees the other and waits. That needs no majority and no new entry in the log, so it also protects
//! `zeroise` and clusters below level 3. An HSM of 0.3.0 reports no flag.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_vault::{
    Departure, NodeId, RemainingMember, RemovalObstacle, Replicator as _, check_remaining,
};
use strongroom_wire::peer::LogPositionReply;

use super::RemovalHost;
use crate::{MemberRole, Node};

/// The time for a member to answer. A distant one needs a few round trips for a new connection.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for the others to catch up, or to finish another removal.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// Each member pauses for a different multiple of this, so that two which have seen each other don't meet again.
const PAUSE_UNIT: Duration = Duration::from_millis(20);

/// The member whose removal or zeroisation this HSM has begun, and the number of requests that work on it.
#[derive(Default)]
pub struct RemovalFlag(Mutex<(NodeId, usize)>);

/// Keeps the flag set.
pub struct RemovalGuard<'a>(&'a RemovalFlag);

impl RemovalFlag {
    fn lock(&self) -> MutexGuard<'_, (NodeId, usize)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// That member, if there is one.
    pub fn get(&self) -> Option<NodeId> {
        let (node, requests) = *self.lock();
        (requests > 0).then_some(node)
    }

    /// Fails with the other member that it is set for.
    fn set(&self, node: NodeId) -> Result<RemovalGuard<'_>, NodeId> {
        let mut flag = self.lock();
        if flag.1 > 0 && flag.0 != node {
            return Err(flag.0);
        }
        *flag = (node, flag.1 + 1);
        Ok(RemovalGuard(self))
    }
}

impl RemovalGuard<'_> {
    /// Leaves the flag set until the process ends.
    pub fn keep(self) {
        std::mem::forget(self);
    }
}

impl Drop for RemovalGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().1 -= 1;
    }
}

/// What must remain.
#[derive(Clone, Copy)]
pub enum Requirement {
    /// The keys and a majority. The leaver must respond too, since it has to give a receipt.
    CleanRemoval,
    /// The keys and a majority.
    Removal,
    /// Only the keys.
    Zeroisation,
}

/// Why a check has failed.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// Another removal is under way.
    #[error("{0} is being removed or zeroised now; repeat this when that has finished")]
    Busy(String),
    /// The leaver could give no receipt.
    #[error("it is down or cut off")]
    LeaverSilent,
    /// The others can't do without it.
    #[error(transparent)]
    Obstacle(#[from] RemovalObstacle),
}

/// Sets the flag for `leaver`, and checks that the requirement is met without it.
pub fn check(
    host: &dyn RemovalHost,
    leaver: NodeId,
    requirement: Requirement,
) -> Result<RemovalGuard<'_>, CheckError> {
    let own = host.node();
    let deadline = host.elapsed() + CHECK_TIMEOUT + 5 * own.slowest_write();
    // Under load the log never stands still, so the goal is fixed.
    let goal = own.state().read().applied().0;
    let pause = PAUSE_UNIT * u32::try_from(1 + own.status().node.0 % 16).unwrap_or(1);
    loop {
        let guard = host.flag().set(leaver).map_err(|other| CheckError::Busy(name(own, other)));
        let checked = guard.and_then(|guard| {
            check_once(host, leaver, requirement, goal)?;
            Ok(guard)
        });
        match checked {
            Err(CheckError::Obstacle(RemovalObstacle::LastHsm)) | Ok(_) => return checked,
            Err(_) if host.elapsed() > deadline => return checked,
            Err(_) => host.sleep(pause),
        }
    }
}

fn check_once(
    host: &dyn RemovalHost,
    leaver: NodeId,
    requirement: Requirement,
    goal: u64,
) -> Result<(), CheckError> {
    let (own, members) = (host.node(), host.node().status().members);
    let answers = host.survey(&members, SURVEY_TIMEOUT + 2 * own.slowest_write());
    let replies: Vec<_> = members.into_iter().zip(answers).collect();
    let mut flags = replies.iter().filter_map(|(_, reply)| Some(NodeId(reply.as_ref()?.removing)));
    // The flag of a member that has left stays set while its process ends.
    let is_listed = |node| replies.iter().any(|(other, _)| other.node == node);
    if let Some(other) = flags.find(|node| *node != leaver && is_listed(*node)) {
        return Err(CheckError::Busy(name(own, other)));
    }
    let responds = replies.iter().any(|(other, reply)| {
        other.node == leaver && reply.as_ref().is_some_and(|reply| reply.cut_off_ms == 0)
    });
    if matches!(requirement, Requirement::CleanRemoval) && !responds {
        return Err(CheckError::LeaverSilent);
    }
    let needs_majority = !matches!(requirement, Requirement::Zeroisation);
    let stays = |node| {
        let state = own.state().read();
        // A witness has no state. Raft lists a removed member for a moment longer.
        let is_removed = !host.is_witness() && state.member(node).is_none();
        node != leaver && !is_removed && state.departure(node) != Some(Departure::Released)
    };
    let remaining = replies.iter().filter(|(other, _)| stays(other.node)).map(|(other, reply)| {
        let is_current = |reply: &LogPositionReply| {
            (other.peer.witness || reply.applied >= goal.max(1))
                && (reply.cut_off_ms == 0 || !needs_majority)
        };
        RemainingMember {
            name: name(own, other.node),
            voter: other.role != MemberRole::Learner,
            witness: other.peer.witness,
            available: reply.as_ref().is_some_and(is_current),
        }
    });
    match check_remaining(&remaining.collect::<Vec<_>>()) {
        Err(RemovalObstacle::NoMajority(_) | RemovalObstacle::NoVotingHolder)
            if !needs_majority =>
        {
            Ok(())
        }
        checked => Ok(checked?),
    }
}

/// The name by which the operator knows a member: its server's, or else its id.
fn name(own: &Node, node: NodeId) -> String {
    let server = own.state().read().member(node).map(|record| record.name.clone());
    let hsm_id = || {
        let members = own.status().members;
        members.into_iter().find(|other| other.node == node).map(|other| other.peer.hsm_id)
    };
    server.filter(|name| !name.is_empty()).or_else(hsm_id).unwrap_or_else(|| "an HSM".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flag_is_for_one_member_at_a_time() {
        let flag = RemovalFlag::default();
        let (first, second) = (flag.set(NodeId(2)), flag.set(NodeId(2)));
        drop(first);
        assert_eq!(flag.set(NodeId(3)).err(), Some(NodeId(2)));
        drop(second);
        assert_eq!(flag.get(), None);
        flag.set(NodeId(3)).unwrap().keep();
        assert_eq!(flag.get(), Some(NodeId(3)));
    }
}
