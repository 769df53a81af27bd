//! When a member may leave, and the leader's part in that.
//!
//! The state marks a member as leaving ([`Departure`]). The leader takes its vote away if the others can do without it,
//! and then releases it. Otherwise it cancels the mark. So every mark is decided within seconds, whatever happens to
//! the HSM or command that asked for it.

use std::time::Duration;

use strongroom_vault::{Command, Departure, Entry, LogIndex, NodeId};
use tokio::time::Instant;

use crate::raft::Metrics;
use crate::shared::{NodeShared, voters};

/// The time to move a leaving member's vote, on fast machines.
pub const DEPARTURE_TIMEOUT: Duration = Duration::from_secs(5);

/// A member that would remain after a removal.
#[derive(Clone, Debug)]
pub struct RemainingMember {
    /// Its name in messages.
    pub name: String,
    /// Whether it votes.
    pub voter: bool,
    /// Whether it is a witness.
    pub witness: bool,
    /// It has just responded, is in touch with the majority, and has the cluster's state.
    pub available: bool,
}

/// Why a member can't be removed now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemovalObstacle {
    /// No other member has the keys.
    #[error("it is the last HSM with the keys")]
    LastHsm,
    /// These members should have the keys, and none is available.
    #[error("it may be the only HSM with the keys, because {}", unavailable(.0))]
    NoHolder(Vec<String>),
    /// Without these voters, the others would be no majority.
    #[error("the cluster would lose its majority, because {}", unavailable(.0))]
    NoMajority(Vec<String>),
    /// An HSM has the keys, but is yet to get its vote.
    #[error("no other HSM has a vote yet")]
    NoVotingHolder,
}

fn unavailable(names: &[String]) -> String {
    let verb = if names.len() == 1 { "is" } else { "are" };
    format!("{} {verb} down, cut off or not caught up", names.join(" and "))
}

/// Checks that these members have the keys and a majority by themselves.
///
/// # Errors
/// The obstacle, with the members that cause it.
pub fn check_remaining(members: &[RemainingMember]) -> Result<(), RemovalObstacle> {
    let hsms = || members.iter().filter(|member| !member.witness);
    let voters = || members.iter().filter(|member| member.voter);
    let name = |member: &RemainingMember| member.name.clone();
    if hsms().next().is_none() {
        return Err(RemovalObstacle::LastHsm);
    }
    if !hsms().any(|hsm| hsm.available) {
        return Err(RemovalObstacle::NoHolder(hsms().map(name).collect()));
    }
    let absent: Vec<_> = voters().filter(|voter| !voter.available).map(name).collect();
    if !absent.is_empty() && absent.len() * 2 >= voters().count() {
        return Err(RemovalObstacle::NoMajority(absent));
    }
    if !hsms().any(|hsm| hsm.available && hsm.voter) {
        return Err(RemovalObstacle::NoVotingHolder);
    }
    Ok(())
}

/// The leader's progress with the member that is leaving.
pub(crate) struct PendingDeparture {
    node: NodeId,
    since: LogIndex,
    term: u64,
    first_seen: Instant,
    /// The end of the log then. Only a member that has acknowledged it is known to have outlived the mark.
    pub(crate) last_log: u64,
    /// The number of the proposal that decides it.
    proposal: Option<u64>,
}

impl PendingDeparture {
    /// Continues `previous`, or begins with the state's present mark.
    pub(crate) fn follow(
        previous: Option<Self>,
        shared: &NodeShared,
        metrics: &Metrics,
    ) -> Option<Self> {
        let (node, since) = {
            let state = shared.state.read();
            state.leaving_member().map(|(member, since)| (member.node, since))?
        };
        let term = metrics.current_term;
        let same = previous.filter(|it| (it.since, it.term) == (since, term));
        same.or_else(|| {
            let last_log = metrics.last_log_index.unwrap_or(0);
            Some(Self { node, since, term, first_seen: Instant::now(), last_log, proposal: None })
        })
    }

    /// Whether its decision is on its way into the log.
    pub(crate) fn is_decided(&self, shared: &NodeShared) -> bool {
        self.proposal.is_some_and(|proposal| shared.proposals.is_pending(proposal))
    }

    /// Releases the member once it has no vote, or cancels its mark if that takes too long.
    pub(crate) fn decide(&mut self, shared: &NodeShared, metrics: &Metrics) {
        if self.is_decided(shared) {
            return;
        }
        let Self { node, since, .. } = *self;
        let command = if shared.state.read().departure(node) != Some(Departure::Leaving { since }) {
            return;
        } else if let Some(release) = self.release(shared, metrics) {
            release
        } else if self.first_seen.elapsed() > DEPARTURE_TIMEOUT + 4 * shared.majority_allowance() {
            Command::CancelLeave { node, since }
        } else {
            return;
        };
        // An error means that this node is stopping. The next leader decides.
        self.proposal = shared.proposals.add(Entry::of_system(command)).ok().map(|added| added.0);
    }

    fn release(&self, shared: &NodeShared, metrics: &Metrics) -> Option<Command> {
        let is_committed = *metrics.membership_config.log_id() <= metrics.last_applied;
        if !is_committed || voters(metrics).contains(&self.node.0) {
            return None;
        }
        let secrets_epoch = shared.keys.as_ref()?.secrets.cluster().ok()?.epoch();
        let holder = NodeId(shared.node);
        Some(Command::ReleaseMember { node: self.node, since: self.since, holder, secrets_epoch })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `v` votes, `l` learns, `w` is a voting witness. A capital is unavailable.
    fn check(members: &str) -> Result<(), RemovalObstacle> {
        let member = |letter: char| RemainingMember {
            name: letter.to_string(),
            voter: !letter.eq_ignore_ascii_case(&'l'),
            witness: letter.eq_ignore_ascii_case(&'w'),
            available: letter.is_lowercase(),
        };
        check_remaining(&members.chars().map(member).collect::<Vec<_>>())
    }

    #[test]
    fn removal_needs_a_holder_and_a_majority_that_respond() {
        for allowed in ["v", "vv", "vw", "vvV", "vvL", "vvvV"] {
            assert_eq!(check(allowed), Ok(()), "{allowed}");
        }
        let names = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        for (refused, obstacle) in [
            ("", RemovalObstacle::LastHsm),
            ("w", RemovalObstacle::LastHsm),
            ("L", RemovalObstacle::NoHolder(names(&["L"]))),
            ("Vw", RemovalObstacle::NoHolder(names(&["V"]))),
            ("vV", RemovalObstacle::NoMajority(names(&["V"]))),
            ("vW", RemovalObstacle::NoMajority(names(&["W"]))),
            ("vvVV", RemovalObstacle::NoMajority(names(&["V", "V"]))),
            ("l", RemovalObstacle::NoVotingHolder),
        ] {
            assert_eq!(check(refused), Err(obstacle), "{refused}");
        }
    }
}
