//! Removes the HSMs that the description marks as leaving.
//!
//! The cluster decides whether a member may go. The check here comes first, to fail early with a cure, and because HSMs
//! of version 0.3.0 check too little.

use std::time::Duration;

use strongroom_description::{HsmDescription, PendingRemoval};
use strongroom_vault::{RemainingMember, RemovalObstacle, check_remaining};
use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};
use strongroom_wire::health::ProblemKind;
use strongroom_wire::message::MemberRole;

use crate::planner::{Need, Planner};
use crate::refusal::refuse;
use crate::{
    Condition, Observation, Refusal, RefusalReason, Step, Target, can_give_receipt, is_member,
};

/// The time for a cluster to agree on a removal. It may be electing a leader, finishing another removal, or waiting to
/// give a lost voter's vote to a learner.
pub const REMOVAL_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for a member that is in the way to respond and catch up.
const OBSTACLE_TIMEOUT: Duration = Duration::from_secs(3);
/// Why an HSM leaves only by force.
pub const NO_RECEIPT: &str =
    "it is down, cut off or yet to join, so it can't confirm that it has destroyed its secrets";

/// The members of `view` that would remain without the `leaver`. `unimpaired` has the statuses of those that respond and
/// take part; they must have applied the entry `goal`.
pub fn remaining_members(
    view: &StatusReply,
    leaver: &str,
    unimpaired: &[&StatusReply],
    goal: u64,
) -> Vec<RemainingMember> {
    let is_available = |member: &MemberStatus| {
        unimpaired.iter().any(|it| {
            it.hsm_id == member.hsm_id
                && it.state() == HsmState::Serving
                && (it.witness || it.applied >= goal)
        })
    };
    let remaining =
        view.members.iter().filter(|member| member.hsm_id != leaver && !member.is_released);
    remaining
        .map(|member| RemainingMember {
            name: if member.name.is_empty() { &member.hsm_id } else { &member.name }.clone(),
            voter: member.role() != MemberRole::Learner,
            witness: member.witness,
            available: is_available(member),
        })
        .collect()
}

/// How long an obstacle may last. A spare learner gets a lost voter's vote after a while.
pub fn obstacle_timeout(remaining: &[RemainingMember]) -> Duration {
    let has_spare = remaining.iter().any(|it| it.available && !it.voter && !it.witness);
    if has_spare { REMOVAL_TIMEOUT } else { OBSTACLE_TIMEOUT }
}

fn has_keys(view: &StatusReply, hsm: &HsmDescription) -> bool {
    view.members.iter().any(|it| it.hsm_id == hsm.hsm_id && !it.witness)
}

impl<'a> Planner<'a> {
    pub(crate) fn remove_marked(&self) -> Need {
        let Some((hsm, target)) = self.next_marked().and_then(|hsm| Some((hsm, Target::of(hsm)?)))
        else {
            return Ok(());
        };
        let removal = Step::Remove(target.clone());
        if !self.history.has_tried(|step| *step == removal) {
            self.await_dispensable(hsm)?;
        }
        self.once(removal)?;
        self.once(Step::EraseRemoved(target))?;
        let has_kept_key = self.report_kept_key(hsm)?;
        let mut description = self.description().clone();
        for departed in description.hsms.iter_mut().filter(|it| it.hsm_id == hsm.hsm_id) {
            // A repeated `--force` must not take it for one that has left by force.
            departed.leaving = departed.leaving.take().map(|it| match has_kept_key {
                true => PendingRemoval::default(),
                false => PendingRemoval { generation: None, ..it },
            });
        }
        description.retain_hsms(|other| other.hsm_id != hsm.hsm_id);
        self.save(description)
    }

    /// Another directory may have finished the removals that this one began.
    pub(crate) fn forget_removed(&self) -> Need {
        let Some(leader) = self.state.leader() else { return Ok(()) };
        let is_listed =
            |hsm: &HsmDescription| leader.status.members.iter().any(|it| it.hsm_id == hsm.hsm_id);
        let mut marked = self.description().hsms.iter().filter(|hsm| hsm.leaving.is_some());
        if marked.any(is_listed) { Ok(()) } else { self.remove_marked() }
    }

