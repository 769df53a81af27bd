//! Machines with slow disks or little processor time: they elect a leader and keep it, and no call fails.

use std::sync::Arc;
use std::time::Duration;

use strongroom_vault::{Command, MajorityContact};
use tokio::time::{advance, sleep};

use crate::disk::{DiskHealth, PhysicalDisk};
use crate::hsm::Hsm;
use crate::network::MachineId;
use crate::world::World;
use crate::{cluster, disasters};

/// The longest sync that a cluster must work with.
const SYNC_MS_MAX: u64 = 500;
/// Under a quota of a tenth of a core, a busy process runs for this long, then stands still for the rest of the period.
const QUOTA: Duration = Duration::from_millis(10);
const QUOTA_PERIOD: Duration = Duration::from_millis(100);
/// How long a leader is watched.
const WATCHED: Duration = Duration::from_secs(20);
/// Changes go on within this time after the loss of a slow leader.
const SLOW_FAIL_OVER_MS_MAX: u64 = 10_000;
/// And within this time after a fast disk has begun to hang.
const STALL_FAIL_OVER_MS_MAX: u64 = 1_500;
/// A transaction that hangs takes up to this long, and at least half of it.
const HANG_MS: u64 = 24_000;

/// How slow all machines are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineSpeed {
    /// Transactions take at most 2 ms.
    Fast,
    /// The seed decides how slow the disks are, how steady, and whether some are fast.
    SlowDisks,
    /// All processes share a quota of a tenth of a core.
    Starved,
}

impl MachineSpeed {
    /// Gives a new machine's disk its speed.
    pub fn set_up_disk(self, world: &World, machine: MachineId, disk: &PhysicalDisk) {
        if self != Self::SlowDisks {
            return;
        }
        // The same draws for each machine.
        let mut rng = world.rng(8);
        let most = if rng.chance(500) { SYNC_MS_MAX } else { rng.between(15, SYNC_MS_MAX) };
        let least = if rng.chance(500) { most } else { 0 };
        let is_mixed = rng.chance(300);
        if !is_mixed || world.rng(0x200 + u64::from(machine)).chance(600) {
            world.trace.note(format_args!("{machine} syncs in {least} to {most} ms"));
            disk.set_transaction_ms(least, most);
        }
    }

    /// Starts the quota, if there is one.
    pub fn start(self, world: &Arc<World>) {
        if self != Self::Starved {
            return;
        }
        let (world, mut rng) = (Arc::clone(world), world.rng(8));
        tokio::spawn(async move {
            loop {
                // Other threads of a process may use up its share of a period before its messages are handled.
                let hsms = world.hsms();
                let unlucky = rng.pick(&hsms).map(|hsm| hsm.machine).filter(|_| rng.chance(300));
                unlucky.iter().for_each(|machine| world.network.pause(*machine, true));
                sleep(QUOTA).await;
                // The clock jumps, so every timer is late.
                advance(QUOTA_PERIOD - QUOTA).await;
                unlucky.iter().for_each(|machine| world.network.pause(*machine, false));
            }
        });
    }

    /// How much further than on fast machines a follower may lag, in milliseconds.
    #[must_use]
    pub fn extra_lag_ms(self) -> u64 {
        match self {
            Self::Fast => 0,
            // It writes the entries, then learns of their commit, and each write may wait for another.
            Self::SlowDisks => 4 * SYNC_MS_MAX,
            Self::Starved => 500,
        }
    }
}

/// Watches the leader under load, kills it, and checks that changes go on. No client may give up meanwhile.
pub async fn lose_leader(world: &Arc<World>) {
    let Some(leader) = current_leader(world) else { return };
    keeps_the_lead(world, &leader, WATCHED).await;
    leader.crash(world);
    changes_go_on(world, &leader, SLOW_FAIL_OVER_MS_MAX).await;
    leader.start(world).await;
    sleep(WATCHED / 2).await;
    if world.history.totals().given_up > 0 {
        world.history.problem("a client gave up, although a majority was running");
    }
}

