//! Schedules faults.

use std::sync::Arc;
use std::time::Duration;

use strongroom_cluster::ExitReason;
use strongroom_vault::Command;
use tokio::time::sleep;

use crate::disk::DiskHealth;
use crate::hsm::Hsm;
use crate::network::{FIRST_CLIENT, MachineId};
use crate::random::SeededRng;
use crate::world::World;
use crate::{clocks, cluster, departures, disasters, disk_copies, distance, slow_machines};

/// A kind of trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A process is killed, and starts again after a while.
    Crash,
    /// The leader's process is killed.
    CrashLeader,
    /// All processes are killed at once.
    PowerCut,
    /// A process stands still for a while.
    Pause,
    /// The leader's process stands still.
    PauseLeader,
    /// The network falls apart in two, clients on either side.
    Part,
    /// The leader is cut off from the other HSMs, or all are, but not from clients.
    Firewall,
    /// One HSM hears nothing, or is heard by nobody.
    OneWay,
    /// One HSM comes and goes every few moments.
    Flap,
    /// A disk is slow for a while.
    SlowDisk,
    /// A disk is full for a while, or all are.
    FullDisk,
    /// A disk fails: its process ends, and starts again when the disk is mended.
    BrokenDisk,
    /// A snapshot is put back while the HSMs with newer logs are down.
    Snapshot,
    /// A copy of an HSM starts beside it.
    Copy,
    /// An HSM rejoins with an empty disk.
    Repair,
    /// Two HSMs go on without the third's newest changes.
    AcceptLoss,
    /// A clock is set wrong, or runs wrong.
    Clock,
    /// Some or all clocks jump by weeks, and are corrected.
    ClockJump,
    /// A machine is put back to an older copy of its disk.
    OldDisk,
    /// An HSM joins.
    Join,
    /// An HSM is removed.
    Remove,
    /// Several HSMs leave at once, perhaps while another is down. New ones take their places.
    LeaveAtOnce,
    /// An HSM is removed but keeps running.
    Steal,
    /// A leader is lost, and only a witness has its last acknowledged changes.
    LeaveBehind,
    /// A majority is lost, the rest goes on, and the majority returns. Once in a run.
    LoseMajority,
    /// One of two near HSMs is lost, and the other goes on with the far one.
    LoseNearMember,
    /// Nothing fails for a while, so the leader must stay. Then it is killed.
    LoseSlowLeader,
    /// The leader's disk stops responding for a while, and later a follower's.
    StalledDisk,
    /// All HSMs get newer software.
    Upgrade,
}

/// Causes faults until a moment of the run, then mends everything.
pub struct FaultInjector {
    world: Arc<World>,
    rng: SeededRng,
    kinds: Vec<Fault>,
    next_machine: MachineId,
    size: usize,
    /// The machine whose clock is sometimes wrong.
    wrong_clock: Option<MachineId>,
}

impl FaultInjector {
    /// Draws from these kinds, weighted by how often each is named.
    #[must_use]
    pub fn new(world: &Arc<World>, kinds: &[Fault]) -> Self {
        let hsms = world.hsms();
        Self {
            world: Arc::clone(world),
            rng: world.rng(7),
            kinds: kinds.to_vec(),
            next_machine: hsms.last().map_or(1, |hsm| hsm.machine + 1),
            size: hsms.len(),
            wrong_clock: None,
        }
    }

    /// Runs until a moment of the run, in milliseconds.
    pub async fn run(mut self, until_ms: u64) {
        while self.world.trace.now_ms() < until_ms {
            self.pass(100, 1500).await;
            let Some(&fault) = self.rng.pick(&self.kinds) else { break };
            self.world.trace.note(format_args!("fault {fault:?}"));
            self.cause(fault).await;
            self.attend_ended().await;
        }
        self.mend().await;
    }

    async fn pass(&mut self, low_ms: u64, high_ms: u64) {
        sleep(Duration::from_millis(self.rng.between(low_ms, high_ms))).await;
    }

    fn some_hsm(&mut self) -> Option<Arc<Hsm>> {
        let hsms = self.world.hsms();
        self.rng.pick(&hsms).cloned()
    }

    fn leader(&self) -> Option<Arc<Hsm>> {
        self.world.hsm(cluster::leader(&self.world)?)
    }

