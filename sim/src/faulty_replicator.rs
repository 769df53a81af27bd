//! The engine's view of the node. Mutants break its guarantees here.

use std::sync::Arc;
use std::time::Duration;

use strongroom_cluster::Node;
use strongroom_vault::{
    Actor, Command, CommittedEntry, Entry, LogIndex, LoginCharge, MajorityContact, ObjectId,
    Outcome, Refusal, ReplicationError, Replicator, SharedState, User, UserId,
};

use crate::mutant::Mutant;
use crate::world::World;

pub(crate) struct FaultyReplicator {
    pub node: Arc<Node>,
    pub world: Arc<World>,
}

impl FaultyReplicator {
    /// Makes a change, under another login if its own has ended.
    fn propose_anyway(
        &self,
        entry: Entry,
        owner: UserId,
    ) -> Result<CommittedEntry, ReplicationError> {
        let committed = self.node.propose(entry.clone())?;
        let ended = |refusal: &Refusal| refusal.ckr == cryptoki_sys::CKR_USER_NOT_LOGGED_IN;
        if !committed.result.as_ref().is_err_and(ended) {
            return Ok(committed);
        }
        let epoch = self.node.state().read().user(owner).map_or(0, |user| user.epoch);
        let open = Entry {
            sequence: 0,
            actor: Actor::Anonymous,
            command: Command::OpenLogin {
                user: owner,
                epoch,
                client_key: [0; 32],
                is_remembered: false,
            },
            ..entry.clone()
        };
        match self.node.propose(open)?.result {
            Ok(Outcome::LoginOpened(login)) => {
                self.node.propose(Entry { actor: Actor::Login(login), ..entry })
            }
            _ => Ok(committed),
        }
    }
}

impl Replicator for FaultyReplicator {
    fn propose(&self, entry: Entry) -> Result<CommittedEntry, ReplicationError> {
        match (self.world.mutant(), &entry.command) {
            (Some(Mutant::DoubleProposal), Command::CreateObjects { objects }) => {
                let mut objects = objects.clone();
                objects.iter_mut().for_each(|object| object.id.0[0] ^= 1);
                let command = Command::CreateObjects { objects };
                self.node.propose(Entry { sequence: 0, command, ..entry.clone() })?;
            }
            (Some(Mutant::UnchargedGuess), Command::ChargeLogin { name, .. }) => {
                let state = self.node.state().read();
                let user = state.user_by_name(name).cloned();
                let (index, result) = (state.applied(), Ok(Outcome::LoginCharged { user }));
                return Ok(CommittedEntry { index, result });
            }
            (Some(Mutant::RefundedMiss), &Command::ConfirmCharge { user, charge }) => {
                return self
                    .node
                    .propose(Entry { command: Command::RefundCharge { user, charge }, ..entry });
            }
            (Some(Mutant::LateCharge), Command::ChargeLogin { name, .. }) => {
                let state = self.node.state().read();
                if let Some(mut user) =
                    state.user_by_name(name).filter(|user| !user.is_locked()).cloned()
                {
                    user.open_charges
                        .push(LoginCharge { index: state.applied(), time_ms: entry.time_ms });
                    let result = Ok(Outcome::LoginCharged { user: Some(user) });
                    return Ok(CommittedEntry { index: state.applied(), result });
                }
            }
            (Some(Mutant::LateCharge), &Command::ConfirmCharge { user, .. }) => {
                let user = self.node.state().read().user(user).cloned();
                if let Some(User { id, name, role, .. }) = user {
                    let command = Command::ChargeLogin { name, role };
                    let charge = self.node.propose(Entry { command, ..entry.clone() })?.index;
                    return self.node.propose(Entry {
                        command: Command::ConfirmCharge { user: id, charge },
                        ..entry
                    });
                }
            }
            (Some(mutant), command) if mutant.skips(command) => {
                let index = self.node.state().durable();
                return Ok(CommittedEntry { index, result: Ok(Outcome::Done) });
            }
            (Some(Mutant::NoSecondAuthorise), Command::CreateObjects { objects }) => {
                let owner = objects.first().map(|object| object.owner).unwrap_or_default();
                return self.propose_anyway(entry, owner);
            }
            _ => {}
        }
        self.node.propose(entry)
    }

    fn read_barrier(&self) -> Result<LogIndex, ReplicationError> {
        if self.world.mutant() == Some(Mutant::NoBarrier) {
            return Ok(self.node.state().durable());
        }
        self.node.read_barrier()
    }

    fn state(&self) -> &SharedState {
        self.node.state()
    }

    fn blob(&self, id: ObjectId) -> Result<Option<Vec<u8>>, ReplicationError> {
        self.node.blob(id)
    }

    fn contact(&self) -> MajorityContact {
        self.node.contact()
    }

    fn stale_for(&self) -> Option<Duration> {
        self.node.stale_for()
    }

    fn leader(&self) -> Option<String> {
        self.node.leader()
    }

    fn leads(&self) -> bool {
        self.node.leads()
    }
}
