//! Pending proposals: this HSM's own, and those forwarded to it as leader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use strongroom_vault::{CommittedEntry, Entry, ReplicationError, WaitCondition};
use tokio::sync::Notify;

use crate::lock;

/// The most forwarded proposals that may wait.
const HANDED_MAX: usize = 65_536;
/// How many forwarded proposals' names to remember, to detect duplicates.
const NAMES_MAX: usize = 65_536;

/// An answer to come.
pub(crate) struct PendingResult<T> {
    gate: WaitCondition,
    slot: Mutex<Option<T>>,
}

impl<T> PendingResult<T> {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { gate: WaitCondition::new(), slot: Mutex::new(None) })
    }

    pub(crate) fn give(&self, value: T) {
        lock(&self.slot).get_or_insert(value);
        self.gate.notify();
    }

    /// Waits, at most for `timeout`.
    pub(crate) fn wait(&self, timeout: Duration) -> Option<T> {
        let taken = Mutex::new(None);
        self.gate.wait(timeout, || {
            let mut taken = lock(&taken);
            *taken = lock(&self.slot).take();
            taken.is_some()
        });
        taken.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) type ProposalResult = Result<CommittedEntry, ReplicationError>;

/// The leader and term that got a proposal.
pub(crate) type Leadership = (u64, u64);

struct LocalProposal {
    entry: Arc<Entry>,
    answer: Arc<PendingResult<ProposalResult>>,
    given_to: Option<Leadership>,
}

/// A forwarded proposal and its name.
pub(crate) struct RemoteProposal {
    pub(crate) node: u64,
    pub(crate) boot: u64,
    pub(crate) counter: u64,
    pub(crate) entry: Entry,
}

/// All pending proposals.
#[derive(Default)]
pub(crate) struct ProposalQueue {
    waiting: Mutex<PendingProposals>,
    /// Signals a new proposal or a new leader.
    pub(crate) arrived: Notify,
    counter: AtomicU64,
}

#[derive(Default)]
struct PendingProposals {
    own: BTreeMap<u64, LocalProposal>,
    handed: VecDeque<RemoteProposal>,
    names: BTreeSet<(u64, u64, u64)>,
    names_in_order: VecDeque<(u64, u64, u64)>,
    closed: Option<ReplicationError>,
}

impl ProposalQueue {
    /// Adds a local proposal. Returns its number and its future answer.
    pub(crate) fn add(
        &self,
        entry: Entry,
    ) -> Result<(u64, Arc<PendingResult<ProposalResult>>), ReplicationError> {
        let mut waiting = lock(&self.waiting);
        if let Some(reason) = &waiting.closed {
            return Err(reason.clone());
        }
        let counter = self.counter.fetch_add(1, Ordering::Relaxed) + 1;
        let answer = PendingResult::new();
        let own = LocalProposal { entry: Arc::new(entry), answer: answer.clone(), given_to: None };
        waiting.own.insert(counter, own);
        drop(waiting);
        self.arrived.notify_one();
        Ok((counter, answer))
    }

    /// Nobody waits for it any more.
    pub(crate) fn forget(&self, counter: u64) {
        lock(&self.waiting).own.remove(&counter);
    }

    /// Whether a local proposal has no answer yet.
    pub(crate) fn is_pending(&self, counter: u64) -> bool {
        lock(&self.waiting).own.contains_key(&counter)
    }

    /// Queues forwarded proposals, skipping duplicates. Returns whether there was room.
    pub(crate) fn hand(&self, proposals: Vec<RemoteProposal>) -> bool {
        let mut waiting = lock(&self.waiting);
        if waiting.closed.is_some() || waiting.handed.len() + proposals.len() > HANDED_MAX {
            return false;
        }
        for proposal in proposals {
            let name = (proposal.node, proposal.boot, proposal.counter);
            if waiting.names.insert(name) {
                waiting.names_in_order.push_back(name);
                waiting.handed.push_back(proposal);
            }
        }
        while waiting.names_in_order.len() > NAMES_MAX {
            if let Some(oldest) = waiting.names_in_order.pop_front() {
                waiting.names.remove(&oldest);
            }
        }
        drop(waiting);
        self.arrived.notify_one();
        true
    }

    /// Takes the first local proposal above `after` that this leader has not been given.
    pub(crate) fn give(&self, leader: Leadership, after: u64) -> Option<(u64, Arc<Entry>)> {
        let mut waiting = lock(&self.waiting);
        let (counter, own) = waiting
            .own
            .range_mut(after.saturating_add(1)..)
            .find(|(_, own)| own.given_to != Some(leader))?;
        own.given_to = Some(leader);
        Some((*counter, own.entry.clone()))
    }

    /// Marks proposals for resending, since they may not have arrived.
    pub(crate) fn take_back(&self, counters: &[u64]) {
        let mut waiting = lock(&self.waiting);
        for counter in counters {
            if let Some(own) = waiting.own.get_mut(counter) {
                own.given_to = None;
            }
        }
    }

