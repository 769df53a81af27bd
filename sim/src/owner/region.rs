//! The operator of a region: `up`, `leave`, `replace` and `upgrade`, and later perhaps the tasks of a control plane.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use strongroom_description::{ClusterDescription, HsmDescription, PendingRemoval};
use strongroom_planner::{Command, CommandError, Refusal};
use strongroom_vault::LEVEL;
use strongroom_wire::cure::DeploymentMode;

use super::executor::SimulatedExecutor;
use super::observer::address;
use super::site::{CLUSTER_ID, Kit, Site, hsm_id};
use super::{MACHINES_MAX, NEVER_KILLED, Operator, REPEATS_MAX, spawn};
use crate::lockstep::pass;

#[derive(Clone, Debug)]
enum RegionTask {
    /// `up --hsms N`, perhaps with `--witness`; or CreateHsm and DeleteHsm.
    Resize(usize, bool),
    Leave {
        hsm_id: String,
        force: bool,
    },
    Replace {
        hsm_id: String,
        force: bool,
    },
    Upgrade,
}

fn description(site: &Site) -> ClusterDescription {
    let found = site.lock().directories[0].description.clone();
    found.unwrap_or_else(|| ClusterDescription::new(CLUSTER_ID, false))
}

/// Runs a task's commands, and kills them after so many steps.
fn run(site: &Site, task: &RegionTask, steps: usize) -> Result<(), Option<Refusal>> {
    site.world.trace.note(format_args!("the region runs {task:?}"));
    let mut executor = SimulatedExecutor::new(site, 0, Kit(1), steps);
    let (mut wanted, mode) = (description(site), site.lock().region);
    let commands = match task.clone() {
        RegionTask::Resize(count, witness) => {
            let Ok(()) = strongroom_planner::resize(&mut wanted, (count, witness), |_, _| {
                let machine = site.new_machine();
                Ok::<_, Infallible>(HsmDescription::new(hsm_id(machine), address(machine), 0, ""))
            });
            vec![Command::Reconcile]
        }
        RegionTask::Leave { hsm_id, force } => vec![Command::Leave { hsm: hsm_id, force }],
        RegionTask::Replace { hsm_id: old, .. } if mode == Some(DeploymentMode::ControlPlane) => {
            wanted.mark_for_removal(&old, PendingRemoval::forced(Some(hsm_id(site.new_machine()))));
            vec![Command::Reconcile]
        }
        RegionTask::Replace { hsm_id: old, force } => {
            vec![Command::ReplaceInRegion { old, successor: hsm_id(site.new_machine()), force }]
        }
        RegionTask::Upgrade => {
            vec![Command::ResumeRestarts, Command::Upgrade { restart: true, raise: true }]
        }
    };
    executor.save(&wanted);
    let result =
        commands.into_iter().try_for_each(|it| strongroom_planner::run(&mut executor, &it.into()));
    site.world.trace.note(format_args!("the region: {result:?}"));
    result.map_err(|error| match error {
        CommandError::Refused(refusal, _) if executor.steps_left > 0 => Some(refusal),
        _ => None,
    })
}

impl Operator {
    pub(super) fn run_region(&mut self, tasks: u8) {
        self.site.lock().region = Some(DeploymentMode::Up);
        for number in 0..=tasks {
            let task = if number == 0 { self.choose_size() } else { self.choose_region_task() };
            let program = (number > 0).then(|| self.start_program(number));
            let has_succeeded = self.carry_out_in_region(&task);
            program.map(|it| self.join(it));
            if !has_succeeded || self.site.lock().last_machine > MACHINES_MAX {
                break;
            }
            if self.rng.chance(100) {
                self.site.lock().region = Some(DeploymentMode::ControlPlane);
            }
        }
    }

    fn choose_size(&mut self) -> RegionTask {
        let count = usize::try_from(self.rng.between(1, 5)).unwrap_or(1);
        RegionTask::Resize(count, count == 2 && self.rng.chance(600))
    }

    fn choose_region_task(&mut self) -> RegionTask {
        let (found, (_, hsm_id)) = (description(&self.site), self.any_member());
        let (holders, force) = (found.serving().len(), self.rng.chance(400));
        let is_up = self.site.lock().region == Some(DeploymentMode::Up);
        match self.rng.below(10) {
            0..2 if holders > 1 && is_up => RegionTask::Leave { hsm_id, force },
            2..4 if holders > 1 && is_up => RegionTask::Replace { hsm_id, force },
            2..6 if found.hsms.len() > 2 => {
                self.site.wipe(&hsm_id);
                RegionTask::Replace { hsm_id, force: false }
            }
            6 => {
                self.site.lock().installed_level = LEVEL;
                RegionTask::Upgrade
            }
            _ => self.choose_size(),
        }
    }

