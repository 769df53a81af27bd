//! `kit rotate`: the cluster gets a new recovery kit while it serves.
//!
//! 1. The owner sees what will outlive the rotation. The new kit is stored and read back. It contains the old one.
//! 2. One entry, which the old kit signs, names the new kit and begins a new generation of the cluster's secrets. Each
//!    server follows by itself. Until `--finish`, clients of the old kit are shown the old certificate.
//! 3. The rest is what follows the loss of a server.

use std::time::Duration;

use strongroom_description::GatewayKind;
use strongroom_vault::level::{HAS_OWNERSHIP, OWNER_RESETS_GATEWAY_USERS};
use strongroom_wire::cure;
use strongroom_wire::ownership::{CommandKind, Ownership};
use strongroom_wire::refusal::RefusalKind;

use crate::gateways::{GatewayUser, password_generation};
use crate::members::has_joined;
use crate::planner::{EFFECT_TIMEOUT, MapRefusal as _, Need, Planner};
use crate::refusal::refuse;
use crate::{Condition, GatewayStep, RotationStep, ServerState, Step, StepEffect, Target, records};

/// The time for all servers to notice the new kit.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(15);

impl Planner<'_> {
    pub(crate) fn rotate_kit(&self, file: &str, is_saved: bool) -> Need {
        let commit = Step::Rotation(RotationStep::Commit);
        if self.state.obeys_former_kit {
            if !self.history.has_tried(|step| *step == commit) {
                self.prepare_commit(is_saved)?;
            }
            let committed = self.attempt(commit)?;
            // After a failure too: the entry of this or of a killed command may be committed all the same.
            self.wait(Condition::NewKit, FOLLOW_TIMEOUT)?;
            let problem = committed
                .err()
                .map_or_else(|| "no server accepts the new kit".to_owned(), |(_, it)| it.message);
            refuse!(
                StepFailed,
                "{problem}\nKeep both kits until you know which one the cluster obeys."
            );
        }
        let is_behind =
            |state: &ServerState| matches!(state, ServerState::Refusing(RefusalKind::OtherKit, _));
        if self.state.servers.iter().any(|it| is_behind(&it.state)) {
            self.wait_at_most(Condition::NewKit, FOLLOW_TIMEOUT)?;
        }
        if self.ownership()?.former_identity.is_none() {
            refuse!(
                NoRotation,
                "the rotation to {file} is finished. For another one, give that kit, and a new name as --out"
            );
        }
        self.complete_rotation()
    }

    fn ownership(&self) -> Need<Ownership> {
        let leader = &self.leader()?.status;
        if leader.level < HAS_OWNERSHIP {
            refuse!(
                VersionTooOld,
                "this needs version 0.4.0 on all servers, and its log format: run {} first",
                cure!(self, "upgrade --raise")
            );
        }
        Ok(leader.ownership.clone().unwrap_or_default())
    }

    /// Each server needs a certificate from the new kit, and its gateways a new password.
    fn prepare_commit(&self, is_saved: bool) -> Need {
        self.forget_removed()?;
        if let Some(hsm) = self.staying().find(|hsm| !has_joined(hsm)) {
            refuse!(
                JoinUnfinished,
                "{name} is yet to join, and would stay under the old kit. First run {}, or give it up: {}",
                cure!(self, "add {}", hsm.whereabouts()),
                cure!(self, "leave {} --force", hsm.whereabouts()),
                name = hsm.whereabouts()
            );
        }
        let failures = self.state.failure_lines(&self.description().hsms);
        let is_pending = failures.is_empty() && self.ownership()?.former_identity.is_some();
        if is_saved && (is_pending || !failures.is_empty()) {
            // The entry of a killed command may just have been committed.
            self.wait(Condition::Effect, EFFECT_TIMEOUT)?;
        }
        if !failures.is_empty() {
            refuse!(
                ServerUnavailable,
                "a new kit needs all servers: start, replace or remove those that fail{failures}"
            );
        }
        if is_pending {
            refuse!(
                RotationPending,
                "the last rotation is not finished: run {} first",
                cure!(self, "kit rotate --finish")
            );
        }
        self.sign_key()?;
        if self.leader()?.status.level < OWNER_RESETS_GATEWAY_USERS {
            // A locked user may need the admins. They must be asked before the commit, not after it.
            self.update_gateways()
                .reword(|problem| format!("{problem}\nThe kit was not rotated."))?;
        }
        self.once(Step::Rotation(RotationStep::ListAccess))?;
        if !is_saved {
            self.once(Step::Rotation(RotationStep::SaveKit))?;
        }
        Ok(())
    }

    fn complete_rotation(&self) -> Need {
        self.once(Step::WriteCertificates { renew: false })?;
        self.sign_key()?;
        self.reconcile()?;
        self.with_kmip(RotationStep::PrepareKmipCa)?;
        self.with_kmip(RotationStep::WriteKmipCa)?;
        self.once(Step::BackUp)?;
        self.once(Step::Rotation(RotationStep::PrintNextSteps)).map(drop)
    }

    /// Stops serving clients of the former kit.
    pub(crate) fn finish_rotation(&self) -> Need {
        let ownership = self.ownership()?;
        if ownership.rotation.is_none() {
            refuse!(
                NoRotation,
                "no rotation has begun: run {} first",
                cure!(self, "kit rotate --out FILE")
            );
        }
        self.sign_key()?;
        self.reconcile_servers()?;
        if ownership.former_identity.is_some() {
            if self.with_kmip(RotationStep::PrepareKmipCa)? == StepEffect::Changed
                || self.has_written_new_files()
            {
                self.complete_rotation()?;
                refuse!(
                    RotationPending,
                    "the rotation is not finished, because this directory has got the new files only now: hand them out first"
                );
            }
            self.once(Step::Rotation(RotationStep::ListAccess))?;
            self.once(Step::Rotation(RotationStep::ConfirmClients))?;
            self.record(self.description(), &records::of_finish_rotation())?;
            return self.run(Step::Rotation(RotationStep::EndFormerIdentity));
        }
        self.with_kmip(RotationStep::ActivateKmipCa)?;
        for hsm in self.staying() {
            let server = self.state.server_of(hsm).filter(|it| it.hsm.is_ok());
            let (Some(server), Some(target)) = (server, Target::of(hsm)) else { continue };
            for gateway in &server.info.gateways {
                self.once(Step::Gateway(gateway.kind, GatewayStep::Restart(target.clone())))?;
            }
        }
        self.clear_records(|it| it.kind() == CommandKind::FinishRotation)
    }

    /// Whether clients can't have this directory's files yet.
    fn has_written_new_files(&self) -> bool {
        self.history.steps.iter().any(|(step, outcome)| match step {
            Step::SignKey { .. } => {
                !self.initial().leader().is_some_and(|it| it.has_kit_certificate)
            }
            Step::WriteClientConfig { .. } => matches!(outcome, Ok(StepEffect::Changed)),
            _ => false,
        })
    }

    /// Runs a step on the KMIP gateways' CA, if there are such gateways.
    pub(crate) fn with_kmip(&self, step: RotationStep) -> Need<StepEffect> {
        if self.description().kmip.is_none() {
            return Ok(StepEffect::Unchanged);
        }
        let generation = password_generation(&self.leader()?.status);
        self.as_gateway_user(
            GatewayUser { kind: GatewayKind::Kmip, generation },
            Step::Rotation(step),
        )
    }
}
