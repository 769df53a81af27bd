//! Carries out the planner's steps on the simulated site, and is killed at one of them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use strongroom_cluster::Node;
use strongroom_description::{ClusterDescription, HsmDescription, ServerLocation};
use strongroom_planner::{
    DirectoryState, Executor, FailureKind, Observation, ObservedProcess, ObservedServer,
    RotationStep, SetupStep, Step, StepEffect, Target, UnavailableReason, UpgradeStep, records,
};
use strongroom_vault::{Command, Entry, MajorityContact, Outcome, Phase, Replicator as _, State};
use strongroom_wire::cure::CureContext;
use strongroom_wire::ownership::{FormerIdentity, KitRotation, Ownership};

use super::observer::{self, ownership};
use super::site::{CLUSTER_ID, Claim, Kit, Site, location};
use super::{checks, users};
use crate::lockstep::pass;
use crate::network::MachineId;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A step waits for so many intervals.
const POLLS_MAX: u32 = 200;

/// Why a step has failed.
#[derive(Debug)]
pub(super) struct StepError(pub FailureKind, pub String);

impl fmt::Display for StepError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.1)
    }
}

pub(super) type StepResult<T = ()> = Result<T, StepError>;

pub(super) fn failure(message: impl ToString) -> StepError {
    StepError(FailureKind::Other, message.to_string())
}

/// One process of the owner's program.
pub(super) struct SimulatedExecutor {
    pub site: Site,
    /// Which copy of the directory it has.
    pub directory: usize,
    /// The kit that it has opened.
    pub kit: Kit,
    /// In `kit rotate`: it also has that kit's successor, once that is saved.
    pub rotates: bool,
    /// It is killed after so many steps.
    pub steps_left: usize,
    new_machines: BTreeMap<(String, u32), MachineId>,
}

impl SimulatedExecutor {
    pub(super) fn new(site: &Site, directory: usize, kit: Kit, steps_left: usize) -> Self {
        Self {
            site: site.clone(),
            directory,
            kit,
            rotates: false,
            steps_left,
            new_machines: BTreeMap::new(),
        }
    }

    /// Observes these servers as the holder of a kit.
    pub(super) fn observe_as(&mut self, kit: Kit, locations: &[ServerLocation]) -> Observation {
        let found = self.site.lock().directories[self.directory].description.clone();
        let is_stored = found.is_some();
        let description = found.unwrap_or_else(|| ClusterDescription::new(CLUSTER_ID, false));
        let mut servers: Vec<ObservedServer> = Vec::new();
        for location in description.locations().chain(locations) {
            let new_machine = |erasures| {
                *self
                    .new_machines
                    .entry((location.name.clone(), erasures))
                    .or_insert_with(|| self.site.new_machine())
            };
            if servers.iter().all(|it| it.location != *location) {
                let state = observer::observe(&self.site, &location.name, kit, new_machine);
                servers.push(ObservedServer { location: location.clone(), state });
            }
        }
        let process = |hsm: &HsmDescription| {
            let server = self.site.server(&hsm.hsm_id);
            let report = server.claim.and_then(|it| observer::report(&self.site, &it, kit));
            ObservedProcess {
                hsm_id: hsm.hsm_id.clone(),
                has_exited: report.is_none(),
                is_started: false,
                is_restarting: server.is_restarting,
                report: report
                    .ok_or_else(|| UnavailableReason(format!("{} is not running", hsm.hsm_id))),
            }
        };
        let processes =
            description.hsms.iter().filter(|it| it.server.is_none()).map(process).collect();
        let cures = CureContext { mode: self.site.lock().region, ..CureContext::default() };
        let directory = DirectoryState { description, is_stored, cures };
        Observation {
            directory,
            servers,
            processes,
            now: self.site.world.true_time_ms() / 1000,
            ..Observation::default()
        }
    }

    pub(super) fn save(&self, description: &ClusterDescription) {
        let mut description = description.clone();
        // Here a successor has a machine of its own.
        for hsm in description.hsms.iter_mut().filter(|it| it.server.is_none()) {
            hsm.address = observer::address(
                hsm.hsm_id.trim_start_matches("hsm-").parse().unwrap_or_default(),
            );
        }
        self.site.lock().directories[self.directory].description = Some(description);
    }

