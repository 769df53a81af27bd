//! What one command has seen and done so far. It lives in memory, and ends with the command.

use std::time::Duration;

use strongroom_description::HsmDescription;

use crate::{Condition, MemberTarget, Observation, Refusal, Step};

/// The past of one command.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The last observation before the first step. Names in the request are resolved in it, because a name may lead to a
    /// new HSM later.
    pub(crate) initial: Observation,
    pub(crate) steps: Vec<(Step, Result<StepEffect, StepFailure>)>,
    /// When each step began.
    started: Vec<Duration>,
    /// When the newest observation was made.
    now: Duration,
    /// Each with the number of steps before it.
    pub(crate) timed_out: Vec<(Condition, usize)>,
    /// The commit index when a leader was first seen after the last step. Under load the log never stands still, so a
    /// member has caught up when it has applied this.
    pub(crate) commit_goal: Option<u64>,
    pub(crate) has_seen_leader: bool,
    /// Once it is set, the planner only withdraws the command's marks.
    pub(crate) refusal: Option<Refusal>,
    pub(crate) steps_before_refusal: usize,
}

/// The result of a step that has succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepEffect {
    /// It has changed something, or may have.
    Changed,
    /// It has found its work done.
    Unchanged,
}

/// The result of a step that has failed.
#[derive(Clone, Debug)]
pub struct StepFailure {
    /// What the planner decides by.
    pub kind: FailureKind,
    /// For the owner.
    pub message: String,
}

/// The kinds of [`StepFailure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// A connection could not be made, or has broken. The step may have taken effect.
    Connection,
    /// Another command has just changed the cluster.
    Conflict,
    /// The cluster has no leader.
    NoLeader,
    /// An HSM keeps a member that was to leave.
    RemovalRefused,
    /// The members can't reach the HSM that they have admitted.
    Unreached,
    /// A gateway's user is missing or locked, or has an unknown password.
    GatewayLogin,
    /// A policy of the cluster forbids the step.
    Prohibited,
    /// None of the others.
    Other,
}

impl StepEffect {
    /// [`StepEffect::Changed`] if `has_changed`.
    pub fn of(has_changed: bool) -> Self {
        if has_changed { Self::Changed } else { Self::Unchanged }
    }
}

impl History {
    /// Takes each observation before it is planned on.
    pub fn observe(&mut self, observation: &Observation, now: Duration) {
        self.now = now;
        self.has_seen_leader |= observation.leader().is_some();
        if self.steps.is_empty() {
            self.initial = observation.clone();
        }
        self.commit_goal = self.commit_goal.or(observation.leader().map(|it| it.status.committed));
    }

    /// Takes the result of a step.
    pub fn record(&mut self, step: Step, outcome: Result<StepEffect, StepFailure>) {
        self.steps.push((step, outcome));
        self.started.push(self.now);
        self.commit_goal = None;
    }

    /// A wait has lasted as long as it may.
    pub fn time_out(&mut self, condition: Condition) {
        self.timed_out.push((condition, self.steps.len()));
    }

    /// The planner has refused to go on. If the servers have changed since a step failed, that failure is still named.
    pub fn stop(&mut self, mut refusal: Refusal) {
        if let Some((_, Err(failure))) = self.steps.last()
            && refusal.failed_step.is_none()
            && failure.kind == FailureKind::Other
            && !refusal.message.contains(&failure.message)
        {
            refusal.message = format!("{}\n{}", failure.message, refusal.message);
        }
        (self.refusal, self.steps_before_refusal) = (Some(refusal), self.steps.len());
    }

    /// Whether this has timed out since the last step.
    pub(crate) fn has_timed_out(&self, condition: Condition) -> bool {
        self.timed_out.contains(&(condition, self.steps.len()))
    }

    /// Whether such a step was run, with whatever result.
    pub(crate) fn has_tried(&self, is_such: impl Fn(&Step) -> bool) -> bool {
        self.steps.iter().any(|(step, _)| is_such(step))
    }

    /// The position of the last such step that has succeeded.
    pub(crate) fn last_success(&self, is_such: impl Fn(&Step) -> bool) -> Option<usize> {
        self.steps.iter().rposition(|(step, outcome)| outcome.is_ok() && is_such(step))
    }

    /// Whether the command has tried to start this HSM.
    pub(crate) fn has_started(&self, hsm: &HsmDescription) -> bool {
        let is_among = |all: &[MemberTarget]| all.iter().any(|it| it.hsm_id == hsm.hsm_id);
        self.has_tried(|step| matches!(step, Step::Start(all) if is_among(all)))
    }

    pub(crate) fn has_done(&self, is_such: impl Fn(&Step) -> bool) -> bool {
        self.last_success(is_such).is_some()
    }

    /// The positions of this step's attempts.
    pub(crate) fn attempts(&self, step: &Step) -> Vec<usize> {
        (0..self.steps.len()).filter(|at| self.steps[*at].0.repeats(step)).collect()
    }

    /// The time since this step's first attempt.
    pub(crate) fn time_spent_on(&self, step: &Step) -> Duration {
        self.attempts(step).first().map_or(Duration::ZERO, |at| self.now - self.started[*at])
    }
}
