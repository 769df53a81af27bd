//! A request whose answer is overdue: pings its HSM, and leaves it if it is silent.

use std::time::Duration;

use super::ClientState;
use crate::{
    load_balancer::{AttemptError, StallAction, StallDetector, Timestamp},
    transport::{
        connection::{RequestFailure, SLICE, WaitPolicy, broken},
        socket::{IoDirection, Socket},
        target::HsmTarget,
    },
};

/// The wait for the ping connection, if another thread has it.
const PING_POSTPONED: Duration = Duration::from_millis(2);

/// The wait for one answer.
pub(crate) struct PendingRequest {
    sent_at: Timestamp,
    detector: StallDetector,
}

impl PendingRequest {
    /// `answers` is the HSM's answer count when the request began.
    pub(crate) fn new(sent_at: Timestamp, answers: u32) -> Self {
        Self { sent_at, detector: StallDetector::new(sent_at, answers) }
    }

    /// Returns the time until the next check. A ping ends early if `awaited` is ready.
    ///
    /// # Errors
    /// If the request must move to another HSM.
    pub(crate) fn check(
        &mut self,
        client: &ClientState,
        target: &HsmTarget,
        awaited: (&Socket, IoDirection),
    ) -> Result<Duration, RequestFailure> {
        let now = client.now();
        let waited = now.saturating_sub(self.sent_at);
        if waited >= client.config.answer_timeout {
            return Err(broken(format!(
                "no response for {} ms (see answer_timeout_ms)",
                waited.as_millis()
            )));
        }
        let action = self.detector.check(&mut client.balancer(), target.key, now);
        match action {
            StallAction::Wait(timeout) => Ok(timeout.min(client.config.answer_timeout - waited)),
            StallAction::Leave => {
                let reason = format!(
                    "the HSM has not responded to requests or pings for {} ms",
                    waited.as_millis()
                );
                Err(RequestFailure::Lost { kind: AttemptError::Silent, sent: true, reason })
            }
            StallAction::Ping => {
                let Some(mut slot) = target.try_ping() else {
                    // The thread that has the connection may only be looking at it.
                    client.balancer().ping_postponed(target.key);
                    return Ok(PING_POSTPONED);
                };
                client.ping(target, &mut slot, Some(awaited));
                Ok(Duration::ZERO)
            }
        }
    }
}

/// A thread that sleeps until its answer comes. It reads no clock unless the answer is overdue.
pub(crate) struct BlockingWait<'a> {
    client: &'a ClientState,
    answers: u32,
    pending: Option<PendingRequest>,
}

impl<'a> BlockingWait<'a> {
    /// `answers` is the HSM's answer count when the request began.
    pub(crate) fn new(client: &'a ClientState, answers: u32) -> Self {
        Self { client, answers, pending: None }
    }
}

impl WaitPolicy for BlockingWait<'_> {
    fn wait(
        &mut self,
        target: &HsmTarget,
        socket: &Socket,
        direction: IoDirection,
    ) -> Result<(), RequestFailure> {
        // On the first call, one slice has already passed.
        let pending = self.pending.get_or_insert_with(|| {
            PendingRequest::new(self.client.now().saturating_sub(SLICE), self.answers)
        });
        loop {
            let timeout = pending.check(self.client, target, (socket, direction))?;
            if Socket::wait_for(&[(socket, direction)], timeout).map_err(broken)?.is_some() {
                return Ok(());
            }
        }
    }
}
