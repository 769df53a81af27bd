//! Scenarios: how large the cluster is, what its clients do, what goes wrong.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::bindings::{BindingHistory, BindingManager, BoundProgram};
use crate::deletions::{self, KeyOwners};
use crate::faults::{Fault, FaultInjector};
use crate::history::Totals;
use crate::invariants::{final_checks, watch};
use crate::logins::{LoginHistory, PasswordChanger};
use crate::mutant::{Mutant, without_its_guard};
use crate::network::{FIRST_CLIENT, MachineId, NetworkConditions, SiteLayout};
use crate::requests::RequestWorkload;
use crate::slow_machines::MachineSpeed;
use crate::workload::{Accounts, KeyPool, KeyUser, PasswordGuesser, UserManager};
use crate::world::World;
use crate::{cluster, lockstep, owner};

/// A user whose password changes all the time.
const UNSETTLED: &str = "una";

/// One kind of run.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// Its name, for `--scenario`.
    pub name: &'static str,
    /// Its purpose.
    pub about: &'static str,
    hsms: u8,
    /// Whether a witness votes with them.
    witness: bool,
    /// Whether HSMs note their disks' positions outside the disks.
    notes: bool,
    conditions: NetworkConditions,
    sites: SiteLayout,
    speed: MachineSpeed,
    faults: &'static [Fault],
    /// Programs that make and use keys.
    key_users: u8,
    /// Programs that try passwords; an admin then changes users.
    guessers: u8,
    /// Programs of a user whose password an admin changes over and over.
    unsettled: u8,
    /// Programs that log in by a token or a key; an admin then adds and removes bindings.
    bound_programs: u8,
    /// Programs that delete, undelete, purge and transfer keys.
    key_owners: u8,
    /// Programs that file and run quorum requests; approvers then decide them.
    requesters: u8,
    /// How long faults are caused, in milliseconds of virtual time.
    troubled_ms: u64,
    /// Kills the leader this many times, instead of all other faults.
    leaders_killed: u32,
    /// The owner sets the cluster up and runs this many tasks, instead of all other faults.
    owner_tasks: u8,
    /// Instead of faults, one member's state is altered.
    alters_a_member: bool,
}

const CALM: Scenario = Scenario {
    name: "calm",
    about: "three HSMs, nothing goes wrong",
    hsms: 3,
    witness: false,
    notes: true,
    conditions: NetworkConditions::FAIR,
    sites: SiteLayout::One,
    speed: MachineSpeed::Fast,
    faults: &[],
    key_users: 3,
    guessers: 2,
    unsettled: 0,
    bound_programs: 0,
    key_owners: 0,
    requesters: 0,
    troubled_ms: 4_000,
    leaders_killed: 0,
    owner_tasks: 0,
    alters_a_member: false,
};

const FAR: Scenario = Scenario {
    name: "far",
    about: "one HSM is 200 ms away: it stays current, and goes on with either near one",
    sites: SiteLayout::OneFar { round_trip_ms: 200 },
    faults: &[Fault::LoseNearMember],
    guessers: 0,
    troubled_ms: 18_000,
    ..CALM
};

const SLOW_DISKS: Scenario = Scenario {
    name: "slow-disks",
    about: "syncs take up to 500 ms from the first start on: the leader stays until it is killed",
    speed: MachineSpeed::SlowDisks,
    faults: &[Fault::LoseSlowLeader],
    guessers: 0,
    troubled_ms: 60_000,
    ..CALM
};

const STALLED_DISK: Scenario = Scenario {
    name: "stalled-disk",
    about: "the leader's fast disk hesitates, and it stays; then a disk hangs, and its HSM is cut off",
    faults: &[Fault::StalledDisk],
    key_users: 1,
    guessers: 0,
    troubled_ms: 12_000,
    ..CALM
};

