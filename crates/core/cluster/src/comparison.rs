//! Compares the members' states, after each start and every hour.
//!
//! The leader writes an empty batch, which changes nothing in any version. A member that applies it takes a snapshot of its
//! disk at that entry, and hashes it in the background. So the state is never locked, and the hash covers what a backup
//! would have. Each member then asks the others for theirs, and judges itself.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_vault::NodeId;
use strongroom_wire::peer::{LogPositionRequest, PeerOperation, PeerResult, StateDigest};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::disk::{OutgoingChunks, SnapshotSource};
use crate::raft::Raft;
use crate::shared::NodeShared;
use crate::storage::DiskJob;
use crate::{Peer, lock, payload};

const INTERVAL: Duration = Duration::from_secs(3600);
/// A start is followed by elections and logins, and members that start together should share one comparison.
const START_DELAY: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pauses between questions to a member without a result double up to this.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The least time between two comparisons.
const MARKER_INTERVAL_MIN: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Hashing pauses for this many times its working time.
const IDLE_FACTOR: u32 = 3;

/// The result of the last comparison, as one member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaComparison {
    /// Its Raft entry; 0 if there was none since the start.
    pub index: u64,
    /// The members with another state than this one's.
    pub differing: Vec<NodeId>,
    /// Most members have this one's state.
    pub is_confirmed: bool,
    /// Most members have one state, and it is not this one's.
    pub is_contradicted: bool,
}

#[derive(Default)]
struct ComparisonState {
    /// The snapshot at the newest empty batch, with that entry's index.
    pending: Option<(u64, oneshot::Receiver<Option<SnapshotSource>>)>,
    own: StateDigest,
    /// The others' hashes at that entry; `None` for a member that makes none.
    others: BTreeMap<u64, Option<Vec<u8>>>,
    /// As the leader: a member has asked for a comparison.
    is_wanted: bool,
    /// How often a snapshot has replaced the state.
    installs: u64,
    result: ReplicaComparison,
}

/// One node's part.
pub(crate) struct ReplicaComparer {
    state: Mutex<ComparisonState>,
    /// A simulation has no threads.
    hashes_inline: bool,
}

impl ReplicaComparer {
    pub(crate) fn new(was_contradicted: bool, hashes_inline: bool) -> Self {
        let result = ReplicaComparison { is_contradicted: was_contradicted, ..Default::default() };
        Self { state: Mutex::new(ComparisonState { result, ..Default::default() }), hashes_inline }
    }

    pub(crate) fn result(&self) -> ReplicaComparison {
        lock(&self.state).result.clone()
    }

    /// The answer to another member's question.
    pub(crate) fn answer(&self, request: &LogPositionRequest) -> StateDigest {
        let mut state = lock(&self.state);
        state.is_wanted |= request.wants_comparison;
        state.own.clone()
    }

    /// A snapshot has replaced the state, so nothing is known of it.
    pub(crate) fn forget(&self) {
        let mut state = lock(&self.state);
        *state = ComparisonState { installs: state.installs + 1, ..Default::default() };
    }
}

/// The empty batch at `index` is the last entry that was handed to the disk.
pub(crate) fn take_snapshot(shared: &NodeShared, index: u64) {
    let source = shared.storage.request(DiskJob::OptionalSnapshot);
    let mut state = lock(&shared.comparer.state);
    (state.pending, state.is_wanted) = (Some((index, source)), false);
}

