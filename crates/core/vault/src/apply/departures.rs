//! The cluster's decision that a member may leave. It comes before the member destroys anything.
//!
//! ```text
//! BeginLeave ──▶ Leaving ── ReleaseMember ──▶ Released ── RemoveMember ──▶ removed
//!                   └────── CancelLeave ────▶ a member as before
//! ```
//! One member is leaving at a time, and a member that is leaving or released can't release another. So the log orders
//! simultaneous requests, and the last HSM with the keys is never released.

use super::{Reply, bad};
use crate::level::AGREES_ON_DEPARTURES;
use crate::refusal::prohibited;
use crate::{Action, Departure, LogIndex, NodeId, Outcome, Principal, Refusal, State};

impl State {
    pub(super) fn begin_leave(&mut self, who: &Principal, node: NodeId) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.require_level(AGREES_ON_DEPARTURES)?;
        self.present(node)?;
        if self.departure(node).is_some() {
            return Ok(Outcome::Done);
        }
        if let Some((other, _)) = self.leaving_member() {
            return Err(prohibited(format!("{} is leaving the cluster now", other.hsm_id)));
        }
        if !self.members.hsms().any(|other| other.node != node && self.is_staying(other.node)) {
            return Err(prohibited("the last HSM cannot be removed: the keys would be lost"));
        }
        self.set_departure(node, Some(Departure::Leaving { since: self.applied() }));
        Ok(Outcome::Done)
    }

    pub(super) fn cancel_leave(&mut self, who: &Principal, node: NodeId, since: LogIndex) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.check_leaving(node, since)?;
        self.set_departure(node, None);
        Ok(Outcome::Done)
    }

    /// `holder` proposes this itself. It can know `since` only if it has applied every entry up to there.
    pub(super) fn release_member(
        &mut self,
        who: &Principal,
        (node, since): (NodeId, LogIndex),
        holder: NodeId,
        secrets_epoch: u64,
    ) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.check_leaving(node, since)?;
        let has_keys = !self.present(holder)?.witness && secrets_epoch == self.secrets_epoch();
        if !has_keys || !self.is_staying(holder) {
            return Err(prohibited(
                "cannot release the member: no HSM that stays has confirmed that it has the current keys",
            ));
        }
        self.set_departure(node, Some(Departure::Released));
        Ok(Outcome::Done)
    }

    pub(super) fn check_released(&self, node: NodeId) -> Result<(), Refusal> {
        if self.level() < AGREES_ON_DEPARTURES || self.departure(node) == Some(Departure::Released)
        {
            return Ok(());
        }
        Err(prohibited("cannot remove the member: the cluster has not released it"))
    }

    fn check_leaving(&self, node: NodeId, since: LogIndex) -> Result<(), Refusal> {
        self.require_level(AGREES_ON_DEPARTURES)?;
        if self.departure(node) == Some(Departure::Leaving { since }) {
            return Ok(());
        }
        Err(bad(format!("the request of member {node} to leave is already decided")))
    }

    fn set_departure(&mut self, node: NodeId, departure: Option<Departure>) {
        self.change_topology(|topology| {
            match departure {
                Some(departure) => topology.departures.insert(node, departure),
                None => topology.departures.remove(&node),
            };
        });
    }
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::{CKR_ACTION_PROHIBITED, CKR_ARGUMENTS_BAD};

    use super::*;
    use crate::testing::members::{member, witness};
    use crate::testing::{TestVault, ckr};
    use crate::{Actor, Command, Member};

    const WITNESS: u64 = 4;

    /// Three HSMs and a witness.
    fn cluster() -> TestVault {
        let mut vault = TestVault::cloudhsm();
        for number in 1..=3 {
            assert!(vault.add(Member { level: AGREES_ON_DEPARTURES, ..member(number) }).is_ok());
        }
        assert!(vault.add(witness(9)).is_ok());
        vault
    }

    fn begin(node: u64) -> Command {
        Command::BeginLeave { node: NodeId(node) }
    }

    fn release(vault: &TestVault, holder: u64) -> Command {
        let (member, since) = vault.state.leaving_member().expect("a leaving member");
        let (holder, secrets_epoch) = (NodeId(holder), vault.state.secrets_epoch());
        Command::ReleaseMember { node: member.node, since, holder, secrets_epoch }
    }

    fn remove(node: u64) -> Command {
        Command::RemoveMember { node: NodeId(node), receipt: true }
    }

    #[test]
    fn last_holder_is_never_released() {
        let mut vault = cluster();
        vault.must(Actor::System, begin(1));
        assert_eq!(ckr(vault.apply(Actor::System, begin(2))), CKR_ACTION_PROHIBITED);
        vault.check();
        vault.must(Actor::System, release(&vault, 2));
        vault.must(Actor::System, begin(2));
        for holder in [1, 2, WITNESS] {
            let refused = vault.apply(Actor::System, release(&vault, holder));
            assert_eq!(ckr(refused), CKR_ACTION_PROHIBITED, "holder {holder}");
        }
        vault.must(Actor::System, release(&vault, 3));
        assert_eq!(ckr(vault.apply(Actor::System, begin(3))), CKR_ACTION_PROHIBITED);
        vault.check();
    }

    #[test]
    fn removal_needs_a_release() {
        let mut vault = cluster();
        assert_eq!(ckr(vault.apply(Actor::System, remove(1))), CKR_ACTION_PROHIBITED);
        vault.must(Actor::System, begin(1));
        assert_eq!(ckr(vault.apply(Actor::System, remove(1))), CKR_ACTION_PROHIBITED);
        vault.must(Actor::System, release(&vault, 2));
        vault.must(Actor::System, begin(1));
        assert_eq!(vault.state.departure(NodeId(1)), Some(Departure::Released));
        vault.must(Actor::System, remove(1));
        assert_eq!(vault.state.departure(NodeId(1)), None);
        vault.check();
    }

    #[test]
    fn outdated_confirmation_is_refused() {
        let mut vault = cluster();
        vault.must(Actor::System, begin(1));
        let (first, since) = (release(&vault, 2), vault.state.applied());
        let cancel = Command::CancelLeave { node: NodeId(1), since };
        vault.must(Actor::System, cancel.clone());
        vault.must(Actor::System, begin(1));
        for outdated in [first, cancel] {
            assert_eq!(ckr(vault.apply(Actor::System, outdated)), CKR_ARGUMENTS_BAD);
        }
        let with_old_secrets = release(&vault, 2);
        let sealed = (1..=3).map(|node| (NodeId(node), vec![1])).collect();
        vault.must(Actor::System, Command::RotateSecrets { epoch: 2, sealed });
        assert_eq!(ckr(vault.apply(Actor::System, with_old_secrets)), CKR_ACTION_PROHIBITED);
    }

    #[test]
    fn release_cannot_be_cancelled_and_ends_with_a_recovery() {
        let mut vault = cluster();
        vault.must(Actor::System, begin(1));
        let cancel = Command::CancelLeave { node: NodeId(1), since: vault.state.applied() };
        vault.must(Actor::System, release(&vault, 2));
        assert_eq!(ckr(vault.apply(Actor::System, cancel)), CKR_ARGUMENTS_BAD);
        vault.must(Actor::System, Command::Recovered { fence: 1, members: vec![NodeId(1)] });
        assert!(vault.state.is_staying(NodeId(1)));
        vault.check();
    }

    #[test]
    fn departures_need_level_3_and_the_system() {
        let mut old = TestVault::cluster(3);
        assert_eq!(ckr(old.apply(Actor::System, begin(1))), CKR_ACTION_PROHIBITED);
        old.must(Actor::System, remove(1));
        let mut vault = cluster();
        let admin = vault.admin();
        assert_eq!(ckr(vault.apply(admin, begin(1))), CKR_ACTION_PROHIBITED);
    }
}
