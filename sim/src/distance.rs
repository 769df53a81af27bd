//! Two HSMs side by side and one far away: what must hold, and how soon.

use std::sync::Arc;
use std::time::Duration;

use strongroom_cluster::NodeStatus;
use strongroom_vault::{Command, MajorityContact, Replicator};
use tokio::time::{Instant, sleep};

use crate::hsm::Hsm;
use crate::network::{MachineId, SiteLayout};
use crate::random::SeededRng;
use crate::world::World;
use crate::{cluster, disasters, lockstep};

/// The HSM that [`SiteLayout::OneFar`] puts far away.
const FAR: MachineId = 3;
/// Time for the HSMs to measure their distances, and for a change of leaders to be over.
const CALM_DOWN: Duration = Duration::from_secs(4);
/// The distance appears after the cluster's set-up, and followers measure each other only every 10 s.
const FIRST_MEASUREMENT: Duration = Duration::from_secs(12);
/// How long changes are made without a pause.
const LOAD: Duration = Duration::from_secs(2);
/// After a near HSM's loss, changes go on within a second and this many round trips.
const STALL_ROUND_TRIPS_MAX: u64 = 5;

fn change() -> Command {
    Command::SeeLogins { logins: Vec::new() }
}

/// Checks the far HSM under load, then without one near HSM, then after its own restart.
pub async fn lose_near_member(world: &Arc<World>, rng: &mut SeededRng) {
    let (SiteLayout::OneFar { round_trip_ms }, Some(far)) = (world.network.sites(), world.hsm(FAR))
    else {
        return;
    };
    sleep(FIRST_MEASUREMENT).await;
    let Some(leader) = cluster::leader(world).and_then(|machine| world.hsm(machine)) else {
        return world.history.problem(format!("nobody leads: {}", cluster::describe(world)));
    };
    stays_current(world, &leader, &far, Duration::from_millis(round_trip_ms)).await;
    serves(world, &far).await;

    let Some(lost) = world.hsm(if rng.chance(500) { 1 } else { 2 }) else { return };
    let is_frozen = rng.chance(500);
    if is_frozen {
        world.network.pause(lost.machine, true)
    } else {
        lost.crash(world)
    }
    let began = Instant::now();
    let limit_ms = 1_000 + STALL_ROUND_TRIPS_MAX * round_trip_ms;
    let made = disasters::change(&far, &change(), limit_ms).await;
    let (stall, led) = (began.elapsed(), lost.machine == leader.machine);
    world.trace.note(format_args!("{round_trip_ms} ms apart, leader lost {led}: {stall:?}"));
    if made.is_none() || stall > Duration::from_millis(limit_ms) {
        world
            .history
            .problem(format!("{round_trip_ms} ms apart, changes stood still for {stall:?}"));
    }
    let term = terms(world, lost.machine);
    for survivor in world.hsms().iter().filter(|hsm| hsm.machine != lost.machine) {
        serves(world, survivor).await;
    }
    if terms(world, lost.machine) != term {
        world.history.problem(format!("the survivors keep electing: {}", cluster::describe(world)));
    }
    if is_frozen {
        world.network.pause(lost.machine, false)
    } else {
        lost.start(world).await
    }

    sleep(CALM_DOWN).await;
    far.crash(world);
    far.start(world).await;
    sleep(2 * CALM_DOWN).await;
    serves(world, &far).await;
}

fn terms(world: &World, except: MachineId) -> Option<u64> {
    let hsms = world.hsms();
    hsms.iter().filter(|hsm| hsm.machine != except).filter_map(|hsm| Some(hsm.status()?.term)).max()
}

/// Under load the far HSM has all that was committed three round trips ago, and the leader stays.
async fn stays_current(world: &Arc<World>, leader: &Arc<Hsm>, far: &Hsm, round_trip: Duration) {
    let (until, writer) = (Instant::now() + LOAD, Arc::clone(leader));
    let load = tokio::spawn(async move {
        while Instant::now() < until {
            disasters::change(&writer, &change(), 0).await;
        }
    });
    let term = leader.status().map(|status| status.term);
    while !load.is_finished() {
        let committed = leader.status().map_or(u64::MAX, |status| status.committed);
        sleep(3 * round_trip).await;
        let is_current = |status: NodeStatus| {
            status.applied >= committed
                && status.contact == MajorityContact::Connected
                && Some(status.term) == term
        };
        if !far.status().is_some_and(is_current) {
            let how = cluster::describe(world);
            world.history.problem(format!("the far HSM lacks {committed} of term {term:?}: {how}"));
        }
    }
}

/// A read and a change succeed at the first attempt.
async fn serves(world: &World, hsm: &Hsm) {
    let node = hsm.running().map(|running| running.node);
    let ask = move || {
        let node = node?;
        Some((node.read_barrier().is_ok(), cluster::propose(&node, change()).is_some()))
    };
    let served = lockstep::run("read and change", ask).await.flatten();
    if served != Some((true, true)) {
        let (machine, how) = (hsm.machine, cluster::describe(world));
        world.history.problem(format!("{machine} serves (read, change) {served:?}: {how}"));
    }
}
