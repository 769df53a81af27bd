//! [`plan`], and the vocabulary in which the commands are written.
//!
//! A command is a function that lists its needs in order. Each need returns `Ok` if it is met, and otherwise the
//! [`Decision`] that works towards it. So `?` stops at the first open need, and the function reads like a script, although
//! it runs again from the top after each step.

use std::time::Duration;

use strongroom_description::{ClusterDescription, HsmDescription, ServerLocation};
use strongroom_wire::cure;
use strongroom_wire::cure::{CureContext, DeploymentMode, Procedure};

use crate::refusal::refuse;
use crate::{
    ClusterRequest, Command, FailureKind, History, HsmReport, MemberStep, MemberTarget,
    Observation, Refusal, RefusalReason, Request, ServerState, Step, StepEffect,
};

/// The time for a cluster to find a leader, or a member to become ready.
pub const LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for an election, if nothing else can come: the other HSMs don't run, or wait for a person.
pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for the servers to report what a step has done.
pub(crate) const EFFECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before a failed step is repeated.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(200);
pub(crate) const ATTEMPTS_MAX: usize = 4;

/// What a command does next.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    /// Carry this out.
    Run(Step),
    /// Observe these servers too, from now on.
    Observe(Vec<ServerLocation>),
    /// Observe again. If this condition is awaited for so long, note that in the history.
    Wait(Condition, Duration),
    /// The command has succeeded.
    Done,
    /// It ends with this error.
    Refuse(Refusal),
}

/// What a command waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// The servers report the last step's result.
    Effect,
    /// The pause before a retry has passed.
    Retry,
    /// A member knows the leader.
    Leader,
    /// The members elect a leader, which brings an older disk up to date.
    Election,
    /// The members serve, and have caught up.
    Ready,
    /// The cluster can do without a member.
    Dispensable,
    /// The removals of the members before this one have had their time.
    RemovalTurn,
    /// The cluster no longer lists a member.
    Unlisted,
    /// No change of the voters is in progress.
    StableVoters,
    /// The servers accept the new kit.
    NewKit,
    /// Another command admits a server.
    OtherCommand,
    /// The members have replaced their secrets.
    NewSecrets,
}

impl From<Refusal> for Decision {
    fn from(refusal: Refusal) -> Self {
        Self::Refuse(refusal)
    }
}

/// Decides what a command does next.
pub fn plan(request: &Request, observation: &Observation, history: &History) -> Decision {
    let planner = Planner { request, state: observation, history };
    if history.refusal.is_none()
        && let Err(decision) = planner.check_claimed_servers()
    {
        return decision;
    }
    let needs = match (&history.refusal, &request.command) {
        (Some(refusal), Command::Upgrade { .. } | Command::ResumeRestarts) => {
            Err(refusal.clone().into())
        }
        (Some(refusal), _) => planner.withdraw(refusal),
        (None, Command::Init(setup)) => planner.init(setup),
        (None, Command::Restore(setup)) => planner.restore(setup),
        (None, Command::Add(locations)) => planner.add(locations),
        (None, Command::Replace { old, new, force }) => planner.replace(old, new.as_ref(), *force),
        (None, Command::ReplaceInRegion { old, successor, force }) => {
            planner.replace_in_region(old, successor, *force)
        }
        (None, Command::Leave { hsm, force }) => planner.leave(hsm, *force),
        (None, Command::Renew(reclaim)) => planner.renew(*reclaim),
        (None, Command::Upgrade { restart, raise }) => planner.upgrade(*restart, *raise),
        (None, Command::ResumeRestarts) => planner.resume_restarts(),
        (None, Command::RotateKit { file, is_saved }) => planner.rotate_kit(file, *is_saved),
        (None, Command::FinishRotation) => planner.finish_rotation(),
        (None, Command::SetAppliances(names)) => planner.set_appliances(names),
        (None, Command::Reconcile) => planner.reconcile(),
        (None, Command::UpdateGateways) => planner.update_gateways(),
    };
    let needs = needs.and_then(|()| match request.command {
        Command::Leave { force: true, .. } | Command::Replace { force: true, .. } => {
            planner.check_key_is_new()
        }
        _ => Ok(()),
    });
    let needs = needs.and_then(|()| planner.apply_repeated_settings());
    needs.err().unwrap_or(Decision::Done)
}