    /// The next forwarded proposal.
    pub(crate) fn handed(&self) -> Option<RemoteProposal> {
        lock(&self.waiting).handed.pop_front()
    }

    /// This node does not lead: the proposers send their commands again to the leader.
    pub(crate) fn drop_handed(&self) {
        let mut waiting = lock(&self.waiting);
        waiting.handed.clear();
        waiting.names.clear();
        waiting.names_in_order.clear();
    }

    /// Answers a local proposal that was applied, or has failed.
    pub(crate) fn answer(&self, counter: u64, result: ProposalResult) {
        let own = lock(&self.waiting).own.remove(&counter);
        if let Some(own) = own {
            own.answer.give(result);
        }
    }

    /// A snapshot carries no answers, so resend all pending proposals.
    pub(crate) fn take_all_back(&self) {
        for own in lock(&self.waiting).own.values_mut() {
            own.given_to = None;
        }
        self.arrived.notify_one();
    }

    /// Refuses new proposals, and fails the pending ones.
    pub(crate) fn close(&self, reason: &ReplicationError) {
        let mut waiting = lock(&self.waiting);
        waiting.closed.get_or_insert(reason.clone());
        waiting.handed.clear();
        let own = std::mem::take(&mut waiting.own);
        drop(waiting);
        for own in own.into_values() {
            own.answer.give(Err(reason.clone()));
        }
    }

    /// Refuses new local proposals. Pending ones go on.
    pub(crate) fn refuse_new(&self, reason: ReplicationError) {
        lock(&self.waiting).closed.get_or_insert(reason);
    }

    /// Whether nobody waits.
    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.waiting).own.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use strongroom_vault::{Actor, ClientId, Command, LogIndex, Outcome};

    use super::*;

    fn entry() -> Entry {
        Entry {
            time_ms: 0,
            client: ClientId([0; 16]),
            sequence: 0,
            lowest_unanswered: 0,
            actor: Actor::System,
            command: Command::CloseLogins { logins: Vec::new() },
        }
    }

    fn given(proposals: &ProposalQueue, leader: Leadership) -> Vec<u64> {
        let mut after = 0;
        std::iter::from_fn(|| {
            let (counter, _) = proposals.give(leader, after)?;
            after = counter;
            Some(counter)
        })
        .collect()
    }

    #[test]
    fn a_leader_gets_a_proposal_once_and_the_next_one_again() {
        let proposals = ProposalQueue::default();
        for _ in 0..3 {
            proposals.add(entry()).unwrap();
        }
        assert_eq!(given(&proposals, (1, 1)), [1, 2, 3]);
        assert!(given(&proposals, (1, 1)).is_empty());
        proposals.take_back(&[2]);
        assert_eq!(given(&proposals, (1, 1)), [2]);
        assert_eq!(given(&proposals, (2, 2)), [1, 2, 3]);
    }

    #[test]
    fn who_proposed_gets_the_answer_of_what_was_applied() {
        let proposals = ProposalQueue::default();
        let (counter, answer) = proposals.add(entry()).unwrap();
        assert_eq!(answer.wait(Duration::ZERO), None);
        let committed = CommittedEntry { index: LogIndex(7), result: Ok(Outcome::Done) };
        proposals.answer(counter, Ok(committed.clone()));
        assert_eq!(answer.wait(Duration::ZERO), Some(Ok(committed)));
        assert!(proposals.is_empty());
    }

    #[test]
    fn what_another_member_hands_over_twice_is_taken_once() {
        let proposals = ProposalQueue::default();
        let handed = |counter| vec![RemoteProposal { node: 2, boot: 1, counter, entry: entry() }];
        assert!(proposals.hand(handed(1)));
        assert!(proposals.hand(handed(1)));
        assert!(proposals.hand(handed(2)));
        let taken: Vec<u64> =
            std::iter::from_fn(|| proposals.handed()).map(|h| h.counter).collect();
        assert_eq!(taken, [1, 2]);
        // Another leader's time has come and gone: it may be sent again.
        proposals.drop_handed();
        assert!(proposals.hand(handed(1)));
        assert!(proposals.handed().is_some());
    }

    #[test]
    fn all_that_wait_hear_of_the_end() {
        let proposals = ProposalQueue::default();
        let (_, answer) = proposals.add(entry()).unwrap();
        proposals.refuse_new(ReplicationError::Stopping);
        assert_eq!(proposals.add(entry()).map(drop), Err(ReplicationError::Stopping));
        assert_eq!(answer.wait(Duration::ZERO), None);
        proposals.close(&ReplicationError::Stopping);
        assert_eq!(answer.wait(Duration::ZERO), Some(Err(ReplicationError::Stopping)));
    }
}
