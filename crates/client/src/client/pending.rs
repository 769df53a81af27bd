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

/// The wait for one answer.
pub(crate) struct PendingRequest {
    asked: Timestamp,
    watch: StallDetector,
}

impl PendingRequest {
    /// `answers` is the HSM's answer count when the request began.
    pub(crate) fn new(asked: Timestamp, answers: u32) -> Self {
        Self { asked, watch: StallDetector::new(asked, answers) }
    }

    /// Returns the time until the next look. A ping ends early if `awaited` is ready.
    ///
    /// # Errors
    /// If the request must move to another HSM.
    pub(crate) fn look(
        &mut self,
        client: &ClientState,
        site: &HsmTarget,
        awaited: (&Socket, IoDirection),
    ) -> Result<Duration, RequestFailure> {
        let now = client.now();
        let waited = now.saturating_sub(self.asked);
        if waited >= client.config.answer_timeout {
            return Err(broken(format!("no answer for {} ms", waited.as_millis())));
        }
        let look = self.watch.look(&mut client.fleet(), site.key, now);
        match look {
            StallAction::Wait(patience) => Ok(patience.min(client.config.answer_timeout - waited)),
            StallAction::Leave => {
                let reason = format!("the HSM is silent for {} ms", waited.as_millis());
                Err(RequestFailure::Lost { setback: AttemptError::Silent, sent: true, reason })
            }
            StallAction::Ping => {
                // If another thread is pinging, it will tell the fleet.
                if let Some(mut slot) = site.try_ping() {
                    client.ping(site, &mut slot, Some(awaited));
                }
                Ok(Duration::ZERO)
            }
        }
    }
}

/// A thread that sleeps until its answer comes. It reads no clock unless the answer is overdue.
pub(crate) struct BlockingWait<'a> {
    client: &'a ClientState,
    answers: u32,
    vigil: Option<PendingRequest>,
}

impl<'a> BlockingWait<'a> {
    /// `answers` is the HSM's answer count when the request began.
    pub(crate) fn new(client: &'a ClientState, answers: u32) -> Self {
        Self { client, answers, vigil: None }
    }
}

impl WaitPolicy for BlockingWait<'_> {
    fn wait(
        &mut self,
        site: &HsmTarget,
        socket: &Socket,
        direction: IoDirection,
    ) -> Result<(), RequestFailure> {
        // On the first call, one slice has already passed.
        let vigil = self.vigil.get_or_insert_with(|| {
            PendingRequest::new(self.client.now().saturating_sub(SLICE), self.answers)
        });
        loop {
            let patience = vigil.look(self.client, site, (socket, direction))?;
            if Socket::wait_for(&[(socket, direction)], patience).map_err(broken)?.is_some() {
                return Ok(());
            }
        }
    }
}
