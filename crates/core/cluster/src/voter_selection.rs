//! The leader's choice of voters.
//!
//! The vault's state lists the members. This makes Raft's membership follow, one change at a time: it adds learners,
//! promotes them when they have caught up, demotes long-absent and leaving voters, spreads the votes over zones, and
//! drops removed members.
//!
//! If one zone must hold the majority and two could, the one whose name sorts first does. Operators plan for the loss of
//! a site by that, so it must not depend on past outages, on the leader, or on node ids, which change with a rejoin.
//! Renaming a zone changes the choice too: `--zone` is changed on one server at a time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::error::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, ServerState};
use strongroom_vault::{Member, NodeId, RemainingMember, check_remaining};
use strongroom_wire::PORT_PEERS;
use strongroom_wire::peer::{PeerOperation, PeerResult, TimeoutNow};
use tokio::time::Instant;

use crate::convert::{to_wire_log_id, to_wire_vote};
use crate::departure::PendingDeparture;
use crate::raft::{ENTRIES_SENT_MAX, Metrics, Raft};
use crate::shared::{NodeShared, is_witness, voters};
use crate::storage::DiskJob;
use crate::{Error, Peer, lock, snapshot};

/// The check interval.
const PERIOD: Duration = Duration::from_millis(250);
/// A learner is caught up when it is at most this many Raft entries behind.
const LAG_MAX: u64 = 50;
/// A distant one always lacks the entries of up to two round trips.
const DISTANT_LAG_MAX: u64 = 2 * ENTRIES_SENT_MAX;
/// And has answered within this time.
const ALIVE: Duration = Duration::from_secs(1);
/// A membership change that takes longer is reconsidered.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// A successor must take over within this time.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval of checks for that.
const TRANSFER_LOOK: Duration = Duration::from_millis(5);

/// A member as the choice of voters sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct VoterCandidate {
    node: u64,
    voter: bool,
    witness: bool,
    /// It answers and has nearly the whole log.
    fit: bool,
    /// Has not answered for longer than a voter may.
    lost: bool,
    this: bool,
    zone: String,
}

/// Runs until the node ends.
pub(crate) async fn run(shared: Arc<NodeShared>, raft: Raft, log_entries_kept: u64) {
    let witnesses = WitnessSnapshots::default();
    let mut departure = None;
    loop {
        tokio::time::sleep(PERIOD).await;
        let metrics = raft.metrics().borrow().clone();
        if metrics.running_state.is_err() {
            return;
        }
        if metrics.state != ServerState::Leader
            || shared.cut_off_ms.load(Ordering::Acquire) > 0
            || shared.abstains().is_some()
        {
            continue;
        }
        departure = PendingDeparture::follow(departure, &shared, &metrics);
        if let Err(error) = reconcile(&shared, &raft, &metrics, departure.as_ref()).await {
            // The next check comes soon.
            tracing::debug!(%error, "cannot update the Raft membership yet; will retry");
        }
        if let Some(departure) = &mut departure {
            let metrics = raft.metrics().borrow().clone();
            if metrics.state == ServerState::Leader {
                departure.decide(&shared, &metrics);
            }
        }
        witnesses.relieve(&shared, &metrics, log_entries_kept);
    }
}

/// The index of the last snapshot that this leader sent to each witness.
#[derive(Default)]
struct WitnessSnapshots(Arc<Mutex<BTreeMap<u64, u64>>>);

