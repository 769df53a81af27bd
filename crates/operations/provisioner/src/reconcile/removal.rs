//! Removes the HSMs that the description marks as leaving.
//!
//! The cluster decides whether a member may go (`strongroom_hsm`'s `cluster::removal`). The check here comes first, to
//! fail early with a cure, and because HSMs of 0.3.0 check too little.

use std::thread;
use std::time::{Duration, Instant};

use strongroom_description::{ClusterDescription, HsmDescription, PendingRemoval};
use strongroom_planner::is_member;
use strongroom_planner::removal::{
    NO_RECEIPT, REMOVAL_TIMEOUT, obstacle_timeout, remaining_members,
};
use strongroom_protocols::server::ServerRequest;
use strongroom_vault::level::AGREES_ON_DEPARTURES;
use strongroom_vault::{RemovalObstacle, check_remaining};
use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};

use super::members::{LEADER_TIMEOUT, POLL_INTERVAL, connect_to_leader};
use crate::admin::{AdminClient, impairment};
use crate::directory::ClusterDir;
use crate::driver::{OperatorCommands, ServerClient};
use crate::{Error, Progress, Result, driver};

/// The time for a removed HSM to lose its vote.
const VOTE_LOSS_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const RECONNECTS_MAX: u32 = 3;
/// HSMs of 0.3.0 can't order simultaneous removals. So each waits this long for every member listed before it.
const LEGACY_REMOVAL_SLOT: Duration = Duration::from_secs(2);

/// Removes the HSMs that are marked to leave. Their successors enter the description, but do not run yet.
///
/// # Errors
/// If one does not leave. Those before it have left. After [`Error::RemovalRefused`], it and all others that respond
/// are no longer marked.
pub fn run(
    cluster_dir: &ClusterDir,
    description: &mut ClusterDescription,
    progress: &Progress,
) -> Result {
    let mut reconnects = 0;
    while let Some(removal) = Removal::next(cluster_dir, description, progress) {
        match removal.remove_from_cluster() {
            Ok(()) => {}
            // The HSM that was asked may have failed, or have been removed by another command.
            Err(error) if error.is_connection_failure() && reconnects < RECONNECTS_MAX => {
                reconnects += 1;
                continue;
            }
            Err(error) => return Err(removal.withdraw_marks(description, error)?),
        }
        let Removal { hsm, leaving, .. } = removal;
        driver::of(cluster_dir, &hsm).force_stop()?;
        // Remove it from the description first, or it would be restarted.
        if let Some(hsm_id) = leaving.successor {
            let at = description.hsms.iter().position(|other| other.hsm_id == hsm.hsm_id);
            let successor = HsmDescription { hsm_id, joins: true, leaving: None, ..hsm.clone() };
            description.hsms.insert(at.unwrap_or_default(), successor);
        }
        description.retain_hsms(|other| other.hsm_id != hsm.hsm_id);
        cluster_dir.save_description(description)?;
        driver::of(cluster_dir, &hsm).erase()?;
    }
    Ok(())
}

/// Has the cluster remove one HSM that is marked to leave. Its data and the description stay as they are.
pub fn remove_member(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    hsm_id: &str,
    progress: &Progress,
) -> Result {
    let (hsm, hsms) = (description.hsm(hsm_id)?.clone(), description.hsms.clone());
    let (leaving, statuses) =
        (hsm.leaving.clone().unwrap_or_default(), member_statuses(cluster_dir, &hsms));
    Removal { cluster_dir, progress, hsm, leaving, hsms, statuses }.remove_from_cluster()
}

/// The removal of one HSM.
struct Removal<'a> {
    cluster_dir: &'a ClusterDir,
    progress: &'a Progress,
    hsm: HsmDescription,
    leaving: PendingRemoval,
    /// All HSMs of the description.
    hsms: Vec<HsmDescription>,
    /// The first status of those that responded as members.
    statuses: Vec<StatusReply>,
}