    /// How an HSM leaves. If it is distrusted, the cluster must get a newer key than it has now.
    pub(crate) fn removal_of(&self, hsm: &HsmDescription, distrusted: bool) -> PendingRemoval {
        let view =
            self.state.leader().map(|it| &it.status).filter(|it| distrusted && has_keys(it, hsm));
        PendingRemoval {
            force: distrusted,
            distrusted,
            generation: view.map(|it| it.generation),
            successor: None,
        }
    }

    /// Below level 4, a command in another directory knows nothing of `--force`, and may finish the removal first.
    fn report_kept_key(&self, hsm: &HsmDescription) -> Need<bool> {
        let Some(generation) = hsm.leaving.as_ref().and_then(|it| it.generation) else {
            return Ok(false);
        };
        let now = &self.leader()?.status;
        let has_kept_key = now.generation == generation
            && !has_keys(now, hsm)
            && now.problems_of(ProblemKind::ClusterKeyUnsigned).next().is_none();
        if has_kept_key {
            self.report(
                Step::KEPT_KEY,
                format_args!(
                    "! another command has removed {} without --force, so the cluster has kept its key. \
                     `strongroom replace HSM --force{}` on any member replaces it",
                    hsm.name(),
                    self.option()
                ),
            )?;
        }
        Ok(has_kept_key)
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
        let has_begun = |hsm: &HsmDescription| {
            self.history
                .has_tried(|step| matches!(step, Step::Remove(it) if it.hsm_id == hsm.hsm_id))
        };
        let marked = self.description().hsms.iter().filter(|hsm| hsm.leaving.is_some());
        marked.max_by_key(|hsm| (has_begun(hsm), !self.responds_as_member(hsm)))
    }

    fn responds_as_member(&self, hsm: &HsmDescription) -> bool {
        self.state.status(hsm).is_some_and(is_member)
    }

    fn await_dispensable(&self, hsm: &HsmDescription) -> Need {
        let view = &self.leader()?.status;
        if view.members.iter().all(|member| member.hsm_id != hsm.hsm_id) {
            return Ok(());
        }
        let unimpaired: Vec<_> = self
            .state
            .members()
            .filter(|it| it.impairment.is_none())
            .map(|it| &it.status)
            .collect();
        let remaining = remaining_members(
            view,
            &hsm.hsm_id,
            &unimpaired,
            self.history.commit_goal.unwrap_or_default(),
        );
        let responds = self.state.status(hsm).is_some_and(can_give_receipt);
        let (name, option) = (hsm.name(), self.option());
        let problem = match check_remaining(&remaining) {
            Ok(()) if responds || !hsm.leaves_cleanly() => return Ok(()),
            Ok(()) => format!(
                "{NO_RECEIPT}. If it is lost, run `strongroom leave {name} --force{option}`: the cluster then gets a new key"
            ),
            Err(obstacle @ RemovalObstacle::LastHsm) => {
                refuse!(
                    RemovalRefused,
                    "cannot remove {name}: {obstacle}. Add another with `strongroom add SERVER{option}` first"
                )
            }
            Err(obstacle @ RemovalObstacle::NoVotingHolder) => {
                format!("{obstacle}. Repeat this command in a moment")
            }
            Err(
                ref obstacle @ (RemovalObstacle::NoHolder(ref names)
                | RemovalObstacle::NoMajority(ref names)),
            ) => format!(
                "{obstacle}. Bring it back first. If it is lost, remove it first: `strongroom leave {} --force{option}`",
                names.first().map_or("HSM", String::as_str)
            ),
        };
        self.wait(Condition::Dispensable, obstacle_timeout(&remaining))?;
        refuse!(RemovalRefused, "cannot remove {name}: {problem}")
    }

    /// Ends a command that was refused. A removal that was refused must not happen later as a side effect of another
    /// command.
    pub(crate) fn withdraw(&self, refusal: &Refusal) -> Need {
        let is_withdrawn = self.history.steps.len() > self.history.steps_before_refusal;
        let is_own = |hsm: &HsmDescription| {
            self.initial().description().hsm(&hsm.hsm_id).is_ok_and(|it| it.leaving.is_none())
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
                    || (refusal.reason == RefusalReason::RemovalRefused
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