impl WitnessSnapshots {
    /// A witness makes no snapshot, and its log would grow for ever: it gets one now and then.
    fn relieve(&self, shared: &Arc<NodeShared>, metrics: &Metrics, log_entries_kept: u64) {
        let purged = metrics.purged.map_or(0, |id| id.index);
        if shared.keys.is_none() || purged == 0 {
            return;
        }
        for (node, peer) in metrics.membership_config.membership().nodes() {
            let sent = lock(&self.0).get(node).copied();
            let due = sent.is_none_or(|sent| purged >= sent.saturating_add(log_entries_kept));
            if !peer.witness || !due {
                continue;
            }
            lock(&self.0).insert(*node, purged);
            let (this, shared) = (Self(self.0.clone()), shared.clone());
            let (node, peer) = (*node, peer.clone());
            let vote = metrics.vote;
            tokio::spawn(async move {
                let Ok(Some(source)) = shared.storage.request(DiskJob::Snapshot).await else {
                    return;
                };
                let sent = match snapshot::of_source(source) {
                    Ok(snapshot) => snapshot::send(&shared, node, &peer, vote, snapshot).await,
                    Err(error) => Err(error),
                };
                if let Err(error) = sent {
                    tracing::debug!(%error, node, "cannot send a snapshot to a witness; will retry");
                    lock(&this.0).remove(&node);
                }
            });
        }
    }
}

async fn reconcile(
    shared: &NodeShared,
    raft: &Raft,
    metrics: &Metrics,
    departure: Option<&PendingDeparture>,
) -> Result<(), Error> {
    let membership = metrics.membership_config.membership();
    if membership.get_joint_config().len() > 1 {
        // Finish a change that an earlier leader began.
        return set_voters(raft, joint_target(metrics)).await;
    }
    if gives_up(shared, metrics) {
        return transfer(shared, raft).await;
    }
    if let Some(change) = follow_the_vault(shared, metrics) {
        return change_members(raft, change, false).await;
    }
    // Until a new leader has applied an entry of its own, it may not know who is leaving.
    let is_current =
        metrics.last_applied.is_some_and(|id| id.leader_id.term == metrics.current_term);
    if !is_current || departure.is_some_and(|departure| departure.is_decided(shared)) {
        return Ok(());
    }
    let candidates = candidates(shared, metrics);
    let chosen = if has_departing_voter(shared, metrics) {
        let goal = departure.map_or(0, |departure| departure.last_log);
        choose_without_departing(&candidates, |node| matched(metrics, node) >= Some(goal))
    } else {
        choose(&candidates)
    };
    match chosen {
        Some(chosen) => set_voters(raft, chosen).await,
        None => Ok(()),
    }
}

fn is_departing(shared: &NodeShared, node: u64) -> bool {
    shared.state.read().departure(NodeId(node)).is_some()
}

fn has_departing_voter(shared: &NodeShared, metrics: &Metrics) -> bool {
    voters(metrics).into_iter().any(|voter| is_departing(shared, voter))
}

/// The last index that a member has acknowledged to this leader.
fn matched(metrics: &Metrics, node: u64) -> Option<u64> {
    Some(metrics.replication.as_ref()?.get(&node)?.as_ref()?.index)
}

/// The voters among the members that stay, with a learner in the leaver's place if there is one. `None` if they have no
/// majority or no keys.
fn choose_without_departing(
    staying: &[VoterCandidate],
    has_acknowledged: impl Fn(u64) -> bool,
) -> Option<BTreeSet<u64>> {
    let present = || staying.iter().filter(|member| member.voter).map(|member| member.node);
    let chosen = choose(staying).unwrap_or_else(|| present().collect());
    let remaining = staying.iter().map(|member| RemainingMember {
        name: member.node.to_string(),
        voter: chosen.contains(&member.node),
        witness: member.witness,
        available: member.this || (member.fit && has_acknowledged(member.node)),
    });
    check_remaining(&remaining.collect::<Vec<_>>()).is_ok().then_some(chosen)
}

/// Whether the voters are changing, or will once the live learners catch up. Until then, losing one HSM may lose the
/// majority. Only the leader knows the full answer.
pub(crate) fn is_changing(shared: &NodeShared, metrics: &Metrics) -> bool {
    let joint = metrics.membership_config.membership().get_joint_config().len() > 1;
    let will_change =
        || follow_the_vault(shared, metrics).is_some() || will_vote(&candidates(shared, metrics));
    joint
        || has_departing_voter(shared, metrics)
        || (metrics.state == ServerState::Leader && will_change())
}

