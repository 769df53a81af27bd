//! This node's memory of the others: last answers, acknowledgements and clocks. It uses `tokio::time`, so that the
//! simulation controls it.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use strongroom_wire::limits::CUT_OFF_MS;
use strongroom_wire::peer::{LogId, Vote};
use tokio::time::Instant;

use crate::{Peer, lock};

/// A copy says every two seconds that it runs; after this long it has stopped.
const TWIN_SILENCE_MAX: Duration = Duration::from_secs(5);

/// Observations of one other node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PeerObservation {
    pub(crate) boot: u64,
    pub(crate) vote: Option<Vote>,
    /// The last entry that it acknowledged, with the receiving leader's term.
    pub(crate) acknowledged: Option<(u64, LogId)>,
}

#[derive(Default)]
struct PeerRecord {
    answered: Option<Instant>,
    /// When it last sent or took entries, or a heartbeat. Only a cleared node does so.
    took_part: Option<Instant>,
    /// Its clock in milliseconds since 1970, and when we learned that.
    clock: Option<(u64, Instant)>,
    seen: PeerObservation,
    /// The term in which it voted for this node, and the index up to which their logs were equal then.
    shared_log: Option<(u64, u64)>,
    /// The last term in which it refused this node as its leader.
    rejected: Option<u64>,
}

/// A member with committed entries that this node, a sole voter, lacks.
pub(crate) struct NewerMember {
    pub(crate) node: u64,
    pub(crate) peer: Peer,
    /// The index of its last committed entry.
    pub(crate) committed: u64,
}

#[derive(Default)]
struct ContactState {
    others: BTreeMap<u64, PeerRecord>,
    /// When a leader was heard.
    leader_heard: Option<Instant>,
    /// When a leader was last known to be in touch with a majority.
    majority_heard: Option<Instant>,
    /// Members that known members told of, while this node has an old membership.
    introduced: BTreeMap<u64, Peer>,
    /// The address of another HSM with this node's identity, and when it was met.
    twin: Option<(String, Instant)>,
    /// It waits here for the startup check.
    newer_member: Option<NewerMember>,
}

/// Observations of all other nodes.
#[derive(Default)]
pub(crate) struct PeerContacts {
    inner: Mutex<ContactState>,
}

impl PeerContacts {
    /// Records a message from a leader that last heard a majority `silence` ago.
    pub(crate) fn heard_leader(&self, silence: Duration) {
        let now = Instant::now();
        let mut inner = lock(&self.inner);
        inner.leader_heard = Some(now);
        // A silence longer than this machine's uptime counts as no contact at all.
        inner.majority_heard = inner.majority_heard.max(now.checked_sub(silence));
    }

    /// The time since a leader was heard.
    pub(crate) fn leader_silence(&self) -> Option<Duration> {
        lock(&self.inner).leader_heard.map(|heard| heard.elapsed())
    }

    /// The time since a leader reported contact with a majority.
    pub(crate) fn majority_silence(&self) -> Option<Duration> {
        lock(&self.inner).majority_heard.map(|heard| heard.elapsed())
    }

    /// `node` answered.
    pub(crate) fn answered(&self, node: u64, its_clock_ms: u64) {
        let mut inner = lock(&self.inner);
        let other = inner.others.entry(node).or_default();
        other.answered = Some(Instant::now());
        if its_clock_ms != 0 {
            other.clock = Some((its_clock_ms, Instant::now()));
        }
    }

    /// `node` sent or took entries, or a heartbeat.
    pub(crate) fn took_part(&self, node: u64) {
        lock(&self.inner).others.entry(node).or_default().took_part = Some(Instant::now());
    }

    /// Whether `node` has done so within a second.
    pub(crate) fn takes_part(&self, node: u64) -> bool {
        let last = lock(&self.inner).others.get(&node).and_then(|other| other.took_part);
        last.is_some_and(|last| last.elapsed() < Duration::from_millis(CUT_OFF_MS))
    }

    /// Another HSM with this node's identity runs at `address`.
    pub(crate) fn met_twin(&self, address: &str) {
        lock(&self.inner).twin = Some((address.to_owned(), Instant::now()));
    }

