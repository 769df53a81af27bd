//! The reconcile loop of a region: makes a cluster match its description, through each HSM's [`Driver`](crate::driver::Driver).
//!
//! `up`, `leave`, `replace` and the control plane only write the desired members into `region.json`, and run this. Each
//! step first checks whether it is done, so the next run finishes an interrupted one.
//!
//! The commands for a cluster of servers are planned by `strongroom_planner` instead. Their executor uses the steps here
//! that admit or remove one HSM.

pub mod client_config;
pub mod members;
mod owner;
pub mod removal;
pub mod users;

use std::collections::BTreeMap;
use std::process::Child;

use strongroom_description::{ClusterDescription, HsmDescription};
use strongroom_hsm::LogDestination;
use strongroom_wire::admin::HsmState;
use strongroom_wire::message::ClusterPhase;

use crate::admin::impairment;
use crate::directory::ClusterDir;
use crate::driver::{StartOutcome, crashes};
use crate::{Error, Progress, Result, driver};

/// Reconciles one cluster, and keeps the processes that it starts.
pub struct Reconciler<'a> {
    cluster_dir: &'a ClusterDir,
    progress: &'a Progress,
    /// The HSMs that this process has started.
    pub children: Vec<(HsmDescription, Child)>,
    /// The problem of each HSM that takes no part, by id.
    failures: BTreeMap<String, String>,
    /// The HSMs log to this process's standard error.
    foreground: bool,
}

impl<'a> Reconciler<'a> {
    /// With `foreground`, the HSMs log to this process's standard error, and none may be running yet.
    pub fn new(cluster_dir: &'a ClusterDir, progress: &'a Progress, foreground: bool) -> Self {
        Self { cluster_dir, progress, children: Vec::new(), failures: BTreeMap::new(), foreground }
    }

    /// Starts the HSMs that do not run.
    ///
    /// # Errors
    /// If none runs then. If some do, the region goes on without the others.
    pub fn start(&mut self, description: &ClusterDescription) -> Result {
        let Self { cluster_dir, progress, foreground, .. } = *self;
        self.children.retain_mut(|(_, child)| matches!(child.try_wait(), Ok(None)));
        let is_child = |hsm: &HsmDescription| {
            self.children.iter().any(|(child, _)| child.hsm_id == hsm.hsm_id)
        };
        let hsms: &Vec<_> =
            &description.hsms.iter().filter(|hsm| !is_child(hsm)).cloned().collect();
        let mut first_error = None;
        let mut any = !self.children.is_empty();
        self.failures.clear();
        let start =
            |hsm: &HsmDescription| driver::of(cluster_dir, hsm).start(description, foreground);
        for (hsm, started) in hsms.iter().zip(driver::in_parallel(hsms, start)) {
            let address = hsm.whereabouts();
            match started {
                Ok(StartOutcome::AlreadyRunning) => {
                    progress.step(format_args!("{} is already running on {address}", hsm.hsm_id));
                    any = true;
                }
                Ok(StartOutcome::Remote) => {
                    progress.step(format_args!("{} is running on {address}", hsm.hsm_id));
                    any = true;
                }
                Ok(StartOutcome::Spawned(child)) => {
                    progress.step(format_args!("{} listens on {address}", hsm.hsm_id));
                    self.children.push((hsm.clone(), child));
                    any = true;
                }
                // A leaving HSM need not start.
                Err(_) if hsm.leaving.is_some() => {}
                Err(e @ Error::Usage(_)) => return Err(e),
                Err(e) => {
                    self.failures.insert(
                        hsm.hsm_id.clone(),
                        driver::of(cluster_dir, hsm).explain_start_failure(&e),
                    );
                    first_error = first_error.or(Some(e));
                }
            }
        }
        if let Some(e) = first_error.filter(|_| !any) {
            return Err(e);
        }
        // The cause comes at the end, and with an HSM that hangs that takes minutes.
        for id in self.failures.keys() {
            progress.step(format_args!("! continuing without {id}, which fails to start or hangs"));
        }
        Ok(())
    }

    /// Whether an HSM that ran at the last [`Reconciler::start`] has ended since.
    pub fn has_exited_hsm(&self, description: &ClusterDescription) -> bool {
        self.started(description).iter().any(|hsm| driver::of(self.cluster_dir, hsm).has_exited())
    }

    /// Puts the panics and crashes of HSMs before an error that they may have caused.
    pub fn with_crashes(&mut self, description: &ClusterDescription, error: Error) -> Error {
        let mut messages = Vec::new();
        for (hsm, child) in &mut self.children {
            if let Ok(Some(status)) = child.try_wait()
                && !status.success()
            {
                let file = self.cluster_dir.hsm_log(hsm);
                let log = if self.foreground {
                    LogDestination::Inherited
                } else {
                    LogDestination::File(&file)
                };
                messages.push(format!("{} ended ({status}); {}", hsm.hsm_id, log.location()));
            }
        }
        let error = crashes::with_crashes(self.cluster_dir, &self.started(description), error);
        if messages.is_empty() {
            return error;
        }
        messages.push(error.to_string());
        Error::Multiple(messages)
    }

    /// Whether this HSM takes no part, and why.
    pub fn failure(&self, hsm_id: &str) -> Option<&str> {
        self.failures.get(hsm_id).map(String::as_str)
    }

