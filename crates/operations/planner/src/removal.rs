//! Removes the HSMs that the description marks as leaving.
//!
//! The cluster decides whether a member may go (`strongroom_cluster::removal`). The check here comes first, to fail early
//! with a cure, and because HSMs of version 0.3.0 check too little.

use std::time::Duration;

use strongroom_description::{HsmDescription, PendingRemoval};
use strongroom_vault::guard::{self, AttackGuard};
use strongroom_vault::level::AGREES_ON_DEPARTURES;
use strongroom_vault::{RemainingMember, RemovalObstacle, check_remaining};
use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};
use strongroom_wire::cure;
use strongroom_wire::cure::{DeploymentMode, Procedure};
use strongroom_wire::health::ProblemKind;
use strongroom_wire::message::MemberRole;

use crate::planner::{LEADER_TIMEOUT, Need, Planner};
use crate::refusal::refuse;
use crate::{
    ClusterRequest, Condition, FailureKind, HsmReport, MemberStep, Observation, ReceiptRule,
    Refusal, RefusalReason, Step, can_give_receipt, impairment, is_member,
};

/// The time for a cluster to agree on a removal. It may be electing a leader, finishing another removal, or waiting to
/// give a lost voter's vote to a learner.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for a member that is in the way to respond and catch up.
const OBSTACLE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for a removed HSM to lose its vote.
const VOTE_LOSS_TIMEOUT: Duration = Duration::from_secs(3);
/// HSMs of 0.3.0 can't order simultaneous removals. So each waits this long for every member listed before it.
const LEGACY_REMOVAL_SLOT: Duration = Duration::from_secs(2);
/// Why an HSM leaves only by force.
const NO_RECEIPT: &str =
    "it is down, cut off or yet to join, so it can't confirm that it has destroyed its secrets";

/// A server without a name has been removed, and is about to lose its vote.
fn has_keys(view: &StatusReply, server: &HsmDescription) -> bool {
    view.member(&server.hsm_id).is_some_and(|it| !it.name.is_empty())
}

/// Whether it is a step of this HSM's removal.
fn removes(step: &Step, hsm: &HsmDescription) -> bool {
    let target = match (step, step.request()) {
        (_, Some(ClusterRequest::Remove { hsm, .. }))
        | (Step::ArchiveAudit { hsm, .. }, _)
        | (Step::Member(MemberStep::PrepareLeave(hsm) | MemberStep::Erase(hsm)), _) => hsm,
        _ => return false,
    };
    target.hsm_id == hsm.hsm_id
}

impl<'a> Planner<'a> {
    /// A successor enters the description, but does not run yet.
    pub(crate) fn remove_marked(&self) -> Need {
        let Some(hsm) = self.next_marked() else { return Ok(()) };
        let erasure = Step::Member(MemberStep::Erase(hsm.into()));
        if self.history.attempts(&erasure).is_empty() {
            self.remove_from_cluster(hsm)?;
        }
        match self.attempt(erasure)? {
            // A broken disk must not hold up its HSM's replacement.
            Err((_, refusal)) if self.is_region() && self.state.status(hsm).is_none() => {
                let (id, problem) = (&hsm.hsm_id, refusal.message);
                self.report(
                    &format!("{id} files"),
                    format_args!("! the files of {id} are not erased: {problem}"),
                )?
            }
            outcome => drop(outcome.map_err(|(_, refusal)| refusal)?),
        }
        let has_kept_key = self.report_kept_key(hsm)?;
        let mut description = self.description().clone();
        let at = description.hsms.iter().position(|it| it == hsm).unwrap_or_default();
        // A repeated `--force` must not take it for one that has left by force.
        description.hsms[at].leaving = hsm.leaving.clone().map(|it| match has_kept_key {
            true => PendingRemoval::default(),
            false => PendingRemoval { generation: None, ..it },
        });
        if let Some(hsm_id) = hsm.leaving.as_ref().and_then(|it| it.successor.clone()) {
            let successor = HsmDescription { hsm_id, joins: true, leaving: None, ..hsm.clone() };
            description.hsms.insert(at, successor);
        }
        description.retain_hsms(|other| other.hsm_id != hsm.hsm_id);
        self.save(description)
    }