impl<'a> Removal<'a> {
    /// Takes a marked HSM that is down first, since that helps the majority. Otherwise it takes the last one.
    fn next(
        cluster_dir: &'a ClusterDir,
        description: &ClusterDescription,
        progress: &'a Progress,
    ) -> Option<Self> {
        let hsms = description.hsms.clone();
        hsms.iter().find(|hsm| hsm.leaving.is_some())?;
        let statuses = member_statuses(cluster_dir, &hsms);
        let marked = hsms.iter().filter(|hsm| hsm.leaving.is_some());
        let hsm = marked.max_by_key(|hsm| status_of(&statuses, &hsm.hsm_id).is_none())?.clone();
        let leaving = hsm.leaving.clone()?;
        Some(Self { cluster_dir, progress, hsm, leaving, hsms, statuses })
    }

    fn own_status(&self) -> Option<&StatusReply> {
        status_of(&self.statuses, &self.hsm.hsm_id)
    }

    /// The HSM's entry in a member list.
    fn listed<'s>(&self, status: &'s StatusReply) -> Option<&'s MemberStatus> {
        status.members.iter().find(|member| member.hsm_id == self.hsm.hsm_id)
    }

    fn remove_from_cluster(&self) -> Result {
        let (mut coordinator, status) = self.connect_to_coordinator()?;
        if status.level_known < AGREES_ON_DEPARTURES {
            let before = status.members.iter().take_while(|it| it.hsm_id != self.hsm.hsm_id);
            thread::sleep(
                self.listed(&status)
                    .map_or(Duration::ZERO, |_| before.map(|_| LEGACY_REMOVAL_SLOT).sum()),
            );
        }
        if !self.wait_until_removable(&mut coordinator)? {
            return Ok(());
        }
        if let Err(error) = self.archive_audit_log(&mut coordinator) {
            // Another command, or this one before it reconnected, may just have removed it.
            let is_removed = self.wait_until_removed(&mut coordinator, VOTE_LOSS_TIMEOUT)?;
            return if is_removed { Ok(()) } else { Err(error) };
        }
        if status.hsm_id == self.hsm.hsm_id {
            // The others have come back in the meantime, and this one is about to end.
            let others: Vec<_> = self.others().cloned().collect();
            coordinator = connect_to_leader(self.cluster_dir, &others)?.0;
        }
        let result = self.remove(&mut coordinator)?;
        // As long as its vote counts it may be needed, to take that very vote away.
        if !self.wait_until_removed(&mut coordinator, LEADER_TIMEOUT)? {
            let problem = format!("{} is still a voting member of the cluster", self.hsm.hsm_id);
            return Err(Error::Program { program: "the removal", problem });
        }
        self.progress.step(format_args!("{} {result}", self.hsm.hsm_id));
        Ok(())
    }

    fn others(&self) -> impl Iterator<Item = &HsmDescription> {
        self.hsms.iter().filter(|other| other.hsm_id != self.hsm.hsm_id)
    }

    /// Connects to another HSM that serves, preferably one that checks removals itself. Without one, any member will do
    /// for finding the obstacle.
    fn connect_to_coordinator(&self) -> Result<(AdminClient, StatusReply)> {
        let serving = |level: u32| -> Vec<HsmDescription> {
            let serves = |status: &StatusReply| {
                status.state() == HsmState::Serving
                    && !status.witness
                    && status.level_known >= level
            };
            let is_serving =
                |hsm: &&HsmDescription| status_of(&self.statuses, &hsm.hsm_id).is_some_and(serves);
            self.others().filter(is_serving).cloned().collect()
        };
        let candidates =
            [AGREES_ON_DEPARTURES, 0].map(serving).into_iter().find(|it| !it.is_empty());
        connect_to_leader(self.cluster_dir, candidates.as_ref().unwrap_or(&self.hsms))
    }

    /// Waits until the cluster can do without the HSM. Returns whether it is still listed.
    fn wait_until_removable(&self, coordinator: &mut AdminClient) -> Result<bool> {
        let started = Instant::now();
        // Under load the log never stands still, so the goal is fixed.
        let goal = coordinator.status()?.committed;
        loop {
            let statuses = member_statuses(self.cluster_dir, &self.hsms);
            let status = coordinator.status()?;
            if self.listed(&status).is_none() {
                return Ok(false);
            }
            let remaining = {
                let unimpaired =
                    statuses.iter().filter(|it| impairment(self.cluster_dir, it).is_none());
                remaining_members(&status, &self.hsm.hsm_id, &unimpaired.collect::<Vec<_>>(), goal)
            };
            let responds = status_of(&statuses, &self.hsm.hsm_id)
                .is_some_and(|own| own.state() != HsmState::CutOff);
            let problem = match check_remaining(&remaining) {
                Ok(()) if responds || self.leaving.force => return Ok(true),
                Ok(()) => self.no_receipt(),
                Err(obstacle @ RemovalObstacle::LastHsm) => {
                    return Err(self.refusal(&self.with_cure(&obstacle)));
                }
                Err(obstacle) => self.with_cure(&obstacle),
            };
            if started.elapsed() > obstacle_timeout(&remaining) {
                // The leader may have lost its majority since this command began. No other removal helps then.
                let are_all_cut_off = statuses.iter().all(|it| it.state() == HsmState::CutOff);
                return Err(if are_all_cut_off {
                    self.no_majority()
                } else {
                    self.refusal(&problem)
                });
            }
            thread::sleep(CHECK_INTERVAL);
        }
    }

    /// Has a server archive its audit log, which is erased with its HSM. The second round, after it has sent its clients
    /// away, gets the records that came during the first.
    fn archive_audit_log(&self, coordinator: &mut AdminClient) -> Result {
        let (Some(server), Some(status)) =
            (ServerClient::of(self.cluster_dir, &self.hsm), self.own_status())
        else {
            return Ok(());
        };
        let name = server.location();
        if status.level_known < AGREES_ON_DEPARTURES {
            self.progress.step(format_args!(
                "! {name} runs {}, which can't archive its newest audit records before it leaves",
                status.version
            ));
            return Ok(());
        }
        let archive = || {
            match server.call(&ServerRequest::ArchiveAudit) {
            Ok(_) => Ok(()),
            Err(e) if self.leaving.force => {
                self.progress.step(format_args!("! its newest audit records are not archived: {e}"));
                Ok(())
            }
            Err(e) => Err(self.refusal(&format!(
                "its audit log could not be archived: {e}\nFix that and repeat this command, or give up its newest \
                 records with `strongroom leave {name} --force{}`",
                self.cluster_dir.dir_option()
            ))),
        }
        };
        archive()?;
        if self.leaving.force {
            return Ok(());
        }
        let mut leaver = driver::connect(self.cluster_dir, &self.hsm)?;
        if self.retry(coordinator, |_| leaver.prepare_leave())?.is_some() {
            archive()?;
        }
        Ok(())
    }

    /// Removes the HSM, and describes the result.
    fn remove(&self, coordinator: &mut AdminClient) -> Result<&'static str> {
        let request = |coordinator: &mut AdminClient| {
            if self.leaving.distrusted {
                coordinator.remove_without_receipt(&self.hsm.hsm_id)
            } else {
                coordinator.remove(&self.hsm.hsm_id, self.leaving.force)
            }
        };
        Ok(match self.retry(coordinator, request)? {
            Some(reply) if reply.receipt.is_empty() => {
                "removed without a receipt that its secrets are destroyed"
            }
            Some(_) => "has left the cluster and destroyed its secrets",
            None => "has left the cluster",
        })
    }

    /// Repeats a request that an HSM refuses, as long as the removal is safe. `None` if the HSM is gone meanwhile.
    fn retry<T>(
        &self,
        coordinator: &mut AdminClient,
        mut request: impl FnMut(&mut AdminClient) -> Result<T>,
    ) -> Result<Option<T>> {
        let deadline = Instant::now() + REMOVAL_TIMEOUT;
        loop {
            let reason = match request(coordinator) {
                Err(Error::Refused(_, reason)) => reason,
                result => return result.map(Some),
            };
            // It may have been removed without an answer in time, and only still have a vote.
            if self.wait_until_removed(coordinator, VOTE_LOSS_TIMEOUT)?
                || !self.wait_until_removable(coordinator)?
            {
                return Ok(None);
            }
            if Instant::now() > deadline {
                return Err(Error::RemovalRefused(reason));
            }
        }
    }

    /// Waits until neither the state nor Raft's voters and learners have the HSM. Returns whether that happened.
    fn wait_until_removed(&self, coordinator: &mut AdminClient, timeout: Duration) -> Result<bool> {
        let deadline = Instant::now() + timeout;
        while self.listed(&coordinator.status()?).is_some() {
            if Instant::now() > deadline {
                return Ok(false);
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(true)
    }

    /// A removal that was refused must not happen later as a side effect of another command. Returns the error to report.
    fn withdraw_marks(&self, description: &mut ClusterDescription, error: Error) -> Result<Error> {
        if !matches!(error, Error::RemovalRefused(_) | Error::NoLeader(_)) {
            return Ok(error);
        }
        let responding =
            self.hsms.iter().filter(|hsm| status_of(&self.statuses, &hsm.hsm_id).is_some());
        let statuses = member_statuses(self.cluster_dir, &responding.cloned().collect::<Vec<_>>());
        if statuses.iter().filter_map(|status| self.listed(status)).any(|it| it.is_released) {
            // A release is final, so this is unfinished work and no refusal.
            return Ok(Error::Failed(error.to_string()));
        }
        for hsm in &mut description.hsms {
            let responds = status_of(&self.statuses, &hsm.hsm_id).is_some();
            if responds || hsm.hsm_id == self.hsm.hsm_id {
                hsm.leaving = None;
            }
        }
        self.cluster_dir.save_description(description).map(|()| error)
    }

    fn refusal(&self, problem: &str) -> Error {
        Error::RemovalRefused(format!("cannot remove {}: {problem}", self.hsm.name()))
    }

    fn no_majority(&self) -> Error {
        Error::NoLeader(format!(
            "cannot remove {}: no HSM that responds has a majority. {}",
            self.hsm.name(),
            OperatorCommands::of(self.cluster_dir).regain_majority()
        ))
    }

    fn no_receipt(&self) -> String {
        match OperatorCommands::of(self.cluster_dir).remove_lost_hsm(&self.hsm.name()) {
            Some(leave) => {
                format!("{NO_RECEIPT}. If it is lost, run {leave}: the cluster then gets a new key")
            }
            None => NO_RECEIPT.to_owned(),
        }
    }

    fn with_cure(&self, obstacle: &RemovalObstacle) -> String {
        let commands = OperatorCommands::of(self.cluster_dir);
        let cure = match obstacle {
            RemovalObstacle::LastHsm => commands.add_second_hsm(),
            RemovalObstacle::NoVotingHolder => "Repeat this command in a moment".to_owned(),
            RemovalObstacle::NoHolder(names) | RemovalObstacle::NoMajority(names) => {
                match commands.remove_lost_hsm(names.first().map_or("HSM", String::as_str)) {
                    Some(leave) => {
                        format!("Bring it back first. If it is lost, remove it first: {leave}")
                    }
                    None => {
                        "Repeat this when the control plane has restarted or replaced it".to_owned()
                    }
                }
            }
        };
        format!("{obstacle}. {cure}")
    }
}

/// The statuses of those HSMs that respond as members.
fn member_statuses(cluster_dir: &ClusterDir, hsms: &[HsmDescription]) -> Vec<StatusReply> {
    driver::statuses(cluster_dir, hsms).into_iter().flatten().filter(is_member).collect()
}

fn status_of<'a>(statuses: &'a [StatusReply], hsm_id: &str) -> Option<&'a StatusReply> {
    statuses.iter().find(|status| status.hsm_id == hsm_id)
}
