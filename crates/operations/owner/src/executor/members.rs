//! The steps that claim, start, admit, remove and erase servers.

use std::time::{Duration, Instant};

use strongroom_description::{ClusterDescription, HsmDescription, ServerLocation};
use strongroom_planner::membership::describe;
use strongroom_planner::{ApplianceStep, Observation, StepEffect, Target};
use strongroom_protocols::server::ServerRequest;
use strongroom_provisioner::admin::AdminClient;
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::driver::{self, ServerClient};
use strongroom_provisioner::reconcile::members;
use strongroom_provisioner::service_health::wait_for_gateways;
use strongroom_provisioner::{Error, Progress, Result, usage};
use strongroom_wire::refusal::RefusalKind;

use super::{CommandExecutor, PAUSE_MAX, misplaced};
use crate::claim::VerifiedServer;
use crate::{CommandEnvironment, OwnerSession, appliance};

/// The time for a member that was away to take the current member list.
const REINTRODUCTION_TIMEOUT: Duration = Duration::from_secs(30);

impl CommandExecutor<'_> {
    pub(super) fn verify_token(
        &mut self,
        dir: &OwnerDir,
        location: &ServerLocation,
        confirms: bool,
    ) -> Result {
        let server = VerifiedServer::verify(dir, location, self.environment)?;
        if confirms {
            server.confirm(self.environment.prompts)?;
        }
        self.verified.push(server);
        Ok(())
    }

    pub(super) fn claim(
        &self,
        session: &OwnerSession,
        state: &Observation,
        target: &Target,
    ) -> Result {
        let verified = self.verified.iter().rfind(|it| it.location == target.location);
        let verified = verified
            .ok_or_else(|| usage!("{target} has not proved its token: repeat this command"))?;
        let appliances = self.environment.appliances;
        let settings = self
            .appliance_settings
            .clone()
            .map(|it| appliances.with_former_zone(it, state, target));
        verified.claim(
            session,
            (state.description(), &target.hsm_id),
            settings.as_ref(),
            self.environment,
        )
    }

    pub(super) fn run_appliance_step(
        &mut self,
        session: &OwnerSession,
        step: &ApplianceStep,
        state: &Observation,
    ) -> Result<StepEffect> {
        let CommandEnvironment { appliances, progress, .. } = self.environment;
        let (dir, description) = (&session.dir, state.description());
        let result = match step {
            ApplianceStep::Attest(location) => self.attest(dir, location, state),
            ApplianceStep::Claim { target, .. } => {
                self.claim(session, state, target)?;
                with_server(dir, target, |it| appliance::await_claimed(it, progress))
            }
            ApplianceStep::AwaitEmpty(location) => appliance::await_empty(dir, location, progress),
            ApplianceStep::RaiseLevel => {
                members::connect_to_leader(dir, &description.hsms)?.0.raise_level().map(drop)
            }
            ApplianceStep::SetRules(rules) => {
                appliance::set_rules(session, (state.appliance_rules(), rules), progress)
            }
            ApplianceStep::CompareSettings(target) => {
                return with_server(dir, target, |it| appliances.changes.compare(it, progress));
            }
            ApplianceStep::StoreSettings(target) => {
                with_server(dir, target, |it| appliances.changes.store(it, progress))
            }
            ApplianceStep::Restart(target) => {
                with_server(dir, target, |it| appliance::restart(it, (state, target), progress))?;
                self.upgrade_lock.forget(&hsm_of(target));
                wait_for_gateways(dir, description)
            }
        };
        result.map(|()| StepEffect::Changed)
    }

    /// The settings are checked here too, because nothing has changed yet.
    fn attest(&mut self, dir: &OwnerDir, location: &ServerLocation, state: &Observation) -> Result {
        let CommandEnvironment { appliances, progress, .. } = self.environment;
        let server = VerifiedServer::verify(dir, location, self.environment)?;
        let identity = server.appliance.as_ref().ok_or_else(|| misplaced(&"attest a server"))?;
        let others =
            self.verified.iter().filter_map(|it| Some((&it.location, it.appliance.as_ref()?)));
        appliance::check_machine_is_free((location, identity), state, others)?;
        if self.appliance_settings.is_none() {
            self.appliance_settings = Some(appliances.new_settings(dir, state)?);
        }
        progress.step(format_args!(
            "{location} has proved its image, on the machine {}",
            identity.machine
        ));
        self.verified.push(server);
        Ok(())
    }
}

