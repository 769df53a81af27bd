//! How an HSM's membership begins, changes and ends. The crate `strongroom-cluster` replicates the log.
//!
//! [`bootstrap`] creates a cluster, [`joining`] adds an HSM, and [`removal`] removes one. [`rejoin`] rebuilds an HSM
//! whose disk is damaged or outdated, and [`recovery`] a cluster that has lost its majority. [`events`] reacts to what
//! the Raft node reports.

pub(crate) mod bootstrap;
pub(crate) mod events;
pub(crate) mod joining;
pub(crate) mod recovery;
pub(crate) mod rejoin;
pub(crate) mod removal;

use std::time::Duration;

use strongroom_vault::Replicator as _;

use crate::hsm::Hsm;

/// A leader that stops waits this long for another one to lead.
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(1);

/// An HSM that stops or leaves sends its clients to the others, and if it leads, it lets another one lead first:
/// changes go on without an election.
pub(crate) fn hand_over(hsm: &Hsm) {
    let Some(member) = hsm.member() else { return };
    let others = {
        let state = member.node.state().read();
        state.members().filter(|member| !member.witness).count() > 1
    };
    // A client of the only HSM has nowhere else to go: its connection closes, and it comes again.
    if let Some(service) = member.service.as_ref().filter(|_| others) {
        service.engine.drain();
    }
    let status = member.node.status();
    if status.leader != Some(status.node) || status.members.len() < 2 {
        return;
    }
    let handed_over =
        async { tokio::time::timeout(HAND_OVER_PATIENCE, member.node.transfer_leadership()).await };
    match hsm.runtime.block_on(handed_over) {
        Ok(Ok(())) => tracing::info!("another HSM leads"),
        Ok(Err(e)) => tracing::info!("leadership was not handed over: {e}"),
        Err(_) => tracing::info!("leadership was not handed over in time"),
    }
}