    fn carry_out_in_region(&mut self, task: &RegionTask) -> bool {
        let (before, generation) = (description(&self.site), self.site.read(|it| it.generation()));
        let steps = usize::try_from(self.rng.between(1, 20)).unwrap_or(1);
        match self.rng.below(10) {
            0..4 => drop(run(&self.site, task, steps)),
            4..8 if !before.hsms.is_empty() => {
                let (site, name) = (self.site.clone(), self.any_member().0);
                let delay = Duration::from_millis(self.rng.below(600));
                let crash = spawn(move || {
                    pass(delay);
                    site.switch_off(&name);
                    site.lock().servers.entry(name).or_default().is_off = false;
                });
                drop(run(&self.site, task, NEVER_KILLED));
                self.join(crash);
            }
            _ => {}
        }
        if !self.repeat_in_region(task) {
            return false;
        }
        let after = description(&self.site);
        let is_done = match task {
            RegionTask::Resize(count, witness) => {
                after.serving().len() == *count && (!witness || after.hsms.len() == count + 1)
            }
            RegionTask::Leave { hsm_id, .. } => {
                after.hsm(hsm_id).is_err()
                    && before
                        .serving()
                        .iter()
                        .all(|it| it.hsm_id == *hsm_id || after.hsm(&it.hsm_id).is_ok())
            }
            RegionTask::Replace { hsm_id, .. } => {
                after.hsm(hsm_id).is_err() && after.hsms.len() == before.hsms.len()
            }
            RegionTask::Upgrade => self.site.read(|it| it.level()) == Some(LEVEL),
        };
        if !is_done {
            self.problem(format_args!("{task:?} has succeeded, and has left {:?}", after.hsms));
        }
        if let RegionTask::Leave { hsm_id, force: true }
        | RegionTask::Replace { hsm_id, force: true } = task
            && before.hsm(hsm_id).is_ok_and(|it| !it.witness)
            && self.site.read(|it| it.generation()) == generation
        {
            self.problem("a forced removal has kept the cluster's key");
        }
        self.check_region(&after)
    }

    /// Repeats a task without faults. As the messages say, `up` starts stopped HSMs, and one without secrets leaves by force.
    fn repeat_in_region(&mut self, task: &RegionTask) -> bool {
        let up = |site: &Site| {
            let holders =
                description(site).hsms.into_iter().filter(|it| !it.witness && it.keeps_place());
            run(site, &RegionTask::Resize(holders.count(), false), NEVER_KILLED)
        };
        let mut last = None;
        for _ in 0..REPEATS_MAX {
            last = run(&self.site, task, NEVER_KILLED).and_then(|()| up(&self.site)).err();
            if last.is_none() {
                return true;
            }
            let mut marked = description(&self.site);
            for hsm in &mut marked.hsms {
                if self
                    .site
                    .server(&hsm.hsm_id)
                    .claim
                    .is_some_and(|it| it.is_zeroised && it.node().is_none())
                {
                    hsm.leaving.get_or_insert_default().force = true;
                }
            }
            self.site.lock().directories[0].description = Some(marked);
            drop(up(&self.site));
            pass(Duration::from_millis(500));
        }
        self.problem(format_args!("a repeated command does not finish: {task:?}: {last:?}"));
        false
    }

    fn check_region(&self, described: &ClusterDescription) -> bool {
        let ids =
            |hsms: &[HsmDescription]| BTreeSet::from_iter(hsms.iter().map(|it| it.hsm_id.clone()));
        let runs = |id: &String| self.site.server(id).claim.is_some_and(|it| it.node().is_some());
        let members: BTreeSet<_> = self.site.members().into_values().collect();
        let (configured, pinned) =
            self.site.lock().directories[0].client_config.clone().unwrap_or_default();
        let configured: BTreeSet<_> = configured.into_iter().map(|it| it.hsm_id).collect();
        let is_published =
            self.site.read(|it| it.generation() == pinned && !it.cluster_key_compromised())
                == Some(true)
                && configured == ids(&described.serving());
        let has_owner = self.site.lock().region == Some(DeploymentMode::Up);
        let checks = [
            (members == ids(&described.hsms), "the directory has other HSMs than the cluster"),
            (members.iter().all(runs), "a member does not run"),
            (
                is_published || !has_owner,
                "client.json is out of date, or the cluster's key is not signed",
            ),
        ];
        for (_, problem) in checks.iter().filter(|(holds, _)| !holds) {
            self.problem(format_args!("all commands have succeeded, but {problem}"));
        }
        checks.iter().all(|(holds, _)| *holds)
    }
}
