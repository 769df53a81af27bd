//! Settles the charges that no `OpenLogin` resets, and waits for other HSMs to settle theirs.
//!
//! Attempts with a previous password never reset the count of failures, so a charge that stayed would bring the user
//! closer to the lock-out each time.

use std::time::Duration;

use strongroom_vault::level::CHARGES_ARE_SETTLED;
use strongroom_vault::{Command, LogIndex, User, UserId};

use crate::engine::Engine;
use crate::error::Error;
use crate::lock;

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

    /// Tells the other HSMs that an attempt has failed. `user` is as it was charged, or `None` for an unknown name.
    pub(crate) fn confirm_charge(&self, user: Option<&User>) {
        if self.replicator.state().read().level() < CHARGES_ARE_SETTLED {
            return;
        }
        let charge = user.and_then(|user| Some((user.id, user.open_charges.last()?.index)));
        let (user, charge) = charge.unwrap_or((UserId(0), LogIndex(0)));
        // The failure counts either way. Without this entry, others wait for the charge's time-out.
        let _ = self.propose_own(Command::ConfirmCharge { user, charge });
    }

    /// Waits for the attempts that other HSMs are checking, and returns whether one of them has unlocked the user.
    ///
    /// Right attempts on several HSMs at once can fill the count for a moment, and programs take CKR_PIN_LOCKED as final.
    pub(crate) fn await_refund(&self, name: &str) -> bool {
        let shared = self.replicator.state();
        loop {
            let state = shared.read();
            let Some(user) = state.user_by_name(name) else { return false };
            if !user.is_locked() {
                return true;
            }
            let left_ms =
                user.open_charges.last().map_or(0, |charge| charge.time_left_ms(state.time_ms()));
            let next = LogIndex(state.applied().0 + 1);
            drop(state);
            if left_ms == 0 || !shared.wait(next, Duration::from_millis(left_ms)) {
                return false;
            }
        }
    }
}
