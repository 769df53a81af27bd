//! Watches a waiting request: decides when to ping its HSM, and when to leave it.
//!
//! A slow operation is not a dead HSM: pings are answered off the path of requests. So what counts is the HSM's
//! silence, over all threads and connections, and not how long one answer takes. With no other HSM to go to, the client
//! neither pings nor leaves.

use std::time::Duration;

use super::{HsmKey, LoadBalancer, Timestamp};

/// The client pings an HSM that has been silent for this long, plus two round trips. Each includes the
/// [`LoadBalancer::delay_allowance`].
pub const OVERDUE: Duration = Duration::from_millis(50);
/// The HSM is dead if a ping takes longer than this, plus two such round trips.
pub const PONG: Duration = crate::config::PING_TIMEOUT_DEFAULT;
/// The check interval grows to the request's waiting time divided by this, so that a queue does not flood a busy HSM
/// with pings.
const OF_ITS_TIME: u32 = 4;
/// The check interval while another thread waits for the pong.
const RECHECK: Duration = Duration::from_millis(10);

/// The next step for a waiting request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StallAction {
    /// Wait this long, then look again.
    Wait(Duration),
    /// Ping the HSM on another connection and tell: [`LoadBalancer::answered`], or [`LoadBalancer::failed`] with
    /// [`super::AttemptError::Silent`] if nothing came for [`PONG`]; then look again.
    Ping,
    /// The HSM is dead: take the request elsewhere.
    Leave,
}

/// One request's wait.
#[derive(Clone, Copy, Debug)]
pub struct StallDetector {
    begun: Timestamp,
    quiet_since: Timestamp,
    answers: u32,
}

impl StallDetector {
    /// Watches a request sent at `now`. `answers` comes from [`super::HsmLoad::begin`].
    #[must_use]
    pub fn new(now: Timestamp, answers: u32) -> Self {
        Self { begun: now, quiet_since: now, answers }
    }

    /// Decides the next step.
    pub fn check(
        &mut self,
        balancer: &mut LoadBalancer,
        key: HsmKey,
        now: Timestamp,
    ) -> StallAction {
        if !balancer.has_alternative(key, now) {
            return StallAction::Wait(OVERDUE);
        }
        if balancer.is_dead(key) {
            return StallAction::Leave;
        }
        let allowance = balancer.delay_allowance(now);
        let Some(hsm) = balancer.hsms.get_mut(&key) else { return StallAction::Leave };
        let round_trip = hsm.round_trip + allowance;
        let answers = hsm.load.answers();
        if answers != self.answers {
            self.answers = answers;
            self.quiet_since = now;
        }
        self.quiet_since = self.quiet_since.max(hsm.heard);
        let quiet = now.saturating_sub(self.quiet_since);
        let overdue = (OVERDUE + 2 * round_trip).max(now.saturating_sub(self.begun) / OF_ITS_TIME);
        if quiet < overdue {
            return StallAction::Wait(overdue - quiet);
        }
        match hsm.pinged {
            None => {
                hsm.pinged = Some(now);
                StallAction::Ping
            }
            Some(since) => {
                let left = (since + PONG + 2 * round_trip).saturating_sub(now);
                StallAction::Wait(left.clamp(Duration::from_millis(1), RECHECK))
            }
        }
    }
}
