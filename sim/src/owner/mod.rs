//! The commands for servers and for regions: the shipped planner and removal against the shipped vault, cluster and engine.
//!
//! An operator picks tasks at random. Each command may be killed at any step, lose its directory, run beside another
//! one, or find a server switched off. Afterwards, repeating it from any directory must finish the task. Supervisors,
//! certificates, backups and gateways are models, and nothing is restored.
//!
//! | module | what it is |
//! |---|---|
//! | `site`, `observer` | The servers and directories, and what the planner sees of them. |
//! | `commands`, `executor`, `members`, `users` | One run of the owner's program, and its steps. |
//! | `region` | The tasks of a region, which a third of the seeds have. |
//! | `removal` | What the shipped removal needs of a process. |
//! | `checks`, `leaver` | What must hold after a task, and after a rotation. |

mod checks;
mod commands;
mod executor;
mod leaver;
mod members;
mod observer;
mod region;
mod removal;
mod site;
mod users;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::mutant::without_its_guard;
use strongroom_planner::RefusalReason;
use strongroom_vault::LEVEL;
use strongroom_vault::level::RECORDS_OWNER_COMMANDS;
use tokio::task::JoinHandle;

use self::commands::{CommandResult, Task};
use self::executor::wait_for;
use self::leaver::DepartingHolder;
use self::observer::ownership;
use self::site::{Kit, Site};
use crate::lockstep::{self, block_on, pass};
use crate::network::{FIRST_CLIENT, MachineId};
use crate::random::SeededRng;
use crate::workload::{KeyPool, KeyUser};
use crate::world::World;

/// More steps than a command has.
const NEVER_KILLED: usize = usize::MAX;
/// Without faults, a task is done after so many commands.
const REPEATS_MAX: usize = 4;
/// Each HSM needs a machine's number below those of the clients.
const MACHINES_MAX: MachineId = FIRST_CLIENT - 30;

/// Sets a cluster up, and runs so many tasks on it while a program makes keys.
pub(crate) async fn run(world: &Arc<World>, tasks: u8, pool: &KeyPool) {
    let mut rng = world.rng(0x0900);
    let site = Site::new(world, if rng.chance(300) { LEVEL - 1 } else { LEVEL });
    let mut operator = Operator {
        site,
        rng,
        pool: pool.of(users::KEY_USER),
        names: 0,
        given_up: Vec::new(),
        has_lost_directory: false,
    };
    let (is_region, mutant) = (operator.rng.chance(333), world.mutant());
    let work = move || if is_region { operator.run_region(tasks) } else { operator.work(tasks) };
    lockstep::run("operator", move || without_its_guard(mutant, work)).await;
}

struct Operator {
    site: Site,
    rng: SeededRng,
    pool: KeyPool,
    /// The number of servers that have had a name.
    names: u32,
    /// The new servers that were removed during this task. Its record ends with the last one.
    given_up: Vec<String>,
    /// During this task.
    has_lost_directory: bool,
}

fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<Option<T>> {
    tokio::spawn(lockstep::run("beside the operator", work))
}

impl Operator {
    fn work(&mut self, tasks: u8) {
        let count = if self.rng.chance(200) { 1 } else { 3 };
        let init = Task::Init((0..count).map(|_| self.new_name()).collect());
        if !self.carry_out(&init) {
            return;
        }
        // Below level 4, an `init` that has lost its directory can't tell a missing user from a deleted one.
        if self.has_lost_directory
            && self.site.read(|state| state.level()) < Some(RECORDS_OWNER_COMMANDS)
        {
            users::create_key_user(&self.site).unwrap_or_else(|error| self.problem(error));
        }
        for number in 0..tasks {
            if self.site.lock().last_machine > MACHINES_MAX {
                break;
            }
            let program = self.start_program(number);
            self.give_up_abandoned_servers(&[]);
            let task = self.choose_task();
            let has_succeeded = match task {
                Task::RotateKit(kit) => self.rotate_kit(kit),
                task => self.carry_out(&task),
            };
            self.join(program);
            if !has_succeeded {
                break;
            }
        }
    }

    /// A program that makes keys for a moment.
    fn start_program(&self, number: u8) -> JoinHandle<Option<()>> {
        let world = &self.site.world;
        let program = KeyUser::new(world, FIRST_CLIENT + number, users::KEY_USER, &self.pool, None);
        let until_ms = world.trace.now_ms() + 150;
        spawn(move || program.work(until_ms))
    }

