//! The one loop that runs a command: observe, plan, execute.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_description::ServerLocation;

use crate::planner::Planner;
use crate::{
    Decision, FailureKind, History, Observation, Refusal, Request, Step, StepEffect, StepFailure,
    plan,
};

/// Does the I/O of a command.
pub trait Executor {
    /// Why a step or an observation has failed.
    type Error: std::fmt::Display;

    /// Observes the directory, its servers, and those that are `named`.
    fn observe(&mut self, named: &[ServerLocation]) -> Result<Observation, Self::Error>;

    /// Carries out a step that was planned on this observation.
    fn execute(
        &mut self,
        step: &Step,
        observation: &Observation,
    ) -> Result<StepEffect, Self::Error>;

    /// The kind of a step's error.
    fn kind_of(error: &Self::Error) -> FailureKind;

    /// Waits a moment.
    fn pause(&mut self);

    /// The time since any fixed point.
    fn elapsed(&self) -> Duration;
}

/// Why [`run`] has ended early.
#[derive(Debug)]
pub enum CommandError<E> {
    /// The planner has refused to go on, perhaps because of this error of a step.
    Refused(Refusal, Option<E>),
    /// The directory could not be observed.
    Failed(E),
}

/// Runs a command until it is done or refused.
pub fn run<E: Executor>(executor: &mut E, request: &Request) -> Result<(), CommandError<E::Error>> {
    let (mut history, mut named) = (History::default(), Vec::new());
    let (mut errors, mut waits) = (BTreeMap::new(), BTreeMap::new());
    let mut current = None;
    loop {
        let mut observation = match current.take() {
            Some(observation) => observation,
            None => Observation {
                suspect: request.command.suspect(),
                ..executor.observe(&named).map_err(CommandError::Failed)?
            },
        };
        history.observe(&observation, executor.elapsed());
        observation.directory.cures =
            Planner { request, state: &observation, history: &history }.with_appliance_cures();
        match plan(request, &observation, &history) {
            Decision::Done => return Ok(()),
            Decision::Observe(locations) => named.extend(locations),
            Decision::Run(step) => {
                let outcome = executor.execute(&step, &observation).map_err(|error| {
                    let failure =
                        StepFailure { kind: E::kind_of(&error), message: error.to_string() };
                    errors.insert(history.steps.len(), error);
                    failure
                });
                current = matches!(step, Step::Report { .. }).then_some(observation);
                history.record(step, outcome);
                waits.clear();
            }
            Decision::Wait(condition, timeout) => {
                executor.pause();
                let now = executor.elapsed();
                if now - *waits.entry(condition).or_insert(now) >= timeout {
                    history.time_out(condition);
                }
            }
            Decision::Refuse(refusal) if history.refusal.is_none() => {
                history.stop(refusal);
                current = Some(observation);
            }
            Decision::Refuse(refusal) => {
                let error = refusal.failed_step.and_then(|at| errors.remove(&at));
                return Err(CommandError::Refused(refusal, error));
            }
        }
    }
}