/// Whether the voters will change once the live learners catch up.
fn will_vote(members: &[VoterCandidate]) -> bool {
    let caught_up = |member: &VoterCandidate| {
        let fit = member.fit || !member.lost;
        VoterCandidate { fit, ..member.clone() }
    };
    choose(&members.iter().map(caught_up).collect::<Vec<_>>()).is_some()
}

fn joint_target(metrics: &Metrics) -> BTreeSet<u64> {
    metrics.membership_config.membership().get_joint_config().last().cloned().unwrap_or_default()
}

/// A witness hands over, and so does a leader whose clock or state is wrong, or that is leaving or was removed.
fn gives_up(shared: &NodeShared, metrics: &Metrics) -> bool {
    let witness = is_witness(metrics, shared.node);
    let removed = {
        let state = shared.state.read();
        state.members().next().is_some() && !state.is_staying(NodeId(shared.node))
    };
    let others = voters(metrics).len() > 1;
    let is_wrong = !shared.clock_is_right(metrics) || shared.comparer.result().is_contradicted;
    others && (witness || removed || is_wrong)
}

/// The next difference between the vault's members and Raft's. A cluster that has no members in its
/// state yet is left alone.
fn follow_the_vault(shared: &NodeShared, metrics: &Metrics) -> Option<ChangeMembers<u64, Peer>> {
    let wanted: BTreeMap<u64, Peer> = {
        let state = shared.state.read();
        state.members().map(|member| (member.node.0, peer_of(member))).collect()
    };
    if !wanted.contains_key(&shared.node) {
        return None;
    }
    let membership = metrics.membership_config.membership();
    let present: BTreeMap<u64, &Peer> = membership.nodes().map(|(node, p)| (*node, p)).collect();
    for (node, peer) in &wanted {
        match present.get(node) {
            None => return Some(ChangeMembers::AddNodes(BTreeMap::from([(*node, peer.clone())]))),
            Some(known) if *known != peer => {
                return Some(ChangeMembers::SetNodes(BTreeMap::from([(*node, peer.clone())])));
            }
            Some(_) => {}
        }
    }
    let gone = present.into_keys().find(|node| !wanted.contains_key(node))?;
    Some(removal(metrics, gone))
}

/// The change that removes a node, whether it votes or not.
fn removal(metrics: &Metrics, node: u64) -> ChangeMembers<u64, Peer> {
    let gone = BTreeSet::from([node]);
    if voters(metrics).contains(&node) {
        ChangeMembers::RemoveVoters(gone)
    } else {
        ChangeMembers::RemoveNodes(gone)
    }
}

/// A vault member as a Raft peer.
pub(crate) fn peer_of(member: &Member) -> Peer {
    let port = PORT_PEERS.saturating_add(member.port_offset);
    let address = if member.address.contains(':') {
        format!("[{}]:{port}", member.address)
    } else {
        format!("{}:{port}", member.address)
    };
    Peer {
        hsm_id: member.hsm_id.clone(),
        address,
        device_key: member.fingerprint(),
        witness: member.witness,
        zone: member.zone.clone(),
    }
}

/// The members that may have a vote: all but those that are leaving or released.
fn candidates(shared: &NodeShared, metrics: &Metrics) -> Vec<VoterCandidate> {
    let voters = voters(metrics);
    let last = metrics.last_log_index.unwrap_or(0);
    let candidate = |(node, peer): (&u64, &Peer)| {
        let this = *node == shared.node;
        let silence = shared.contacts.silence(*node);
        let lag_max = if shared.distances.of(*node).is_zero() { LAG_MAX } else { DISTANT_LAG_MAX };
        let caught_up = matched(metrics, *node).is_some_and(|index| index + lag_max >= last);
        VoterCandidate {
            node: *node,
            voter: voters.contains(node),
            witness: peer.witness,
            fit: this || (caught_up && silence.is_some_and(|silence| silence < ALIVE)),
            lost: !this && silence.is_none_or(|silence| silence > shared.timing.voter_lost),
            this,
            zone: peer.zone.clone(),
        }
    };
    let nodes = metrics.membership_config.membership().nodes();
    nodes.filter(|(node, _)| !is_departing(shared, **node)).map(candidate).collect()
}

