//! `add`, `replace` and `leave`. They only say which members there should be; `members` does the rest.

use strongroom_description::{ClusterDescription, HsmDescription, PendingRemoval, ServerLocation};
use strongroom_wire::admin::HsmState;
use strongroom_wire::cure;
use strongroom_wire::health::ProblemKind;

use crate::enrolment::{EnrolmentRequest, check_locations};
use crate::members::has_joined;
use crate::planner::{LEADER_TIMEOUT, MapRefusal as _, Need, Planner};
use crate::refusal::refuse;
use crate::{Condition, ServerState, Step, Target, impairment, mismatches, records};

impl Planner<'_> {
    pub(crate) fn add(&self, locations: &[ServerLocation]) -> Need {
        check_locations(locations)?;
        self.lock_appliances(None)?;
        self.observe(locations)?;
        let record = records::of_add(locations);
        for location in locations {
            self.enrol(
                self.description().clone(),
                &EnrolmentRequest { location, replaces: None, record: &record },
            )?;
        }
        self.reconcile()?;
        // A `replace` that has not begun to remove the old server is given up, unless that one is suspect.
        self.clear_records(|record| {
            let is_added = |name: &str| locations.iter().any(|it| it.name == name);
            record.leaving.is_some()
                && !record.distrusted
                && record.joining.first().is_some_and(|it| is_added(&it.name))
        })?;
        self.check_running(locations)
    }

    /// Other members that are down are only reported, but these were asked for.
    fn check_running(&self, locations: &[ServerLocation]) -> Need {
        for hsm in self.staying().filter(|hsm| locations.iter().any(|it| hsm.is_on(it))) {
            if let Err(problem) = self.state.report(hsm) {
                let replace = cure!(self, "replace {}", hsm.name());
                refuse!(ServerUnavailable, "{problem}\nIf its data is lost, run {replace}");
            }
        }
        Ok(())
    }

    pub(crate) fn replace(&self, name: &str, new: Option<&ServerLocation>, force: bool) -> Need {
        self.lock_appliances(force.then_some(name))?;
        let found = self.initial().description().find_hsm(name);
        let Some((old, new)) = found.and_then(|old| Some((old, new.or(old.location())?))) else {
            return self.finish_replacement(name, new, force);
        };
        let is_same_machine = self.initial_hsm_id(new)? == Some(&old.hsm_id);
        if !is_same_machine {
            self.check_is_no_member(old, new)?;
        }
        let is_distrusted = force || self.is_distrusted(old);
        let is_healthy = !is_distrusted && self.was_healthy(old);
        if is_same_machine && is_healthy && old.leaving.is_none() {
            self.check_appliance_seal(old)?;
            self.report(
                "stays",
                format_args!("{new} runs {} and is healthy, so it stays", old.hsm_id),
            )?;
            return self.add(std::slice::from_ref(new));
        }
        let record = records::of_replace(old, new, is_distrusted);
        let enrolment =
            EnrolmentRequest { location: new, replaces: Some(&old.hsm_id), record: &record };
        let mut marked = self.description().clone();
        if is_healthy && !is_same_machine {
            // It can give a receipt for its secrets, and the cluster is never short of a member.
            self.enrol(self.description().clone(), &enrolment)?;
            self.reconcile_servers()?;
            self.check_settings_of_successor(new)?;
            marked.mark_for_removal(&old.hsm_id, PendingRemoval::default());
            self.save_with_record(marked, &record)?;
            return self.reconcile();
        }
        if self.initial().description().hsms.len() == 1 {
            refuse!(
                RemovalRefused,
                "{} is the only server. If it works, add another with {} first. If it is lost, only a \
                 backup has its keys: use `strongroom restore`",
                old.whereabouts(),
                cure!(self, "add SERVER")
            );
        }
        self.check_successor(old, new)?;
        marked.mark_for_removal(
            &old.hsm_id,
            PendingRemoval { force: true, ..self.removal_of(old, is_distrusted) },
        );
        if is_same_machine && !marked.staying().iter().any(|hsm| hsm.is_on(new)) {
            // It takes a token again only once it is erased.
            self.check_can_be_attested(old)?;
            self.check_seal(old, new)?;
            self.save_with_record(marked.clone(), &record)?;
            self.reconcile_servers()?;
        }
        self.enrol(marked, &enrolment)?;
        self.reconcile()
    }

    /// The HSM that a named server had when the command began.
    fn initial_hsm_id(&self, location: &ServerLocation) -> Need<Option<&String>> {
        self.server(location)?;
        match self.initial().server(location) {
            Some(ServerState::Unreachable(problem) | ServerState::Refusing(_, problem)) => {
                refuse!(ServerUnavailable, "{problem}")
            }
            state => Ok(state.and_then(ServerState::claimed).map(|it| &it.hsm_id)),
        }
    }

    /// Replacing a server by another member would only shrink the cluster. An interrupted `replace` may have added it,
    /// though.
    fn check_is_no_member(&self, old: &HsmDescription, new: &ServerLocation) -> Need {
        let Some(hsm_id) = self.initial_hsm_id(new)? else { return Ok(()) };
        let server =
            self.initial().description().hsm(hsm_id).ok().and_then(|hsm| hsm.server.as_ref());
        let Some(server) = server.filter(|it| it.has_joined) else { return Ok(()) };
        let is_successor = match self.record_of_leaving(&old.hsm_id) {
            Some(record) => {
                record.joining.iter().any(|it| it.name == new.name || it.hsm_id == *hsm_id)
            }
            None => old.leaving.is_some(),
        };
        if is_successor || server.replaces.as_ref() == Some(&old.hsm_id) {
            return Ok(());
        }
        refuse!(
            ServerInUse,
            "{} is a member already, so it can't replace {name}. Name an empty server, or shrink the cluster with {}",
            server.location,
            cure!(self, "leave {}", old.name()),
            name = old.name(),
        )
    }

    /// An interrupted `--force` must still end with a new key, from whichever directory.
    fn is_distrusted(&self, hsm: &HsmDescription) -> bool {
        hsm.leaving.as_ref().is_some_and(|it| it.distrusted)
            || self.record_of_leaving(&hsm.hsm_id).is_some_and(|it| it.distrusted)
    }

    /// Whether it worked when the command began, or only waited to start or join.
    fn was_healthy(&self, hsm: &HsmDescription) -> bool {
        let Some(server) = self.initial().server_of(hsm) else { return false };
        !has_joined(hsm)
            || server.hsm.as_ref().is_ok_and(|it| {
                matches!(it.status.state(), HsmState::Serving | HsmState::CatchingUp)
                    && impairment(&it.status).is_none()
                    && it.status.problems_of(ProblemKind::ReplicaMismatch).next().is_none()
            })
    }

    fn check_seal(&self, old: &HsmDescription, location: &ServerLocation) -> Need {
        let server = self.initial().server(location).and_then(ServerState::claimed);
        if server.is_some_and(|it| !it.info.is_version_0_3()) {
            self.once(Step::CheckSeal(Target::at(&old.hsm_id, location))).reword(|problem| {
                format!("{problem}\nNothing was changed: the new HSM needs a seal first.")
            })?;
        }
        Ok(())
    }

    /// The old server is not in the description: an interrupted `replace` or a `recover` may have removed it.
    fn finish_replacement(&self, name: &str, new: Option<&ServerLocation>, force: bool) -> Need {
        let departed = self.initial().description().find_departed(name);
        let recorded = self.record_of_leaving(name).and_then(|it| it.leaving.as_ref());
        let former = departed
            .and_then(|hsm| hsm.location().cloned())
            .or_else(|| Some(self.location_of(&recorded?.name)));
        let Some(former) = former else {
            // Only the cluster knows, and the directory may be out of date.
            self.leader()?;
            refuse!(
                UnknownServer,
                "the cluster has no server {name}. {} lists them, and {} adds one",
                cure!(self, "status"),
                cure!(self, "add SERVER")
            );
        };
        let new = std::slice::from_ref(new.unwrap_or(&former));
        self.observe(new)?;
        self.report_departed(name, force)?;
        self.add(new)
    }

    /// For a repeated command. `force` comes too late for an HSM that has given a receipt.
    pub(crate) fn report_departed(&self, name: &str, force: bool) -> Need {
        let departed = self.initial().description().find_departed(name);
        let is_recorded_as_forced = self.record_of_leaving(name).is_some_and(|it| it.distrusted);
        if force && !is_recorded_as_forced {
            let leaving = departed.and_then(|hsm| hsm.leaving.as_ref());
            let name = departed.map_or_else(|| name.to_owned(), HsmDescription::name);
            mismatches::check_left_by_force(&name, leaving, self.cure_context())?;
        }
        let Some(hsm) = departed else {
            self.erase_recorded_leaver(name)?;
            return self.report("departed", format_args!("{name} has left the cluster already"));
        };
        self.observe(&Vec::from_iter(hsm.location().cloned()))?;
        let name = hsm.name();
        self.report("departed", format_args!("{name} has left the cluster already"))?;
        self.initial().server_of(hsm).map_or(Ok(()), |_| self.report_not_erased(&name))
    }

    fn report_not_erased(&self, name: &str) -> Need {
        let cure = "If nobody needs them, stop the server and empty its --dir, or give an appliance a new disk";
        self.report(
            "not erased",
            format_args!("! {name} is not erased, and may have old keys. {cure}"),
        )
    }

    /// Another directory's command was interrupted between the removal and the erasure.
    fn erase_recorded_leaver(&self, name: &str) -> Need {
        let Some(record) = self.record_of_leaving(name) else { return Ok(()) };
        // `add` erases a server that joins again.
        let left = record.leaving.as_ref().filter(|it| !records::adds(record, &it.name));
        let Some(left) = left else { return Ok(()) };
        let target = Target::at(&left.hsm_id, &self.location_of(&left.name));
        self.observe(std::slice::from_ref(&target.location))?;
        let is_listed = self.leader()?.status.members.iter().any(|it| it.hsm_id == left.hsm_id);
        let is_left = match self.initial().server(&target.location) {
            Some(ServerState::Claimed(it)) if it.hsm_id == left.hsm_id && !is_listed => {
                self.attempt(Step::EraseUnknown { target, force: true })?.is_err()
            }
            state => matches!(state, Some(ServerState::Unreachable(_) | ServerState::Refusing(..))),
        };
        if is_left {
            self.report_not_erased(&left.name)?;
        }
        Ok(())
    }

    fn location_of(&self, name: &str) -> ServerLocation {
        let port_offset = self.description().hsms.first().map_or(0, |hsm| hsm.port_offset);
        ServerLocation { name: name.to_owned(), port_offset, via: None }
    }

    pub(crate) fn refuse_unknown<T>(&self, name: &str) -> Need<T> {
        let status = cure!(self, "status");
        refuse!(UnknownServer, "the region has no HSM {name}; {status} lists its HSMs")
    }

    /// An interrupted `replace` has marked a server that was down. If that one is back, it must not go without its successor.
    fn keep_replaced_servers(&self, leaver: &HsmDescription, marked: &mut ClusterDescription) {
        let joining = self.initial().description().hsms.iter().filter(|it| !has_joined(it));
        let replaced =
            Vec::from_iter(joining.filter_map(|it| it.server.as_ref()?.replaces.as_ref()));
        for old in marked.hsms.iter_mut().filter(|it| it.hsm_id != leaver.hsm_id) {
            if replaced.contains(&&old.hsm_id) && !self.is_distrusted(old) && self.was_healthy(old)
            {
                old.leaving = None;
            }
        }
    }

    /// Other HSMs that are down or yet to join stay so, and are only reported.
    pub(crate) fn leave(&self, name: &str, force: bool) -> Need {
        self.lock_appliances(force.then_some(name))?;
        let initial = self.initial().description();
        let found = initial.find_hsm(name);
        let server = found.and_then(HsmDescription::location).map_or(name, |it| &it.name);
        let is_only_expected = found.is_none()
            && self.request.has_kit
            && self.initial().unfinished().iter().any(|it| records::adds(it, name));
        if is_only_expected {
            // This comes first: `status` advises `--force`, which is refused for a server that has given a receipt.
            self.give_up_records(name)?;
            self.report(
                "given up",
                format_args!(
                    "{name} is no longer expected. If it is claimed, `add` erases it first"
                ),
            )?;
        }
        if let Some(hsm) = found {
            let (force, mut marked) =
                (force || self.is_distrusted(hsm), self.description().clone());
            self.keep_replaced_servers(hsm, &mut marked);
            marked.mark_for_removal(&hsm.hsm_id, self.removal_of(hsm, force));
            self.save_with_record(marked, &records::of_leave(hsm, force))?;
        } else if initial.find_departed(name).is_some() || self.record_of_leaving(name).is_some() {
            // A server that never joined had no keys.
            self.report_departed(
                name,
                force && initial.find_departed(name).is_none_or(has_joined),
            )?;
        } else if !is_only_expected {
            return self.refuse_unknown(name);
        }
        self.remove_marked()?;
        if self.leader()?.status.changing {
            self.wait_at_most(Condition::StableVoters, LEADER_TIMEOUT)?;
        }
        self.report_members_out_of_service()?;
        self.publish_members()?;
        if self.request.has_kit {
            self.update_gateways()?;
        }
        self.give_up_records(server)?;
        self.clear_records(|_| false)?;
        self.require_appliances()
    }
}
