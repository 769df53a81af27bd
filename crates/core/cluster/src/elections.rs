//! When to stand for election, when to send heartbeats, and whether this HSM is in touch.
//!
//! openraft draws a time-out once for each node, so that two survivors that drew the same may split votes for ever.
//! Here each attempt draws a fresh one, and asks for pre-votes before it uses up a term. A node that hears a leader
//! refuses, so a returning node disturbs nobody.
//!
//! A voter that is far from a majority stands later than the others, so that a near one leads if it can. All stand
//! later while a member is starved of processor time, and give an election the time that its writes take.
//!
//! A node neither stands nor grants before [`crate::startup_check`] has cleared it, or while its disk is full.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::error::Fatal;
use openraft::{LeaderId, ServerState};
use strongroom_wire::limits::CUT_OFF_MS;
use strongroom_wire::peer::{PeerOperation, PeerResult, PreVote, PreVoteReply};
use tokio::time::Instant;

use crate::catch_up::GAP_MIN;
use crate::convert::{from_wire_log_id, to_wire_log_id};
use crate::keepalive::KeepaliveSender;
use crate::log::RaftLog;
use crate::network::send_distant_heartbeats;
use crate::options::ExitReason;
use crate::raft::{LogId, Metrics, Raft};
use crate::shared::{NodeShared, is_quorum, is_witness, known_voters, voters};
use crate::startup_check::StartupCheck;
use crate::{Error, ms};

/// The timer's resolution.
const TICK: Duration = Duration::from_millis(10);
/// Starved machines delay an election by at most this, so that it ends before clients give up.
const PAUSE_ALLOWANCE_MAX: Duration = Duration::from_millis(1_500);

/// Drives one node's elections.
pub(crate) struct ElectionDriver {
    shared: Arc<NodeShared>,
    raft: Raft,
    log: RaftLog,
    started: Instant,
    /// The time-out runs from here or from a leader's last message.
    quiet_since: Instant,
    timeout: Duration,
    /// The term and candidate of this node's vote, and when it first saw that vote; `None` for the vote on its disk.
    candidacy: (LeaderId<u64>, Option<Instant>),
    has_stood: bool,
    next_heartbeat: Instant,
    keepalives: KeepaliveSender,
    startup_check: StartupCheck,
}

impl ElectionDriver {
    pub(crate) fn new(shared: Arc<NodeShared>, raft: Raft, log: RaftLog) -> Self {
        let now = Instant::now();
        let timeout = shared.jitter.between(shared.timing.election_min, shared.timing.election_max);
        Self {
            startup_check: StartupCheck::new(shared.clone(), log.clone()),
            candidacy: (log.vote().leader_id, None),
            shared,
            raft,
            log,
            started: now,
            quiet_since: now,
            timeout,
            has_stood: false,
            next_heartbeat: now,
            keepalives: KeepaliveSender::default(),
        }
    }

    /// Runs until the node ends.
    pub(crate) async fn run(mut self) {
        loop {
            let due = Instant::now() + TICK;
            tokio::time::sleep_until(due).await;
            self.shared.delays.timer_fired(due.elapsed());
            if let Some(&why) = self.shared.ended.get() {
                self.shared.cut_off_ms.store(ms(self.started.elapsed()).max(1), Ordering::Release);
                if why == ExitReason::Copy {
                    self.startup_check.remind_original().await;
                }
                continue;
            }
            self.startup_check.check_introductions();
            let metrics = self.raft.metrics().borrow().clone();
            if let Err(fatal) = &metrics.running_state {
                // Nothing else reports an unreadable log.
                if !matches!(fatal, Fatal::Stopped) {
                    self.shared.fail(&Error::Log(fatal.to_string()));
                }
                return;
            }
            // Raft publishes no metrics while it writes, so only the log knows of a vote that was just won or given.
            let vote = self.log.vote();
            if self.candidacy.0 != vote.leader_id {
                self.candidacy = (vote.leader_id, Some(Instant::now()));
            }
            let leads = if vote == metrics.vote {
                metrics.state == ServerState::Leader
            } else {
                vote.committed && vote.leader_id.node_id == self.shared.node
            };
            let in_slow_election = self.votes_under_way(self.shared.delays.worst().election());
            self.shared.in_slow_election.store(in_slow_election, Ordering::Release);
            self.look_around(&metrics, leads, in_slow_election);
            if self.shared.storage.is_full() {
                self.quiet_since = Instant::now();
                continue;
            }
            if leads {
                self.keepalives.send_due(&self.shared, &metrics, &vote, self.log.committed());
                self.heartbeat(&metrics).await;
                continue;
            }
            if self.startup_check.advance(&metrics).await {
                self.quiet_since = Instant::now();
            }
            if voters(&metrics).contains(&self.shared.node)
                && self.shared.may_vote_for(self.log.last())
                && self.is_time(&metrics)
            {
                self.stand(&metrics).await;
            }
        }
    }

    /// Updates whether the majority is in touch.
    fn look_around(&self, metrics: &Metrics, leads: bool, in_slow_election: bool) {
        let silence = if in_slow_election {
            // A majority has granted the pre-vote, and clients find no leader elsewhere.
            Some(Duration::ZERO)
        } else if leads {
            self.quorum_silence(metrics)
        } else {
            self.shared.contacts.majority_silence()
        };
        // No contact since the start counts as cut off from the start.
        let silence = silence.unwrap_or_else(|| self.started.elapsed().max(GAP_MIN));
        let applied = self.shared.applied.get();
        self.shared.catch_up.check_lag(applied, silence, self.shared.majority_allowance());
        self.shared.catch_up.tick(silence);
        let silence = ms(silence);
        self.shared.silence_ms.store(silence, Ordering::Release);
        let cut_off_ms = if silence < CUT_OFF_MS { 0 } else { silence };
        self.shared.cut_off_ms.store(cut_off_ms, Ordering::Release);
    }