/// All scenarios.
pub const SCENARIOS: &[Scenario] = &[
    CALM,
    Scenario {
        name: "crashes",
        about: "processes are killed, one or all, at any time",
        faults: &[Fault::Crash, Fault::CrashLeader, Fault::CrashLeader, Fault::PowerCut],
        troubled_ms: 12_000,
        ..CALM
    },
    Scenario {
        name: "network",
        about: "a bad network that falls apart, one-way too; HSMs that flap or stand still",
        conditions: NetworkConditions::FOUL,
        faults: &[Fault::Part, Fault::OneWay, Fault::Flap, Fault::Pause, Fault::PauseLeader],
        troubled_ms: 12_000,
        ..CALM
    },
    Scenario {
        name: "disks",
        about: "slow, full and broken disks, older copies that only peers notice, wrong clocks",
        notes: false,
        faults: &[
            Fault::SlowDisk,
            Fault::FullDisk,
            Fault::BrokenDisk,
            Fault::OldDisk,
            Fault::OldDisk,
            Fault::Crash,
            Fault::Clock,
        ],
        troubled_ms: 12_000,
        ..CALM
    },
    Scenario {
        name: "clocks",
        about: "some or all clocks jump by 40 days, forwards or backwards, and are corrected",
        faults: &[
            Fault::ClockJump,
            Fault::ClockJump,
            Fault::ClockJump,
            Fault::CrashLeader,
            Fault::PowerCut,
        ],
        guessers: 0,
        troubled_ms: 20_000,
        ..CALM
    },
    Scenario {
        name: "deletions",
        about: "keys are deleted, undeleted, purged and transferred, while HSMs crash and clocks jump",
        faults: &[Fault::ClockJump, Fault::Crash, Fault::CrashLeader, Fault::PowerCut, Fault::Part],
        key_users: 1,
        guessers: 0,
        key_owners: 2,
        troubled_ms: 20_000,
        ..CALM
    },
    Scenario {
        name: "requests",
        about: "quorum requests are approved, denied, cancelled and run on two HSMs at once, while HSMs crash or are cut off",
        conditions: NetworkConditions::FOUL,
        faults: &[
            Fault::Crash,
            Fault::CrashLeader,
            Fault::PowerCut,
            Fault::Part,
            Fault::OneWay,
            Fault::PauseLeader,
        ],
        key_users: 0,
        guessers: 0,
        requesters: 3,
        troubled_ms: 10_000,
        ..CALM
    },
    Scenario {
        name: "members",
        about: "HSMs join and are removed while others crash",
        faults: &[Fault::Join, Fault::Join, Fault::Remove, Fault::Remove, Fault::CrashLeader],
        troubled_ms: 15_000,
        ..CALM
    },
    Scenario {
        name: "departures",
        about: "several HSMs leave at once, while another is down",
        faults: &[Fault::LeaveAtOnce, Fault::LeaveAtOnce, Fault::Join],
        key_users: 1,
        guessers: 0,
        troubled_ms: 15_000,
        ..CALM
    },
    Scenario {
        name: "logins",
        about: "logins end all the time, while the network falls apart",
        faults: &[Fault::Part, Fault::OneWay, Fault::PauseLeader, Fault::CrashLeader],
        key_users: 0,
        guessers: 4,
        unsettled: 3,
        troubled_ms: 12_000,
        ..CALM
    },
    Scenario {
        name: "bindings",
        about: "logins by token and key are renewed, expire and lose their bindings, while HSMs are cut off or crash",
        faults: &[
            Fault::Part,
            Fault::Part,
            Fault::OneWay,
            Fault::PauseLeader,
            Fault::CrashLeader,
            Fault::PowerCut,
        ],
        key_users: 1,
        guessers: 0,
        bound_programs: 5,
        troubled_ms: 15_000,
        ..CALM
    },
    Scenario {
        name: "five",
        about: "five HSMs, everything goes wrong",
        hsms: 5,
        conditions: NetworkConditions::FOUL,
        faults: &[
            Fault::Crash,
            Fault::CrashLeader,
            Fault::PowerCut,
            Fault::Pause,
            Fault::PauseLeader,
            Fault::Part,
            Fault::Part,
            Fault::OneWay,
            Fault::Flap,
            Fault::SlowDisk,
            Fault::FullDisk,
            Fault::BrokenDisk,
            Fault::Clock,
            Fault::OldDisk,
            Fault::OldDisk,
        ],
        troubled_ms: 15_000,
        ..CALM
    },
    Scenario {
        name: "theft",
        about: "HSMs are removed and run on, so secrets are made anew, while others crash",
        faults: &[
            Fault::Join,
            Fault::Join,
            Fault::Steal,
            Fault::Steal,
            Fault::Remove,
            Fault::CrashLeader,
            Fault::PowerCut,
            Fault::Part,
        ],
        troubled_ms: 15_000,
        ..CALM
    },
    Scenario {
        name: "witness",
        about: "two HSMs and a witness, which alone has what a lost leader acknowledged",
        hsms: 2,
        witness: true,
        faults: &[
            Fault::LeaveBehind,
            Fault::LeaveBehind,
            Fault::LeaveBehind,
            Fault::Crash,
            Fault::CrashLeader,
            Fault::PowerCut,
            Fault::Part,
            Fault::Pause,
            Fault::OldDisk,
        ],
        troubled_ms: 15_000,
        ..CALM
    },
    Scenario {
        name: "recovery",
        about: "a majority of five HSMs is lost, the rest is recovered, the majority comes back",
        hsms: 5,
        faults: &[Fault::LoseMajority, Fault::LoseMajority, Fault::CrashLeader, Fault::Part],
        troubled_ms: 12_000,
        ..CALM
    },
    Scenario {
        name: "upgrade",
        about: "HSMs get newer software one after the other, and now and then the older one again",
        faults: &[Fault::Upgrade, Fault::Upgrade, Fault::CrashLeader, Fault::Part],
        troubled_ms: 15_000,
        ..CALM
    },
    Scenario {
        name: "firewall",
        about: "the leader is cut off, or all HSMs are: a change is made or refused in time",
        faults: &[Fault::Firewall],
        key_users: 0,
        guessers: 0,
        troubled_ms: 30_000,
        ..CALM
    },
    Scenario {
        name: "copies",
        about: "snapshots are put back while any others are down; copies start beside originals",
        faults: &[Fault::Snapshot, Fault::Snapshot, Fault::Copy, Fault::CrashLeader],
        guessers: 0,
        troubled_ms: 12_000,
        ..CALM
    },
    Scenario {
        name: "repairs",
        about: "HSMs are repaired, added and removed in any order",
        faults: &[Fault::Repair, Fault::Repair, Fault::Repair, Fault::Join, Fault::Remove],
        key_users: 1,
        guessers: 0,
        troubled_ms: 25_000,
        ..CALM
    },
    Scenario {
        name: "loss",
        about: "two HSMs go on from older disks, and the third returns with what they lack",
        faults: &[Fault::AcceptLoss],
        key_users: 0,
        guessers: 0,
        troubled_ms: 30_000,
        ..CALM
    },
    Scenario {
        name: "owner",
        about: "the owner's commands are killed, lose their directory, run twice at once and miss servers",
        owner_tasks: 6,
        ..CALM
    },
    Scenario {
        name: "divergence",
        about: "one member's state is altered, and the others must contradict it",
        alters_a_member: true,
        ..CALM
    },
    FAR,
    Scenario {
        name: "very-far",
        about: "the same at 500 ms",
        sites: SiteLayout::OneFar { round_trip_ms: 500 },
        ..FAR
    },
    Scenario {
        name: "regions",
        about: "all HSMs are 200 ms apart, while they crash, part, join and leave",
        sites: SiteLayout::Three { round_trip_ms: 200 },
        faults: &[
            Fault::Crash,
            Fault::CrashLeader,
            Fault::CrashLeader,
            Fault::PowerCut,
            Fault::PauseLeader,
            Fault::Part,
            Fault::OneWay,
            Fault::Join,
            Fault::Remove,
        ],
        troubled_ms: 25_000,
        ..CALM
    },
    SLOW_DISKS,
    Scenario {
        name: "slow-faults",
        about: "such disks, while HSMs crash, part, join and leave",
        faults: &[
            Fault::Crash,
            Fault::CrashLeader,
            Fault::PowerCut,
            Fault::PauseLeader,
            Fault::Part,
            Fault::OneWay,
            Fault::Join,
            Fault::Remove,
        ],
        guessers: 2,
        ..SLOW_DISKS
    },
    Scenario {
        name: "starved",
        about: "the HSMs get a tenth of a core from the first start on: the leader stays until it is killed",
        speed: MachineSpeed::Starved,
        ..SLOW_DISKS
    },
    STALLED_DISK,
    Scenario {
        name: "stalled-far",
        about: "the same with one HSM 200 ms away",
        sites: FAR.sites,
        ..STALLED_DISK
    },
    Scenario {
        name: "leader-loss",
        about: "the leader is killed 1,000 times in a row",
        key_users: 0,
        guessers: 0,
        leaders_killed: 1000,
        ..CALM
    },
];