/// An HSM for a driver, which reaches it through its server and so needs no address.
pub(super) fn hsm_of(target: &Target) -> HsmDescription {
    describe(target.hsm_id.clone(), &target.location, std::net::Ipv4Addr::UNSPECIFIED.into())
}

pub(super) fn with_server<T>(
    dir: &OwnerDir,
    target: &Target,
    work: impl FnOnce(&ServerClient<'_>) -> Result<T>,
) -> Result<T> {
    work(
        &ServerClient::of(dir, &hsm_of(target))
            .ok_or_else(|| Error::unknown_hsm(&target.hsm_id))?,
    )
}

/// Sends a request to a server, if it still is this HSM's.
fn call(dir: &OwnerDir, target: &Target, request: &ServerRequest) -> Result {
    with_server(dir, target, |server| server.open()?.call(request).map(drop))
}

pub(super) fn connect(dir: &OwnerDir, target: &Target) -> Result<AdminClient> {
    driver::connect(dir, &hsm_of(target))
}

pub(super) fn rename(dir: &OwnerDir, target: &Target) -> Result {
    call(dir, target, &ServerRequest::Rename(target.location.name.clone()))
}

pub(super) fn check_seal(dir: &OwnerDir, target: &Target) -> Result {
    call(dir, target, &ServerRequest::CheckSeal)
}

pub(super) fn erase_unknown(
    dir: &OwnerDir,
    target: &Target,
    force: bool,
    progress: &Progress,
) -> Result {
    call(dir, target, &ServerRequest::Erase { force })?;
    progress.step(format_args!("{target} erased: its {} is no longer a member", target.hsm_id));
    Ok(())
}

fn described(description: &ClusterDescription, targets: &[Target]) -> Vec<HsmDescription> {
    targets.iter().filter_map(|it| description.hsm(&it.hsm_id).ok()).cloned().collect()
}

pub(super) fn start(
    dir: &OwnerDir,
    description: &ClusterDescription,
    targets: &[Target],
    progress: &Progress,
) {
    let hsms = described(description, targets);
    let started =
        driver::in_parallel(&hsms, |hsm| driver::of(dir, hsm).start(description, false).map(drop));
    for (hsm, _) in hsms.iter().zip(started).filter(|(_, it)| it.is_ok()) {
        progress.step(format_args!("{} is running on {}", hsm.hsm_id, hsm.whereabouts()));
    }
}

pub(super) fn admit(
    session: &OwnerSession,
    description: &ClusterDescription,
    target: &Target,
    progress: &Progress,
) -> Result {
    let OwnerSession { dir, kit } = session;
    let (mut leader, status) = members::connect_to_leader(dir, &description.hsms)?;
    let hsm = description.hsm(&target.hsm_id)?;
    // Its device key is new if it has lost its data.
    driver::of(dir, hsm).refresh_files()?;
    match members::admit(
        dir,
        &description.cluster_id,
        (&mut leader, &status),
        hsm,
        Some(kit),
        progress,
    )? {
        Some(approvals) => Err(Error::Refusing(RefusalKind::Prohibited, approvals)),
        None => Ok(()),
    }
}

pub(super) fn reintroduce(
    dir: &OwnerDir,
    description: &ClusterDescription,
    target: &Target,
    progress: &Progress,
) -> Result {
    let (hsm, deadline) =
        (description.hsm(&target.hsm_id)?, Instant::now() + REINTRODUCTION_TIMEOUT);
    while !members::reintroduce(dir, &description.cluster_id, hsm, &description.hsms)? {
        if Instant::now() > deadline {
            return Err(Error::Failed(format!(
                "the other members do not reach {target}: check its port 2225"
            )));
        }
        std::thread::sleep(PAUSE_MAX);
    }
    progress.step(format_args!("{} received the current member list", hsm.hsm_id));
    Ok(())
}

pub(super) fn update_addresses(
    dir: &OwnerDir,
    description: &ClusterDescription,
    targets: &[Target],
) -> Result {
    members::update_addresses(dir, &described(description, targets))
}

pub(super) fn erase_removed(
    dir: &OwnerDir,
    description: &ClusterDescription,
    target: &Target,
) -> Result {
    driver::of(dir, description.hsm(&target.hsm_id)?).erase()
}