/// How many HSMs vote, and whether a witness does: 1, 2 with a witness if there is one, 3, 3, 5.
fn target(hsms: usize) -> (usize, bool) {
    match hsms {
        0 => (0, false),
        1 => (1, false),
        2 => (2, true),
        3 | 4 => (3, false),
        _ => (5, false),
    }
}

/// The smallest change towards the right voters; `None` if they are right.
fn choose(members: &[VoterCandidate]) -> Option<BTreeSet<u64>> {
    let (hsms, witness) = target(members.iter().filter(|member| !member.witness).count());
    let now: BTreeSet<u64> = members.iter().filter(|m| m.voter).map(|m| m.node).collect();
    let chosen = with_hsms(members, hsms).or_else(|| with_witness(members, witness))?;
    (chosen != now && !chosen.is_empty()).then_some(chosen)
}

fn with_hsms(members: &[VoterCandidate], target: usize) -> Option<BTreeSet<u64>> {
    let now: BTreeSet<u64> = members.iter().filter(|m| m.voter).map(|m| m.node).collect();
    let voting: Vec<&VoterCandidate> = members.iter().filter(|m| m.voter && !m.witness).collect();
    let in_zone = |zone: &str, except: u64| {
        voting.iter().filter(|voter| voter.zone == zone && voter.node != except).count()
    };
    let next = members
        .iter()
        .filter(|member| !member.voter && !member.witness && member.fit)
        .min_by_key(|member| (in_zone(&member.zone, 0), &member.zone, member.node));
    let lost = voting.iter().find(|voter| voter.lost);
    let mut chosen = now;
    if voting.len() < target {
        chosen.insert(next?.node);
    } else if voting.len() > target {
        let worst = voting.iter().filter(|voter| !voter.this).max_by_key(|voter| {
            (voter.lost, !voter.fit, in_zone(&voter.zone, voter.node), &voter.zone, voter.node)
        });
        chosen.remove(&worst?.node);
    } else if let (Some(lost), Some(next)) = (lost, next) {
        chosen.remove(&lost.node);
        chosen.insert(next.node);
    } else {
        // The zone with the most votes may give one up.
        let next = next?;
        let donor = voting
            .iter()
            .filter(|voter| !voter.this)
            .max_by_key(|voter| (in_zone(&voter.zone, 0), !voter.fit, voter.node))?;
        let (from, to) = (in_zone(&donor.zone, 0), in_zone(&next.zone, 0));
        let spreads_votes = from > to + 1;
        let returns_majority = from == to + 1 && from > target / 2 && next.zone < donor.zone;
        if !spreads_votes && !returns_majority {
            return None;
        }
        chosen.remove(&donor.node);
        chosen.insert(next.node);
    }
    Some(chosen)
}

fn with_witness(members: &[VoterCandidate], wanted: bool) -> Option<BTreeSet<u64>> {
    let mut chosen: BTreeSet<u64> = members.iter().filter(|m| m.voter).map(|m| m.node).collect();
    let hsms = members.iter().filter(|m| m.voter && !m.witness).count();
    if let Some(voting) = members.iter().find(|member| member.witness && member.voter) {
        // A single voting HSM would depend on the witness, and three don't need it.
        if !wanted || hsms < 2 {
            chosen.remove(&voting.node);
        }
    } else if wanted && hsms == 2 {
        let witness = members.iter().find(|member| member.witness && member.fit)?;
        chosen.insert(witness.node);
    }
    Some(chosen)
}

