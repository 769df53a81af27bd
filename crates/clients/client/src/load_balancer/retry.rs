//! Retries one request: picks its next HSM and pause, or gives up.
//!
//! Everything may be sent again: reads and uses of keys give the same result, and a change carries a number by which
//! the cluster knows that it has been made. So a failed request moves to another HSM at once. After trying all, it
//! backs off and starts over, until its retry timeout runs out.

use std::{collections::BTreeMap, time::Duration};

use super::{HealthEvent, HsmKey, LoadBalancer, Timestamp, jittered};
use crate::config::RetryMode;

/// How long a client asks again while HSMs answer but can't serve. An election takes less. With the half second that an
/// HSM waits for its majority, a change fails within three seconds.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(2_200);
/// After this much of that time it also asks the HSMs that it takes for dead. They may only have stood still.
const REFUSALS_BEFORE_DEAD_HSMS: Duration = Duration::from_millis(1_000);
/// The first pause; each later one is twice as long.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// No pause is longer.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Connect time-outs grow by these factors with each round in which no HSM answered: all may be far away.
const TIMEOUT_FACTORS: [u32; 3] = [1, 4, 8];
/// An entry point's time-out grows after this many attempts: the machines may be busy.
const ATTEMPTS_PER_TIMEOUT: usize = 3;

/// How an attempt failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptError {
    /// No connection could be made.
    NotConnected,
    /// The peer is not an HSM of this cluster. If no other peer is either, the caller must learn of it.
    Untrusted,
    /// The connection broke.
    Broken,
    /// The HSM is silent: [`super::StallAction::Leave`], or a ping without an answer.
    Silent,
    /// `Retry::Elsewhere`: the HSM stops, is cut off or behind. Nothing was done.
    Elsewhere,
    /// `Retry::Again`: it is not known whether the change was made.
    Again,
}

/// A request's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryDecision {
    /// Send it to this HSM. Begin the request on [`LoadBalancer::load`] before you unlock the load balancer, so that
    /// the next choice counts it.
    Go(HsmKey),
    /// Wait this long first.
    Pause(Duration),
    /// Give it up.
    GiveUp(GiveUpReason),
}

/// Why a request is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GiveUpReason {
    /// The configuration says that nothing is sent twice.
    NotAgain,
    /// HSMs answer, but none can serve. The last one's message says why.
    Refused,
    /// No HSM can be reached.
    Unreachable,
    /// No trusted HSM is reachable.
    Untrusted,
}

/// The retry state of one request.
#[derive(Debug, Default)]
pub struct RetryState {
    timeout: Duration,
    retry: RetryMode,
    /// The HSMs tried in this round.
    pub(super) tried: Vec<HsmKey>,
    /// The attempts through each entry point in this round.
    entry_attempts: BTreeMap<HsmKey, usize>,
    /// The rounds in a row in which no HSM answered.
    silent_rounds: usize,
    refused: bool,
    untrusted: bool,
    first_failure: Option<Timestamp>,
    /// The time of the first refusal.
    refused_since: Option<Timestamp>,
    pause: Duration,
    /// The next attempt needs no pause: it has just paused, or a healthy HSM has just failed.
    free: bool,
    stop: bool,
}

impl RetryState {
    /// A request that gives up `timeout` after its first failure.
    #[must_use]
    pub fn new(timeout: Duration, retry: RetryMode) -> Self {
        Self { timeout, retry, free: true, ..Self::default() }
    }

    /// Whether nothing has gone wrong yet.
    #[must_use]
    pub fn is_fresh(&self) -> bool {
        self.first_failure.is_none()
    }

    /// The factor for the time-out of a new connection to `key`.
    #[must_use]
    pub fn timeout_factor(&self, key: HsmKey) -> u32 {
        let attempts = self.entry_attempts.get(&key).copied().unwrap_or(0);
        let of_round = TIMEOUT_FACTORS[self.silent_rounds.min(TIMEOUT_FACTORS.len() - 1)];
        of_round + u32::try_from(attempts / ATTEMPTS_PER_TIMEOUT).unwrap_or(0)
    }