    /// Prints a warning for each HSM that takes no part.
    pub(crate) fn report_failures(&self) {
        self.failures.values().for_each(|failure| self.progress.step(format_args!("! {failure}")));
    }

    /// Whether all HSMs have started.
    ///
    /// # Errors
    /// Some HSMs did not start.
    pub fn check(&self) -> Result {
        Error::if_any(self.failures.values().cloned().collect())
    }

    /// HSMs that a recovery has given up may still run, but never serve again: nothing waits for them.
    fn exclude_retired(&mut self, description: &ClusterDescription) {
        let cluster_dir = self.cluster_dir;
        let statuses: Vec<_> = driver::statuses(cluster_dir, &self.started(description))
            .into_iter()
            .flatten()
            .collect();
        let Some(leader) = statuses.iter().find(|status| status.leader == status.hsm_id) else {
            return;
        };
        for status in statuses.iter().filter(|status| status.state() == HsmState::Retired) {
            let (id, option) = (&status.hsm_id, cluster_dir.dir_option());
            if leader.members.iter().all(|member| member.hsm_id != *id) {
                let message = format!(
                    "{id} is no longer a member: `strongroom replace {id}{option}` creates a new HSM in its place"
                );
                self.failures.insert(id.clone(), message);
            }
        }
    }

    fn started(&self, description: &ClusterDescription) -> Vec<HsmDescription> {
        description
            .staying()
            .into_iter()
            .filter(|hsm| !self.failures.contains_key(&hsm.hsm_id))
            .collect()
    }

    /// Makes the region match its description: the cluster has its owner, its members and users, and clients know them.
    pub fn reconcile(&mut self, description: &mut ClusterDescription) -> Result {
        let Self { cluster_dir, progress, .. } = *self;
        initialise(cluster_dir, description, progress)?;
        self.reconcile_members(description)?;
        owner::configure_clients(cluster_dir, description, progress)
    }

    /// After a removal: waits for the voters, reports the members that don't serve, and updates the clients' configuration.
    pub(crate) fn finish_removal(&self, description: &ClusterDescription) -> Result {
        let Self { cluster_dir, progress, .. } = *self;
        members::wait_for_stable_voters(cluster_dir, &description.hsms)?;
        let hsms = &description.hsms;
        for (hsm, status) in hsms.iter().zip(driver::statuses(cluster_dir, hsms)) {
            match status.map(|status| status.state()) {
                Ok(HsmState::Serving) => {}
                Ok(state) => {
                    progress.step(format_args!("! {} is {}", hsm.name(), state.description()))
                }
                Err(e) => progress.step(format_args!("! {e}")),
            }
        }
        owner::configure_clients(cluster_dir, description, progress)
    }

    /// Makes the members match the description, and waits until all have the cluster's state. This is the control
    /// plane's way too.
    pub fn reconcile_members(&mut self, description: &mut ClusterDescription) -> Result {
        let Self { cluster_dir, progress, .. } = *self;
        if description.hsms.iter().any(|hsm| !hsm.joins) {
            // From here on there is a cluster: an HSM that loses its directory must not make another.
            description.hsms.iter_mut().for_each(|hsm| hsm.joins = true);
            cluster_dir.save_description(description)?;
        }
        let ids = |description: &ClusterDescription| -> Vec<String> {
            description.hsms.iter().map(|hsm| hsm.hsm_id.clone()).collect()
        };
        let before = ids(description);
        removal::run(cluster_dir, description, progress)?;
        if ids(description).iter().any(|id| !before.contains(id)) {
            self.start(description)?;
        }
        members::join(cluster_dir, description, progress)?;
        self.exclude_retired(description);
        let running = self.started(description);
        members::update_addresses(cluster_dir, &running)?;
        if running.len() > 1 {
            members::wait_until_ready(cluster_dir, &description.cluster_id, &running, progress)?;
            let hsms = running.iter().filter(|hsm| !hsm.witness).count();
            let and = if hsms < running.len() { ", and a witness votes" } else { "" };
            progress.step(format_args!("all {hsms} HSMs have the cluster's state{and}"));
        } else if let Some(Ok(alone)) = driver::statuses(cluster_dir, &running).pop()
            && let Some(impairment) = impairment(cluster_dir, &alone)
        {
            return Err(Error::Multiple(vec![impairment]));
        }
        Ok(())
    }
}

/// Certifies a new cluster.
fn initialise(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    progress: &Progress,
) -> Result {
    let mut founder_error = None;
    for (hsm, status) in
        description.hsms.iter().zip(driver::statuses(cluster_dir, &description.hsms))
    {
        let status = match status {
            Ok(status) => status,
            Err(e) => {
                founder_error =
                    founder_error.or((!hsm.joins && hsm.leaving.is_none()).then_some(e));
                continue;
            }
        };
        // A witness knows of no owner, nor does an HSM that has nothing of the state yet.
        let founded =
            !hsm.witness && matches!(status.state(), HsmState::Serving | HsmState::CutOff);
        if founded && status.phase() != ClusterPhase::Uninitialized {
            return Ok(());
        }
        if founded {
            return owner::initialise(
                cluster_dir,
                &mut driver::connect(cluster_dir, hsm)?,
                progress,
            );
        }
    }
    // Without it there is no cluster, and the next steps would only miss its certificates.
    founder_error.map_or(Ok(()), Err)
}
