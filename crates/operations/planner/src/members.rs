//! Makes the cluster match the description, and tells the directory and the clients the result.

use std::collections::BTreeSet;
use std::time::Duration;

use strongroom_description::HsmDescription;
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::cure;
use strongroom_wire::cure::{DeploymentMode, Procedure};
use strongroom_wire::health::ProblemKind;
use strongroom_wire::message::{ClusterPhase, JoinPolicy, MemberRole};

use crate::membership::{RefreshOutcome, refresh};
use crate::planner::{EFFECT_TIMEOUT, ELECTION_TIMEOUT, LEADER_TIMEOUT, Need, Planner};
use crate::refusal::refuse;
use crate::{
    ClusterRequest, Condition, Decision, FailureKind, MemberStep, MemberTarget, Observation,
    ServerState, Step, Target, impairment, is_member, mismatches,
};

/// The time for an HSM to catch up: with a million keys it has half a gigabyte to write.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The time for an HSM that has started to respond again.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);

/// The time for a member that was away to take the current member list.
const REINTRODUCTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether the cluster has ever listed it. Only for servers is that recorded.
pub(crate) fn has_joined(hsm: &HsmDescription) -> bool {
    hsm.server.as_ref().is_none_or(|server| server.has_joined)
}

impl Observation {
    /// An HSM that a recovery has given up may still run, but never serves again.
    pub(crate) fn is_given_up(&self, status: &StatusReply) -> bool {
        status.state() == HsmState::Retired
            && self.leader().is_some_and(|it| it.status.member(&status.hsm_id).is_none())
    }
}

