//! The gateways on servers: each kind's crypto user and its password, their login keys and their certificates.
//!
//! The kit derives the password from the generation of the cluster's key. So the loss of a server, or a new kit, also
//! changes the password that it knew. Logins with the old password go on while the gateways restart one by one, and the
//! cluster reports them until they are ended.

use strongroom_description::{
    ClusterDescription, GatewayDescription, GatewayInfo, GatewayKind, HsmDescription,
};
use strongroom_vault::level::{HAS_WORKLOAD_LOGINS, OWNER_RESETS_GATEWAY_USERS};
use strongroom_wire::admin::StatusReply;
use strongroom_wire::cure;

use crate::planner::{ATTEMPTS_MAX, MapRefusal as _, Need, Planner};
use crate::{
    ClaimedServer, Command, Decision, FailureKind, GatewayStep, Observation, Step, StepEffect,
    Target,
};

/// A certificate is replaced when less than this is left. It is above the time from which `status` warns.
const RENEW_BEFORE_SECONDS: u64 = 400 * 86_400;

/// The generation from which the kit derives the gateways' passwords.
pub fn password_generation(status: &StatusReply) -> u64 {
    status.generation.saturating_add(status.ownership.as_ref().map_or(0, |it| it.gateway_epoch))
}

/// The gateways of this kind as the server with their newest password has them.
pub fn running(
    state: &Observation,
    description: &ClusterDescription,
    kind: GatewayKind,
) -> Option<GatewayDescription> {
    let servers = description
        .hsms
        .iter()
        .filter(|hsm| hsm.leaving.is_none())
        .filter_map(|hsm| state.server_of(hsm));
    let of_kind = servers.flat_map(|server| &server.info.gateways).filter(|it| it.kind == kind);
    let GatewayInfo { generation, names, .. } = of_kind.max_by_key(|it| it.generation)?;
    Some(GatewayDescription {
        generation: *generation,
        names: names.iter().skip(1).cloned().collect(),
    })
}

/// The newest generation whose password the directory or a server has seen; 0 if none.
pub fn known_generation(state: &Observation, kind: GatewayKind) -> u64 {
    let noted = state.description().clone().gateways(kind).take();
    noted
        .into_iter()
        .chain(running(state, state.description(), kind))
        .map(|it| it.generation)
        .max()
        .unwrap_or(0)
}

/// One kind of gateways, and the password that they should have.
#[derive(Clone, Copy)]
pub(crate) struct GatewayUser {
    pub kind: GatewayKind,
    pub generation: u64,
}

