//! The leader's part when a member leaves.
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