    /// Ends when neither the state nor Raft has the HSM. As long as its vote counts it may be needed, to take that very
    /// vote away.
    fn remove_from_cluster(&self, hsm: &HsmDescription) -> Need {
        let (id, coordinator) = (&hsm.hsm_id, self.coordinator(hsm)?);
        let receipt = match hsm.leaving.clone().unwrap_or_default() {
            PendingRemoval { distrusted: true, .. }
                if guard::is_enforced(AttackGuard::DistrustedReceipt) =>
            {
                ReceiptRule::Rejected
            }
            PendingRemoval { force: true, .. } => ReceiptRule::Optional,
            _ => ReceiptRule::Required,
        };
        let removal =
            self.through(coordinator, ClusterRequest::Remove { hsm: hsm.into(), receipt });
        let is_removed = self.history.has_done(|step| step.repeats(&removal));
        let last = self.history.steps.iter().rfind(|(step, _)| removes(step, hsm));
        let is_listed = |report: &HsmReport| report.status.member(id).is_some();
        if !is_listed(coordinator) && !is_listed(self.leader()?) {
            if last.is_some() && !is_removed {
                self.report(&format!("{id} left"), format_args!("{id} has left the cluster"))?;
            }
            return Ok(());
        }
        if is_removed {
            self.wait(Condition::Unlisted, LEADER_TIMEOUT)?;
            refuse!(StepFailed, "the removal failed: {id} is still a voting member of the cluster");
        }
        match last {
            // It may have been removed without an answer in time, or by another command, and only still have a vote.
            Some((step, Err(_))) if self.history.steps.last().is_some_and(|it| it.0 == *step) => {
                self.wait(Condition::Unlisted, VOTE_LOSS_TIMEOUT)?
            }
            None if coordinator.status.level_known < AGREES_ON_DEPARTURES => {
                let before = coordinator.status.members.iter().take_while(|it| it.hsm_id != *id);
                self.wait(Condition::RemovalTurn, before.map(|_| LEGACY_REMOVAL_SLOT).sum())?
            }
            _ => {}
        }
        self.await_dispensable(hsm, &coordinator.status)?;
        self.note_generation(hsm, &coordinator.status)?;
        self.archive_audit_log(hsm)?;
        self.ask_until_agreed(removal)
    }

