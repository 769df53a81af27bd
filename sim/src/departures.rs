//! Members leave: one at a time, or several at once while another HSM is down.
//!
//! Nothing checks beforehand that a departure is safe, as the `hsm` crate does. So these rely on the log and the leader.

use std::sync::Arc;
use std::time::Duration;

use strongroom_vault::{Command, Departure, NodeId, Replicator as _, State};
use tokio::time::{Instant, sleep};

use crate::hsm::Hsm;
use crate::mutant::Mutant;
use crate::random::SeededRng;
use crate::world::World;
use crate::{cluster, disasters, lockstep};

/// The time for the cluster to decide, also with slow disks.
const DECISION_TIMEOUT: Duration = Duration::from_secs(120);
/// The time for a cluster that has a majority to commit a change.
const CHANGE_MS_MAX: u64 = 3_000;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Removes a member, and returns whether the cluster has agreed. With a receipt, it has destroyed its secrets.
pub async fn remove(world: &Arc<World>, hsm: &Arc<Hsm>, receipt: bool) -> bool {
    let node = hsm.node_id();
    let began = Instant::now();
    while !propose(world, hsm, Command::BeginLeave { node }).await {
        // A proposal without an answer may still be committed.
        if began.elapsed() > DECISION_TIMEOUT {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    wait_for_decision(world, node).await && expel(world, hsm, receipt).await
}

/// Several HSMs ask to leave at once, and each destroys its secrets as soon as it may. The rest must keep the keys and
/// take changes, even before an HSM that was down has come back.
pub async fn leave_at_once(world: &Arc<World>, rng: &mut SeededRng) {
    let hsms = world.hsms();
    if let Some(down) = rng.pick(&hsms).filter(|_| rng.chance(500)) {
        down.crash(world);
        disasters::pass(rng, 0, 2_000).await;
    }
    let mut leavers: Vec<_> =
        hsms.into_iter().filter(|hsm| hsm.running().is_some() && rng.chance(800)).collect();
    if world.mutant() == Some(Mutant::EarlyDestruction) {
        leavers.drain(..).for_each(|hsm| destroy(world, &hsm));
    }
    // The log admits one at a time. The others ask again, once for each that was admitted.
    while let Some(hsm) = begin_all(world, &mut leavers).await {
        if world.mutant() == Some(Mutant::HastyRelease) {
            release_with_its_vote(world, &hsm).await;
        }
        if wait_for_decision(world, hsm.node_id()).await {
            destroy(world, &hsm);
            expel(world, &hsm, true).await;
        }
    }
    let hsms = world.hsms();
    let Some(holder) = hsms.iter().find(|hsm| !hsm.witness && hsm.running().is_some()) else {
        return world.history.problem("every running HSM has destroyed its secrets".to_owned());
    };
    let change = Command::SeeLogins { logins: Vec::new() };
    if disasters::change(holder, &change, CHANGE_MS_MAX).await.is_none() {
        let cluster = cluster::describe(world);
        world.history.problem(format!("a departure has cost the majority: {cluster}"));
    }
}

/// Has each HSM ask to leave, until the log refuses them all or has marked one. Takes that one out of the list.
async fn begin_all(world: &Arc<World>, leavers: &mut Vec<Arc<Hsm>>) -> Option<Arc<Hsm>> {
    let mut requests = tokio::task::JoinSet::new();
    for hsm in leavers.iter() {
        let (node, command) = (hsm.running()?.node, Command::BeginLeave { node: hsm.node_id() });
        requests.spawn(lockstep::run("leave", move || cluster::propose(&node, command)));
    }
    requests.join_all().await;
    let is_marked = |hsm: &Arc<Hsm>| departure(world, hsm.node_id()).is_some();
    Some(leavers.remove(leavers.iter().position(is_marked)?))
}

fn destroy(world: &World, hsm: &Hsm) {
    world.trace.note(format_args!("{} destroys its secrets", hsm.machine));
    hsm.crash(world);
    world.remove(hsm.machine);
}

async fn release_with_its_vote(world: &Arc<World>, hsm: &Hsm) {
    let node = hsm.node_id();
    let release = read_newest(world, |state| {
        let holder = state.members().find(|other| other.node != node)?.node;
        let (since, secrets_epoch) = (state.leaving_member()?.1, state.secrets_epoch());
        Some(Command::ReleaseMember { node, since, holder, secrets_epoch })
    });
    if let Some(release) = release.flatten() {
        propose(world, hsm, release).await;
    }
}

/// Returns whether the member is released.
async fn wait_for_decision(world: &World, node: NodeId) -> bool {
    let began = Instant::now();
    while matches!(departure(world, node), Some(Departure::Leaving { .. })) {
        if began.elapsed() > DECISION_TIMEOUT {
            world.history.problem(format!("nobody decides whether node {node} may leave"));
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    departure(world, node) == Some(Departure::Released)
}

async fn expel(world: &Arc<World>, hsm: &Hsm, receipt: bool) -> bool {
    let (node, began) = (hsm.node_id(), Instant::now());
    while read_newest(world, |state| state.member(node).is_some()) != Some(false) {
        if began.elapsed() > DECISION_TIMEOUT {
            world.history.problem(format!("{} is released, but is never removed", hsm.machine));
            return false;
        }
        if !propose(world, hsm, Command::RemoveMember { node, receipt }).await {
            sleep(POLL_INTERVAL).await;
        }
    }
    world.trace.note(format_args!("{} is removed", hsm.machine));
    true
}

/// Proposes at the other HSMs until one has applied it, and returns whether one has.
async fn propose(world: &World, about: &Hsm, command: Command) -> bool {
    for other in world.hsms().iter().filter(|other| cluster::may_ask(other, about)) {
        let Some(running) = other.running() else { continue };
        let command = command.clone();
        let outcome = lockstep::run("remove", move || cluster::propose(&running.node, command));
        if outcome.await.flatten().is_some() {
            return true;
        }
    }
    false
}

fn departure(world: &World, node: NodeId) -> Option<Departure> {
    read_newest(world, |state| state.departure(node)).flatten()
}

/// Reads the state of the running HSM that has applied most.
fn read_newest<T>(world: &World, read: impl FnOnce(&State) -> T) -> Option<T> {
    let nodes = world.hsms().into_iter().filter_map(|hsm| Some(hsm.running()?.node));
    let newest = nodes.max_by_key(|node| node.state().read().applied())?;
    Some(read(&newest.state().read()))
}