pub(crate) async fn add_learner(raft: &Raft, node: u64, peer: Peer) -> Result<(), Error> {
    change_members(raft, ChangeMembers::AddNodes(BTreeMap::from([(node, peer)])), true).await
}

pub(crate) async fn remove(shared: &NodeShared, raft: &Raft, node: u64) -> Result<(), Error> {
    if node == shared.node {
        return Err(Error::not_now(
            "this HSM is the leader and cannot remove itself; transfer leadership first",
        ));
    }
    let change = removal(&raft.metrics().borrow(), node);
    change_members(raft, change, false).await
}

pub(crate) async fn set_voters(raft: &Raft, nodes: BTreeSet<u64>) -> Result<(), Error> {
    change_members(raft, ChangeMembers::ReplaceAllVoters(nodes), true).await
}

/// One change. `retain`: a voter that loses its vote stays as a learner.
async fn change_members(
    raft: &Raft,
    change: ChangeMembers<u64, Peer>,
    retain: bool,
) -> Result<(), Error> {
    let change = raft.change_membership(change, retain);
    match tokio::time::timeout(CHANGE_TIMEOUT, change).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(RaftError::Fatal(fatal))) => Err(Error::fatal(fatal)),
        Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => {
            Err(Error::not_now("another HSM is the leader"))
        }
        Ok(Err(RaftError::APIError(error))) => Err(Error::not_now(error)),
        Err(_) => Err(Error::not_now("timed out waiting for a majority to commit the change")),
    }
}

pub(crate) async fn transfer(shared: &NodeShared, raft: &Raft) -> Result<(), Error> {
    shared.yielding.store(true, Ordering::Release);
    let transferred = try_transfer(shared, raft).await;
    shared.yielding.store(false, Ordering::Release);
    shared.proposals.arrived.notify_one();
    transferred
}

async fn try_transfer(shared: &NodeShared, raft: &Raft) -> Result<(), Error> {
    // No heartbeat, no entry: the voters' lease for this leader runs out.
    let metrics = raft.metrics().borrow().clone();
    if metrics.state != ServerState::Leader {
        return Ok(());
    }
    let unready = || Error::not_now("no other HSM is ready to become the leader");
    let first_choice = successor(shared, &metrics, None).ok_or_else(unready)?;
    // An append may be under way to a distant or slow successor, and another has to follow it.
    let allowance = shared.request_allowance(first_choice, 0);
    tokio::time::sleep(shared.timing.lease_expiry()).await;
    let deadline = Instant::now() + allowance;
    let (metrics, last, successor) = loop {
        let metrics = raft.metrics().borrow().clone();
        if metrics.state != ServerState::Leader {
            // The voters did not wait that long.
            return Ok(());
        }
        let last =
            metrics.replication.as_ref().and_then(|all| all.get(&shared.node)).copied().flatten();
        let is_due = Instant::now() >= deadline;
        // One that stands still must not hold up another that is as near.
        let ready = successor(shared, &metrics, metrics.last_log_index)
            .filter(|it| is_due || shared.distances.of(*it) <= shared.distances.of(first_choice));
        if let Some(successor) = ready.or(is_due.then_some(first_choice)) {
            break (metrics, last, successor);
        }
        tokio::time::sleep(TRANSFER_LOOK).await;
    };
    let peer = metrics.membership_config.membership().get_node(&successor).cloned();
    let peer = peer.ok_or_else(|| Error::not_now("the chosen new leader is no longer a member"))?;
    let stand = TimeoutNow {
        vote: Some(to_wire_vote(&metrics.vote)),
        last: last.as_ref().map(to_wire_log_id),
    };
    let stand = PeerOperation::Stand(stand);
    let reply = shared.call(successor, &peer, stand, shared.timing.answer).await?;
    if !matches!(reply, PeerResult::Standing(_)) {
        return Err(Error::Peer("unexpected reply type; check that the HSMs' versions match"));
    }
    // Poll, because the proposer waits on this channel too. tokio wakes two waiters in random order, which would make
    // the simulation unrepeatable.
    let leads = || raft.server_metrics().borrow().current_leader == Some(shared.node);
    let asked = Instant::now();
    while leads() {
        if asked.elapsed() > TRANSFER_TIMEOUT + allowance + shared.delays.worst().steps(2) {
            return Err(Error::not_now("timed out waiting for another HSM to become the leader"));
        }
        tokio::time::sleep(TRANSFER_LOOK).await;
    }
    Ok(())
}