    /// Another HSM that serves, preferably one that checks removals itself. Without one, any member will do for finding
    /// the obstacle.
    fn coordinator(&self, hsm: &HsmDescription) -> Need<&'a HsmReport> {
        let serving = |level: u32| {
            self.state.best_informed(|it| {
                it.hsm_id != hsm.hsm_id
                    && it.state() == HsmState::Serving
                    && it.level_known >= level
            })
        };
        serving(AGREES_ON_DEPARTURES).or_else(|| serving(0)).map_or_else(|| self.leader(), Ok)
    }

    fn ask_until_agreed(&self, step: Step) -> Need {
        let outcome = self.persist(step, (FailureKind::RemovalRefused, REMOVAL_TIMEOUT))?;
        Ok(outcome.map(drop).map_err(|(_, refusal)| refusal)?)
    }

    /// The log is erased with its HSM. A control plane can't read it.
    fn archive_audit_log(&self, hsm: &HsmDescription) -> Need {
        let (name, topic) = (hsm.name(), format!("{} audit", hsm.hsm_id));
        // In a region that takes an admin's login, which a suspect must not see.
        let is_suspect = self.is_region() && hsm.leaving.as_ref().is_some_and(|it| it.distrusted);
        let status = self.state.status(hsm).filter(|it| is_member(it) && !is_suspect);
        if hsm.witness || self.mode() == DeploymentMode::ControlPlane {
            return Ok(());
        }
        let Some(status) = status else {
            // An earlier command has exported the log before it released the HSM.
            let is_released =
                self.leader()?.status.member(&hsm.hsm_id).is_none_or(|it| it.is_released);
            return match self.is_region()
                && !is_released
                && !self.history.has_tried(|step| removes(step, hsm))
            {
                true => self.report(
                    &topic,
                    format_args!("! the key uses in the audit log of {name} are lost with it"),
                ),
                false => Ok(()),
            };
        };
        if !self.is_region() && status.level_known < AGREES_ON_DEPARTURES {
            let version = &status.version;
            return self.report(
                &topic,
                format_args!("! {name} runs {version}, which can't archive its newest audit records before it leaves"),
            );
        }
        // A region's archive needs its admin's password, which the owner may have changed.
        let is_required = hsm.leaves_cleanly() && !self.is_region();
        let archive = |is_final| match self
            .attempt(Step::ArchiveAudit { hsm: hsm.into(), is_final })?
        {
            Ok(_) => Ok(()),
            Err((_, Refusal { message, .. })) if is_required => refuse!(
                RemovalRefused,
                "cannot remove {name}: its audit log could not be archived: {message}\nFix that and repeat this command, \
                 or give up its newest records with {}",
                cure!(
                    self,
                    "leave {} --force",
                    hsm.location().map_or(name.clone(), ToString::to_string)
                )
            ),
            Err((_, Refusal { message, .. })) => self.report(
                &topic,
                format_args!("! its newest audit records are not archived: {message}"),
            ),
        };
        archive(false)?;
        if is_required {
            self.ask_until_agreed(Step::Member(MemberStep::PrepareLeave(hsm.into())))?;
            archive(true)?;
        }
        Ok(())
    }

    /// Another directory may have finished the removals that this one began.
    pub(crate) fn forget_removed(&self) -> Need {
        let Some(leader) = self.state.leader() else { return Ok(()) };
        let is_listed = |hsm: &HsmDescription| leader.status.member(&hsm.hsm_id).is_some();
        let mut marked = self.description().hsms.iter().filter(|hsm| hsm.leaving.is_some());
        if marked.any(is_listed) { Ok(()) } else { self.remove_marked() }
    }

    /// How an HSM leaves. If it is distrusted, the cluster must get a newer key than it has now.
    pub(crate) fn removal_of(&self, hsm: &HsmDescription, distrusted: bool) -> PendingRemoval {
        // A region has only one directory.
        let is_watched = |it: &&StatusReply| distrusted && !self.is_region() && has_keys(it, hsm);
        let view = self.state.leader().map(|it| &it.status).filter(is_watched);
        PendingRemoval {
            force: distrusted,
            distrusted,
            generation: view.map(|it| it.generation),
            successor: None,
        }
    }

    /// A distrusted member gets each key that the cluster makes before it has gone.
    fn note_generation(&self, hsm: &HsmDescription, view: &StatusReply) -> Need {
        let mut description = self.description().clone();
        let marks = description.hsms.iter_mut().filter(|it| it.hsm_id == hsm.hsm_id);
        let noted = marks.flat_map(|it| &mut it.leaving).flat_map(|it| &mut it.generation);
        noted.filter(|_| has_keys(view, hsm)).for_each(|it| *it = view.generation.max(*it));
        self.save(description)
    }

    /// Without the cluster's record, as below level 4, a command in another directory knows nothing of `--force`, and
    /// may finish the removal first. A newer key may then be that of an earlier removal, which this HSM has got too.
    fn report_kept_key(&self, hsm: &HsmDescription) -> Need<bool> {
        let Some(generation) = hsm.leaving.as_ref().and_then(|it| it.generation) else {
            return Ok(false);
        };
        let now = &self.leader()?.status;
        let was_watched = self.initial().leader().is_some_and(|it| has_keys(&it.status, hsm))
            || self.record_of_leaving(&hsm.hsm_id).is_some_and(|it| it.distrusted);
        let finding = if now.generation != generation {
            (!was_watched).then_some("may have")
        } else {
            (!has_keys(now, hsm)
                && now.problems_of(ProblemKind::ClusterKeyUnsigned).next().is_none())
            .then_some("has")
        };
        if let Some(has) = finding {
            self.report(
                Step::KEPT_KEY,
                format_args!(
                    "! another command {has} removed {} without --force, so the cluster {has} kept its key. {} on any \
                     member replaces it",
                    hsm.name(),
                    cure!(self, "replace HSM --force")
                ),
            )?;
        }
        Ok(finding.is_some())
    }

    /// Fails a forced command that has done all else, if it has not brought a new key.
    pub(crate) fn check_key_is_new(&self) -> Need {
        let is_kept =
            |step: &Step| matches!(step, Step::Report { topic, .. } if topic == Step::KEPT_KEY);
        let generation = |state: &Observation| state.leader().map(|it| it.status.generation);
        let is_new = generation(self.initial()).is_some_and(|it| generation(self.state) > Some(it));
        if self.history.has_tried(is_kept) && !is_new {
            refuse!(InvalidRequest, "all else is done, but the cluster has no new key: see above");
        }
        Ok(())
    }

    /// Takes one whose removal has begun, or else one that is down, since that helps the majority.
    fn next_marked(&self) -> Option<&'a HsmDescription> {
        let has_begun = |hsm: &HsmDescription| self.history.has_tried(|step| removes(step, hsm));
        let marked = self.description().hsms.iter().filter(|hsm| hsm.leaving.is_some());
        marked.max_by_key(|hsm| (has_begun(hsm), !self.responds_as_member(hsm)))
    }

    fn responds_as_member(&self, hsm: &HsmDescription) -> bool {
        self.state.status(hsm).is_some_and(is_member)
    }

    /// The members of `view` that would remain. Those that count must have applied all that was committed.
    fn remaining_members(
        &self,
        leaver: &HsmDescription,
        view: &StatusReply,
    ) -> Vec<RemainingMember> {
        let goal = self.history.commit_goal.unwrap_or_default();
        let is_available = |member: &MemberStatus| {
            self.state.members().map(|it| &it.status).any(|it| {
                it.hsm_id == member.hsm_id
                    && it.state() == HsmState::Serving
                    && impairment(it).is_none_or(|it| it.kind() == ProblemKind::ReplicaMismatch)
                    && (it.witness || it.applied >= goal)
            })
        };
        let remaining =
            view.members.iter().filter(|it| it.hsm_id != leaver.hsm_id && !it.is_released);
        remaining
            .map(|member| RemainingMember {
                name: if member.name.is_empty() { &member.hsm_id } else { &member.name }.clone(),
                voter: member.role() != MemberRole::Learner,
                // One with a wrong state votes, but does not count as a copy of the keys.
                witness: member.witness
                    || self
                        .state
                        .members()
                        .any(|it| it.status.hsm_id == member.hsm_id && it.status.is_contradicted),
                available: is_available(member),
            })
            .collect()
    }

    fn await_dispensable(&self, hsm: &HsmDescription, view: &StatusReply) -> Need {
        let (name, remaining) = (hsm.name(), self.remaining_members(hsm, view));
        let responds = self.state.status(hsm).is_some_and(can_give_receipt);
        let is_managed = self.mode() == DeploymentMode::ControlPlane;
        let problem = match &check_remaining(&remaining) {
            Ok(()) if responds || !hsm.leaves_cleanly() => return Ok(()),
            Ok(()) if is_managed => NO_RECEIPT.to_owned(),
            Ok(()) => format!(
                "{NO_RECEIPT}. If it is lost, run {}: the cluster then gets a new key",
                cure!(self, "leave {} --force", name)
            ),
            Err(obstacle @ RemovalObstacle::LastHsm) => {
                let cure = Procedure::AddSecondHsm.print(self.cure_context());
                refuse!(RemovalRefused, "cannot remove {name}: {obstacle}. {cure}")
            }
            Err(obstacle @ RemovalObstacle::NoVotingHolder) => {
                format!("{obstacle}. Repeat this command in a moment")
            }
            Err(obstacle) if is_managed => {
                format!(
                    "{obstacle}. Repeat this when the control plane has restarted or replaced it"
                )
            }
            Err(
                obstacle @ (RemovalObstacle::NoHolder(names) | RemovalObstacle::NoMajority(names)),
            ) => format!(
                "{obstacle}. Bring it back first. If it is lost, remove it first: {}",
                cure!(self, "leave {} --force", names.first().map_or("HSM", String::as_str))
            ),
        };
        // A spare learner gets a lost voter's vote after a while.
        let has_spare = remaining.iter().any(|it| it.available && !it.voter && !it.witness);
        self.wait(
            Condition::Dispensable,
            if has_spare { REMOVAL_TIMEOUT } else { OBSTACLE_TIMEOUT },
        )?;
        refuse!(RemovalRefused, "cannot remove {name}: {problem}")
    }

    /// Ends a command that was refused. A removal that was refused must not happen later as a side effect of another
    /// command.
    pub(crate) fn withdraw(&self, refusal: &Refusal) -> Need {
        let is_withdrawn = self.history.steps.len() > self.history.steps_before_refusal;
        let is_own = |hsm: &HsmDescription| {
            // `up` and the control plane set their marks before they plan.
            let is_earlier = |it: &PendingRemoval| it.distrusted || !self.is_region();
            let before = self.initial().description().hsm(&hsm.hsm_id);
            before.is_ok_and(|it| !it.leaving.as_ref().is_some_and(is_earlier))
        };
        let marked = match refusal.reason {
            _ if is_withdrawn => None,
            RefusalReason::RemovalRefused => self.next_marked(),
            // An earlier command's mark stays, so that `recover` gives a suspect up.
            RefusalReason::NoLeader => {
                self.description().hsms.iter().find(|it| it.leaving.is_some() && is_own(it))
            }
            _ => None,
        };
        if let Some(marked) = marked {
            let mut listed = self.state.members().flat_map(|it| &it.status.members);
            if listed.any(|it| it.hsm_id == marked.hsm_id && it.is_released) {
                // A release is final, so this is unfinished work and no refusal.
                return Err(Refusal {
                    reason: RefusalReason::RemovalUnfinished,
                    ..refusal.clone()
                }
                .into());
            }
            let mut description = self.description().clone();
            for hsm in &mut description.hsms {
                if hsm.hsm_id == marked.hsm_id
                    || ((refusal.reason == RefusalReason::RemovalRefused || is_own(hsm))
                        && self.responds_as_member(hsm))
                {
                    hsm.leaving = None;
                }
            }
            self.save(description)?;
        }
        self.withdraw_record()?;
        Err(refusal.clone().into())
    }
}