    async fn cause(&mut self, fault: Fault) {
        match fault {
            Fault::Crash => {
                let hsm = self.some_hsm();
                self.crash(hsm).await;
            }
            Fault::CrashLeader => {
                let hsm = self.leader();
                self.crash(hsm).await;
            }
            Fault::PowerCut => {
                let world = Arc::clone(&self.world);
                world.hsms().iter().for_each(|hsm| hsm.crash(&world));
                self.pass(10, 1000).await;
                self.restart_all().await;
            }
            Fault::Pause => {
                let hsm = self.some_hsm();
                self.pause(hsm).await;
            }
            Fault::PauseLeader => {
                let hsm = self.leader();
                self.pause(hsm).await;
            }
            Fault::Part => self.part().await,
            Fault::Firewall => disasters::raise_firewall(&self.world, &mut self.rng).await,
            Fault::OneWay => self.one_way().await,
            Fault::Flap => self.flap().await,
            Fault::SlowDisk => {
                let Some(hsm) = self.some_hsm() else { return };
                hsm.drive.set_health(DiskHealth::Slow(self.rng.between(20, 400)));
                self.pass(200, 3000).await;
                hsm.drive.mend();
            }
            Fault::FullDisk => self.full_disk().await,
            // A second mishap before the first is over may cost the majority, and then a person has to decide.
            Fault::Snapshot
            | Fault::Copy
            | Fault::Repair
            | Fault::AcceptLoss
            | Fault::ClockJump
            | Fault::LeaveAtOnce
                if !self.comes_to_rest().await => {}
            Fault::Snapshot => {
                disk_copies::put_snapshot_back(&self.world, &mut self.rng).await;
                self.restart_all().await;
            }
            Fault::Copy => disk_copies::start_copy(&self.world, &mut self.rng).await,
            Fault::Repair => disk_copies::repair(&self.world, &mut self.rng).await,
            Fault::AcceptLoss => {
                disk_copies::go_on_from_older_disks(&self.world, &mut self.rng).await
            }
            Fault::BrokenDisk => {
                let Some(hsm) = self.some_hsm() else { return };
                hsm.drive.set_health(DiskHealth::Broken);
                self.pass(100, 2000).await;
                hsm.drive.mend();
                self.restart_all().await;
            }
            Fault::Clock => {
                let leader = self.leader().filter(|_| self.rng.chance(500));
                let Some(hsm) = leader.or_else(|| self.some_hsm()) else { return };
                // Of three clocks one may be wrong. It is always the same one: a leader uses the last report, so a
                // clock that was just corrected may still count as wrong.
                let machine = *self.wrong_clock.get_or_insert(hsm.machine);
                let Some(hsm) = self.world.hsm(machine) else { return };
                let offset = i64::try_from(self.rng.below(40_000)).unwrap_or(0) - 20_000;
                let drift = i64::try_from(self.rng.below(100_000)).unwrap_or(0) - 50_000;
                hsm.clock.set(offset, drift);
            }
            Fault::ClockJump => clocks::jump(&self.world, &mut self.rng).await,
            Fault::OldDisk => self.old_disk().await,
            Fault::Join => self.join().await,
            Fault::Remove => self.remove().await,
            Fault::LeaveAtOnce => {
                departures::leave_at_once(&self.world, &mut self.rng).await;
                self.restart_all().await;
                for _ in self.world.hsms().len()..self.size {
                    self.join().await;
                }
            }
            Fault::Steal => {
                if self.may_lose_one() {
                    disasters::steal(&self.world, &mut self.rng).await;
                }
            }
            Fault::LeaveBehind => {
                disasters::leave_behind(&self.world, &mut self.rng).await;
                self.restart_all().await;
            }
            Fault::LoseMajority => {
                if !self.world.was_recovered() && cluster::is_settled(&self.world) {
                    disasters::lose_majority(&self.world, &mut self.rng).await;
                }
            }
            Fault::LoseNearMember => distance::lose_near_member(&self.world, &mut self.rng).await,
            Fault::LoseSlowLeader => slow_machines::lose_leader(&self.world).await,
            Fault::StalledDisk => {
                slow_machines::stall_leaders_disk(&self.world).await;
                slow_machines::stall_followers_disk(&self.world).await;
            }
            Fault::Upgrade => {
                disasters::upgrade(&self.world, &mut self.rng).await;
                self.restart_all().await;
            }
        }
    }

    /// Waits a moment for all HSMs to run and be equal.
    async fn comes_to_rest(&self) -> bool {
        for _ in 0..100 {
            let statuses: Option<Vec<_>> =
                self.world.hsms().iter().map(|hsm| hsm.status()).collect();
            if statuses.is_some_and(|all| all.iter().all(|status| !status.changing))
                && cluster::is_settled(&self.world)
            {
                return true;
            }
            sleep(Duration::from_millis(10)).await;
        }
        false
    }

    async fn full_disk(&mut self) {
        let hsms = if self.rng.chance(300) {
            self.world.hsms()
        } else {
            self.some_hsm().into_iter().collect()
        };
        let hsms: Vec<_> = hsms.into_iter().filter(|hsm| hsm.running().is_some()).collect();
        hsms.iter().for_each(|hsm| hsm.drive.set_health(DiskHealth::Full));
        self.pass(100, 2000).await;
        for hsm in hsms {
            hsm.drive.mend();
            if hsm.running().is_none() && hsm.ended().is_none() {
                self.world.history.problem(format!("a full disk has ended {}", hsm.machine));
            }
        }
    }