/// Runs until the node ends. It is not for a witness.
pub(crate) async fn run(shared: Arc<NodeShared>, raft: Raft) {
    let state = &shared.comparer.state;
    let mut last_marker = Instant::now() + START_DELAY;
    let (mut next_request, mut next_poll, mut pause) = (last_marker, last_marker, POLL_INTERVAL);
    let (mut request_pause, mut installs) = (MARKER_INTERVAL_MIN, 0);
    loop {
        sleep(POLL_INTERVAL).await;
        if hash_pending(&shared).await {
            (last_marker, next_poll, pause) = (Instant::now(), Instant::now(), POLL_INTERVAL);
        }
        let (leader, mut others) = {
            let metrics = raft.server_metrics().borrow().clone();
            let nodes = metrics.membership_config.membership().nodes();
            let holders = nodes.filter(|(node, peer)| !peer.witness && **node != shared.node);
            (metrics.current_leader, BTreeMap::from_iter(holders.map(|(n, it)| (*n, it.clone()))))
        };
        judge(&mut lock(state), &others);
        // During a handover, an entry would renew the voters' lease.
        if shared.abstains().is_some()
            || others.is_empty()
            || shared.yielding.load(Ordering::Acquire)
        {
            continue;
        }
        let (index, is_wanted) = {
            let state = lock(state);
            if state.own.index != 0 || std::mem::replace(&mut installs, state.installs) != installs
            {
                next_request = next_request.min(Instant::now() + MARKER_INTERVAL_MIN);
                request_pause = MARKER_INTERVAL_MIN;
            }
            (state.own.index, state.is_wanted || last_marker.elapsed() > INTERVAL)
        };
        let leads = leader == Some(shared.node);
        if (index == 0 || (leads && is_wanted)) && Instant::now() >= next_request {
            // A member that gets no result must not keep the others hashing.
            next_request = Instant::now() + request_pause;
            if leader.is_some() {
                request_pause = INTERVAL.min(request_pause * 2);
            }
            match leader.and_then(|it| others.get_key_value(&it)) {
                Some((node, peer)) => drop(ask(&shared, *node, peer, true).await),
                None if leads => drop(raft.client_write_ff(payload::batch(Vec::new())).await),
                None => {}
            }
        }
        if index != 0 && Instant::now() >= next_poll {
            others.retain(|node, _| !lock(state).others.contains_key(node));
            collect(&shared, index, &others).await;
            (next_poll, pause) = (Instant::now() + pause, POLL_INTERVAL_MAX.min(pause * 2));
        }
    }
}

/// Returns whether there was a snapshot to hash.
async fn hash_pending(shared: &Arc<NodeShared>) -> bool {
    let state = &shared.comparer.state;
    let (pending, installs) = {
        let mut state = lock(state);
        (state.pending.take(), state.installs)
    };
    let Some((index, source)) = pending else { return false };
    // A full disk may have held earlier entries back.
    let source = source.await.ok().flatten().filter(|it| it.position.index == index);
    let Some(OutgoingChunks::Plain(chunks)) = source.map(|it| it.chunks) else { return true };
    let (own, is_inline) = (Arc::clone(shared), shared.comparer.hashes_inline);
    let work = move || {
        let mut resumed = std::time::Instant::now();
        let mut chunks = chunks.take_while(|_| {
            if !is_inline {
                std::thread::sleep(resumed.elapsed().min(POLL_INTERVAL) * IDLE_FACTOR);
                resumed = std::time::Instant::now();
            }
            own.storage.is_open().is_ok()
        });
        own.reader.content_hash(&mut chunks)
    };
    let hash = if is_inline { Ok(work()) } else { tokio::task::spawn_blocking(work).await };
    let mut state = lock(state);
    match hash {
        Ok(Ok(hash)) if state.installs == installs => {
            (state.own, state.others) = (StateDigest { index, hash: hash.into() }, BTreeMap::new());
        }
        Ok(Err(error)) if shared.storage.is_open().is_ok() => {
            tracing::warn!("cannot hash the state to compare it with the other members': {error}");
        }
        _ => {}
    }
    true
}

/// Notes the hashes that these members have at `index`.
async fn collect(shared: &NodeShared, index: u64, members: &BTreeMap<u64, Peer>) {
    for (node, peer) in members {
        let Some(digest) = ask(shared, *node, peer, false).await else { continue };
        let mut state = lock(&shared.comparer.state);
        if state.own.index == index && digest.as_ref().is_none_or(|it| it.index == index) {
            state.others.insert(*node, digest.map(|it| it.hash));
        }
    }
}