    /// Its address, while it runs.
    pub(crate) fn twin(&self) -> Option<String> {
        let (address, met) = lock(&self.inner).twin.clone()?;
        (met.elapsed() < TWIN_SILENCE_MAX).then_some(address)
    }

    pub(crate) fn met_newer_member(&self, member: NewerMember) {
        lock(&self.inner).newer_member = Some(member);
    }

    pub(crate) fn take_newer_member(&self) -> Option<NewerMember> {
        lock(&self.inner).newer_member.take()
    }

    /// How long ago `node` answered.
    pub(crate) fn silence(&self, node: u64) -> Option<Duration> {
        lock(&self.inner).others.get(&node).and_then(|other| other.answered).map(|at| at.elapsed())
    }

    /// The offset between our clock and the median of all known clocks, ours included. Their readings are extrapolated,
    /// so we notice a jump of our clock before we stamp anything. Learners count too: with two voters, nobody can tell
    /// who is wrong.
    pub(crate) fn clock_apart_ms(
        &self,
        members: impl Iterator<Item = u64>,
        this: u64,
        our_clock_ms: u64,
    ) -> i64 {
        let inner = lock(&self.inner);
        let others = members.filter(|member| *member != this).filter_map(|member| {
            let (told_ms, when) = inner.others.get(&member).and_then(|other| other.clock)?;
            let passed = i128::try_from(when.elapsed().as_millis()).unwrap_or(0);
            let apart = i128::from(told_ms) + passed - i128::from(our_clock_ms);
            i64::try_from(apart.clamp(i64::MIN.into(), i64::MAX.into())).ok()
        });
        let mut apart: Vec<i64> = others.chain([0]).collect();
        apart.sort_unstable();
        // With an even number, take the one nearer to ours.
        let middle = [apart[(apart.len() - 1) / 2], apart[apart.len() / 2]];
        middle.into_iter().min_by_key(|ms| ms.unsigned_abs()).unwrap_or(0)
    }

    /// `node` acknowledged an entry to the leader of `term`. A later leader may truncate it, so acknowledgements to
    /// earlier leaders no longer count.
    pub(crate) fn acknowledged(&self, node: u64, term: u64, place: LogId) {
        let mut inner = lock(&self.inner);
        let seen = &mut inner.others.entry(node).or_default().seen;
        let is_news = seen.acknowledged.is_none_or(|(known_term, known)| {
            term > known_term || (term == known_term && newer(&place, &known))
        });
        if is_news {
            seen.acknowledged = Some((term, place));
        }
    }

    /// `node` voted, or asked for votes.
    pub(crate) fn voted(&self, node: u64, ballot: Vote) {
        let mut inner = lock(&self.inner);
        let seen = &mut inner.others.entry(node).or_default().seen;
        let order = |ballot: &Vote| (ballot.term, ballot.node);
        if seen.vote.as_ref().is_none_or(|known| order(&ballot) > order(known)) {
            seen.vote = Some(ballot);
        }
    }

    /// `node` voted for this node in `term`, and had its log up to `index`.
    pub(crate) fn shares_log(&self, node: u64, term: u64, index: u64) {
        lock(&self.inner).others.entry(node).or_default().shared_log = Some((term, index));
    }

    /// That index, if `node` voted in `term`.
    pub(crate) fn shared_log(&self, node: u64, term: u64) -> Option<u64> {
        let (voted_in, index) = lock(&self.inner).others.get(&node)?.shared_log?;
        (voted_in == term).then_some(index)
    }

    /// `node` has a higher vote than this node's as the leader of `term`.
    pub(crate) fn rejected(&self, node: u64, term: u64) {
        let mut inner = lock(&self.inner);
        let other = inner.others.entry(node).or_default();
        other.rejected = other.rejected.max(Some(term));
    }

    /// Whether it has said so.
    pub(crate) fn has_rejected(&self, node: u64, term: u64) -> bool {
        lock(&self.inner).others.get(&node).is_some_and(|other| other.rejected >= Some(term))
    }