    async fn crash(&mut self, hsm: Option<Arc<Hsm>>) {
        let Some(hsm) = hsm else { return };
        hsm.crash(&self.world);
        self.pass(1, 2500).await;
        self.restart_all().await;
    }

    async fn restart_all(&mut self) {
        for hsm in self.world.hsms() {
            if hsm.running().is_none() && hsm.ended().is_none() {
                hsm.start(&self.world).await;
            }
        }
    }

    async fn pause(&mut self, hsm: Option<Arc<Hsm>>) {
        let Some(hsm) = hsm else { return };
        self.world.network.pause(hsm.machine, true);
        self.pass(50, 3000).await;
        self.world.network.pause(hsm.machine, false);
    }

    async fn part(&mut self) {
        let mut sides = (Vec::new(), Vec::new());
        let clients = FIRST_CLIENT..FIRST_CLIENT + 20;
        for machine in self.world.hsms().iter().map(|hsm| hsm.machine).chain(clients) {
            if self.rng.chance(500) { sides.0.push(machine) } else { sides.1.push(machine) }
        }
        self.world.network.part(&sides.0, &sides.1);
        self.pass(100, 4000).await;
        self.world.network.heal();
    }

    async fn one_way(&mut self) {
        let Some(deaf) = self.some_hsm() else { return };
        let dumb = self.rng.chance(500);
        for other in self.world.hsms() {
            if dumb {
                self.world.network.cut(deaf.machine, other.machine);
            } else {
                self.world.network.cut(other.machine, deaf.machine);
            }
        }
        self.pass(100, 4000).await;
        self.world.network.heal();
    }

    async fn flap(&mut self) {
        let Some(hsm) = self.some_hsm() else { return };
        let others: Vec<_> = self.world.hsms().iter().map(|other| other.machine).collect();
        let others: Vec<_> = others.into_iter().filter(|other| *other != hsm.machine).collect();
        for _ in 0..self.rng.between(3, 12) {
            self.world.network.part(&[hsm.machine], &others);
            self.pass(20, 400).await;
            self.world.network.heal();
            self.pass(20, 400).await;
        }
    }

    /// Puts an older copy of a disk back while the others run. They have seen more of that HSM, so it must find out.
    async fn old_disk(&mut self) {
        let Some(hsm) = self.some_hsm() else { return };
        let (node, image) = (hsm.node_id(), hsm.drive.copy());
        let command = Command::SeeLogins { logins: Vec::new() };
        let has_changed = disasters::change(&hsm, &command, 3000).await.is_some();
        // Time for the leader to hear that it has the change.
        self.pass(500, 1500).await;
        if !has_changed || hsm.node_id() != node || !self.comes_to_rest().await {
            return;
        }
        hsm.crash(&self.world);
        hsm.drive.put_back(image);
        hsm.start(&self.world).await;
        self.pass(2000, 3000).await;
        if hsm.node_id() == node && hsm.ended() != Some(ExitReason::RolledBack) {
            self.world.history.problem(format!("{} goes on with an older disk", hsm.machine));
        }
    }

    /// An HSM that found out that its disk is old drops it and rejoins under a new number.
    async fn attend_ended(&mut self) {
        for hsm in self.world.hsms() {
            if !matches!(hsm.ended(), Some(ExitReason::RolledBack | ExitReason::Fenced { .. })) {
                continue;
            }
            let was = hsm.node_id();
            if hsm.running().is_some() {
                hsm.crash(&self.world);
            }
            hsm.drive.wipe();
            cluster::join(&self.world, &hsm, Some(was)).await;
        }
    }

    async fn join(&mut self) {
        if self.world.hsms().len() >= self.size + 2 {
            return;
        }
        let hsm = cluster::machine(&self.world, self.next_machine, false);
        self.next_machine += 1;
        if !cluster::join(&self.world, &hsm, None).await {
            self.world.remove(hsm.machine);
        }
    }

    /// An HSM that has not caught up may know only the members that are leaving.
    fn may_lose_one(&self) -> bool {
        self.world.hsms().len() > self.size && cluster::is_settled(&self.world)
    }

    async fn remove(&mut self) {
        if !self.may_lose_one() {
            return;
        }
        let Some(hsm) = self.some_hsm() else { return };
        if departures::remove(&self.world, &hsm, true).await {
            hsm.crash(&self.world);
            self.world.remove(hsm.machine);
        }
    }

    /// Ends all faults and starts the stopped HSMs.
    async fn mend(&mut self) {
        self.world.network.heal();
        for hsm in self.world.hsms() {
            self.world.network.pause(hsm.machine, false);
            hsm.drive.mend();
            hsm.clock.set(0, 0);
        }
        self.restart_all().await;
        for _ in 0..40 {
            self.attend_ended().await;
            // An HSM that was given up after a loss has a successor.
            if self.world.was_recovered() && self.world.hsms().len() < self.size {
                self.join().await;
            }
            sleep(Duration::from_millis(250)).await;
        }
        disasters::bring_back_the_gone(&self.world).await;
    }
}