    fn run_step(&self, step: &Step, state: &Observation) -> StepResult<StepEffect> {
        let kit =
            if self.rotates && !state.obeys_former_kit { self.kit.successor() } else { self.kit };
        let (site, session) =
            (&self.site, Session { site: &self.site, kit, description: state.description() });
        match step {
            Step::Save(description) => self.save(description),
            Step::Setup(SetupStep::CreateDirectory(description)) => {
                self.save(description);
                site.lock().saved_kit = Some(kit);
            }
            Step::RecordUnfinished(record) => {
                session.edit_ownership(|it, _| records::insert(it, record))?
            }
            Step::ClearUnfinished(texts) => {
                session.edit_ownership(|it, _| records::remove(it, texts))?
            }
            Step::VerifyToken { location, .. } => session.check_is_empty(location)?,
            Step::Claim(target) => session.claim(target)?,
            Step::EraseUnknown { target, force } => session.erase_unknown(target, *force)?,
            Step::Start(all) => {
                all.iter().for_each(|it| drop(session.target(it).and_then(|it| session.start(&it))))
            }
            Step::Initialise(_) => {
                let command = Command::InitialiseCluster {
                    cluster_certificate: kit.bytes(),
                    trust_anchor: kit.bytes(),
                };
                propose(&*session.leader()?, command)?;
            }
            Step::Member(step) => session.run_member_step(step)?,
            Step::ArchiveAudit { hsm, .. } => drop(session.reach(&session.target(hsm)?)?),
            Step::CreateRegionUsers => {
                if site.read(|state| state.phase()) != Some(Phase::Active) {
                    users::activate(site)?;
                }
                users::create_key_user(site)?
            }
            Step::SignKey { .. } => session.sign_key()?,
            Step::WriteClientConfig { servers, generation } => {
                let written = (servers.clone(), *generation);
                let former =
                    site.lock().directories[self.directory].client_config.replace(written.clone());
                return Ok(StepEffect::of(former != Some(written)));
            }
            Step::BackUp => wait_for(|| checks::can_back_up(site).then_some(()))
                .ok_or_else(|| failure("no backup can be made"))?,
            Step::Gateway(kind, step) => return session.run_gateway_step((*kind, step), state),
            Step::Setup(SetupStep::Activate) => users::activate(site)?,
            Step::Setup(SetupStep::CreateCryptoUser) => users::create_key_user(site)?,
            Step::Rotation(step) => session.run_rotation_step(step)?,
            Step::Upgrade(step) => session.run_upgrade_step(step, self.steps_left == 0)?,
            Step::Report { topic, .. } if topic == Step::KEPT_KEY => {
                site.lock().has_reported_kept_key = true
            }
            // The others print, ask or check, or write files that no other step reads.
            _ => {}
        }
        Ok(StepEffect::Changed)
    }

    fn check_is_alive(&self) -> StepResult {
        if self.steps_left == 0 { Err(failure("killed")) } else { Ok(()) }
    }
}

impl Executor for SimulatedExecutor {
    type Error = StepError;

    fn observe(&mut self, named: &[ServerLocation]) -> StepResult<Observation> {
        self.check_is_alive()?;
        let new_kit = Some(self.kit.successor())
            .filter(|it| self.rotates && self.site.lock().saved_kit == Some(*it));
        let under_new_kit = new_kit.map(|kit| self.observe_as(kit, named));
        let observation = match under_new_kit
            .filter(|it| it.servers.iter().any(|it| it.state.claimed().is_some()))
        {
            Some(observation) => observation,
            None => {
                Observation { obeys_former_kit: self.rotates, ..self.observe_as(self.kit, named) }
            }
        };
        // Another command may change the cluster between an observation and its step.
        pass(Duration::from_millis(3));
        Ok(observation)
    }

    fn execute(&mut self, step: &Step, state: &Observation) -> StepResult<StepEffect> {
        self.check_is_alive()?;
        self.steps_left -= 1;
        let result = self.run_step(step, state);
        let problem = result.as_ref().err().map(|it| format!(": {it:?}")).unwrap_or_default();
        self.site.world.trace.note(format_args!("directory {}: {step}{problem}", self.directory));
        result
    }

    fn kind_of(error: &StepError) -> FailureKind {
        error.0
    }

    fn pause(&mut self) {
        pass(POLL_INTERVAL);
    }

    fn elapsed(&self) -> Duration {
        Duration::from_millis(self.site.world.trace.now_ms())
    }
}

/// Polls for a few seconds.
pub(super) fn wait_for<T>(mut find: impl FnMut() -> Option<T>) -> Option<T> {
    (0..POLLS_MAX).find_map(|_| {
        find().or_else(|| {
            pass(POLL_INTERVAL);
            None
        })
    })
}

/// Proposes as the HSM itself.
pub(super) fn propose(node: &Node, command: Command) -> StepResult<Outcome> {
    node.propose(Entry::of_system(command)).map_err(failure)?.result.map_err(|refusal| {
        let is_prohibited = refusal.ckr == cryptoki_sys::CKR_ACTION_PROHIBITED;
        StepError(
            if is_prohibited { FailureKind::Prohibited } else { FailureKind::Other },
            refusal.message,
        )
    })
}

/// What one step acts with.
pub(super) struct Session<'a> {
    pub site: &'a Site,
    pub kit: Kit,
    pub description: &'a ClusterDescription,
}

