//! Divides among users what only the process can measure: [`connections`], [`processor`] time and the [`disk`].

pub(crate) mod connections;
mod disk;
pub(crate) mod processor;

use strongroom_engine::{Engine, holders};
use strongroom_vault::State;
use strongroom_wire::admin::StatusReply;

use crate::hsm::{Hsm, Member};

/// One HSM's shared resources.
#[derive(Default)]
pub(crate) struct SharedResources {
    connections: connections::ConnectionTable,
    pub(crate) processor: processor::ProcessorTurns,
    disk: disk::DiskWatch,
}

impl SharedResources {
    /// Call it once a second.
    pub(crate) fn housekeeping(&self, hsm: &Hsm, member: &Member, engine: &Engine) {
        self.connections.note_ended_logins(|login| engine.has_login_ended(login));
        self.connections.close_spare();
        if let Err(error) = self.disk.sample(hsm, &member.node, engine) {
            tracing::warn!("cannot measure the store's size; will retry: {error}");
        }
    }

    /// Adds the use of all resources to a status, and the problems of those near their limits.
    pub(crate) fn report(&self, engine: &Engine, state: &State, status: &mut StatusReply) {
        let (connections, users, addresses) = self.connections.usage();
        let all = [holders(state, users), addresses].concat();
        let of_connections = (connections, connections.problem(&status.hsm_id, all));
        let of_processor = self.processor.usage(&status.hsm_id, state);
        for (usage, problem) in
            engine.usage(state).into_iter().chain([of_connections, of_processor])
        {
            status.usage.push(usage);
            status.problems.extend(problem);
        }
    }
}
