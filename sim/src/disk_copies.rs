//! Operators' mistakes and repairs: they put snapshots back, start copies, and repair one HSM after the other.

use std::sync::Arc;
use std::time::Duration;

use strongroom_cluster::ExitReason;
use strongroom_vault::Command;
use tokio::time::sleep;

use crate::cluster;
use crate::disasters::{change, pass};
use crate::disk::PhysicalDisk;
use crate::hsm::Hsm;
use crate::network::MachineId;
use crate::random::SeededRng;
use crate::world::World;

/// The machine on which a copy runs.
const SPARE: MachineId = 90;
/// A copy detects that it is one within this time, even if only its peers can tell it.
const FOUND_OUT: Duration = Duration::from_secs(6);
/// More than a leader sends at once, so that a new member knows only the first members for a while.
const ENTRIES_MIN: u64 = 520;
/// A majority takes a change within this time.
const CHANGE_MS_MAX: u64 = 10_000;

/// A snapshot of any HSM is put back. Another HSM misses the same changes, and any others are down when it starts. All
/// of them restart, so that none remembers what it saw.
pub async fn put_snapshot_back(world: &Arc<World>, rng: &mut SeededRng) {
    let hsms = shuffled(world, rng);
    let [victim, sleeper, ..] = &hsms[..] else { return };
    let snapshot = victim.drive.copy();
    if rng.chance(800) {
        sleeper.crash(world);
    }
    pass(rng, 10, 2_000).await;
    hsms.iter().for_each(|hsm| hsm.crash(world));
    victim.drive.put_back(snapshot);
    for (place, hsm) in hsms.iter().enumerate() {
        if rng.chance(if place < 2 { 900 } else { 300 }) {
            hsm.start(world).await;
        }
    }
    pass(rng, 500, 2_500).await;
}

/// A copy of an HSM starts on another machine, from which it may not reach the original.
pub async fn start_copy(world: &Arc<World>, rng: &mut SeededRng) {
    let Some(original) = rng.pick(&world.hsms()).cloned() else { return };
    let drive = PhysicalDisk::new(world.rng(rng.draw()));
    drive.put_back(original.drive.copy());
    pass(rng, 0, 500).await;
    if rng.chance(500) {
        world.network.part(&[SPARE], &[original.machine]);
    }
    let copy = original.copied(SPARE, drive);
    copy.start(world).await;
    sleep(FOUND_OUT).await;
    if copy.ended() != Some(ExitReason::Copy) {
        world.history.problem(format!(
            "a copy of {} is not fenced: {:?}",
            original.machine,
            copy.ended()
        ));
    }
    copy.crash(world);
    world.network.heal();
}

/// An HSM's store is damaged: it rejoins with an empty disk, and may crash while it catches up.
pub async fn repair(world: &Arc<World>, rng: &mut SeededRng) {
    let Some(hsm) = rng.pick(&world.hsms()).cloned() else { return };
    while hsm.status().is_some_and(|status| status.last_log < ENTRIES_MIN) {
        change(&hsm, &Command::SeeLogins { logins: Vec::new() }, CHANGE_MS_MAX).await;
    }
    rejoin(world, &hsm).await;
    if rng.chance(300) {
        pass(rng, 200, 600).await;
        hsm.crash(world);
        hsm.start(world).await;
    }
}

/// Of three HSMs, two go on from older disks; a person has accepted that, or the notes were put back too. The third
/// returns with the changes that they lack, and must keep them until a person gives it up.
pub async fn go_on_from_older_disks(world: &Arc<World>, rng: &mut SeededRng) {
    let [newer, victim, sleeper] = &shuffled(world, rng)[..] else { return };
    let command = Command::SeeLogins { logins: Vec::new() };
    let snapshot = victim.drive.copy();
    sleeper.crash(world);
    for _ in 0..rng.between(1, 8) {
        change(newer, &command, CHANGE_MS_MAX).await;
    }
    // Wait until its disk has them as committed. An entry of the HSMs' own may be committed meanwhile.
    let committed_now = || newer.status().map_or(0, |status| status.committed);
    let committed = loop {
        let before = committed_now();
        pass(rng, 300, 400).await;
        if committed_now() == before {
            break before;
        }
    };
    newer.crash(world);
    victim.crash(world);
    victim.drive.put_back(snapshot);
    victim.accept_loss();
    world.keep_notes(rng.chance(500));
    world.lose_entries();
    victim.start(world).await;
    sleeper.start(world).await;
    for _ in 0..rng.between(1, 8) {
        change(sleeper, &command, CHANGE_MS_MAX).await;
    }
    newer.start(world).await;
    sleep(FOUND_OUT).await;
    if !matches!(newer.ended(), Some(ExitReason::Ahead { last, .. }) if last == committed) {
        let how = cluster::describe(world);
        world.history.problem(format!("{} does not keep entry {committed}: {how}", newer.machine));
    }
    rejoin(world, newer).await;
}

async fn rejoin(world: &Arc<World>, hsm: &Arc<Hsm>) {
    hsm.crash(world);
    // Wait until the others have a leader.
    sleep(Duration::from_secs(1)).await;
    hsm.drive.wipe();
    if !cluster::join(world, hsm, Some(hsm.node_id())).await {
        world.history.problem(format!("{} is not let in again", hsm.machine));
    }
}

fn shuffled(world: &World, rng: &mut SeededRng) -> Vec<Arc<Hsm>> {
    let mut hsms = world.hsms();
    hsms.sort_by_cached_key(|_| rng.draw());
    hsms
}
