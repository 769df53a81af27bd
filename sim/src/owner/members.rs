//! The steps that claim, start, admit, remove and erase simulated servers.

use std::sync::Arc;

use strongroom_cluster::Node;
use strongroom_cluster::removal::{self, RemovalHost as _};
use strongroom_description::ServerLocation;
use strongroom_planner::{ClusterRequest, FailureKind, MemberStep, MemberTarget, Target};
use strongroom_store::ClusterSecrets;
use strongroom_vault::{
    Command, Endorsement, JoinPolicy, NodeId, Outcome, Personality, Replicator as _,
};

use super::executor::{Session, StepError, StepResult, failure, propose};
use super::removal::SimulatedHost;
use super::site::{CLUSTER_ID, Claim, location};
use crate::cluster;
use crate::hsm::Hsm;

fn add_member(hsm: &Hsm) -> Command {
    Command::AddMember {
        member: hsm.member(),
        endorsement: Endorsement::Provisioner,
        replaces: None,
    }
}

fn refused(message: impl ToString) -> StepError {
    StepError(FailureKind::RemovalRefused, message.to_string())
}

fn raise_level(node: &Node) -> StepResult {
    let state = node.state().read();
    let (present, known) = (state.level(), state.level_known());
    drop(state);
    if known > present {
        propose(node, Command::RaiseLevel { level: known }).map(drop)
    } else {
        Ok(())
    }
}

