//! What differs for a region: this program or a host's agent starts the HSMs, and customerCA's key is a file.

use strongroom_description::{ClusterDescription, HsmDescription, PendingRemoval};
use strongroom_wire::admin::HsmState;
use strongroom_wire::cure;
use strongroom_wire::cure::{DeploymentMode, Procedure};
use strongroom_wire::health::ProblemKind;
use strongroom_wire::message::ClusterPhase;

use crate::planner::{Need, Planner};
use crate::refusal::refuse;
use crate::{Command, MemberTarget, Observation, Step};

/// Sets the number of HSMs with keys, by adding at the end or marking the last ones to leave. Only two can have a witness.
/// `place` describes a new HSM, or with `true` a new witness.
pub fn resize<E>(
    description: &mut ClusterDescription,
    (count, wants_witness): (usize, bool),
    mut place: impl FnMut(&ClusterDescription, bool) -> Result<HsmDescription, E>,
) -> Result<(), E> {
    let holds_keys = |hsm: &&mut HsmDescription| !hsm.witness && hsm.keeps_place();
    let present = description.hsms.iter_mut().filter(holds_keys).count();
    for hsm in description.hsms.iter_mut().filter(holds_keys).skip(count) {
        hsm.leaving.get_or_insert_default().successor = None;
    }
    let is_witness = |hsm: &HsmDescription| hsm.witness && hsm.keeps_place();
    let adds_witness = wants_witness && !description.hsms.iter().any(is_witness);
    for witness in (present..count).map(|_| false).chain(adds_witness.then_some(true)) {
        let (hsm, joins) = (place(description, witness)?, !description.hsms.is_empty());
        description.hsms.push(HsmDescription { joins, witness, ..hsm });
    }
    for witness in description.hsms.iter_mut().filter(|hsm| count != 2 && is_witness(hsm)) {
        // It never had secrets, so it needs no receipt.
        witness.leaving = Some(PendingRemoval::forced(None));
    }
    Ok(())
}

impl Observation {
    /// The problem of each HSM of a region that should take part, and does not respond or was given up by a recovery.
    pub fn absences(&self) -> Vec<String> {
        self.description().staying().iter().filter_map(|hsm| self.absence(hsm)).collect()
    }

    fn absence(&self, hsm: &HsmDescription) -> Option<String> {
        match self.report(hsm) {
            Ok(report) => self.is_given_up(&report.status).then(|| {
                let (id, replace) = (&hsm.hsm_id, cure!(self, "replace {}", hsm.hsm_id));
                format!("{id} is no longer a member: {replace} creates a new HSM in its place")
            }),
            Err(problem) => Some(problem.0),
        }
    }
}

impl Planner<'_> {
    /// The keys come from the others, who need a majority.
    pub(crate) fn replace_in_region(&self, old: &str, successor: &str, force: bool) -> Need {
        let initial = self.initial().description();
        let successor = match initial.hsm(old) {
            Ok(hsm) => self.mark_for_replacement(hsm, successor, force).map(|()| successor)?,
            Err(_) => self.earlier_successor(old, force)?,
        };
        self.remove_marked()?;
        self.reconcile_members()?;
        for hsm in self.staying() {
            let Some(problem) = self.state.absence(hsm) else { continue };
            if hsm.hsm_id == successor {
                refuse!(JoinUnfinished, "{problem}");
            }
            self.report(&problem, format_args!("! {problem}"))?;
        }
        Ok(())
    }

    fn mark_for_replacement(&self, hsm: &HsmDescription, successor: &str, force: bool) -> Need {
        let mut all = self.initial().description().hsms.iter();
        if !hsm.witness && all.all(|other| other.witness || other == hsm) {
            refuse!(
                InvalidRequest,
                "{} is the only HSM, so replacing it would lose the keys. {}",
                hsm.hsm_id,
                Procedure::AddSecondHsm.print(self.cure_context())
            );
        }
        // A working HSM gives a receipt for its secrets.
        let status = self
            .initial()
            .status(hsm)
            .filter(|it| it.problems_of(ProblemKind::ReplicaMismatch).next().is_none());
        let serves = status.is_some_and(|it| it.state() == HsmState::Serving);
        let leaving = PendingRemoval {
            force: force || !serves,
            successor: Some(successor.to_owned()),
            ..self.removal_of(hsm, force)
        };
        let mut marked = self.description().clone();
        marked.mark_for_removal(&hsm.hsm_id, leaving);
        self.save(marked)
    }

    /// An interrupted command may not have started it.
    fn earlier_successor(&self, old: &str, force: bool) -> Need<&str> {
        let initial = self.initial().description();
        let Some(departed) = initial.find_departed(old) else { return self.refuse_unknown(old) };
        self.report_departed(old, force)?;
        let Some(successor) = departed.leaving.as_ref().and_then(|it| it.successor.as_ref()) else {
            let up = cure!(self, "up --hsms {}", initial.serving().len() + 1);
            refuse!(InvalidRequest, "{old} has left without a successor: {up} adds one");
        };
        Ok(successor)
    }

    /// `up` and the control plane start all HSMs, since one that has just been killed may still respond, and the vote of
    /// a leaving one may be needed. The region goes on without those that fail.
    pub(crate) fn start_processes(&self) -> Need {
        let starts_all = matches!(self.request.command, Command::Reconcile);
        let is_due = |hsm: &&HsmDescription| {
            (starts_all || self.state.status(hsm).is_none()) && !self.history.has_started(hsm)
        };
        let due = MemberTarget::all(self.description().hsms.iter().filter(is_due));
        if !due.is_empty() {
            self.once(Step::Start(due))?;
        }
        if let Some((step, _)) =
            self.history.steps.iter().rfind(|it| matches!(it.0, Step::Start(_)))
        {
            self.once(step.clone())?;
        }
        // The cause comes at the end, and with an HSM that hangs that takes minutes.
        for hsm in self.staying().filter(|hsm| self.state.status(hsm).is_none()) {
            let id = &hsm.hsm_id;
            self.report(
                id,
                format_args!("! continuing without {id}, which fails to start or hangs"),
            )?;
        }
        Ok(())
    }

    /// Writes what clients need. It needs no leader, because an HSM that is cut off still uses keys.
    pub(crate) fn publish_region(&self) -> Need {
        // The owner of a control plane's cluster does this.
        if self.mode() == DeploymentMode::ControlPlane {
            return Ok(());
        }
        let statuses = self.state.members().map(|it| &it.status);
        let generation = statuses.clone().map(|it| it.generation).max().unwrap_or_default();
        let servers = MemberTarget::all(&self.description().serving());
        self.once(Step::WriteClientConfig { servers, generation })?;
        // Before the users: this program's own client is pinned too.
        if generation > 1 && statuses.clone().any(|it| it.phase() == ClusterPhase::Active) {
            self.once(Step::SignKey { generation })?;
        }
        self.once(Step::CreateRegionUsers).map(drop)
    }
}
