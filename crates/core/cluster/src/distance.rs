//! Measures the round-trip time to other members, so that time-outs allow for distant ones.
//!
//! A peer's *distance* is its round-trip time, or zero if that is short enough for [`crate::RaftTiming`] as it is. So
//! nothing waits longer on a local network.
//!
//! Only probes raise a distance: other requests also wait for disks. A probe is a pre-vote, which changes nothing and
//! which every release answers. Probes also keep the connections between voters open for the next election.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::ServerState;
use strongroom_vault::NodeId;
use strongroom_wire::peer::{PeerOperation, PreVote};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::raft::{Metrics, Raft};
use crate::shared::{NodeShared, is_quorum, known_voters, voters};
use crate::{Peer, TransportError, lock};

/// A shorter round trip counts as no distance.
const DISTANT: Duration = Duration::from_millis(25);
/// How often to look for peers whose measurement is due.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A measurement is repeated after this long, which is before an idle connection closes. If the leader fails before the
/// followers notice a longer round trip, the election takes longer: 2.6 s at 200 ms in the simulation.
const MEASURE_INTERVAL: Duration = Duration::from_secs(10);
/// It is repeated after this long if it had no answer, or if requests take much longer.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The time-out of a probe, and so the longest distance.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// A measurement is the quickest of this many probes. The first ones may wait for a connection.
const PROBES_MAX: usize = 4;
/// About what a TCP connection sends in its first round trip. Each further one doubles that.
const INITIAL_WINDOW_BYTES: usize = 8 * 1024;

/// The distances of a node's peers.
#[derive(Default)]
pub(crate) struct PeerDistances(Mutex<BTreeMap<u64, PeerDistance>>);

#[derive(Default)]
struct PeerDistance {
    round_trip: Duration,
    /// When the last measurement ended, and how long it holds.
    measured: Option<(Instant, Duration)>,
    measuring: bool,
    /// A request to this peer timed out since the last measurement.
    timed_out: Option<Peer>,
}

impl PeerDistance {
    fn distance(&self) -> Duration {
        if self.round_trip < DISTANT { Duration::ZERO } else { self.round_trip }
    }
}

impl PeerDistances {
    /// A peer's distance; zero until it is measured.
    pub(crate) fn of(&self, node: u64) -> Duration {
        lock(&self.0).get(&node).map(PeerDistance::distance).unwrap_or_default()
    }

    /// The greatest distance.
    pub(crate) fn farthest(&self) -> Duration {
        lock(&self.0).values().map(PeerDistance::distance).max().unwrap_or_default()
    }

    /// The time to add to the time-out of a change or a read. Round trips go to the leader, from there to a majority,
    /// and back to this node with entries; one more is for a request that was under way.
    pub(crate) fn majority_allowance(&self) -> Duration {
        4 * self.farthest()
    }

    /// The distance within which a majority of the voters are, whether they answer or not.
    pub(crate) fn of_majority(&self, metrics: &Metrics) -> Duration {
        let mut voters: Vec<_> = voters(metrics).into_iter().map(|v| (self.of(v), v)).collect();
        voters.sort_unstable();
        let mut within = BTreeSet::new();
        let last = voters.into_iter().find(|(_, voter)| {
            within.insert(*voter);
            is_quorum(metrics, &within)
        });
        last.map(|(distance, _)| distance).unwrap_or_default()
    }

    /// The time to add to the time-out of a request of this size.
    pub(crate) fn allowance(&self, node: u64, bytes: usize) -> Duration {
        self.of(node) * (2 + (bytes / INITIAL_WINDOW_BYTES + 1).ilog2())
    }

    /// A request was answered after `took`, so its peer is no farther than that. A slow answer is worth a probe.
    pub(crate) fn answered(&self, node: u64, took: Duration) {
        if let Some(known) = lock(&self.0).get_mut(&node) {
            known.round_trip = known.round_trip.min(took);
            if took > 2 * known.round_trip + DISTANT
                && let Some((_, holds)) = &mut known.measured
            {
                *holds = RETRY_PAUSE;
            }
        }
    }

    /// A request timed out: its peer may be farther than it was.
    pub(crate) fn timed_out(&self, node: u64, peer: &Peer) {
        lock(&self.0).entry(node).or_default().timed_out = Some(peer.clone());
    }

