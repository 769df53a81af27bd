//! Makes a region's HSMs match its description. `up`, `replace` and the control plane share this.

use std::collections::BTreeMap;
use std::process::Child;

use strongroom_wire::admin::HsmState;
use strongroom_wire::message::ClusterPhase;

use crate::administration::Administration;
use crate::error::Error;
use crate::fleet::Started;
use crate::region::{Description, HsmDescription, Region};
use crate::steps::Steps;
use crate::{client_config, first_users, fleet, members, owner, trouble};

/// A region's running HSMs.
#[derive(Default)]
pub(crate) struct Running {
    /// The HSMs that this process has started.
    pub(crate) children: Vec<(HsmDescription, Child)>,
    /// The problem of each HSM that takes no part, by id.
    broken: BTreeMap<String, String>,
}

impl Running {
    /// Starts the HSMs that do not run.
    ///
    /// # Errors
    /// If none runs then. If some do, the region goes on without the others.
    pub(crate) fn start(
        &mut self,
        region: &Region,
        description: &Description,
        foreground: bool,
        steps: &mut Steps,
    ) -> Result<(), Error> {
        self.children.retain_mut(|(_, child)| matches!(child.try_wait(), Ok(None)));
        let is_child = |hsm: &HsmDescription| {
            self.children.iter().any(|(child, _)| child.hsm_id == hsm.hsm_id)
        };
        let hsms: &Vec<_> =
            &description.hsms.iter().filter(|hsm| !is_child(hsm)).cloned().collect();
        let mut first_error = None;
        let mut any = !self.children.is_empty();
        self.broken.clear();
        for (hsm, started) in hsms.iter().zip(fleet::start(region, description, hsms, foreground)) {
            let place = hsm.clients();
            match started {
                Ok(Started::Before) => {
                    steps.done(format_args!("{} runs already on {place}", hsm.hsm_id));
                    any = true;
                }
                Ok(Started::Elsewhere) => {
                    steps.done(format_args!("{} runs on {place}", hsm.hsm_id));
                    any = true;
                }
                Ok(Started::Now(child)) => {
                    steps.done(format_args!("{} listens on {place}", hsm.hsm_id));
                    self.children.push((hsm.clone(), child));
                    any = true;
                }
                // A leaving HSM need not start.
                Err(_) if hsm.leaving.is_some() => {}
                Err(e @ Error::Usage(_)) => return Err(e),
                Err(e) => {
                    self.broken.insert(hsm.hsm_id.clone(), advice(region, hsm, &e));
                    first_error = first_error.or(Some(e));
                }
            }
        }
        match first_error {
            Some(e) if !any => Err(e),
            _ => Ok(()),
        }
    }

    /// Whether an HSM that ran at the last [`Running::start`] has ended since.
    pub(crate) fn has_lost_one(&self, region: &Region, description: &Description) -> bool {
        self.started(description).iter().any(|hsm| fleet::has_ended(region, hsm))
    }