    /// `node` started for the `boot`th time.
    pub(crate) fn started(&self, node: u64, boot: u64) {
        let mut inner = lock(&self.inner);
        let seen = &mut inner.others.entry(node).or_default().seen;
        seen.boot = seen.boot.max(boot);
    }

    /// The observations of `node`.
    pub(crate) fn seen(&self, node: u64) -> PeerObservation {
        lock(&self.inner).others.get(&node).map(|other| other.seen.clone()).unwrap_or_default()
    }

    /// A known member says that those are members. Numbers only rise, so a list that lacks the newest is an older one.
    pub(crate) fn introduce(&self, members: BTreeMap<u64, Peer>) {
        let mut inner = lock(&self.inner);
        if members.keys().next_back() >= inner.introduced.keys().next_back() {
            inner.introduced = members;
        }
    }

    /// Members that known members told of.
    pub(crate) fn introduced(&self) -> BTreeMap<u64, Peer> {
        lock(&self.inner).introduced.clone()
    }

    /// Whether a known member said that `node` is a member with this device key.
    pub(crate) fn is_introduced(&self, node: u64, device_key: &[u8; 32]) -> bool {
        lock(&self.inner).introduced.get(&node).is_some_and(|peer| peer.device_key == *device_key)
    }

    /// Whether a known member said that somebody with this device key is a member.
    pub(crate) fn has_introduced(&self, device_key: &[u8; 32]) -> bool {
        lock(&self.inner).introduced.values().any(|peer| peer.device_key == *device_key)
    }
}

/// Whether one entry is later in the log than another.
pub(crate) fn newer(one: &LogId, other: &LogId) -> bool {
    (one.term, one.leader, one.index) > (other.term, other.leader, other.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_clock_in_the_middle_counts() {
        let contacts = PeerContacts::default();
        let apart = || contacts.clock_apart_ms(1..=3, 1, 1_000_000);
        assert_eq!(apart(), 0);
        contacts.answered(2, 1_020_000);
        // Two that differ do not say who is wrong.
        assert_eq!(apart(), 0);
        contacts.answered(3, 1_021_000);
        assert_eq!(apart(), 20_000);
        contacts.answered(3, 1_000_100);
        assert_eq!(apart(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_of_ours_that_jumps_is_found_out_at_once() {
        let contacts = PeerContacts::default();
        contacts.answered(2, 1_000_000);
        contacts.answered(3, 1_000_000);
        tokio::time::advance(Duration::from_millis(30)).await;
        assert_eq!(contacts.clock_apart_ms(1..=3, 1, 1_000_030), 0);
        assert_eq!(contacts.clock_apart_ms(1..=3, 1, 1_020_030), -20_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_is_cut_off_is_heard_and_the_majority_is_not() {
        let contacts = PeerContacts::default();
        tokio::time::advance(Duration::from_secs(10)).await;
        contacts.heard_leader(Duration::from_millis(40));
        tokio::time::advance(Duration::from_secs(2)).await;
        contacts.heard_leader(Duration::from_millis(2_040));
        assert_eq!(contacts.leader_silence(), Some(Duration::ZERO));
        assert_eq!(contacts.majority_silence(), Some(Duration::from_millis(2_040)));
        contacts.heard_leader(Duration::MAX);
        assert_eq!(contacts.majority_silence(), Some(Duration::from_millis(2_040)));
    }

    #[test]
    fn what_was_seen_never_goes_back() {
        let contacts = PeerContacts::default();
        let place = |term, index| LogId { term, leader: 1, index };
        contacts.acknowledged(2, 2, place(2, 5));
        contacts.acknowledged(2, 2, place(1, 9));
        contacts.acknowledged(2, 1, place(1, 9));
        contacts.started(2, 4);
        contacts.started(2, 3);
        let seen = contacts.seen(2);
        assert_eq!((seen.acknowledged, seen.boot), (Some((2, place(2, 5))), 4));
        contacts.acknowledged(2, 3, place(2, 4));
        assert_eq!(contacts.seen(2).acknowledged, Some((3, place(2, 4))), "one was taken back");
        assert_eq!(contacts.seen(3), PeerObservation::default());
    }
}