/// The nearest voter that has the log up to `index`, and of those the one that has most of it; no witness.
fn successor(shared: &NodeShared, metrics: &Metrics, index: Option<u64>) -> Option<u64> {
    let replication = metrics.replication.as_ref()?;
    let candidates = candidates(shared, metrics);
    let state = shared.state.read();
    // One whose audit log is full would only hand over again.
    let has_room = |node| !state.audit_heads().any(|(known, head)| known.0 == node && head.full);
    candidates
        .into_iter()
        .filter(|member| member.voter && !member.this && !member.witness && member.fit)
        .filter(|member| matched(metrics, member.node) >= index)
        .max_by_key(|member| {
            let nearness = Reverse(shared.distances.of(member.node));
            (has_room(member.node), nearness, replication.get(&member.node).copied().flatten())
        })
        .map(|member| member.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(node: u64, zone: &str, voter: bool) -> VoterCandidate {
        VoterCandidate {
            node,
            voter,
            witness: false,
            fit: true,
            lost: false,
            this: node == 1,
            zone: zone.to_owned(),
        }
    }

    /// The voters after all changes.
    fn settle(members: &mut [VoterCandidate]) -> Vec<u64> {
        for _ in 0..20 {
            let Some(chosen) = choose(members) else { break };
            let changed = members.iter().filter(|m| m.voter != chosen.contains(&m.node)).count();
            assert!(changed <= 2, "more than one change at a time");
            for member in members.iter_mut() {
                member.voter = chosen.contains(&member.node);
            }
        }
        assert_eq!(choose(members), None, "it never settles");
        members.iter().filter(|m| m.voter).map(|m| m.node).collect()
    }

    #[test]
    fn one_two_three_three_and_five_hsms_vote() {
        for (count, voters) in [(1, 1), (2, 2), (3, 3), (4, 3), (5, 5), (6, 5), (28, 5)] {
            let mut members: Vec<_> = (1..=count).map(|node| member(node, "", node == 1)).collect();
            assert_eq!(settle(&mut members).len(), voters, "{count} HSMs");
        }
    }

    #[test]
    fn a_witness_votes_with_two_hsms_and_with_no_others() {
        for (hsms, voters) in [(1, vec![1]), (2, vec![1, 2, 9]), (3, vec![1, 2, 3])] {
            let mut members: Vec<_> = (1..=hsms).map(|node| member(node, "", node == 1)).collect();
            members.push(VoterCandidate { witness: true, ..member(9, "", false) });
            assert_eq!(settle(&mut members), voters);
            members[hsms as usize].voter = true;
            assert_eq!(settle(&mut members), voters);
        }
    }

    #[test]
    fn a_voter_that_is_lost_is_replaced_and_kept_where_nobody_can() {
        let mut members: Vec<_> = (1..=4).map(|node| member(node, "", node <= 3)).collect();
        members[2].lost = true;
        members[2].fit = false;
        let mut nobody = members.clone();
        nobody[3].fit = false;
        assert_eq!(settle(&mut nobody), [1, 2, 3]);
        assert_eq!(settle(&mut members), [1, 2, 4]);
    }

    #[test]
    fn votes_are_settled_when_nobody_who_answers_waits_for_one() {
        let mut members: Vec<_> = (1..=3).map(|node| member(node, "", node <= 2)).collect();
        members[2].fit = false;
        assert_eq!(choose(&members), None, "it has to catch up first");
        assert!(will_vote(&members));
        members[2].lost = true;
        assert!(!will_vote(&members));
        members[2] = member(3, "", true);
        assert!(!will_vote(&members));
    }

    #[test]
    fn departing_voter_keeps_its_vote_while_the_others_need_it() {
        let silent = VoterCandidate { fit: false, ..member(2, "", true) };
        let mut staying = vec![member(1, "", true), silent];
        assert_eq!(choose_without_departing(&staying, |_| true), None);
        staying.push(member(4, "", false));
        assert_eq!(choose_without_departing(&staying, |_| true), Some([1, 2, 4].into()));
        assert_eq!(choose_without_departing(&staying, |node| node != 4), None);
    }

    #[test]
    fn voters_are_spread_over_zones() {
        let zones = ["a", "a", "a", "b", "c"];
        let mut members: Vec<_> =
            (1..).zip(zones).map(|(node, zone)| member(node, zone, node <= 3)).take(4).collect();
        assert_eq!(settle(&mut members), [1, 2, 4]);
    }

    /// One member for each letter, which is its zone. Capitals vote.
    fn layout(zones: &str) -> Vec<VoterCandidate> {
        let of_letter = |(node, zone): (u64, char)| {
            member(node, &zone.to_lowercase().to_string(), zone.is_uppercase())
        };
        (1..).zip(zones.chars()).map(of_letter).collect()
    }

    /// The voters' zones after all changes, sorted.
    fn settled_zones(members: &mut [VoterCandidate]) -> String {
        settle(members);
        let mut zones: Vec<_> = members.iter().filter(|m| m.voter).map(|m| &*m.zone).collect();
        zones.sort_unstable();
        zones.concat()
    }

    #[test]
    fn majority_returns_to_its_zone_after_a_reboot() {
        let mut members = layout("AAABBb");
        (members[1].lost, members[1].fit) = (true, false);
        assert_eq!(settled_zones(&mut members), "aabbb");
        members[1].lost = false;
        assert_eq!(choose(&members), None, "it has to catch up first");
        assert!(will_vote(&members));
        members[1].fit = true;
        assert_eq!(settled_zones(&mut members), "aaabb");
    }

    #[test]
    fn votes_per_zone_do_not_depend_on_earlier_voters_or_the_leader() {
        for (zones, expected) in [
            ("aaabbb", "aaabb"),
            ("bbbaaa", "aaabb"),
            ("bbbbaaa", "aaabb"),
            ("aabbbb", "aabbb"),
            ("aaaaabb", "aaabb"),
            ("baba", "aab"),
            ("abbb", "abb"),
            ("aaabbc", "aabbc"),
        ] {
            for voters in 1..1_u32 << zones.len() {
                let votes = |node: u64| voters & (1 << (node - 1)) != 0;
                for leader in (1..).take(zones.len()).filter(|node| votes(*node)) {
                    let mut members = layout(zones);
                    for member in &mut members {
                        (member.voter, member.this) = (votes(member.node), member.node == leader);
                    }
                    let found = settled_zones(&mut members);
                    assert_eq!(found, expected, "{zones}, voters {voters:b}, leader {leader}");
                }
            }
        }
    }

    #[test]
    fn even_spread_without_a_majority_zone_is_kept() {
        for zones in ["AaBBCC", "BCDa"] {
            assert_eq!(choose(&layout(zones)), None, "{zones}");
        }
    }

    #[test]
    fn silent_voter_gives_up_its_vote_first() {
        let mut members = layout("AAaBBB");
        members[3].fit = false;
        assert_eq!(settle(&mut members), [1, 2, 3, 5, 6]);
    }
}
