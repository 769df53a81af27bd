//! The steps that claim, start, admit, remove and erase simulated servers.

use std::sync::Arc;

use strongroom_cluster::Node;
use strongroom_description::ServerLocation;
use strongroom_planner::{FailureKind, Target};
use strongroom_store::ClusterSecrets;
use strongroom_vault::{
    Command, Departure, Endorsement, JoinPolicy, NodeId, Outcome, Personality, Replicator as _,
    State,
};

use super::executor::{Session, StepError, StepResult, failure, propose, wait_for};
use super::site::{CLUSTER_ID, Claim};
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

impl Session<'_> {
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
        let hsm = cluster::machine(world, claim.machine, false);
        world.remove(claim.machine);
        hsm.install(self.site.lock().installed_level);
        hsm.set_name(&target.location.name);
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
        let (claim, name) = (self.reach(target)?, &target.location.name);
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

    pub(super) fn admit(&self, target: &Target) -> StepResult {
        let (member, hsm) = (self.member_other_than(&target.hsm_id)?, self.hsm(target)?);
        let (Some(node), Some(other)) = (member.node(), member.hsm) else {
            return Err(failure("the member has ended"));
        };
        let find = || {
            node.state().read().members().find(|it| it.hsm_id == target.hsm_id).map(|it| it.node)
        };
        if find().is_none() {
            self.propose_signed(&node, add_member(&hsm))
                .or_else(|error| find().map(Outcome::MemberAdded).ok_or(error))?;
        }
        let id = find().ok_or_else(|| failure("it was removed again"))?;
        // The server may have gone meanwhile, or another command may have admitted it.
        if !self.reach(target)?.has_joined {
            hsm.secrets
                .adopt((*other.secrets.cluster().map_err(failure)?).clone())
                .map_err(failure)?;
            hsm.becomes(
                id,
                node.status().members.into_iter().map(|it| (it.node, it.peer)).collect(),
            );
            self.start_member(target, &hsm);
        }
        Ok(())
    }

    pub(super) fn reintroduce(&self, target: &Target) -> StepResult {
        let members = self
            .member_other_than(&target.hsm_id)?
            .node()
            .map(|it| it.status().members)
            .unwrap_or_default();
        let hsm = self.hsm(target)?;
        hsm.becomes(hsm.node_id(), members.into_iter().map(|it| (it.node, it.peer)).collect());
        hsm.crash(&self.site.world);
        self.site.start(&target.location.name);
        Ok(())
    }

    pub(super) fn restart(&self, target: &Target) -> StepResult {
        self.site.await_start(&target.location.name);
        let hsm = self.hsm(target)?;
        hsm.crash(&self.site.world);
        hsm.install(self.site.lock().installed_level);
        self.site.start(&target.location.name);
        Ok(())
    }

    /// A real member does all of this in one request, so the command's end does not interrupt it.
    pub(super) fn remove(&self, target: &Target) -> StepResult {
        let coordinator = || {
            self.member_other_than(&target.hsm_id)?
                .node()
                .ok_or_else(|| failure("the member has ended"))
        };
        let find =
            |state: &State| state.members().find(|it| it.hsm_id == target.hsm_id).map(|it| it.node);
        let Some(node) = find(&coordinator()?.state().read()) else { return Ok(()) };
        // `None` once it is removed.
        let departure =
            || self.site.read(|state| state.member(node).map(|_| state.departure(node))).flatten();
        // The log admits one departure at a time.
        wait_for(|| match departure() {
            Some(None) => coordinator()
                .map(|it| propose(&it, Command::BeginLeave { node }).ok().map(drop))
                .transpose(),
            _ => Some(Ok(())),
        })
        .ok_or_else(|| refused("the cluster does not let it begin to leave"))??;
        wait_for(|| (!matches!(departure(), Some(Some(Departure::Leaving { .. })))).then_some(()));
        if !matches!(departure(), None | Some(Some(Departure::Released))) {
            return Err(refused("the cluster does not release it"));
        }
        let receipt = self.destroy_secrets(target)?;
        while departure().is_some() {
            match propose(&*coordinator()?, Command::RemoveMember { node, receipt }) {
                Err(error) if departure().is_some() => return Err(error),
                _ => {}
            }
        }
        if let Ok(machine) = target.hsm_id.trim_start_matches("hsm-").parse() {
            self.site.world.expel(machine);
        }
        wait_for(|| {
            coordinator().map_or(Some(()), |it| {
                it.status().members.iter().all(|it| it.node != node).then_some(())
            })
        });
        Ok(())
    }

    /// Returns whether the cluster takes a receipt for that.
    fn destroy_secrets(&self, target: &Target) -> StepResult<bool> {
        let leaving = self
            .description
            .hsm(&target.hsm_id)
            .map_err(failure)?
            .leaving
            .clone()
            .unwrap_or_default();
        let claim = self.reach(target).ok().filter(|it| it.is_zeroised || it.node().is_some());
        let Some(hsm) = claim.and_then(|it| it.hsm).filter(|_| !leaving.distrusted) else {
            return if leaving.force { Ok(false) } else { Err(refused("it gives no receipt")) };
        };
        hsm.crash(&self.site.world);
        self.site.world.remove(hsm.machine);
        self.site.edit(&target.location.name, |it| it.is_zeroised = true);
        Ok(true)
    }
}