impl Planner<'_> {
    /// The end of most commands. It finishes whatever an interrupted one has left in the directory or the cluster.
    pub(crate) fn reconcile(&self) -> Need {
        if self.is_region() {
            return self.reconcile_members();
        }
        self.reconcile_servers()?;
        self.clear_records(|_| false)?;
        self.require_appliances()
    }

    pub(crate) fn reconcile_servers(&self) -> Need {
        self.reconcile_members()?;
        self.update_gateways()
    }

    pub(crate) fn reconcile_members(&self) -> Need {
        self.start_hsms()?;
        self.found_cluster()?;
        self.update_addresses()?;
        self.remove_marked()?;
        self.record_appliances()?;
        self.admit_waiting()?;
        self.await_running_members()?;
        self.publish_members()
    }

    /// A member that stays down is only reported; one that should join must run.
    pub(crate) fn start_hsms(&self) -> Need {
        if self.is_region() {
            return self.start_processes();
        }
        let stopped = self
            .staying()
            .filter(|hsm| self.state.server_of(hsm).is_some_and(|it| it.hsm.is_err()));
        let stopped = MemberTarget::all(stopped.filter(|hsm| !self.history.has_started(hsm)));
        if !stopped.is_empty() {
            return Err(Decision::Run(Step::Start(stopped)));
        }
        for hsm in self.staying() {
            let Err(problem) = self.state.report(hsm) else { continue };
            if !has_joined(hsm) {
                if self.state.server_of(hsm).is_some() {
                    self.wait(Condition::Effect, EFFECT_TIMEOUT)?;
                }
                refuse!(
                    JoinUnfinished,
                    "{problem}\nIt is yet to join. Repeat this command, or give it up: {}",
                    cure!(self, "leave {} --force", hsm.whereabouts())
                );
            }
            self.report(&hsm.hsm_id, format_args!("! {problem}"))?;
        }
        Ok(())
    }

    /// Signs a new cluster's first key. Only the first server's, and only before any has joined: otherwise a server could
    /// have any key signed, by claiming to have no owner.
    pub(crate) fn found_cluster(&self) -> Need {
        let hsms = &self.description().hsms;
        let has_owner = hsms.iter().any(|it| it.server.is_some() && has_joined(it))
            || self.state.members().any(|it| it.status.phase() != ClusterPhase::Uninitialized);
        // The owner of a control plane's cluster signs through the API.
        if !has_owner
            && self.mode() != DeploymentMode::ControlPlane
            && let Some(founder) = self.staying().find(|hsm| !hsm.joins)
        {
            if let Err(problem) = self.state.report(founder) {
                refuse!(ServerUnavailable, "{problem}");
            }
            self.leader()?;
            return self.run(Step::Initialise(founder.into()));
        }
        // From here on there is a cluster: an HSM that loses its directory must not make another.
        let mut description = self.description().clone();
        description.hsms.iter_mut().for_each(|hsm| hsm.joins = true);
        self.save(description)
    }

    /// Under the join policy `quorum`, each HSM asks for its approvals before the command ends.
    fn admit_waiting(&self) -> Need {
        let mut unapproved = Vec::new();
        for (hsm, status) in self.staying().filter_map(|hsm| Some((hsm, self.state.status(hsm)?))) {
            if status.state() != HsmState::Waiting {
                continue;
            }
            let leader = &self.leader()?.status;
            if let Some(problem) = mismatches::too_old(hsm, status, leader.level) {
                refuse!(
                    VersionTooOld,
                    "{}\nIf this command is `init` or `restore`, repeat it instead of `add`",
                    problem.print(self.cure_context())
                );
            }
            // A copy of the leader would decide which state counts as right.
            if let Some(mismatch) = leader.problems_of(ProblemKind::ReplicaMismatch).next() {
                refuse!(
                    JoinUnfinished,
                    "{} can't join yet: {}",
                    hsm.name(),
                    mismatch.printed(self.cure_context()).message
                );
            }
            Target::of(hsm).iter().try_for_each(|it| self.check_name_is_free(it))?;
            let is_endorsed = leader.join_policy.is_some_and(|it| it.policy() == JoinPolicy::Owner)
                || leader.appliance_rules().is_some();
            let step =
                self.through_leader(ClusterRequest::Admit { hsm: hsm.into(), is_endorsed })?;
            match self.persist(step, (FailureKind::Unreached, LEADER_TIMEOUT))? {
                Ok(_) => {}
                Err((FailureKind::Prohibited, refusal)) => unapproved.push(refusal.message),
                Err((_, refusal)) => return Err(refusal.into()),
            }
        }
        if !unapproved.is_empty() {
            refuse!(JoinUnfinished, "{}", unapproved.join("\n"));
        }
        Ok(())
    }

    /// Another command's admission may have been committed late, after its server was erased.
    fn check_name_is_free(&self, Target { hsm_id, location }: &Target) -> Need {
        let mut members = self.leader()?.status.members.iter();
        if let Some(other) = members.find(|it| it.name == location.name && it.hsm_id != *hsm_id) {
            refuse!(
                ServerInUse,
                "the cluster already has {id} under the name {location}, but another HSM answers there. Run {}, and repeat \
                 this command",
                cure!(self, "leave {} --force", other.hsm_id),
                id = other.hsm_id,
            );
        }
        Ok(())
    }

    fn await_running_members(&self) -> Need {
        // A busy one may miss a request for its status.
        if self
            .state
            .processes
            .iter()
            .any(|it| it.is_started && !it.has_exited && it.report.is_err())
        {
            self.wait_at_most(Condition::Effect, BUSY_TIMEOUT)?;
        }
        let running: Vec<_> = self
            .staying()
            .filter(|hsm| self.state.status(hsm).is_some_and(|it| !self.state.is_given_up(it)))
            .collect();
        let targets = MemberTarget::all(running.iter().copied());
        let is_confirmation = |step: &Step| match step {
            Step::Member(MemberStep::ConfirmReady(all)) => {
                targets.iter().all(|it| all.contains(it))
            }
            _ => false,
        };
        let removal =
            self.history.last_success(|step| matches!(step, Step::Member(MemberStep::Erase(_))));
        if self.history.last_success(is_confirmation) > removal {
            return Ok(());
        }
        match running[..] {
            [] | [_] => self.check_impairments(&running)?,
            _ => self.await_ready(&running)?,
        }
        Err(Decision::Run(Step::Member(MemberStep::ConfirmReady(targets))))
    }

    fn update_addresses(&self) -> Need {
        let running = self.description().hsms.iter().filter(|hsm| self.state.status(hsm).is_some());
        for (to, status) in running.clone().filter_map(|hsm| Some((hsm, self.state.status(hsm)?))) {
            let moved = MemberTarget::all(running.clone().filter(|hsm| has_moved(status, hsm)));
            if !moved.is_empty() {
                self.once(Step::Member(MemberStep::UpdateAddresses { to: to.into(), moved }))?;
            }
        }
        Ok(())
    }

    /// Waits until these members serve and have caught up, and the voters are stable.
    pub(crate) fn await_ready(&self, hsms: &[&HsmDescription]) -> Need {
        self.check_impairments(hsms)?;
        let statuses: Vec<_> = hsms.iter().filter_map(|hsm| self.state.status(hsm)).collect();
        let outdated = with_outdated_membership(&statuses);
        for hsm in hsms.iter().filter(|hsm| outdated.contains(&hsm.hsm_id.as_str())) {
            let step = self.through_leader(ClusterRequest::Reintroduce((*hsm).into()))?;
            match self.persist(step, (FailureKind::Unreached, REINTRODUCTION_TIMEOUT))? {
                Ok(_) => {}
                Err((FailureKind::Unreached, _)) => refuse!(
                    StepFailed,
                    "the other members do not reach {}: check its {}",
                    hsm.whereabouts(),
                    Procedure::PeerPort.print(self.cure_context())
                ),
                Err((_, refusal)) => return Err(refusal.into()),
            }
        }
        let behind: Vec<_> = hsms.iter().filter_map(|hsm| self.unreadiness(hsm)).collect();
        if behind.is_empty() {
            return Ok(());
        }
        let catches_up = statuses.iter().any(|it| it.state() == HsmState::CatchingUp);
        if !hsms.iter().filter_map(|hsm| self.state.process(hsm)).any(|it| it.has_exited) {
            self.wait(
                Condition::Ready,
                if catches_up { CATCH_UP_TIMEOUT } else { LEADER_TIMEOUT },
            )?;
        }
        refuse!(NotReady, "{}", behind.join("\n"))
    }

    fn check_impairments(&self, hsms: &[&HsmDescription]) -> Need {
        let mut impairments = Vec::new();
        for report in hsms.iter().filter_map(|hsm| self.state.report(hsm).ok()) {
            if report.status.awaits_repair() && hsms.len() > 1 {
                if self.state.leader().is_some() {
                    continue;
                }
                self.wait(Condition::Election, ELECTION_TIMEOUT)?;
            }
            match impairment(&report.status).map(|it| it.printed(self.cure_context())) {
                // It serves and votes.
                Some(it) if it.kind() == ProblemKind::ReplicaMismatch => {
                    self.report(&it.message, format_args!("! {}", it.message))?
                }
                problem => impairments.extend(problem.map(|it| it.message)),
            }
        }
        if !impairments.is_empty() {
            refuse!(NotReady, "{}", impairments.join("\n"));
        }
        Ok(())
    }

    fn unreadiness(&self, hsm: &HsmDescription) -> Option<String> {
        let id = &hsm.hsm_id;
        // Another copy of the directory may have removed it meanwhile.
        if !self.is_region()
            && has_joined(hsm)
            && self.state.leader().is_some_and(|it| it.status.member(id).is_none())
        {
            return None;
        }
        let status = match self.state.report(hsm) {
            Ok(report) => &report.status,
            Err(problem) => return Some(problem.0),
        };
        match status.state() {
            HsmState::Serving
                if self.history.commit_goal.is_some_and(|goal| status.applied < goal) =>
            {
                Some(format!("{id} has not caught up"))
            }
            HsmState::Serving => status
                .changing
                .then(|| "a change of the voting members is still in progress".to_owned()),
            state => Some(format!("{id} is not ready: {}", state.description())),
        }
    }

    pub(crate) fn report_members_out_of_service(&self) -> Need {
        for hsm in &self.description().hsms {
            match self.state.report(hsm).map(|it| it.status.state()) {
                Ok(HsmState::Serving) => {}
                Ok(state) => self.report(
                    &hsm.hsm_id,
                    format_args!("! {} is {}", hsm.name(), state.description()),
                )?,
                Err(problem) => self.report(&hsm.hsm_id, format_args!("! {problem}"))?,
            }
        }
        Ok(())
    }

    /// Notes who has joined, signs a new key, and writes `client.json`.
    pub(crate) fn publish_members(&self) -> Need {
        if self.is_region() {
            return self.publish_region();
        }
        let (leader, mut description) = (&self.leader()?.status, self.description().clone());
        description.lineage_id = Some(leader.lineage_id());
        for hsm in &mut description.hsms {
            let member = leader.members.iter().find(|member| member.hsm_id == hsm.hsm_id);
            if let (Some(server), Some(member)) = (&mut hsm.server, member) {
                server.has_joined = true;
                hsm.zone.clone_from(&member.zone);
            }
        }
        // The servers may not have agreed on the members when the command began.
        if let Ok((agreed, RefreshOutcome::Confirmed)) = refresh(self.state) {
            description.retain_hsms(|hsm| {
                !has_joined(hsm)
                    || agreed.hsm(&hsm.hsm_id).is_ok()
                    || leader.members.iter().any(|it| it.hsm_id == hsm.hsm_id)
            });
        }
        // Another directory has removed these. If they are most of ours, no majority can confirm that.
        description.retain_hsms(|hsm| {
            let server = hsm.location().and_then(|it| self.state.server(it));
            !(has_joined(hsm)
                && hsm.leaving.is_none()
                && matches!(server, Some(ServerState::Empty { .. })))
                || leader.members.iter().any(|it| it.hsm_id == hsm.hsm_id)
        });
        self.save(description)?;
        self.sign_key()?;
        self.once(Step::WriteClientConfig {
            servers: MemberTarget::all(self.staying()),
            generation: leader.generation,
        })
        .map(drop)
    }

    /// Signs the key that the cluster has made after it lost a server, got a new kit or was restored.
    pub(crate) fn sign_key(&self) -> Need {
        let leader = self.leader()?;
        let is_signed = leader.has_kit_certificate
            && leader.status.problems_of(ProblemKind::ClusterKeyUnsigned).next().is_none();
        if self.request.has_kit && !is_signed {
            self.once(Step::SignKey { generation: leader.status.generation })?;
        }
        Ok(())
    }
}

