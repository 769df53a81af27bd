//! The steps that log in: the first users, and the gateways' password.

use cryptoki_sys::{CKR_OK, CKR_PIN_INCORRECT};
use strongroom_description::GatewayKind;
use strongroom_planner::gateways::known_generation;
use strongroom_planner::{FailureKind, GatewayStep, Observation, StepEffect};
use strongroom_vault::{Command, Replicator as _};
use strongroom_wire::message::{self, Operation, Role};

use super::executor::{Session, StepError, StepResult, failure};
use super::site::{Kit, Site};
use crate::client::{CallResult, Client};
use crate::mutant::Mutant;
use crate::workload::{CUT_OFF_SECONDS, password};

/// The user whose keys the history follows.
pub(super) const KEY_USER: &str = "alice";
const OVERLAP_SECONDS: u64 = 600;

/// `kind` is that of a refusal.
fn check(called: &CallResult, kind: FailureKind) -> StepResult {
    match called.status() {
        Some(CKR_OK) => Ok(()),
        Some(status) => Err(StepError(kind, format!("refused with {status:#x}"))),
        None => Err(StepError(FailureKind::Connection, "no HSM responds".to_owned())),
    }
}

pub(super) fn call(client: &mut Client, operation: &dyn Fn() -> Operation) -> StepResult {
    check(&client.call(operation), FailureKind::Other)
}

pub(super) fn admin(site: &Site) -> StepResult<Client> {
    let mut client = site.client();
    check(&client.log_in("admin", Role::Admin, &password(0)), FailureKind::Other).map(|()| client)
}

pub(super) fn gateway(site: &Site, kind: GatewayKind, password: &str) -> StepResult<Client> {
    let mut client = site.client();
    check(&client.log_in(kind.user(), Role::CryptoUser, password), FailureKind::GatewayLogin)
        .map(|()| client)
}

pub(super) fn create_user(name: &str, role: Role, password: &str) -> Operation {
    let mut create = message::CreateUser::default();
    (create.user, create.role, create.password) = (name.to_owned(), role.into(), password.into());
    Operation::CreateUser(create)
}

pub(super) fn change_password(kind: GatewayKind, password: &str) -> Operation {
    let mut change = message::ChangePassword::default();
    (change.user, change.role, change.password) =
        (kind.user().to_owned(), Role::CryptoUser.into(), password.into());
    Operation::ChangePassword(change)
}

fn rotate_password(kind: GatewayKind, password: &str) -> Operation {
    let mut rotate = message::RotatePassword::default();
    (rotate.user, rotate.role, rotate.password) =
        (kind.user().to_owned(), Role::CryptoUser.into(), password.into());
    rotate.keep_previous_seconds = OVERLAP_SECONDS;
    Operation::RotatePassword(rotate)
}

fn has_user(site: &Site, name: &str) -> bool {
    site.read(|state| state.user_by_name(name).is_some()) == Some(true)
}

pub(super) fn activate(site: &Site) -> StepResult {
    call(&mut site.client(), &|| {
        let mut activate = message::ActivateCluster::default();
        activate.password = password(0).into_bytes();
        Operation::ActivateCluster(activate)
    })
}

pub(super) fn create_key_user(site: &Site) -> StepResult {
    if has_user(site, KEY_USER) {
        return Ok(());
    }
    let mut admin = admin(site)?;
    call(&mut admin, &|| {
        Operation::SetCutOffPolicy(message::SetCutOffPolicy { seconds: CUT_OFF_SECONDS })
    })?;
    call(&mut admin, &|| create_user(KEY_USER, Role::CryptoUser, &password(0)))
}

impl Session<'_> {
    pub(super) fn run_gateway_step(
        &self,
        (kind, step): (GatewayKind, &GatewayStep),
        state: &Observation,
    ) -> StepResult<StepEffect> {
        let password = |generation: &u64| self.kit.gateway_password(*generation);
        let needs_admin = self.site.world.mutant() == Some(Mutant::GatewayResetByAdmin);
        match step {
            GatewayStep::MovePassword { generation } => {
                return self.move_password(kind, known_generation(state, kind), *generation);
            }
            GatewayStep::ResetByKit { generation, .. } if !needs_admin => {
                self.reset_by_kit(kind, *generation)?
            }
            GatewayStep::ResetByKit { generation, .. }
            | GatewayStep::ResetByAdmin { generation, .. } => {
                let exists = has_user(self.site, kind.user());
                call(&mut admin(self.site)?, &|| match exists {
                    true => change_password(kind, &password(generation)),
                    false => create_user(kind.user(), Role::CryptoUser, &password(generation)),
                })?;
            }
            // No gateway runs here, so only their logins count.
            GatewayStep::CreateAccount { generation }
            | GatewayStep::EnrolKey { generation, .. } => {
                return gateway(self.site, kind, &password(generation))
                    .map(|_| StepEffect::Unchanged);
            }
            GatewayStep::Configure(target, info) => {
                self.reach(target)?;
                self.site.edit(&target.location.name, |it| it.gateways = vec![(**info).clone()]);
            }
            GatewayStep::Restart(target) => drop(self.reach(target)?),
            GatewayStep::EndOldLogins { generation } => {
                let mut client = gateway(self.site, kind, &password(generation))?;
                check(
                    &client.call(&|| change_password(kind, &password(generation))),
                    FailureKind::GatewayLogin,
                )?;
            }
        }
        Ok(StepEffect::Changed)
    }

    fn move_password(&self, kind: GatewayKind, known: u64, wanted: u64) -> StepResult<StepEffect> {
        let (kit, former) = (self.kit, Kit(self.kit.0 - 1));
        let earlier =
            [(former, known), (kit, known)].into_iter().filter(|_| known != 0 && known != wanted);
        for (maker, generation) in
            earlier.chain([(kit, wanted)]).filter(|_| has_user(self.site, kind.user()))
        {
            let mut client = self.site.client();
            let called =
                client.log_in(kind.user(), Role::CryptoUser, &maker.gateway_password(generation));
            if called.status() == Some(CKR_PIN_INCORRECT) {
                continue;
            }
            check(&called, FailureKind::GatewayLogin)?;
            let is_wanted = (maker, generation) == (kit, wanted);
            // This is refused after a login with the previous password.
            if is_wanted
                || call(&mut client, &|| rotate_password(kind, &kit.gateway_password(wanted)))
                    .is_ok()
            {
                return Ok(StepEffect::of(!is_wanted));
            }
        }
        Err(StepError(FailureKind::GatewayLogin, "no password works".to_owned()))
    }

    fn reset_by_kit(&self, kind: GatewayKind, generation: u64) -> StepResult {
        let node = self.leader()?;
        if node.state().read().generation() != generation {
            return Err(StepError(
                FailureKind::Conflict,
                "the password has just changed".to_owned(),
            ));
        }
        self.propose_signed(
            &node,
            reset_command(self.site, kind, &self.kit.gateway_password(generation))?,
        )
        .map(drop)
    }
}

/// The owner's command that sets the gateways' password.
pub(super) fn reset_command(site: &Site, kind: GatewayKind, password: &str) -> StepResult<Command> {
    let engine = site
        .world
        .hsms()
        .iter()
        .find_map(|it| it.running()?.engine)
        .ok_or_else(|| failure("no HSM runs"))?;
    let verifier =
        engine.verifier_for_supervisor(password.as_bytes()).map_err(|it| failure(it.message))?;
    let epoch =
        site.read(|state| Some(state.user_by_name(kind.user())?.epoch)).flatten().unwrap_or(0);
    Ok(Command::ResetGatewayUser { name: kind.user().to_owned(), epoch, verifier })
}