/// A scenario by name.
#[must_use]
pub fn named(name: &str) -> Option<Scenario> {
    SCENARIOS.iter().find(|scenario| scenario.name == name).copied()
}

/// A run's result.
#[derive(Clone, Debug)]
pub struct Report {
    /// SHA-256 of the trace, and its lines.
    pub trace: (String, u64),
    /// The clients' totals.
    pub totals: Totals,
    /// For a scenario that kills leaders: the times until changes went on, sorted, in milliseconds.
    pub stalls_ms: Vec<u64>,
    /// Everything that is wrong.
    pub problems: Vec<String>,
    /// The end of the trace.
    pub tail: String,
}

/// After a leader's loss changes go on within this time.
const STALL_MS_MAX: u64 = 1_000;

impl Scenario {
    /// The same with leaders killed this many times.
    #[must_use]
    pub fn with_leaders_killed(self, times: u32) -> Self {
        Self { leaders_killed: times, ..self }
    }

    /// Runs it. A panic anywhere is a problem like any other.
    #[must_use]
    pub fn run(self, seed: u64, mutant: Option<Mutant>, echo: bool) -> Report {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = match runtime {
            Ok(runtime) => runtime,
            Err(error) => panic!("the simulation has a runtime: {error}"),
        };
        let world = runtime.block_on(async { World::new(seed, self.speed, echo) });
        let running = Arc::clone(&world);
        let run = AssertUnwindSafe(|| runtime.block_on(self.play(running, mutant)));
        let stalls_ms = match without_its_guard(mutant, || catch_unwind(run)) {
            Ok(stalls_ms) => stalls_ms,
            Err(panic) => {
                let message = panic.downcast_ref::<String>().map(String::as_str);
                let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
                world.history.problem(format!("panic: {}", message.unwrap_or("without words")));
                Vec::new()
            }
        };
        let problems = world.history.check();
        let report = Report {
            trace: world.trace.hash(),
            totals: world.history.totals(),
            stalls_ms,
            problems,
            tail: world.trace.tail(),
        };
        // A running HSM and its world own each other, and would keep their locked pages through all later seeds.
        let _inside = runtime.enter();
        world.hsms().iter().chain(&world.gone()).for_each(|hsm| hsm.crash(&world));
        report
    }