    /// Decides the next step. `current` is the HSM that the caller's thread was on.
    pub fn next(
        &mut self,
        balancer: &mut LoadBalancer,
        now: Timestamp,
        random: u64,
        current: Option<HsmKey>,
    ) -> RetryDecision {
        if self.stop {
            return RetryDecision::GiveUp(GiveUpReason::NotAgain);
        }
        let mut left = Duration::MAX;
        if let Some(first) = self.first_failure {
            let (since, timeout) = match self.refused_since {
                Some(since) => (since, self.timeout.min(ELECTION_TIMEOUT)),
                None => (first, self.timeout),
            };
            left = timeout.saturating_sub(now.saturating_sub(since));
            if left.is_zero() {
                return RetryDecision::GiveUp(self.reason());
            }
        }
        let has_no_other =
            self.refused_since.is_some_and(|it| now >= it + REFUSALS_BEFORE_DEAD_HSMS);
        let choice = balancer.choose(now, random, current, &self.tried);
        // While some HSMs answer, skip the dead ones until their probe is due, or an election would have ended.
        // Those that are out of reach need both: that none answers, and that their probe is due.
        let choice = choice.filter(|key| {
            let is_resting = balancer.is_dead_for_now(*key, now);
            if balancer.is_out_of_reach(*key) {
                !self.refused && !is_resting
            } else {
                !self.refused || !is_resting || has_no_other
            }
        });
        match choice {
            Some(key) if self.free || balancer.pay_for_retry() => {
                self.free = false;
                RetryDecision::Go(key)
            }
            Some(_) => self.wait(left, random),
            None if self.untrusted && !self.refused => {
                RetryDecision::GiveUp(GiveUpReason::Untrusted)
            }
            None => {
                if !self.refused {
                    self.refused_since = None;
                }
                self.silent_rounds = if self.refused { 0 } else { self.silent_rounds + 1 };
                self.tried.clear();
                self.entry_attempts.clear();
                self.refused = false;
                self.untrusted = false;
                self.wait(left, random)
            }
        }
    }

    /// An attempt failed on `key`; `sent` says whether the HSM may have got the request. Tells the
    /// load balancer too.
    pub fn record_failure(
        &mut self,
        balancer: &mut LoadBalancer,
        key: HsmKey,
        now: Timestamp,
        random: u64,
        (error, sent): (AttemptError, bool),
    ) -> Option<HealthEvent> {
        self.first_failure.get_or_insert(now);
        let has_attempts_left = self.count_attempt(balancer, key, error);
        match error {
            AttemptError::Elsewhere | AttemptError::Again => {
                self.refused = true;
                self.refused_since.get_or_insert(now);
            }
            AttemptError::Untrusted => self.untrusted = true,
            AttemptError::NotConnected | AttemptError::Broken | AttemptError::Silent => {}
        }
        self.stop = sent && self.retry == RetryMode::Off;
        // The first failure of a healthy HSM earns a free retry.
        self.free = balancer.is_alive(key) || has_attempts_left;
        // An entry point is not dead because one HSM behind it is.
        let error = if has_attempts_left { AttemptError::Broken } else { error };
        balancer.failed(key, now, random, error)
    }

    /// Takes what has been tried enough out of this round. Returns whether `key` is an entry point that stays in.
    fn count_attempt(&mut self, balancer: &LoadBalancer, key: HsmKey, error: AttemptError) -> bool {
        if !balancer.is_entry_point(key) {
            self.tried.push(key);
        }
        for entry_point in balancer.entry_points_of(key) {
            let attempts = self.entry_attempts.entry(entry_point).or_default();
            // During an election all HSMs refuse, and each attempt costs a handshake.
            let is_refusal = matches!(error, AttemptError::Elsewhere | AttemptError::Again);
            *attempts += if is_refusal { 2 } else { 1 };
            if *attempts >= balancer.attempts_max(entry_point) {
                self.tried.push(entry_point);
            }
        }
        !self.tried.contains(&key)
    }

    fn reason(&self) -> GiveUpReason {
        match (self.refused_since, self.untrusted) {
            (Some(_), _) => GiveUpReason::Refused,
            (None, true) => GiveUpReason::Untrusted,
            (None, false) => GiveUpReason::Unreachable,
        }
    }

    fn wait(&mut self, left: Duration, random: u64) -> RetryDecision {
        self.free = true;
        let pause = jittered(self.pause, random).min(left);
        self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        RetryDecision::Pause(pause)
    }
}