/// Whether the member with this status lists another one at an earlier address. Each HSM announces its own, but if all
/// have moved at once, none can tell another.
pub fn has_moved(status: &StatusReply, other: &HsmDescription) -> bool {
    status.member(&other.hsm_id).is_some_and(|it| {
        status.hsm_id != other.hsm_id
            && (it.address != other.address.to_string()
                // Servers keep their ports, and a member that is being removed has none.
                || (other.server.is_none()
                    && other.leaving.is_none()
                    && it.port_offset != u32::from(other.port_offset)))
    })
}

/// The ids of the members that know none of the current voters. They were away while all others were replaced, so they
/// admit no caller. `up` gives them the list of the new members.
pub fn with_outdated_membership<'a>(statuses: &[&'a StatusReply]) -> Vec<&'a str> {
    let is_current = |status: &&&StatusReply| {
        is_member(status) && !status.witness && status.cut_off_ms == 0 && !status.leader.is_empty()
    };
    let Some(current) = statuses.iter().find(is_current) else { return Vec::new() };
    let voters = current.members.iter().filter(|member| member.role() != MemberRole::Learner);
    let voters: BTreeSet<_> = voters.map(|member| &member.fingerprint).collect();
    let is_outdated = |own: &&&StatusReply| {
        own.state() == HsmState::CutOff
            && current.members.iter().any(|member| member.hsm_id == own.hsm_id)
            && !own
                .members
                .iter()
                .any(|other| other.hsm_id != own.hsm_id && voters.contains(&other.fingerprint))
    };
    statuses.iter().filter(is_outdated).map(|status| status.hsm_id.as_str()).collect()
}