/// `Ok` if a need is met, else the decision that comes first.
pub(crate) type Need<T = ()> = Result<T, Decision>;

/// The inputs of one decision.
pub(crate) struct Planner<'a> {
    pub(crate) request: &'a Request,
    pub(crate) state: &'a Observation,
    pub(crate) history: &'a History,
}

impl<'a> Planner<'a> {
    pub(crate) fn description(&self) -> &'a ClusterDescription {
        self.state.description()
    }

    /// The state before the command's first step.
    pub(crate) fn initial(&self) -> &'a Observation {
        &self.history.initial
    }

    /// What the cures in messages are printed for.
    pub(crate) fn cure_context(&self) -> &'a CureContext {
        self.state.cure_context()
    }

    pub(crate) fn mode(&self) -> DeploymentMode {
        self.cure_context().mode.unwrap_or(DeploymentMode::Servers)
    }

    /// Whether the HSMs have no servers.
    pub(crate) fn is_region(&self) -> bool {
        self.mode() != DeploymentMode::Servers
    }

    /// The HSMs that are not marked to leave.
    pub(crate) fn staying(&self) -> impl Iterator<Item = &'a HsmDescription> + Clone + use<'a> {
        self.description().hsms.iter().filter(|hsm| hsm.leaving.is_none())
    }

    /// Has the directory's description be this one.
    pub(crate) fn save(&self, description: ClusterDescription) -> Need {
        if description == *self.description() {
            Ok(())
        } else {
            self.run(Step::Save(description.into()))
        }
    }

    /// Has these servers observed.
    pub(crate) fn observe(&self, locations: &[ServerLocation]) -> Need {
        let missing: Vec<_> =
            locations.iter().filter(|it| self.state.server(it).is_none()).cloned().collect();
        if missing.is_empty() { Ok(()) } else { Err(Decision::Observe(missing)) }
    }

    /// The state of a server that the owner has named.
    pub(crate) fn server(&self, location: &ServerLocation) -> Need<&'a ServerState> {
        self.state.server(location).ok_or_else(|| Decision::Observe(vec![location.clone()]))
    }

    /// Waits for a leader.
    pub(crate) fn leader(&self) -> Need<&'a HsmReport> {
        if let Some(leader) = self.state.leader() {
            return Ok(leader);
        }
        let (hsms, count) = (&self.description().hsms, self.state.members().count());
        let down = hsms.iter().filter(|hsm| self.state.status(hsm).is_none()).count();
        // A majority that was lost during the command is unlikely to come back by itself.
        let is_lost =
            down * 2 > hsms.len() || (down * 2 == hsms.len() && self.history.has_seen_leader);
        if count > 0 {
            self.wait(Condition::Leader, if is_lost { ELECTION_TIMEOUT } else { LEADER_TIMEOUT })?;
        }
        refuse!(
            NoLeader,
            "no majority: of {} HSMs, {count} respond as members, and none of them knows a leader. {}{}",
            hsms.len(),
            Procedure::RegainMajority.print(self.cure_context()),
            self.state.failure_lines(hsms)
        )
    }

    /// A step that sends the cluster a request through its leader.
    pub(crate) fn through_leader(&self, request: ClusterRequest) -> Need<Step> {
        Ok(self.through(self.leader()?, request))
    }

    pub(crate) fn through(&self, member: &HsmReport, request: ClusterRequest) -> Step {
        let hsm_id = member.status.hsm_id.clone();
        let place = self.description().hsm(&hsm_id).map(HsmDescription::whereabouts);
        let via = MemberTarget { hsm_id, place: place.unwrap_or_default() };
        Step::Member(MemberStep::Request { via, request })
    }

    /// Waits. It returns `Ok` once this wait has timed out.
    pub(crate) fn wait(&self, condition: Condition, timeout: Duration) -> Need {
        if self.history.has_timed_out(condition) {
            Ok(())
        } else {
            Err(Decision::Wait(condition, timeout))
        }
    }

    /// The same for a condition that the command goes on without: it times out once for all later steps.
    pub(crate) fn wait_at_most(&self, condition: Condition, timeout: Duration) -> Need {
        if self.history.timed_out.iter().any(|(it, _)| *it == condition) {
            Ok(())
        } else {
            self.wait(condition, timeout)
        }
    }

    /// Prints one message for each topic.
    pub(crate) fn report(&self, topic: &str, message: impl ToString) -> Need {
        if self
            .history
            .has_tried(|step| matches!(step, Step::Report { topic: it, .. } if it == topic))
        {
            return Ok(());
        }
        Err(Decision::Run(Step::Report { topic: topic.to_owned(), message: message.to_string() }))
    }

    /// Runs a step that the observed state calls for. It never returns `Ok`: the state decides when the need is met.
    pub(crate) fn run<T>(&self, step: Step) -> Need<T> {
        self.once(step.clone())?;
        let attempts = self.history.attempts(&step);
        if attempts.len() >= ATTEMPTS_MAX {
            refuse!(Stalled, "this step has had no effect: {step}. See {}", cure!(self, "status"));
        }
        if attempts.last().map(|at| at + 1) == Some(self.history.steps.len()) {
            self.wait(Condition::Effect, EFFECT_TIMEOUT)?;
        }
        Err(Decision::Run(step))
    }

    /// Has a step succeed once in this command.
    pub(crate) fn once(&self, step: Step) -> Need<StepEffect> {
        Ok(self.attempt(step)?.map_err(|(_, refusal)| refusal)?)
    }

    /// The same for a step that is repeated for so long while it fails in this way.
    pub(crate) fn persist(
        &self,
        step: Step,
        (kind, timeout): (FailureKind, Duration),
    ) -> Need<Result<StepEffect, (FailureKind, Refusal)>> {
        let outcome = self.attempt(step.clone())?;
        let may_pass = outcome.as_ref().is_err_and(|(it, _)| *it == kind);
        if may_pass && self.history.time_spent_on(&step) < timeout {
            self.wait(Condition::Retry, RETRY_PAUSE)?;
            return Err(Decision::Run(step));
        }
        Ok(outcome)
    }

    /// The same for a step whose failure the caller handles. A passing failure is retried first.
    pub(crate) fn attempt(&self, step: Step) -> Need<Result<StepEffect, (FailureKind, Refusal)>> {
        let attempts = self.history.attempts(&step);
        let Some(&last) = attempts.last() else { return Err(Decision::Run(step)) };
        let failure = match &self.history.steps[last].1 {
            Ok(effect) => return Ok(Ok(*effect)),
            Err(failure) => failure,
        };
        let is_alike = |at: &&usize| {
            self.history.steps[**at].1.as_ref().is_err_and(|it| it.kind == failure.kind)
        };
        let reason = match failure.kind {
            FailureKind::Connection | FailureKind::Conflict
                if step.may_be_retried()
                    && attempts.iter().filter(is_alike).count() < ATTEMPTS_MAX =>
            {
                self.wait(Condition::Retry, RETRY_PAUSE)?;
                return Err(Decision::Run(step));
            }
            FailureKind::NoLeader => RefusalReason::NoLeader,
            FailureKind::RemovalRefused => RefusalReason::RemovalRefused,
            _ => RefusalReason::StepFailed,
        };
        Ok(Err((
            failure.kind,
            Refusal { failed_step: Some(last), ..reason.with(&failure.message) },
        )))
    }
}

/// Rewords the refusal of a need.
pub(crate) trait MapRefusal: Sized {
    fn reword(self, message: impl FnOnce(&str) -> String) -> Self;
}

impl<T> MapRefusal for Need<T> {
    fn reword(self, message: impl FnOnce(&str) -> String) -> Self {
        self.map_err(|decision| match decision {
            Decision::Refuse(refusal) => {
                Refusal { message: message(&refusal.message), ..refusal }.into()
            }
            other => other,
        })
    }
}
