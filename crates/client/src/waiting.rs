//! A request whose answer is overdue: pings its HSM, and leaves it if it is silent.

use std::time::Duration;

use crate::{
    client::Inner,
    connection::{Failure, SLICE, Wait, broken},
    fleet::{Look, Moment, Setback, Watch},
    site::Site,
    socket::{Direction, Socket},
};

/// The wait for one answer.
pub(crate) struct Vigil {
    asked: Moment,
    watch: Watch,
}

impl Vigil {
    /// `answers` is the HSM's answer count when the request began.
    pub(crate) fn new(asked: Moment, answers: u32) -> Self {
        Self { asked, watch: Watch::new(asked, answers) }
    }

    /// Returns the time until the next look. A ping ends early if `awaited` is ready.
    ///
    /// # Errors
    /// If the request must move to another HSM.
    pub(crate) fn look(
        &mut self,
        client: &Inner,
        site: &Site,
        awaited: (&Socket, Direction),
    ) -> Result<Duration, Failure> {
        let now = client.now();
        let waited = now.saturating_sub(self.asked);
        if waited >= client.config.answer_timeout {
            return Err(broken(format!("no answer for {} ms", waited.as_millis())));
        }
        let look = self.watch.look(&mut client.fleet(), site.key, now);
        match look {
            Look::Wait(patience) => Ok(patience.min(client.config.answer_timeout - waited)),
            Look::Leave => {
                let reason = format!("the HSM is silent for {} ms", waited.as_millis());
                Err(Failure::Lost { setback: Setback::Silent, sent: true, reason })
            }
            Look::Ping => {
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
pub(crate) struct Waiting<'a> {
    client: &'a Inner,
    answers: u32,
    vigil: Option<Vigil>,
}

impl<'a> Waiting<'a> {
    /// `answers` is the HSM's answer count when the request began.
    pub(crate) fn new(client: &'a Inner, answers: u32) -> Self {
        Self { client, answers, vigil: None }
    }
}

impl Wait for Waiting<'_> {
    fn wait(&mut self, site: &Site, socket: &Socket, direction: Direction) -> Result<(), Failure> {
        // On the first call, one slice has already passed.
        let vigil = self.vigil.get_or_insert_with(|| {
            Vigil::new(self.client.now().saturating_sub(SLICE), self.answers)
        });
        loop {
            let patience = vigil.look(self.client, site, (socket, direction))?;
            if Socket::wait_for(&[(socket, direction)], patience).map_err(broken)?.is_some() {
                return Ok(());
            }
        }
    }
}