    /// Whether all HSMs have started.
    ///
    /// # Errors
    /// Some HSMs did not start.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.broken.is_empty() {
            Ok(())
        } else {
            Err(Error::Broken(self.broken.values().cloned().collect()))
        }
    }

    /// HSMs that a recovery has given up may still run, but never serve again: nothing waits for them.
    fn leave_out_given_up(&mut self, region: &Region, description: &Description) {
        let statuses: Vec<_> =
            members::statuses(region, &self.started(description)).into_iter().flatten().collect();
        let Some(leader) = statuses.iter().find(|status| status.leader == status.hsm_id) else {
            return;
        };
        for status in statuses.iter().filter(|status| status.state() == HsmState::Retired) {
            let (id, option) = (&status.hsm_id, region.option());
            if leader.members.iter().all(|member| member.hsm_id != *id) {
                let words = format!(
                    "{id} is no longer a member: `strongroom replace {id}{option}` makes a new HSM in its place"
                );
                self.broken.insert(id.clone(), words);
            }
        }
    }

    fn started(&self, description: &Description) -> Vec<HsmDescription> {
        description
            .staying()
            .into_iter()
            .filter(|hsm| !self.broken.contains_key(&hsm.hsm_id))
            .collect()
    }

    /// Makes the region match its description: the cluster has its owner, its members and users, and clients know them.
    ///
    /// # Errors
    /// The step that failed.
    pub(crate) fn complete(
        &mut self,
        region: &Region,
        description: &mut Description,
        foreground: bool,
        steps: &mut Steps,
    ) -> Result<(), Error> {
        initialise(region, description, steps)?;
        self.settle(region, description, foreground, steps)?;
        client_config::complete(region, description, steps)?;
        // Before the users: this program's own client is pinned too.
        client_config::renew(region, description, steps)?;
        first_users::make(region, steps)?;
        client_config::renew(region, description, steps)
    }

    /// Makes the members match the description, and waits until all have the cluster's state. This is the control
    /// plane's way too.
    ///
    /// # Errors
    /// The step that failed.
    pub(crate) fn settle(
        &mut self,
        region: &Region,
        description: &mut Description,
        foreground: bool,
        steps: &mut Steps,
    ) -> Result<(), Error> {
        if description.hsms.iter().any(|hsm| !hsm.joins) {
            // From here on there is a cluster: an HSM that loses its folder must not make another.
            description.hsms.iter_mut().for_each(|hsm| hsm.joins = true);
            region.describe(description)?;
        }
        let ids = |description: &Description| -> Vec<String> {
            description.hsms.iter().map(|hsm| hsm.hsm_id.clone()).collect()
        };
        let before = ids(description);
        members::leave(region, description, steps)?;
        if ids(description).iter().any(|id| !before.contains(id)) {
            self.start(region, description, foreground, steps)?;
        }
        members::join(region, description, steps)?;
        self.leave_out_given_up(region, description);
        let running = self.started(description);
        members::tell_addresses(region, &running)?;
        if running.len() > 1 {
            members::settle(region, &description.cluster_id, &running, steps)?;
            let hsms = running.iter().filter(|hsm| !hsm.witness).count();
            let and = if hsms < running.len() { ", and a witness votes" } else { "" };
            steps.done(format_args!("all {hsms} HSMs have the cluster's state{and}"));
        } else if let Some(Ok(alone)) = members::statuses(region, &running).pop()
            && let Some(trouble) = trouble::of(region, &alone)
        {
            return Err(Error::Broken(vec![trouble]));
        }
        Ok(())
    }
}

/// Why an HSM does not start, and what to do. Only an HSM whose data is lost is worth replacing.
fn advice(region: &Region, hsm: &HsmDescription, error: &Error) -> String {
    let (id, option) = (&hsm.hsm_id, region.option());
    let cause = fleet::disk_trouble(region, hsm)
        .map_or_else(|| error.to_string(), |trouble| format!("{trouble} ({error})"));
    let cure = match error {
        Error::Hsm(strongroom_hsm::Error::Lost(_)) => {
            format!("`strongroom replace {id}{option}` makes a new one in its place")
        }
        _ => format!(
            "Its data is untouched. Remove the cause, then run `strongroom up{option}` again"
        ),
    };
    format!("{id} does not start: {cause}\n{cure}")
}

/// Creates customerCA and certifies the cluster.
fn initialise(region: &Region, description: &Description, steps: &mut Steps) -> Result<(), Error> {
    for (hsm, status) in description.hsms.iter().zip(members::statuses(region, &description.hsms)) {
        let Ok(status) = status else { continue };
        // A witness knows of no owner, nor does an HSM that has nothing of the state yet.
        let founded =
            !hsm.witness && matches!(status.state(), HsmState::Serving | HsmState::CutOff);
        if founded && status.phase() != ClusterPhase::Uninitialized {
            return Ok(());
        }
        if !founded {
            continue;
        }
        let mut administration = Administration::connect(region, hsm)?;
        let files = region.customer_ca();
        owner::make_customer_ca(&files)?;
        steps.done("customerCA made: the region's owner");
        let request = administration.cluster_request()?;
        let certificate = owner::sign_cluster(&files, &request)?;
        steps.done("the cluster's request signed with customerCA");
        let anchor =
            strongroom_files::read(&files.certificate, strongroom_files::pem::strict_certificates)
                .map_err(Error::file(&files.certificate))?;
        administration.initialize(certificate, anchor)?;
        steps.done("cluster initialised: it belongs to customerCA");
        return Ok(());
    }
    Ok(())
}
