//! Gives back the charges of attempts with a previous password. Such attempts never reset the count of failures, so a
//! charge that stayed would bring the user closer to the lock-out each time.

use std::time::Duration;

use strongroom_vault::{Command, LogIndex, UserId};

use crate::engine::Engine;
use crate::error::Error;
use crate::lock;

/// An attempt that was charged this long ago and not refunded has failed.
const REFUND_MS_MAX: u64 = 5_000;

impl Engine {
    /// Refunds a charge. If that fails, as during an election, [`Engine::retry_refunds`] does it later.
    pub(crate) fn refund_charge(&self, user: UserId, charge: LogIndex) -> Result<(), Error> {
        match self.propose_own(Command::RefundCharge { user, charge }) {
            Err(error) if !matches!(error, Error::Refused(_)) => {
                lock(&self.failed_refunds).push((user, charge));
                Err(error)
            }
            result => result.map(drop),
        }
    }

    /// Repeats the refunds that have failed. One that was committed after all has no second effect.
    pub(crate) fn retry_refunds(&self) -> Result<(), Error> {
        loop {
            let Some((user, charge)) = lock(&self.failed_refunds).pop() else { return Ok(()) };
            self.refund_charge(user, charge)?;
        }
    }

    /// Waits for the attempts that other HSMs are checking, and returns whether one of them has unlocked the user.
    ///
    /// Attempts with a previous password never reset the count, so a few at once can fill it for a moment. Programs take
    /// CKR_PIN_LOCKED as final.
    pub(crate) fn await_refund(&self, name: &str) -> bool {
        let shared = self.replicator.state();
        loop {
            let state = shared.read();
            let Some(user) = state.user_by_name(name) else { return false };
            let Some(previous) = &user.previous else { return false };
            if !user.is_locked() {
                return true;
            }
            let waited_ms = previous
                .charges
                .last()
                .map_or(u64::MAX, |charge| state.time_ms().abs_diff(charge.time_ms));
            let next = LogIndex(state.applied().0 + 1);
            drop(state);
            if waited_ms >= REFUND_MS_MAX
                || !shared.wait(next, Duration::from_millis(REFUND_MS_MAX - waited_ms))
            {
                return false;
            }
        }
    }
}