    /// Takes the peers to measure now: those of `regular` that are due, and those that timed out.
    fn take_due(&self, regular: &BTreeMap<u64, Peer>) -> Vec<(u64, Peer)> {
        let mut all = lock(&self.0);
        for node in regular.keys() {
            all.entry(*node).or_default();
        }
        let mut due = Vec::new();
        all.retain(|node, known| {
            if known.measuring {
                return true;
            }
            let expired = known.measured.is_none_or(|(at, holds)| at.elapsed() >= holds);
            let regular = regular.get(node).filter(|_| expired).cloned();
            let Some(peer) = known.timed_out.take().or(regular) else { return !expired };
            known.measuring = true;
            due.push((*node, peer));
            true
        });
        due
    }

    /// Ends a measurement. A peer that did not answer keeps its distance.
    fn measured(&self, node: u64, round_trip: Option<Duration>) {
        let mut all = lock(&self.0);
        let known = all.entry(node).or_default();
        let holds = if round_trip.is_some() { MEASURE_INTERVAL } else { RETRY_PAUSE };
        *known = PeerDistance {
            round_trip: round_trip.unwrap_or(known.round_trip),
            measured: Some((Instant::now(), holds)),
            ..PeerDistance::default()
        };
    }
}

/// Runs until the node ends.
pub(crate) async fn run(shared: Arc<NodeShared>, raft: Raft) {
    let mut measurements = JoinSet::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        while measurements.try_join_next().is_some() {}
        if shared.abstains().is_some() {
            continue;
        }
        let regular = regular_peers(&shared, &raft.metrics().borrow());
        for (node, peer) in shared.distances.take_due(&regular) {
            let shared = shared.clone();
            measurements.spawn(async move {
                shared.distances.measured(node, measure(&shared, node, &peer).await);
            });
        }
    }
}

/// The peers that this node may have to ask at any time.
fn regular_peers(shared: &NodeShared, metrics: &Metrics) -> BTreeMap<u64, Peer> {
    // This may be a copy, whose connections would displace the original's.
    if !shared.cleared.load(Ordering::Acquire) {
        return BTreeMap::new();
    }
    let mut peers = if metrics.state == ServerState::Leader {
        let members = metrics.membership_config.membership().nodes();
        members.map(|(node, peer)| (*node, peer.clone())).collect()
    } else {
        known_voters(metrics)
    };
    peers.remove(&shared.node);
    peers
}

/// It bypasses [`NodeShared::call`]: a peer that answers probes need not take part in Raft.
async fn measure(shared: &NodeShared, node: u64, peer: &Peer) -> Option<Duration> {
    let mut quickest: Option<Duration> = None;
    for _ in 0..PROBES_MAX {
        let probe = shared.request(node, PeerOperation::PreVote(PreVote::default()));
        let sent = Instant::now();
        match shared.transport.call(NodeId(node), peer, probe, PROBE_TIMEOUT).await {
            Ok(reply) => {
                shared.delays.reported(node, reply.delays);
                shared.disk_rooms.reported(node, reply.disk_room);
                quickest = Some(quickest.unwrap_or(Duration::MAX).min(sent.elapsed()));
            }
            Err(TransportError::TimedOut) => {}
            Err(_) => break,
        }
        if quickest.is_some_and(|quickest| quickest < DISTANT) {
            break;
        }
    }
    quickest
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[tokio::test(start_paused = true)]
    async fn only_probes_raise_a_distance() {
        let distances = PeerDistances::default();
        distances.measured(2, Some(ms(3)));
        distances.answered(2, ms(400));
        assert_eq!(distances.allowance(2, 1 << 20), Duration::ZERO);
        distances.measured(2, Some(ms(300)));
        distances.answered(2, ms(200));
        distances.measured(2, None);
        assert_eq!(distances.allowance(2, 100), ms(400));
        assert_eq!(distances.allowance(2, 1 << 20), ms(1_800));
    }

    #[tokio::test(start_paused = true)]
    async fn a_time_out_brings_the_measurement_forward_and_former_members_are_forgotten() {
        let distances = PeerDistances::default();
        let members = BTreeMap::from([(2, Peer::default())]);
        assert_eq!(distances.take_due(&members).len(), 1);
        assert!(distances.take_due(&members).is_empty(), "one at a time");
        distances.measured(2, Some(ms(200)));
        assert!(distances.take_due(&members).is_empty());
        distances.timed_out(2, &Peer::default());
        assert_eq!(distances.take_due(&members).len(), 1);
        distances.measured(2, Some(ms(200)));
        tokio::time::advance(MEASURE_INTERVAL).await;
        assert!(distances.take_due(&BTreeMap::new()).is_empty());
        assert_eq!(distances.farthest(), Duration::ZERO);
    }
}
