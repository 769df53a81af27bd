//! Puts a server into the description, and claims it.

use std::time::Duration;

use strongroom_description::{ClusterDescription, HsmDescription, ServerLocation};
use strongroom_wire::admin::HsmState;
use strongroom_wire::cure;
use strongroom_wire::limits::MEMBERS_MAX;
use strongroom_wire::message::ClusterPhase;
use strongroom_wire::ownership::{CommandKind, UnfinishedCommand};

use crate::members::has_joined;
use crate::membership::describe;
use crate::planner::{Need, Planner};
use crate::refusal::refuse;
use crate::{
    ClaimedServer, Condition, Refusal, RefusalReason, ServerState, Step, Target, mismatches,
    records,
};

/// The time for another command to admit the server that it has claimed.
const OTHER_COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// A server that a command wants in the cluster.
pub(crate) struct EnrolmentRequest<'a> {
    pub location: &'a ServerLocation,
    /// The id of the HSM whose place it takes.
    pub replaces: Option<&'a String>,
    /// What the cluster is told before the server is claimed.
    pub record: &'a UnfinishedCommand,
}

impl Planner<'_> {
    /// `description` may have other changes. They are saved together with the server, once that has proved its token.
    pub(crate) fn enrol(
        &self,
        mut description: ClusterDescription,
        enrolment: &EnrolmentRequest<'_>,
    ) -> Need {
        let location = enrolment.location;
        if self.history.has_done(|step| step.claimed().is_some_and(|it| it.location == *location)) {
            return Ok(());
        }
        self.await_erased(location)?;
        let (hsm_id, address, claimed) = match self.server(location)? {
            ServerState::Unreachable(problem) | ServerState::Refusing(_, problem) => {
                refuse!(ServerUnavailable, "{problem}")
            }
            ServerState::Empty { address, new_hsm_id, .. } => (new_hsm_id, *address, None),
            ServerState::Claimed(server) => (&server.hsm_id, server.address, Some(&**server)),
        };
        let target = Target::at(hsm_id, location);
        // An interrupted command may have left an HSM here that never joined.
        description
            .hsms
            .retain(|hsm| hsm.hsm_id == *hsm_id || has_joined(hsm) || !hsm.is_on(location));
        self.check_place(&description, &target)?;
        let is_known = description.hsm(hsm_id).is_ok();
        if !is_known {
            match claimed {
                Some(server) if self.is_expected(server, enrolment) => {}
                Some(_) => return self.erase_unknown(target),
                None => {
                    // Without a majority it could not join, and a claimed server can't take a backup either.
                    self.leader()?;
                    self.verify_server(location, !self.is_new_cluster(enrolment))?;
                }
            }
            description.hsms.push(describe(hsm_id.clone(), location, address));
        }
        for hsm in description.hsms.iter_mut().filter(|hsm| hsm.hsm_id == *hsm_id) {
            self.update_entry(hsm, enrolment, address)?;
        }
        if claimed.is_some() && enrolment.replaces.is_none() {
            return self.save(description);
        }
        self.save_with_record(description, enrolment.record)?;
        if claimed.is_some() { Ok(()) } else { self.claim_server(target) }
    }

    fn check_place(
        &self,
        description: &ClusterDescription,
        Target { hsm_id, location }: &Target,
    ) -> Need {
        let others: Vec<_> =
            description.staying().into_iter().filter(|hsm| hsm.hsm_id != *hsm_id).collect();
        if let Some(hsm) = others.iter().find(|hsm| hsm.is_on(location)) {
            refuse!(
                ServerInUse,
                "the cluster has {} on {location}, but another server answers there now: if the old one is lost, run {}",
                hsm.hsm_id,
                cure!(self, "replace {}", location)
            );
        }
        check_locations(others.iter().filter_map(HsmDescription::location).chain([location]))?;
        if description.hsm(hsm_id).is_ok_and(|hsm| hsm.leaving.is_some()) {
            refuse!(
                RemovalUnfinished,
                "the removal of {location} is not finished. Run {}, and then add it again",
                cure!(self, "leave {}", location)
            );
        }
        Ok(())
    }

    /// Notes what the HSM replaces, and follows it to a new name.
    fn update_entry(
        &self,
        hsm: &mut HsmDescription,
        enrolment: &EnrolmentRequest<'_>,
        address: std::net::IpAddr,
    ) -> Need {
        let (location, Some(server)) = (enrolment.location, &mut hsm.server) else { return Ok(()) };
        if let Some(old) = enrolment.replaces {
            server.replaces = Some(old.clone());
        }
        let members = self.state.leader().map_or(&[][..], |it| &it.status.members);
        let is_listed_otherwise =
            members.iter().any(|it| it.hsm_id == hsm.hsm_id && it.name != location.name);
        if is_listed_otherwise || server.location.name != location.name {
            self.once(Step::Rename(Target::at(&hsm.hsm_id, location)))?;
        }
        if server.location != *location {
            let message =
                format!("{} has moved from {} to {location}", hsm.hsm_id, server.location);
            self.report(&message, &message)?;
            (server.location, hsm.address) = (location.clone(), address);
        }
        Ok(())
    }

    /// Whether the cluster vouches for a claimed server that this directory does not know. A removed server's certificate
    /// admits it to nothing: it must prove a token like any other. So must one that another directory has claimed, since it
    /// may have joined and left meanwhile.
    fn is_expected(&self, server: &ClaimedServer, enrolment: &EnrolmentRequest<'_>) -> bool {
        let Some(leader) = self.state.leader() else { return false };
        if leader.status.members.iter().any(|it| it.hsm_id == server.hsm_id && !it.name.is_empty())
        {
            return true;
        }
        self.is_new_cluster(enrolment) && server.has_no_cluster()
    }

    /// Whether `init` has yet to set the admin's password. Such a cluster has no keys, and has never removed a server.
    fn is_new_cluster(&self, enrolment: &EnrolmentRequest<'_>) -> bool {
        enrolment.record.kind() == CommandKind::Init
            && self.state.members().all(|it| it.status.phase() != ClusterPhase::Active)
    }

    fn erase_unknown(&self, target: Target) -> Need {
        if self.state.unfinished().iter().any(|it| records::adds(it, &target.hsm_id)) {
            // That command may still run, and be about to admit it.
            self.wait_at_most(Condition::OtherCommand, OTHER_COMMAND_TIMEOUT)?;
        }
        // The owner has ordered its removal, and the cluster no longer lists it.
        let force = self.state.leader().is_some_and(|leader| {
            leader.status.members.iter().all(|it| it.hsm_id != target.hsm_id)
        }) && self.record_of_leaving(&target.hsm_id).is_some();
        let step = Step::EraseUnknown { target: target.clone(), force };
        let is_serving = self.state.members().any(|it| it.status.state() == HsmState::Serving);
        if self.attempt(step.clone())?.is_err() && !is_serving {
            let cure = mismatches::replaced_servers_cure().print(self.cure_context());
            refuse!(
                DirectoryOutdated,
                "{target} runs {}, which this directory does not know. {cure}",
                target.hsm_id
            );
        }
        self.run(step)
    }
}

/// Checks that these can be the servers of one cluster.
pub(crate) fn check_locations<'a>(
    locations: impl IntoIterator<Item = &'a ServerLocation>,
) -> Result<(), Refusal> {
    let locations: Vec<_> = locations.into_iter().collect();
    let invalid = |message: String| Err(RefusalReason::InvalidRequest.with(message));
    if locations.len() > MEMBERS_MAX {
        return invalid(format!("a cluster has at most {MEMBERS_MAX} servers"));
    }
    for (at, location) in locations.iter().enumerate() {
        if locations[..at].iter().any(|other| other.name == location.name) {
            return invalid(format!(
                "{} is named twice: each server needs a name or address of its own",
                location.name
            ));
        }
        if location.port_offset != locations[0].port_offset {
            return invalid(format!(
                "{} and {location} have different ports: all servers of a cluster need the same",
                locations[0]
            ));
        }
    }
    Ok(())
}