impl Session<'_> {
    /// The server, if it responds, obeys this kit and still has this HSM.
    pub(super) fn reach(&self, target: &Target) -> StepResult<Claim> {
        let server = self.site.server(&target.location.name);
        if server.is_off {
            return Err(StepError(FailureKind::Connection, format!("{target} is off")));
        }
        let claim = server.claim.filter(|it| it.kit == self.kit && it.hsm_id() == target.hsm_id);
        claim
            .ok_or_else(|| failure(format_args!("{target} refuses the caller, or has another HSM")))
    }

    fn reach_hsm(&self, hsm: &HsmDescription) -> Option<Claim> {
        self.reach(&Target { hsm_id: hsm.hsm_id.clone(), location: location(&hsm.name()) }).ok()
    }

    /// A member that has all committed changes.
    pub(super) fn leader(&self) -> StepResult<Arc<Node>> {
        let is_current = |node: &Arc<Node>| {
            node.contact() == MajorityContact::Connected && node.read_barrier().is_ok()
        };
        let holders = self.description.hsms.iter().filter(|it| !it.witness);
        wait_for(|| holders.clone().find_map(|hsm| self.reach_hsm(hsm)?.node().filter(is_current)))
            .ok_or_else(|| StepError(FailureKind::NoLeader, "no member knows a leader".to_owned()))
    }

    /// Proposes a command that the kit has signed.
    pub(super) fn propose_signed(&self, node: &Node, command: Command) -> StepResult<Outcome> {
        let state = node.state().read();
        if Kit::of(&state) != Some(self.kit) {
            return Err(failure("the signature is not the owner's"));
        }
        let command =
            state.owner_signed(state.owner_id(), command).map_err(|it| failure(it.message))?;
        drop(state);
        propose(node, command)
    }

    fn edit_ownership(&self, change: impl FnOnce(&mut Ownership, &State)) -> StepResult {
        let node = self.leader()?;
        let state = node.state().read();
        let present = ownership(&state);
        let mut changed = present.clone();
        change(&mut changed, &state);
        if changed == present {
            return Ok(());
        }
        changed.version += 1;
        let trust_anchor = changed
            .rotation
            .clone()
            .filter(|_| changed.rotation != present.rotation)
            .map(|it| it.trust_anchor);
        let (previous, members_version) = (state.ownership().to_vec(), state.topology_version());
        drop(state);
        let command = Command::SetOwnership {
            previous,
            members_version,
            ownership: changed.encode_to_vec(),
            trust_anchor,
        };
        propose(&node, command).map(drop).map_err(|it| StepError(FailureKind::Conflict, it.1))
    }

    fn sign_key(&self) -> StepResult {
        let node = self.leader()?;
        wait_for(|| (!node.state().read().rotation_due()).then_some(()))
            .ok_or_else(|| failure("the new key is not made yet"))?;
        let generation = node.state().read().generation();
        if self.site.lock().region.is_some() && !node.state().read().cluster_key_compromised() {
            return Ok(());
        }
        if Kit::of(&node.state().read()) != Some(self.kit) {
            return Err(failure("the certificate is not the owner's"));
        }
        propose(
            &node,
            Command::InstallClusterCertificate {
                generation,
                cluster_certificate: self.kit.bytes(),
            },
        )
        .map(drop)
    }

    fn run_rotation_step(&self, step: &RotationStep) -> StepResult {
        match step {
            RotationStep::ListAccess => {
                let list = strongroom_engine::access_list(&self.leader()?.state().read());
                self.site.lock().listed_access = Some(list);
            }
            RotationStep::SaveKit => self.site.lock().saved_kit = Some(self.kit.successor()),
            RotationStep::Commit => self.commit()?,
            RotationStep::EndFormerIdentity => {
                self.edit_ownership(|it, _| it.former_identity = None)?
            }
            _ => {}
        }
        Ok(())
    }

    /// Each member needs a certificate from the new kit.
    fn commit(&self) -> StepResult {
        let (new, mut is_certified) = (self.kit.successor().bytes(), true);
        let reached: Vec<_> = self
            .description
            .hsms
            .iter()
            .filter_map(|it| self.reach_hsm(it))
            .map(|it| it.hsm_id())
            .collect();
        self.edit_ownership(|ownership, state| {
            is_certified = reached.len() == self.description.hsms.len()
                && state.members().all(|it| reached.contains(&it.hsm_id));
            if is_certified {
                ownership.unfinished.clear();
                ownership.former_identity = Some(FormerIdentity::default());
                ownership.rotation = Some(KitRotation {
                    trust_anchor: new.clone(),
                    backup_key: new,
                    ..KitRotation::default()
                });
            }
        })?;
        if is_certified { Ok(()) } else { Err(failure("a server gets no new certificate")) }
    }

    /// If the command `is_killed` during a restart, only a server starts its HSM by itself.
    fn run_upgrade_step(&self, step: &UpgradeStep, is_killed: bool) -> StepResult {
        let is_region = self.site.lock().region.is_some();
        let set_marker = |name: &str, value| {
            self.site.lock().servers.entry(name.to_owned()).or_default().is_restarting = value
        };
        match step {
            UpgradeStep::Restart(hsm) => {
                let target = self.target(hsm)?;
                set_marker(&target.location.name, true);
                self.stop_for_upgrade(&target)?;
                if !(is_killed && is_region) {
                    self.site.start(&target.location.name);
                }
            }
            UpgradeStep::Resume(hsm) => self.start(&self.target(hsm)?)?,
            UpgradeStep::ConfirmRestart { target, .. } => {
                set_marker(&self.target(target)?.location.name, false)
            }
            UpgradeStep::Lock { .. } | UpgradeStep::CheckSeal(_) => {}
        }
        Ok(())
    }
}