    fn join<T: Send + 'static>(&self, handle: JoinHandle<Option<T>>) -> Option<T> {
        block_on(handle).inspect_err(|error| self.problem(error)).ok().flatten()
    }

    fn problem(&self, what: impl std::fmt::Display) {
        self.site.world.history.problem(what.to_string());
    }

    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("server{}", self.names)
    }

    /// A member's name and id.
    fn any_member(&mut self) -> (String, String) {
        self.rng.pick(&Vec::from_iter(self.site.members())).cloned().unwrap_or_default()
    }

    /// A directory may still wait for a server that another one has added and removed. This is the cure that it names.
    fn give_up_abandoned_servers(&self, wanted: &[String]) {
        let (members, directories) = (self.site.members(), self.site.lock().directories.clone());
        for (directory, found) in directories.iter().enumerate() {
            for hsm in found.description.iter().flat_map(|it| &it.hsms) {
                if hsm.server.as_ref().is_some_and(|it| !it.has_joined)
                    && !members.contains_key(&hsm.name())
                    && !wanted.contains(&hsm.name())
                {
                    commands::run(
                        &self.site,
                        directory,
                        &Task::Leave { hsm_id: hsm.hsm_id.clone(), force: true },
                        NEVER_KILLED,
                    );
                }
            }
        }
    }

    /// One command may erase a server whose admission another one has just proposed. `status` then calls it lost.
    fn remove_members_without_data(&mut self) {
        let members = self.site.read(|state| {
            Vec::from_iter(state.members().map(|it| (it.name.clone(), it.hsm_id.clone())))
        });
        for (name, hsm_id) in members.unwrap_or_default() {
            let is_lost = self.site.server(&name).claim.is_none_or(|it| it.hsm_id() != hsm_id);
            if is_lost && !self.site.lock().has_had_keys.contains(&hsm_id) {
                self.given_up.push(name);
                self.repeat(&Task::Leave { hsm_id, force: true });
            }
        }
    }

    fn choose_task(&mut self) -> Task {
        let (count, (name, hsm_id), force) =
            (self.site.members().len(), self.any_member(), self.rng.chance(300));
        match self.rng.below(10) {
            0..2 if count < 5 => {
                Task::Add((0..self.rng.between(1, 2)).map(|_| self.new_name()).collect())
            }
            2..4 if count > 1 => Task::Leave { hsm_id, force },
            4 if count > 2 => {
                // Its machine is lost, and a new one takes its name.
                self.site.wipe(&name);
                Task::Replace { old_id: hsm_id, new: name, force }
            }
            5 if count > 2 => Task::Replace { old_id: hsm_id, new: name, force: true },
            0..7 => {
                Task::Replace { old_id: hsm_id, new: self.new_name(), force: force && count > 2 }
            }
            7 => self.upgrade(),
            _ => Task::RotateKit(self.site.read(Kit::of).flatten().unwrap_or(Kit(1))),
        }
    }

    fn upgrade(&self) -> Task {
        self.site.lock().installed_level = LEVEL;
        Task::Upgrade
    }

    fn rotate_kit(&mut self, old: Kit) -> bool {
        let leaver = DepartingHolder::prepare(&self.site, old, &mut self.rng);
        let (rotation, members) = (Task::RotateKit(old), self.site.members());
        self.run_with_faults(&rotation);
        if self.rng.chance(200) {
            leaver::lock_gateway_user(&self.site);
        }
        // After the commit, the new kit is enough.
        let is_committed = self.site.read(Kit::of).flatten() != Some(old);
        let rest = if is_committed && self.rng.chance(600) { Task::Renew } else { rotation };
        if self.repeat(&rest).is_none() {
            return false;
        }
        self.run_with_faults(&Task::FinishRotation);
        let Some(directory) = self.repeat(&Task::FinishRotation) else { return false };
        leaver.check(&self.site);
        if self.site.read(Kit::of).flatten() != Some(old.successor())
            || self.site.members() != members
        {
            self.problem("a finished rotation has left the old kit, or other members");
        }
        self.check_nothing_is_left(directory)
    }

    /// Returns whether the task was finished.
    fn carry_out(&mut self, task: &Task) -> bool {
        let (before, generation) =
            (self.site.members(), self.site.read(|state| state.generation()));
        (self.given_up, self.has_lost_directory) = (Vec::new(), false);
        self.site.lock().has_reported_kept_key = false;
        self.run_with_faults(task);
        self.check_is_recorded(task, &before);
        let Some(mut directory) = self.repeat(task) else { return false };
        if !has_outcome(task, &before, &self.site.members()) {
            self.problem(format_args!(
                "{task:?} has succeeded, and has made {:?} of {before:?}",
                self.site.members()
            ));
        }
        if matches!(task, Task::Leave { force: true, .. } | Task::Replace { force: true, .. })
            && self.site.read(|state| state.generation()) == generation
            && !self.is_kept_key_reported()
        {
            self.problem("a forced removal has kept the cluster's key");
        }
        if matches!(task, Task::Leave { .. }) {
            // It only reports a server that is yet to join.
            self.give_up_abandoned_servers(&[]);
        }
        if matches!(task, Task::Upgrade | Task::Init(_)) {
            // These leave the directory's other files alone if nothing is wrong.
            let Some(renewed) = self.repeat(&Task::Renew) else { return false };
            directory = renewed;
        }
        self.check_nothing_is_left(directory)
    }

    /// Below level 4, a simultaneous command can't know of `--force`. The owner must then be told.
    fn is_kept_key_reported(&self) -> bool {
        self.site.read(|state| state.level()) < Some(RECORDS_OWNER_COMMANDS)
            && self.site.lock().has_reported_kept_key
    }

    /// A change of the members that is half done is named by `status`.
    fn check_is_recorded(&self, task: &Task, before: &BTreeMap<String, String>) {
        let now = self.site.members();
        let is_half_done = !before.is_empty() && now != *before && !has_outcome(task, before, &now);
        let is_unnamed = self.site.read(|state| {
            state.level() >= RECORDS_OWNER_COMMANDS && ownership(state).unfinished.is_empty()
        });
        let is_given_up =
            !self.given_up.is_empty() && task.joining().iter().all(|it| self.given_up.contains(it));
        if is_half_done && is_unnamed == Some(true) && !is_given_up {
            self.problem(format_args!(
                "{task:?} is half done, and the cluster has no record of it"
            ));
        }
    }

    fn check_nothing_is_left(&self, directory: usize) -> bool {
        let left = checks::unfinished_work(&self.site, directory);
        left.iter()
            .for_each(|it| self.problem(format_args!("all commands have succeeded, but {it}")));
        left.is_empty()
    }

    fn any_directory(&mut self) -> usize {
        usize::from(self.rng.chance(300))
    }

    /// Runs a task's command with one kind of fault, or none.
    fn run_with_faults(&mut self, task: &Task) {
        let (directory, is_init) = (
            if matches!(task, Task::Init(_)) { 0 } else { self.any_directory() },
            matches!(task, Task::Init(_)),
        );
        let run = |site: &Site, steps| commands::run(site, directory, task, steps);
        match self.rng.below(10) {
            0..4 => drop(run(&self.site, usize::try_from(self.rng.between(1, 20)).unwrap_or(1))),
            // Each command gets one step further than the last.
            4 => drop((1..).find(|steps| {
                !matches!(run(&self.site, *steps), CommandResult::Killed) || !self.check_backups()
            })),
            5..7 if !is_init => {
                // Real servers let only one upgrade run.
                let other = if self.rng.chance(700) && !matches!(task, Task::Upgrade) {
                    task.clone()
                } else {
                    Task::Renew
                };
                let (site, delay) = (self.site.clone(), Duration::from_millis(self.rng.below(200)));
                let other = spawn(move || {
                    pass(delay);
                    commands::run(&site, 1 - directory, &other, NEVER_KILLED)
                });
                run(&self.site, NEVER_KILLED);
                self.join(other);
                self.remove_members_without_data();
            }
            7..9 if !is_init => {
                let (site, name) = (self.site.clone(), self.any_member().0);
                let [delay, absence] =
                    [300, 8_000].map(|most| Duration::from_millis(self.rng.below(most)));
                let outage = spawn(move || {
                    pass(delay);
                    site.switch_off(&name);
                    pass(absence);
                    site.switch_on(&name);
                });
                run(&self.site, NEVER_KILLED);
                self.join(outage);
            }
            _ => drop(run(&self.site, NEVER_KILLED)),
        }
        self.check_backups();
        if self.rng.chance(300) {
            self.site.world.trace.note(format_args!("directory {directory} is lost"));
            self.site.lock().directories[directory] = Default::default();
            self.has_lost_directory = true;
        }
    }

    /// Wherever a command has stopped, backups go on.
    fn check_backups(&self) -> bool {
        let has_owner = self.site.read(Kit::of).flatten().is_some();
        let goes_on =
            !has_owner || wait_for(|| checks::can_back_up(&self.site).then_some(())).is_some();
        if !goes_on {
            self.problem("backups have stopped");
        }
        goes_on
    }

    /// Repeats a task's command without faults, and follows the cures of its refusals. Returns the directory in which it
    /// has succeeded.
    fn repeat(&mut self, task: &Task) -> Option<usize> {
        let directory = if matches!(task, Task::Init(_)) { 0 } else { self.any_directory() };
        let (mut task, mut last) = (task.clone(), None);
        for _ in 0..REPEATS_MAX {
            let CommandResult::Refused(refusal) =
                commands::run(&self.site, directory, &task, NEVER_KILLED)
            else {
                return Some(directory);
            };
            let level = self.site.read(|state| state.level());
            let refused_erasure = self.site.lock().refused_erasure.take();
            match (refusal.reason, &task) {
                (RefusalReason::UnknownServer, Task::Replace { new, .. }) => {
                    task = Task::Add(vec![new.clone()])
                }
                // It has left, and this directory has never known it, or not how.
                (
                    RefusalReason::UnknownServer | RefusalReason::InvalidRequest,
                    Task::Leave { .. },
                ) => task = Task::Renew,
                (RefusalReason::InvalidRequest, Task::Replace { new, .. }) => {
                    task = Task::Add(vec![new.clone()])
                }
                // Below level 4 the cluster does not know that the new server is the old one's successor.
                (RefusalReason::ServerInUse, Task::Replace { old_id, force, .. })
                    if level < Some(RECORDS_OWNER_COMMANDS) =>
                {
                    task = Task::Leave { hsm_id: old_id.clone(), force: *force }
                }
                // Nor that a server which was off during its removal may be erased.
                (RefusalReason::StepFailed, Task::Add(_) | Task::Replace { .. })
                    if level < Some(RECORDS_OWNER_COMMANDS)
                        && refused_erasure.as_ref() == task.joining().first()
                        && !self.site.members().contains_key(&task.joining()[0]) =>
                {
                    self.site.wipe(&task.joining()[0])
                }
                // The directory was lost before most servers were claimed, so the owner begins again.
                (RefusalReason::NoLeader, Task::Init(names))
                    if self.has_lost_directory
                        && names
                            .iter()
                            .filter(|it| self.site.server(it).claim.is_some())
                            .count()
                            * 2
                            <= names.len() =>
                {
                    names.iter().for_each(|it| self.site.wipe(it));
                    self.site.lock().saved_kit = None;
                }
                // It has destroyed its secrets, and has ended before the cluster took its receipt.
                (
                    RefusalReason::RemovalUnfinished,
                    Task::Leave { hsm_id, force: false }
                    | Task::Replace { old_id: hsm_id, force: false, .. },
                ) if self.site.find(hsm_id).is_some_and(|(_, it)| it.is_zeroised) => {
                    let leave = Task::Leave { hsm_id: hsm_id.clone(), force: true };
                    drop(commands::run(&self.site, directory, &leave, NEVER_KILLED))
                }
                (RefusalReason::JoinUnfinished, _) => {
                    self.give_up_abandoned_servers(task.joining())
                }
                (RefusalReason::StepFailed, _) if level < Some(LEVEL) => {
                    drop(commands::run(&self.site, directory, &self.upgrade(), NEVER_KILLED))
                }
                (RefusalReason::ServerInUse, _) => self.remove_members_without_data(),
                _ => {}
            }
            last = Some(refusal);
            pass(Duration::from_millis(500));
        }
        self.problem(format_args!("a repeated command does not finish: {task:?}: {last:?}"));
        None
    }
}

/// Whether the members are those that the task has asked for, and all others have stayed.
fn has_outcome(
    task: &Task,
    before: &BTreeMap<String, String>,
    now: &BTreeMap<String, String>,
) -> bool {
    let joining = task.joining();
    let leaving = match task {
        Task::Replace { old_id: hsm_id, .. } | Task::Leave { hsm_id, .. } => Some(hsm_id),
        _ => None,
    };
    let stays = |(name, hsm_id): (&String, &String)| {
        (now.get(name) == Some(hsm_id)) != (Some(hsm_id) == leaving)
    };
    before.iter().all(stays)
        && joining.iter().all(|it| now.contains_key(it))
        && now
            .iter()
            .all(|(name, hsm_id)| joining.contains(name) || before.get(name) == Some(hsm_id))
}