    /// For a leader: the time since a majority answered.
    fn quorum_silence(&self, metrics: &Metrics) -> Option<Duration> {
        let mut silences: Vec<(Duration, u64)> = voters(metrics)
            .into_iter()
            .filter(|voter| *voter != self.shared.node)
            .filter_map(|voter| Some((self.shared.contacts.silence(voter)?, voter)))
            .collect();
        silences.sort_unstable();
        let mut answered = BTreeSet::from([self.shared.node]);
        if is_quorum(metrics, &answered) {
            return Some(Duration::ZERO);
        }
        silences.into_iter().find_map(|(silence, voter)| {
            answered.insert(voter);
            is_quorum(metrics, &answered).then_some(silence)
        })
    }

    async fn heartbeat(&mut self, metrics: &Metrics) {
        let now = Instant::now();
        self.quiet_since = now;
        if now >= self.next_heartbeat && !self.shared.yielding.load(Ordering::Acquire) {
            self.next_heartbeat = now + self.shared.timing.heartbeat;
            send_distant_heartbeats(&self.shared, metrics);
            // The caller notices if the node has ended.
            let _ = self.raft.trigger().heartbeat().await;
        }
    }

    /// Whether this node has voted within `duration`, and knows of no winner yet.
    fn votes_under_way(&self, duration: Duration) -> bool {
        !self.log.vote().committed
            && self.candidacy.1.is_some_and(|since| since.elapsed() < duration)
    }

    fn is_time(&self, metrics: &Metrics) -> bool {
        if self.shared.delays.is_writing() {
            // Raft would queue each attempt, and use up a term for it later.
            return false;
        }
        if voters(metrics).len() == 1 && !self.has_stood {
            return true;
        }
        let since_start_or_attempt = self.quiet_since.elapsed();
        let silence = self
            .shared
            .contacts
            .leader_silence()
            .map_or(since_start_or_attempt, |silence| silence.min(since_start_or_attempt));
        // An HSM that has all of the log should be first.
        let witness = is_witness(metrics, self.shared.node);
        let after_hsms = if witness { self.shared.timing.election_max } else { Duration::ZERO };
        let after_nearer = self.shared.distances.of_majority(metrics);
        // Votes take a round trip, and the winner's first heartbeat half of another. The candidate and then the voters
        // write them.
        let election = 2 * self.shared.distances.farthest() + self.shared.delays.worst().election();
        silence >= self.timeout + after_hsms + after_nearer + pause_allowance(&self.shared)
            && !self.votes_under_way(election)
    }

    async fn stand(&mut self, metrics: &Metrics) {
        let timing = &self.shared.timing;
        let asked = Instant::now();
        if self.would_win(metrics).await && !self.is_overtaken(metrics, asked) {
            self.timeout = self.shared.jitter.between(timing.election_min, timing.election_max);
            self.has_stood = true;
            let _ = self.raft.trigger().elect().await;
        } else {
            // A pre-vote uses up no term, so the next one may come sooner.
            self.timeout = self.shared.jitter.between(timing.heartbeat, timing.election_min);
        }
        self.quiet_since = Instant::now();
    }

    /// Whether this node has voted or heard a leader since it `asked` for pre-votes.
    fn is_overtaken(&self, before: &Metrics, asked: Instant) -> bool {
        self.log.vote() != before.vote
            || self.shared.contacts.leader_silence().is_some_and(|heard| heard < asked.elapsed())
    }

    /// Runs a pre-vote.
    async fn would_win(&self, metrics: &Metrics) -> bool {
        let last = self.log.last().as_ref().map(to_wire_log_id);
        let question = PreVote { term: metrics.current_term + 1, last };
        let mut answers = self.shared.ask(known_voters(metrics), &PeerOperation::PreVote(question));
        let mut granted = BTreeSet::from([self.shared.node]);
        while !is_quorum(metrics, &granted) {
            match answers.join_next().await {
                Some(Ok((
                    voter,
                    Some(PeerResult::PreVote(PreVoteReply { granted: true, .. })),
                ))) => {
                    granted.insert(voter);
                }
                Some(_) => {}
                None => return false,
            }
        }
        true
    }
}

/// How much longer a leader may be silent on starved machines. A heartbeat needs a processor at the leader and at the
/// follower, and other threads may get it first.
pub(crate) fn pause_allowance(shared: &NodeShared) -> Duration {
    (4 * shared.delays.worst().pause).min(PAUSE_ALLOWANCE_MAX)
}

/// Whether this node would vote for one that asks.
pub(crate) fn would_grant(
    shared: &NodeShared,
    metrics: &Metrics,
    last: Option<LogId>,
    from: u64,
    question: &PreVote,
) -> bool {
    let timing = &shared.timing;
    let leads = metrics.state == ServerState::Leader
        && shared.cut_off_ms.load(Ordering::Acquire) == 0
        && !shared.yielding.load(Ordering::Acquire);
    // The candidate heard the leader's last word up to a heartbeat earlier than this node.
    let silence_max =
        timing.election_min.saturating_sub(timing.heartbeat) + pause_allowance(shared);
    let hears = shared.contacts.leader_silence().is_some_and(|silence| silence < silence_max);
    let is_electing = shared.in_slow_election.load(Ordering::Acquire);
    let theirs = question.last.as_ref().map(from_wire_log_id);
    if leads || hears || is_electing || !shared.may_vote_for(theirs) {
        return false;
    }
    // A witness may lead only to bring an HSM up to date.
    if is_witness(metrics, from) { theirs > last } else { theirs >= last }
}