/// A fast disk that turns slow costs no election. A disk that hangs does.
pub async fn stall_leaders_disk(world: &Arc<World>) {
    sleep(Duration::from_secs(4)).await;
    let Some(leader) = current_leader(world) else { return };
    leader.drive.set_health(DiskHealth::Slow(SYNC_MS_MAX));
    keeps_the_lead(world, &leader, Duration::from_secs(2)).await;
    leader.drive.mend();
    // A restart makes it forget the slow writes.
    leader.crash(world);
    leader.start(world).await;
    sleep(Duration::from_secs(4)).await;

    let Some(leader) = current_leader(world) else { return };
    leader.drive.set_health(DiskHealth::Slow(HANG_MS));
    let round_trip_ms = u64::try_from(world.network.round_trip(1, 3).as_millis()).unwrap_or(0);
    changes_go_on(world, &leader, STALL_FAIL_OVER_MS_MAX + 8 * round_trip_ms).await;
    is_cut_off(world, &leader).await;

    // The third HSM must not take the stalled one for a majority.
    if let Some(successor) = current_leader(world) {
        successor.crash(world);
        let is_third = |hsm: &Arc<Hsm>| ![leader.machine, successor.machine].contains(&hsm.machine);
        for third in world.hsms().into_iter().filter(is_third) {
            is_cut_off(world, &third).await;
        }
        successor.start(world).await;
    }
    leader.drive.mend();
    sleep(Duration::from_millis(HANG_MS)).await;
}

/// A follower whose disk hangs must send its clients elsewhere.
pub async fn stall_followers_disk(world: &Arc<World>) {
    let Some(leader) = current_leader(world) else { return };
    let Some(follower) = world.hsms().into_iter().find(|hsm| hsm.machine != leader.machine) else {
        return;
    };
    // A restart makes it forget earlier slow writes.
    follower.crash(world);
    follower.start(world).await;
    sleep(Duration::from_secs(4)).await;
    follower.drive.set_health(DiskHealth::Slow(HANG_MS));
    changes_go_on(world, &follower, SLOW_FAIL_OVER_MS_MAX).await;
    is_cut_off(world, &follower).await;
    follower.drive.mend();
    sleep(Duration::from_millis(HANG_MS)).await;
}

async fn is_cut_off(world: &World, hsm: &Hsm) {
    sleep(Duration::from_millis(2_500)).await;
    if hsm.status().is_some_and(|status| status.contact == MajorityContact::Connected) {
        let how = cluster::describe(world);
        world.history.problem(format!("{} does not count as cut off: {how}", hsm.machine));
    }
}

fn current_leader(world: &World) -> Option<Arc<Hsm>> {
    let leader = cluster::leader(world).and_then(|machine| world.hsm(machine));
    if leader.is_none() {
        world.history.problem(format!("nobody leads: {}", cluster::describe(world)));
    }
    leader
}

async fn keeps_the_lead(world: &World, leader: &Hsm, time: Duration) {
    let term = leader.status().map(|status| status.term);
    sleep(time).await;
    if world.hsms().iter().any(|hsm| hsm.status().map(|status| status.term) != term) {
        let how = cluster::describe(world);
        world.history.problem(format!("the leader of term {term:?} was not kept: {how}"));
    }
}

async fn changes_go_on(world: &World, lost: &Hsm, limit_ms: u64) {
    let Some(other) = world.hsms().into_iter().find(|hsm| hsm.machine != lost.machine) else {
        return;
    };
    let began_ms = world.trace.now_ms();
    let made =
        disasters::change(&other, &Command::SeeLogins { logins: Vec::new() }, limit_ms).await;
    let stall_ms = world.trace.now_ms() - began_ms;
    world.trace.note(format_args!("changes go on after {stall_ms} ms"));
    if made.is_none() || stall_ms > limit_ms {
        world.history.problem(format!("changes stood still for {stall_ms} ms"));
    }
}