/// `None` without an answer. It goes past [`NodeShared::call`], whose times set the timers of elections.
async fn ask(
    shared: &NodeShared,
    node: u64,
    peer: &Peer,
    wants_comparison: bool,
) -> Option<Option<StateDigest>> {
    let request =
        shared.request(node, PeerOperation::Survey(LogPositionRequest { wants_comparison }));
    let call = shared.transport.call(NodeId(node), peer, request, ANSWER_TIMEOUT);
    match timeout(ANSWER_TIMEOUT, call).await.ok()?.ok()?.result? {
        PeerResult::Survey(reply) => Some(reply.digest),
        _ => None,
    }
}

/// An earlier contradiction stands until a comparison ends it, or no other member is left to make one.
fn judge(state: &mut ComparisonState, members: &BTreeMap<u64, Peer>) {
    let answers = state.others.iter().filter(|(node, _)| members.contains_key(node));
    let answers: Vec<_> =
        answers.filter_map(|(node, hash)| Some((NodeId(*node), hash.as_ref()?))).collect();
    let own = &state.own.hash;
    let is_majority = |hash: &Vec<u8>| {
        let holders = usize::from(hash == own) + answers.iter().filter(|it| it.1 == hash).count();
        2 * holders > members.len() + 1
    };
    let differing = answers.iter().filter(|it| it.1 != own);
    let is_confirmed = members.is_empty() || is_majority(own);
    let is_open = !is_confirmed && answers.len() < members.len();
    let is_in_doubt = !is_confirmed && (is_open || differing.clone().next().is_some());
    let is_contradicted = differing.clone().any(|it| is_majority(it.1))
        || (is_in_doubt && state.result.is_contradicted);
    if is_contradicted && !state.result.is_contradicted {
        tracing::error!(
            entry = state.own.index,
            "this HSM's state differs from that of most members"
        );
    }
    let earlier = state
        .result
        .differing
        .iter()
        .filter(|it| members.contains_key(&it.0) && !state.others.contains_key(&it.0));
    state.result = ReplicaComparison {
        index: if answers.is_empty() { state.result.index } else { state.own.index },
        differing: earlier.copied().chain(differing.map(|it| it.0)).collect(),
        is_confirmed: is_confirmed || (is_open && state.result.is_confirmed && !is_contradicted),
        is_contradicted,
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This member's hash is `a`. Each letter is another's, and `-` stands for no answer.
    fn judged(others: &str, was_contradicted: bool) -> (bool, bool, usize) {
        let comparer = ReplicaComparer::new(was_contradicted, true);
        let (mut state, answers) = (lock(&comparer.state), (2..).zip(others.bytes()));
        state.own = StateDigest { index: 7, hash: vec![b'a'] };
        state.others =
            answers.clone().filter(|it| it.1 != b'-').map(|(n, it)| (n, Some(vec![it]))).collect();
        judge(&mut state, &answers.map(|(node, _)| (node, Peer::default())).collect());
        (state.result.is_confirmed, state.result.is_contradicted, state.result.differing.len())
    }

    #[test]
    fn only_a_majority_with_one_state_contradicts() {
        for (others, expected) in [
            ("aa", (true, false, 0)),
            ("ab", (true, false, 1)),
            ("bb", (false, true, 2)),
            ("b-", (false, false, 1)),
            ("bc", (false, false, 2)),
            ("b", (false, false, 1)),
            ("abb", (false, false, 2)),
            ("abbb", (false, true, 3)),
        ] {
            assert_eq!(judged(others, false), expected, "{others}");
        }
    }

    #[test]
    fn contradiction_lasts_until_a_comparison_ends_it() {
        let lasts = ["--", "b-", "b", "a-", ""].map(|others| judged(others, true).1);
        assert_eq!(lasts, [true, true, true, false, false]);
    }
}