impl Planner<'_> {
    /// Gives each server's gateways the present password and a certificate, if the cluster has gateways.
    pub(crate) fn update_gateways(&self) -> Need {
        self.set_up_gateways(&[])
    }

    /// The same with the gateways that the owner adds. Existing ones keep their names unless others are given.
    pub(crate) fn set_up_gateways(&self, added: &[(GatewayKind, Vec<String>)]) -> Need {
        for kind in GatewayKind::ALL {
            let mut description = self.description().clone();
            // Another copy of the directory may have added them.
            let mut wanted = description
                .gateways(kind)
                .clone()
                .or_else(|| running(self.state, self.description(), kind));
            for (_, names) in added.iter().filter(|(it, _)| *it == kind) {
                let wanted = wanted.get_or_insert_default();
                if !names.is_empty() {
                    wanted.names.clone_from(names);
                }
            }
            let Some(wanted) = wanted else { continue };
            let generation = self.reconcile_gateways(kind, &wanted)?;
            *description.gateways(kind) = Some(GatewayDescription { generation, ..wanted });
            self.save(description)?;
        }
        Ok(())
    }

    /// Returns the generation of their password.
    fn reconcile_gateways(&self, kind: GatewayKind, wanted: &GatewayDescription) -> Need<u64> {
        let leader = &self.leader()?.status;
        let generation = password_generation(leader);
        let user = GatewayUser { kind, generation };
        // Also without a new generation: the user may be locked, or an admin may have changed the password.
        let moved = match self.last_reset(user) {
            Some(_) => StepEffect::Unchanged,
            None => self.as_gateway_user(
                user,
                Step::Gateway(kind, GatewayStep::MovePassword { generation }),
            )?,
        };
        if kind == GatewayKind::Kms
            && wanted.generation == 0
            && matches!(self.request.command, Command::Init(_))
        {
            self.as_gateway_user(
                user,
                Step::Gateway(kind, GatewayStep::CreateAccount { generation }),
            )?;
        }
        for hsm in self.staying() {
            self.configure_gateway(user, hsm, &wanted.names)?;
        }
        let has_old_logins = match leader.gateway_users.iter().find(|it| it.name == kind.user()) {
            Some(reported) => reported.has_old_logins,
            // Version 0.4.0 does not report them.
            None => {
                let is_outdated = |server: &ClaimedServer| {
                    server
                        .info
                        .gateways
                        .iter()
                        .any(|it| it.kind == kind && it.generation != generation)
                };
                wanted.generation != generation
                    || matches!(self.request.command, Command::FinishRotation)
                    || self
                        .initial()
                        .servers
                        .iter()
                        .filter_map(|it| it.state.claimed())
                        .any(is_outdated)
            }
        };
        if (has_old_logins || moved == StepEffect::Changed) && self.last_reset(user).is_none() {
            self.as_gateway_user(
                user,
                Step::Gateway(kind, GatewayStep::EndOldLogins { generation }),
            )?;
        }
        Ok(generation)
    }

    /// A server or an HSM that is down is reported elsewhere, and `status` shows its outdated password when it is back.
    fn configure_gateway(
        &self,
        user: GatewayUser,
        hsm: &HsmDescription,
        more_names: &[String],
    ) -> Need {
        let GatewayUser { kind, generation } = user;
        let server = self.state.server_of(hsm).filter(|it| it.hsm.is_ok());
        let (Some(server), Some(target)) = (server, Target::of(hsm)) else { return Ok(()) };
        let (info, leader) = (&server.info, &self.leader()?.status);
        let takes_key = leader.level >= HAS_WORKLOAD_LOGINS
            && !info.is_version_0_3()
            && leader.members.iter().any(|member| member.hsm_id == hsm.hsm_id);
        let enrolment =
            Step::Gateway(kind, GatewayStep::EnrolKey { target: target.clone(), generation });
        let has_new_key =
            takes_key && self.as_gateway_user(user, enrolment)? == StepEffect::Changed;
        let present = info.gateways.iter().find(|it| it.kind == kind);
        let has_key = takes_key || present.is_some_and(|it| it.has_key);
        let names: Vec<_> = [hsm.name()].into_iter().chain(more_names.iter().cloned()).collect();
        let is_current = present.is_some_and(|it| {
            (it.generation, &it.names, it.has_key) == (generation, &names, has_key)
                && it.expires.is_none_or(|expires| expires >= self.state.now + RENEW_BEFORE_SECONDS)
        });
        // A gateway that was refused does not log in again, and a server of version 0.3.0 does not notice.
        if has_new_key || !is_current || (info.is_version_0_3() && self.last_reset(user).is_some())
        {
            let info = GatewayInfo { kind, generation, names, has_key, via: None, expires: None };
            self.once(Step::Gateway(kind, GatewayStep::Configure(target, info.into())))?;
        }
        Ok(())
    }

    /// Has a step succeed that logs in as the gateways' user. Anybody can lock that user, and whoever knew the old
    /// password can change it, so a refused login is followed by a reset.
    pub(crate) fn as_gateway_user(&self, user: GatewayUser, step: Step) -> Need<StepEffect> {
        let refusal = match self.attempt(step.clone())? {
            Ok(effect) => return Ok(effect),
            Err((FailureKind::GatewayLogin, refusal))
                if self.history.attempts(&step).len() < ATTEMPTS_MAX =>
            {
                refusal
            }
            Err((_, refusal)) => return Err(refusal.into()),
        };
        self.reset(user, refusal.failed_step.unwrap_or_default())?;
        Err(Decision::Run(step))
    }

    fn reset(&self, user: GatewayUser, round: usize) -> Need {
        let GatewayUser { kind, generation } = user;
        let by_admin = Step::Gateway(kind, GatewayStep::ResetByAdmin { generation, round });
        if self.leader()?.status.level < OWNER_RESETS_GATEWAY_USERS {
            let cure = format!(
                "From log level 4 on the kit sets this password without an admin: run {}, and repeat this command",
                cure!(self, "upgrade --raise")
            );
            return self.once(by_admin).map(drop).reword(|problem| format!("{problem}\n{cure}"));
        }
        match self.attempt(Step::Gateway(kind, GatewayStep::ResetByKit { generation, round }))? {
            Ok(_) => Ok(()),
            Err((FailureKind::Prohibited, refusal)) => self
                .once(by_admin)
                .map(drop)
                .reword(|problem| format!("{}\n{problem}", refusal.message)),
            Err((_, refusal)) => Err(refusal.into()),
        }
    }

    /// The position of the last reset to this password. It has ended all earlier logins.
    fn last_reset(&self, user: GatewayUser) -> Option<usize> {
        self.history.last_success(|step| match step {
            Step::Gateway(
                kind,
                GatewayStep::ResetByKit { generation, .. }
                | GatewayStep::ResetByAdmin { generation, .. },
            ) => (*kind, *generation) == (user.kind, user.generation),
            _ => false,
        })
    }
}
