//! One member's state differs from the others', as after a fault of version 0.4.0, while programs make keys.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::hsm::Hsm;
use crate::lockstep;
use crate::network::FIRST_CLIENT;
use crate::workload::{KeyPool, KeyUser};
use crate::world::World;

/// The time in which the difference must be found, and its member have given up leading.
const DETECTION_MS_MAX: u64 = 15_000;

/// Renames a user on one member's disk. That member, and no other, must then be contradicted.
pub(crate) async fn plant_and_check(world: &Arc<World>, user: &str) {
    let (mut rng, hsms) = (world.rng(0x0a00), world.hsms());
    let Some(victim) = rng.pick(&hsms) else { return };
    let program = KeyUser::new(world, FIRST_CLIENT, user, &KeyPool::default().of(user), None);
    let (until_ms, is_busy) = (world.trace.now_ms() + DETECTION_MS_MAX, rng.chance(500));
    let program =
        tokio::spawn(lockstep::run("program", move || is_busy.then(|| program.work(until_ms))));
    // Before or after the first comparison.
    sleep(Duration::from_millis(rng.between(500, 8_000))).await;
    victim.crash(world);
    let mut image = victim.drive.copy();
    image.alter(b"bob", b"eve");
    victim.drive.put_back(image);
    victim.start(world).await;
    sleep(Duration::from_millis(DETECTION_MS_MAX)).await;
    drop(program.await);
    for hsm in &hsms {
        check(world, hsm, hsm.machine == victim.machine).await;
    }
}

async fn check(world: &World, hsm: &Hsm, is_altered: bool) {
    let Some(node) = hsm.running().map(|it| it.node) else {
        return world.history.problem(format!("{} does not run", hsm.machine));
    };
    let (comparison, leads) = (node.comparison(), node.status().leader == Some(node.status().node));
    // Reading a snapshot blocks its thread, which the simulation can't schedule.
    let back_up = move || !is_altered || node.read_for_backup().is_ok();
    let makes_backup = lockstep::run("backup", back_up).await;
    let verdict =
        (comparison.is_contradicted, !comparison.is_confirmed, makes_backup != Some(true));
    if verdict != (is_altered, is_altered, is_altered) || (is_altered && leads) {
        world.history.problem(format!(
            "{}, altered: {is_altered}, leads: {leads}, backup: {makes_backup:?}, {comparison:?}",
            hsm.machine
        ));
    }
}
