//! A simulated HSM's network and clock for the shipped removal.

use std::sync::Arc;
use std::time::Duration;

use strongroom_cluster::removal::{self, RemovalFlag, RemovalHost, Requirement};
use strongroom_cluster::{MemberStatus, Node};
use strongroom_vault::{Departure, Member};
use strongroom_wire::peer::{LogPositionReply, LogPositionRequest};

use super::site::Site;
use crate::hsm::{Hsm, HsmProcess};
use crate::lockstep::pass;

const ROUND_TRIP: Duration = Duration::from_millis(2);

/// One process of an HSM.
pub(super) struct SimulatedHost<'a> {
    site: &'a Site,
    pub hsm: Arc<Hsm>,
    process: HsmProcess,
}

impl<'a> SimulatedHost<'a> {
    /// `None` unless this HSM runs.
    pub(super) fn of(site: &'a Site, hsm_id: &str) -> Option<Self> {
        let hsm = site.find(hsm_id)?.1.hsm?;
        Some(Self { site, process: hsm.running()?, hsm })
    }

    /// Whether it is the same process as before. A killed one's thread goes on here, but nobody hears it.
    pub(super) fn is_alive(&self) -> bool {
        self.hsm.running().is_some_and(|it| it.life == self.process.life)
    }

    /// Gets the cluster's release for this HSM.
    pub(super) fn agree_to_leave(&self) -> Result<removal::RemovalGuard<'_>, String> {
        removal::agree(self, self.hsm.node_id(), Requirement::Removal).map_err(|it| it.to_string())
    }

    /// It votes on with the secrets in its memory, but never starts again.
    fn leave(&self) -> Result<Vec<u8>, String> {
        let (name, claim) = self.site.find(&self.hsm.hsm_id()).ok_or("it is erased")?;
        if !claim.is_zeroised {
            let guard = self.agree_to_leave()?;
            if !self.is_alive() {
                return Err("it has ended".to_owned());
            }
            guard.keep();
            let node = self.hsm.node_id();
            let is_needed = self.site.read(|state| {
                state.member(node).is_some() && state.departure(node) != Some(Departure::Released)
            });
            if is_needed == Some(true) {
                self.site.world.history.problem("a member destroys its secrets before its release");
            }
            self.site.edit(&name, |it| it.is_zeroised = true);
        }
        Ok(self.hsm.hsm_id().into_bytes())
    }
}

impl RemovalHost for SimulatedHost<'_> {
    fn node(&self) -> &Node {
        &self.process.node
    }

    fn is_witness(&self) -> bool {
        self.hsm.witness
    }

    fn flag(&self) -> &RemovalFlag {
        &self.process.removing
    }

    fn survey(&self, members: &[MemberStatus], _: Duration) -> Vec<Option<LogPositionReply>> {
        pass(ROUND_TRIP);
        let answer = |member: &MemberStatus| {
            let other = Self::of(self.site, &member.peer.hsm_id).filter(|_| self.is_alive())?;
            let removing = other.flag().get().unwrap_or_default().0;
            Some(LogPositionReply {
                removing,
                ..other.node().survey(&LogPositionRequest::default())
            })
        };
        members.iter().map(answer).collect()
    }

    fn ask_to_leave(&self, leaver: &Member) -> Result<Vec<u8>, String> {
        pass(ROUND_TRIP);
        Self::of(self.site, &leaver.hsm_id)
            .filter(|_| self.is_alive())
            .ok_or("it does not respond")?
            .leave()
    }

    fn check_receipt(&self, receipt: &[u8], leaver: &Member) -> Result<(), String> {
        if receipt == leaver.hsm_id.as_bytes() { Ok(()) } else { Err("it is invalid".to_owned()) }
    }

    fn elapsed(&self) -> Duration {
        Duration::from_millis(self.site.world.trace.now_ms())
    }

    fn sleep(&self, duration: Duration) {
        pass(duration);
    }
}