    async fn play(self, world: Arc<World>, mutant: Option<Mutant>) -> Vec<u64> {
        let users = ["alice", "bob", UNSETTLED];
        world.keep_notes(self.notes);
        self.speed.start(&world);
        if self.owner_tasks > 0 {
            let pool = KeyPool::default();
            mutant.inspect(|it| world.plant(*it));
            owner::run(&world, self.owner_tasks, &pool).await;
            final_checks(&world, &pool).await;
            return Vec::new();
        }
        cluster::create(&world, self.hsms, self.witness, &users).await;
        world.trace.note("the cluster works");
        let requests =
            if self.requesters > 0 { RequestWorkload::set_up(&world).await } else { None };
        if let Some(mutant) = mutant {
            world.plant(mutant);
        }
        world.network.set_conditions(self.conditions);
        world.network.set_sites(self.sites);
        if self.alters_a_member {
            crate::divergence::plant_and_check(&world, users[0]).await;
            return Vec::new();
        }
        tokio::spawn(watch(Arc::clone(&world)));
        if self.leaders_killed > 0 {
            return kill_leaders(&world, self.leaders_killed).await;
        }
        let pool = KeyPool::default();
        let until_ms = world.trace.now_ms() + self.troubled_ms;
        let mut programs = self.programs(&world, &pool, &users, requests.as_ref(), until_ms);
        FaultInjector::new(&world, self.faults).run(until_ms).await;
        while let Some(ended) = programs.join_next().await {
            if let Err(error) = ended {
                world.history.problem(format!("a client: {error}"));
            }
        }
        world.network.set_conditions(NetworkConditions::FAIR);
        world.network.set_sites(SiteLayout::One);
        world.trace.note("the troubles are over");
        deletions::check_periods_end(&world).await;
        if let Some(requests) = &requests {
            requests.check_progress().await;
        }
        final_checks(&world, &pool).await;
        requests.inspect(|requests| requests.check_log());
        Vec::new()
    }

