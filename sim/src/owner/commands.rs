//! One run of the owner's program: it brings its directory up to date, or rebuilds it, and then runs the planner.

use strongroom_description::{GatewayKind, ServerLocation};
use strongroom_planner::{
    Command, CommandError, Refusal, Request, SetupRequest, is_unfounded, membership,
};

use super::executor::SimulatedExecutor;
use super::site::{Kit, Site, location};

/// What the owner wants done. Servers are given by name.
#[derive(Clone, Debug)]
pub(super) enum Task {
    Init(Vec<String>),
    Add(Vec<String>),
    /// `old_id` is what `status` and the owner's notes call the old HSM, since the name may lead to the new one.
    Replace {
        old_id: String,
        new: String,
        force: bool,
    },
    Leave {
        hsm_id: String,
        force: bool,
    },
    Renew,
    Upgrade,
    /// From this kit to its successor.
    RotateKit(Kit),
    FinishRotation,
}

impl Task {
    /// The servers that it adds.
    pub(super) fn joining(&self) -> &[String] {
        match self {
            Self::Init(names) | Self::Add(names) => names,
            Self::Replace { new, .. } => std::slice::from_ref(new),
            _ => &[],
        }
    }
}

/// How a command has ended.
#[derive(Debug)]
pub(super) enum CommandResult {
    Done,
    Killed,
    Refused(Refusal),
}

fn locations(names: &[String]) -> Vec<ServerLocation> {
    names.iter().map(|it| location(it)).collect()
}

/// Runs a task's command in a directory, and kills it after so many steps.
pub(super) fn run(site: &Site, directory: usize, task: &Task, steps: usize) -> CommandResult {
    site.world.trace.note(format_args!("directory {directory} runs {task:?}"));
    let obeyed = site.read(Kit::of).flatten().unwrap_or(Kit(1));
    let mut executor = SimulatedExecutor::new(site, directory, obeyed, steps);
    let exit = match open(&mut executor, task).map(|command| {
        strongroom_planner::run(
            &mut executor,
            &Request { command, has_kit: true, appliances: None, has_settings: false },
        )
    }) {
        Ok(Ok(())) => CommandResult::Done,
        _ if executor.steps_left == 0 => CommandResult::Killed,
        Ok(Err(CommandError::Failed(_))) => CommandResult::Killed,
        Err(refusal) | Ok(Err(CommandError::Refused(refusal, _))) => {
            CommandResult::Refused(refusal)
        }
    };
    site.world.trace.note(format_args!("directory {directory}: {exit:?}"));
    exit
}

fn open(executor: &mut SimulatedExecutor, task: &Task) -> Result<Command, Refusal> {
    let has_kit = executor.site.lock().saved_kit.is_some();
    let named = match task {
        Task::Init(names) => locations(names),
        _ => locations(&Vec::from_iter(executor.site.members().into_keys())),
    };
    let state = executor.observe_as(executor.kit, &[]);
    let mut is_rebuilt = false;
    if state.directory.is_stored {
        match membership::refresh(&state) {
            Ok((description, membership::RefreshOutcome::Confirmed)) => executor.save(&description),
            // As the messages say, the owner then names today's servers.
            _ => membership::refresh_from(&executor.observe_as(executor.kit, &named), &named)
                .iter()
                .for_each(|it| executor.save(it)),
        }
    } else if has_kit {
        let state = executor.observe_as(executor.kit, &named);
        is_rebuilt = !(matches!(task, Task::Init(_)) && is_unfounded(&state, &named));
        if is_rebuilt {
            let description = membership::rebuild(&state, &named)?;
            executor.save(&description);
            let state = executor.observe_as(executor.kit, &[]);
            executor.save(&membership::with_settings(&state, description));
        }
    }
    Ok(match task.clone() {
        Task::Init(_) => {
            let gateways = vec![(GatewayKind::Kms, Vec::new())];
            Command::Init(SetupRequest {
                servers: named,
                gateways,
                pin: false,
                has_new_kit: !has_kit,
                is_rebuilt,
                confirms_servers: false,
            })
        }
        Task::Add(names) => Command::Add(locations(&names)),
        Task::Replace { old_id, new, force } => {
            Command::Replace { old: old_id, new: Some(location(&new)), force }
        }
        Task::Leave { hsm_id, force } => Command::Leave { hsm: hsm_id, force },
        Task::Renew => Command::Renew(None),
        Task::Upgrade => Command::Upgrade { restart: true, raise: true },
        Task::RotateKit(old) => {
            (executor.kit, executor.rotates) = (old, true);
            Command::RotateKit {
                file: "kit".to_owned(),
                is_saved: executor.site.lock().saved_kit == Some(old.successor()),
            }
        }
        Task::FinishRotation => Command::FinishRotation,
    })
}