impl Session<'_> {
    /// The HSM with its server, or its place in a region.
    pub(super) fn target(&self, hsm: &MemberTarget) -> StepResult<Target> {
        let name = self.description.hsm(&hsm.hsm_id).map_err(failure)?.name();
        Ok(Target { hsm_id: hsm.hsm_id.clone(), location: location(&name) })
    }

    pub(super) fn run_member_step(&self, step: &MemberStep) -> StepResult {
        match step {
            MemberStep::Request { via, request } => self.on(via, |member| match request {
                ClusterRequest::Admit { hsm, .. } => self.admit(member, &self.target(hsm)?),
                ClusterRequest::Reintroduce(hsm) => self.reintroduce(member, &self.target(hsm)?),
                ClusterRequest::Remove { hsm, receipt } => {
                    removal::remove(member, &receipt.request(&hsm.hsm_id))
                        .map(drop)
                        .map_err(refused)
                }
                ClusterRequest::RaiseLevel => raise_level(member.node()),
            }),
            MemberStep::PrepareLeave(hsm) => {
                self.on(hsm, |it| it.agree_to_leave().map(drop).map_err(refused))
            }
            MemberStep::Erase(hsm) => {
                let target = self.target(hsm)?;
                if let Ok(machine) = hsm.hsm_id.trim_start_matches("hsm-").parse() {
                    self.site.world.expel(machine);
                }
                if self.reach(&target).is_ok() {
                    self.site.erase(&target.location.name);
                }
                Ok(())
            }
            MemberStep::UpdateAddresses { .. }
            | MemberStep::ConfirmReady(_)
            | MemberStep::ReportLevel { .. } => Ok(()),
        }
    }

    /// Has an HSM do something. If it ends meanwhile, its answer is lost.
    fn on(
        &self,
        hsm: &MemberTarget,
        work: impl FnOnce(&SimulatedHost<'_>) -> StepResult,
    ) -> StepResult {
        let ended = || StepError(FailureKind::Connection, format!("{hsm} has ended"));
        self.reach(&self.target(hsm)?)?;
        let host = SimulatedHost::of(self.site, &hsm.hsm_id).ok_or_else(ended)?;
        let result = work(&host);
        if host.is_alive() { result } else { Err(ended()) }
    }

    pub(super) fn check_is_empty(&self, location: &ServerLocation) -> StepResult {
        let server = self.site.server(&location.name);
        if server.is_off || server.claim.is_some() {
            Err(failure(format_args!("{location} takes no token")))
        } else {
            Ok(())
        }
    }

    pub(super) fn claim(&self, target: &Target) -> StepResult {
        self.check_is_empty(&target.location)?;
        let claim = Claim {
            machine: target.hsm_id.trim_start_matches("hsm-").parse().map_err(failure)?,
            kit: self.kit,
            founds: self.description.hsm(&target.hsm_id).is_ok_and(|it| !it.joins),
            is_witness: self.description.hsm(&target.hsm_id).is_ok_and(|it| it.witness),
            is_started: false,
            hsm: None,
            has_joined: false,
            is_zeroised: false,
            gateways: Vec::new(),
        };
        self.site.lock().servers.entry(target.location.name.clone()).or_default().claim =
            Some(claim);
        Ok(())
    }

    pub(super) fn erase_unknown(&self, target: &Target, force: bool) -> StepResult {
        let claim = self.reach(target)?;
        let has_keys = claim.has_joined
            && !claim.is_zeroised
            && claim.hsm.is_some_and(|it| it.ended().is_none());
        if has_keys && !force {
            self.site.lock().refused_erasure = Some(target.location.name.clone());
            return Err(failure(format_args!("{target} has keys")));
        }
        self.site.erase(&target.location.name);
        Ok(())
    }

    /// The server's HSM. The world counts it only once it has joined.
    fn hsm(&self, target: &Target) -> StepResult<Arc<Hsm>> {
        let (claim, world) = (self.reach(target)?, &self.site.world);
        if let Some(hsm) = claim.hsm {
            return Ok(hsm);
        }
        let hsm = cluster::machine(world, claim.machine, claim.is_witness);
        world.remove(claim.machine);
        hsm.install(self.site.lock().installed_level);
        if self.site.lock().region.is_none() {
            hsm.set_name(&target.location.name);
        }
        self.site.edit(&target.location.name, |it| it.hsm = Some(Arc::clone(&hsm)));
        Ok(hsm)
    }

    fn start_member(&self, target: &Target, hsm: &Arc<Hsm>) {
        self.site.world.add(Arc::clone(hsm));
        self.site.lock().has_had_keys.insert(hsm.hsm_id());
        self.site.edit(&target.location.name, |it| it.has_joined = true);
        self.site.start(&target.location.name);
    }

    pub(super) fn start(&self, target: &Target) -> StepResult {
        // A region's HSM gets its directory at its first start.
        let (name, is_region) = (&target.location.name, self.site.lock().region.is_some());
        let server = self.site.server(name);
        if is_region && server.claim.is_none() && server.erasures == 0 {
            self.claim(target)?;
        }
        let claim = self.reach(target)?;
        self.site.edit(name, |it| it.is_started = true);
        if claim.is_started || !claim.founds {
            self.site.start(name);
            return Ok(());
        }
        let hsm = self.hsm(target)?;
        hsm.secrets.adopt(ClusterSecrets::generate().map_err(failure)?).map_err(failure)?;
        hsm.becomes(NodeId(1), Vec::new());
        Node::bootstrap(&mut hsm.drive.open().map_err(failure)?.0, NodeId(1), &hsm.peer())
            .map_err(failure)?;
        self.start_member(target, &hsm);
        let node = self.leader()?;
        let (cluster_id, personality) = (CLUSTER_ID.to_owned(), Personality::CloudHsm);
        propose(
            &node,
            Command::CreateCluster {
                masking_domain: [7; 16],
                cluster_id,
                personality,
                join_policy: JoinPolicy::Automatic,
            },
        )?;
        propose(&node, add_member(&hsm)).map(drop)
    }

    fn admit(&self, member: &SimulatedHost<'_>, target: &Target) -> StepResult {
        let (node, other, hsm) = (member.node(), &member.hsm, self.hsm(target)?);
        let find = || {
            node.state().read().members().find(|it| it.hsm_id == target.hsm_id).map(|it| it.node)
        };
        if find().is_none() {
            self.propose_signed(node, add_member(&hsm))
                .or_else(|error| find().map(Outcome::MemberAdded).ok_or(error))?;
        }
        let id = find().ok_or_else(|| failure("it was removed again"))?;
        // The server may have gone meanwhile, or another command may have admitted it.
        if !self.reach(target)?.has_joined {
            if !hsm.witness {
                hsm.secrets
                    .adopt((*other.secrets.cluster().map_err(failure)?).clone())
                    .map_err(failure)?;
            }
            hsm.becomes(
                id,
                node.status().members.into_iter().map(|it| (it.node, it.peer)).collect(),
            );
            self.start_member(target, &hsm);
        }
        Ok(())
    }

    fn reintroduce(&self, member: &SimulatedHost<'_>, target: &Target) -> StepResult {
        let members = member.node().status().members;
        let hsm = self.hsm(target)?;
        hsm.becomes(hsm.node_id(), members.into_iter().map(|it| (it.node, it.peer)).collect());
        hsm.crash(&self.site.world);
        self.site.start(&target.location.name);
        Ok(())
    }

    /// Stops an HSM, whose next start is with the installed program.
    pub(super) fn stop_for_upgrade(&self, target: &Target) -> StepResult {
        self.site.await_start(&target.location.name);
        let hsm = self.hsm(target)?;
        hsm.crash(&self.site.world);
        hsm.install(self.site.lock().installed_level);
        Ok(())
    }
}