    fn programs(
        &self,
        world: &Arc<World>,
        pool: &KeyPool,
        users: &[&str],
        requests: Option<&Arc<RequestWorkload>>,
        until_ms: u64,
    ) -> JoinSet<()> {
        let mut programs = JoinSet::new();
        let mut machine: MachineId = FIRST_CLIENT;
        for number in 0..usize::from(self.key_users) {
            let user = users[number % 2];
            // Each user's programs share that user's keys.
            let pool = pool.of(user);
            let program = KeyUser::new(world, machine, user, &pool, None);
            programs.spawn(async move {
                lockstep::run("key user", move || program.work(until_ms)).await;
            });
            machine += 1;
        }
        if self.unsettled > 0 {
            let book = LoginHistory::default();
            let changer = PasswordChanger::new(world, machine, UNSETTLED, &book);
            programs.spawn(async move {
                lockstep::run("changer", move || changer.work(until_ms)).await;
            });
            machine += 1;
            for _ in 0..self.unsettled {
                let (pool, book) = (pool.of(UNSETTLED), Some(book.clone()));
                let program = KeyUser::new(world, machine, UNSETTLED, &pool, book);
                programs.spawn(async move {
                    lockstep::run("key user", move || program.work(until_ms)).await;
                });
                machine += 1;
            }
        }
        if self.bound_programs > 0 {
            let bindings = BindingHistory::default();
            let manager = BindingManager::new(world, machine, users[0], &bindings);
            programs.spawn(async move {
                lockstep::run("binding manager", move || manager.work(until_ms)).await;
            });
            machine += 1;
            for _ in 0..self.bound_programs {
                let program = BoundProgram::new(world, machine, pool.of(users[0]), &bindings);
                programs.spawn(async move {
                    lockstep::run("bound program", move || program.work(until_ms)).await;
                });
                machine += 1;
            }
        }
        for _ in 0..self.key_owners {
            let owners = KeyOwners::new(world, &mut machine);
            programs.spawn(async move {
                lockstep::run("key owners", move || owners.work(until_ms)).await;
            });
        }
        if let Some(requests) = requests {
            requests.spawn(&mut programs, &mut machine, self.requesters, until_ms);
        }
        if self.guessers > 0 {
            let accounts = Accounts::default();
            let manager = UserManager::new(world, machine, &accounts);
            programs.spawn(async move {
                lockstep::run("manager", move || manager.work(until_ms)).await;
            });
            machine += 1;
            for _ in 0..self.guessers {
                let guesser = PasswordGuesser::new(world, machine, &accounts);
                programs.spawn(async move {
                    lockstep::run("guesser", move || guesser.work(until_ms)).await;
                });
                machine += 1;
            }
        }
        programs
    }
}

/// Kills the leader over and over, and tells how long changes stood still each time.
async fn kill_leaders(world: &Arc<World>, times: u32) -> Vec<u64> {
    let mut stalls_ms = Vec::new();
    for round in 0..times {
        cluster::settle(world).await;
        let Some(machine) = cluster::leader(world) else { continue };
        let Some(leader) = world.hsm(machine) else { continue };
        leader.crash(world);
        let began = Instant::now();
        let survivors: Vec<_> = world.hsms().iter().filter_map(|hsm| hsm.running()).collect();
        loop {
            let Some(running) = survivors.get(round as usize % survivors.len()).cloned() else {
                break;
            };
            let command = strongroom_vault::Command::SeeLogins { logins: Vec::new() };
            let done = lockstep::run("change", move || cluster::propose(&running.node, command));
            if done.await.flatten().is_some() {
                break;
            }
            sleep(Duration::from_millis(5)).await;
            if began.elapsed() > Duration::from_secs(20) {
                break;
            }
        }
        let stall_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        world.trace.note(format_args!("leader {round} lost: {stall_ms} ms"));
        if stall_ms > STALL_MS_MAX {
            world
                .history
                .problem(format!("changes stood still for {stall_ms} ms after loss {round}"));
        }
        stalls_ms.push(stall_ms);
        leader.start(world).await;
    }
    stalls_ms.sort_unstable();
    stalls_ms
}
