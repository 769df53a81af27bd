//! The steps for the servers' gateways: their users' passwords, their login keys and their certificates.

use strongroom_client::pkcs11::CKR_PIN_INCORRECT;
use strongroom_client::{Call as _, Client};
use strongroom_description::{GatewayInfo, GatewayKind};
use strongroom_files::pem;
use strongroom_kit::RecoveryKit;
use strongroom_pki::Certificate;
use strongroom_planner::gateways::{known_generation, password_generation};
use strongroom_planner::{GatewayStep, Observation, StepEffect};
use strongroom_protocols::server::{GatewayCredentials, ServerRequest};
use strongroom_provisioner::directory::Login;
use strongroom_provisioner::driver::connect_to_leader;
use strongroom_provisioner::driver::{Driver as _, ServerClient};
use strongroom_provisioner::{Error, Result, usage};
use strongroom_provisioner::{client_config, users};
use strongroom_wire::cure;
use strongroom_wire::message::{ChangePassword, Role, RotatePassword};
use strongroom_wire::refusal::RefusalKind;
use strongroom_wire::supervision::GATEWAY_PASSWORD_INFO;

use super::members::with_server;
use super::{CommandExecutor, misplaced};
use crate::gateway_keys::KeyEnrolment;
use crate::gateways::{GatewayLogin, pin};
use crate::{OwnerPrompts, OwnerSecret, OwnerSession, PROGRAM};

/// The old password works this long at most, while the gateways restart one by one.
const OVERLAP_SECONDS: u64 = 600;

impl<'a> CommandExecutor<'a> {
    pub(super) fn run_gateway_step(
        &mut self,
        session: &'a OwnerSession,
        (kind, step): (GatewayKind, &GatewayStep),
        state: &Observation,
    ) -> Result<StepEffect> {
        let progress = self.environment.progress;
        if !matches!(step, GatewayStep::EnrolKey { .. } | GatewayStep::Configure(..)) {
            self.enrolment = None;
        }
        let known = known_generation(state, kind);
        let report_reset = || {
            if known > 0 {
                progress.step(format_args!(
                    "{} is unlocked, and has the gateways' password",
                    kind.user()
                ));
            }
        };
        match step {
            GatewayStep::MovePassword { generation } => {
                // A restore has begun one new generation.
                let was_restored =
                    known == 0 && self.setup.as_ref().is_some_and(|it| it.has_restored_gateways());
                return move_password(
                    session,
                    kind,
                    if was_restored { generation - 1 } else { known },
                    *generation,
                );
            }
            GatewayStep::ResetByKit { generation, .. } => {
                reset_by_kit(session, state, kind, *generation).map(|()| report_reset())?
            }
            GatewayStep::ResetByAdmin { generation, .. } => {
                reset_by_admin(session, kind, (known, *generation), self.environment.prompts)
                    .map(|()| report_reset())?
            }
            GatewayStep::CreateAccount { generation } => {
                let settings = self
                    .setup
                    .as_ref()
                    .and_then(|it| it.kms_account)
                    .ok_or_else(|| misplaced(&"create a KMS account"))?;
                self.environment.records.create_kms_account(
                    GatewayLogin::new(session, kind, *generation)?,
                    &settings.new_account(),
                )?
            }
            GatewayStep::EnrolKey { target, generation } => {
                let enrolment =
                    match self.enrolment.take().filter(|it| it.is_for(kind, *generation)) {
                        Some(enrolment) => enrolment,
                        None => KeyEnrolment::begin(session, kind, *generation)?,
                    };
                let enrolment = self.enrolment.insert(enrolment);
                return with_server(&session.dir, target, |server| {
                    enrolment.enrol(server, target.hsm_id.clone())
                })
                .map(StepEffect::of);
            }
            GatewayStep::Configure(target, info) => {
                with_server(&session.dir, target, |server| {
                    configure(server, &session.kit, (**info).clone())
                })?;
                let service = if kind == GatewayKind::Kms { "the KMS API" } else { "KMIP" };
                progress.step(format_args!("{target} serves {service}"));
            }
            GatewayStep::Restart(target) => {
                with_server(&session.dir, target, |server| restart(server, &session.kit, kind))?;
                progress.step(format_args!("{target} restarted {}", kind.title()));
            }
            GatewayStep::EndOldLogins { generation } => end_old_logins(session, kind, *generation)?,
        }
        Ok(StepEffect::Changed)
    }
}

fn restart(server: &ServerClient<'_>, kit: &RecoveryKit, kind: GatewayKind) -> Result {
    let gateways = server.call(&ServerRequest::Describe)?.gateways;
    gateways.into_iter().filter(|it| it.kind == kind).try_for_each(|it| configure(server, kit, it))
}

fn configure(server: &ServerClient<'_>, kit: &RecoveryKit, info: GatewayInfo) -> Result {
    let mut info = GatewayInfo { via: server.location().via.clone(), expires: None, ..info };
    let (kind, generation, mut tls) = (info.kind, info.generation, None);
    let mut hsm = server.connect()?;
    if kind == GatewayKind::Kms {
        let mut identity =
            kit.issue_gateway(info.names.iter().chain(&info.via).cloned().collect())?;
        let der = pem::certificate(identity.certificate.as_bytes()).map_err(Error::other)?;
        info.expires = Some(Certificate::from_der(&der).map_err(Error::other)?.expires());
        if hsm.status()?.ownership.is_some_and(|it| it.former_identity.is_some()) {
            identity.certificate += &kit.kms_cross_certificate()?;
        }
        tls = Some([identity.certificate, identity.key.serialize_pem()]);
    }
    let sealed_pin =
        hsm.seal_to_hsm(GATEWAY_PASSWORD_INFO, pin(kit, kind, generation).as_bytes())?;
    let credentials = GatewayCredentials { info, sealed_pin, tls };
    server.call(&ServerRequest::SetGateway(credentials)).map(drop)
}

fn open_client(session: &OwnerSession) -> Result<Client> {
    Ok(Client::open(client_config::read(&session.dir)?, PROGRAM)?)
}

/// Moves the user from the password of generation `known`, or 0 if none is known, to that of `wanted`.
fn move_password(
    session: &OwnerSession,
    kind: GatewayKind,
    known: u64,
    wanted: u64,
) -> Result<StepEffect> {
    let (kit, client) = (&session.kit, open_client(session)?);
    let mut refusal = Error::Refusing(
        RefusalKind::CallerInvalid,
        format!("{} does not have the kit's password", kind.user()),
    );
    if !users::has_user(&client, kind.user())? {
        return Err(refusal);
    }
    // An interrupted command may have changed it already; a backup may be from just before a change.
    let candidates =
        if known == 0 || known == wanted { vec![wanted] } else { vec![known, wanted, known - 1] };
    let mut candidates: Vec<_> =
        candidates.into_iter().map(|generation| (kit, generation)).collect();
    if known != wanted && kit.predecessor().is_some() {
        // It may be from before a rotation of the kit. That makes four tries, and five would lock.
        match kit.kit_of_generation(known) {
            former if former.id() != kit.id() => candidates.insert(0, (former, known)),
            _ => candidates.extend(kit.predecessor().map(|former| (former, known))),
        }
    }
    for (maker, generation) in candidates.into_iter().filter(|(_, generation)| *generation > 0) {
        let old = maker.gateway_password(kind, generation);
        match client.login(kind.user(), Role::CryptoUser, old.as_bytes()) {
            Ok(()) => {}
            Err(e) if e.ckr() == CKR_PIN_INCORRECT => continue,
            // It is locked, or has been given a second factor.
            Err(e @ strongroom_client::Error::Hsm { .. }) => {
                refusal = Error::Refusing(
                    RefusalKind::CallerInvalid,
                    format!("{} cannot log in: {e}", kind.user()),
                );
                break;
            }
            Err(e) => return Err(e.into()),
        }
        let is_wanted = generation == wanted && maker.id() == kit.id();
        // This is refused if `old` is only the previous password.
        let is_set = is_wanted
            || client
                .session(0)
                .rotate_password(rotation(kind, &kit.gateway_password(kind, wanted)))
                .is_ok();
        client.logout()?;
        if is_set {
            return Ok(StepEffect::of(!is_wanted));
        }
    }
    Err(refusal)
}

fn reset_by_kit(
    session: &OwnerSession,
    state: &Observation,
    kind: GatewayKind,
    generation: u64,
) -> Result {
    let (mut leader, _) = connect_to_leader(&session.dir, &state.description().hsms)?;
    let status = leader.current_status()?;
    // An earlier generation's password may be known to a server that another command has just removed.
    if password_generation(&status) != generation {
        return Err(Error::Refusing(
            RefusalKind::Conflict,
            "the gateways' password has just changed: repeat this command".into(),
        ));
    }
    let password = session.kit.gateway_password(kind, generation);
    leader.reset_gateway_user(&session.kit, &status, kind.user(), password.as_bytes())
}

fn reset_by_admin(
    session: &OwnerSession,
    kind: GatewayKind,
    (known, wanted): (u64, u64),
    prompts: &dyn OwnerPrompts,
) -> Result {
    let (owner_dir, client, password) =
        (&session.dir, open_client(session)?, session.kit.gateway_password(kind, wanted));
    let admin_password = prompts.secret(OwnerSecret::AdminPassword, false).map_err(|error| {
        if known == 0 {
            return error;
        }
        // Not every command that gets here has that option.
        usage!(
            "{} is locked or has another password, and only the admin can reset it: run {} ({error})", kind.user(), cure!(owner_dir, "renew"))
    })?;
    client.login(users::ADMIN, Role::Admin, admin_password.as_bytes())?;
    if users::has_user(&client, kind.user())? {
        client.session(0).change_password(change(kind, &password))?;
    } else {
        users::create(
            &client,
            &Login { user: kind.user().to_owned(), password: password.to_string() },
        )?;
    }
    Ok(client.logout()?)
}

/// Setting the same password again ends the overlap, and the logins of a lost server. The gateways log in again.
fn end_old_logins(session: &OwnerSession, kind: GatewayKind, generation: u64) -> Result {
    let (client, password) =
        (open_client(session)?, session.kit.gateway_password(kind, generation));
    client.login(kind.user(), Role::CryptoUser, password.as_bytes())?;
    Ok(client.session(0).change_password(change(kind, &password))?)
}

fn rotation(kind: GatewayKind, password: &str) -> RotatePassword {
    RotatePassword {
        user: kind.user().to_owned(),
        role: Role::CryptoUser.into(),
        password: password.into(),
        keep_previous_seconds: OVERLAP_SECONDS,
    }
}

fn change(kind: GatewayKind, password: &str) -> ChangePassword {
    ChangePassword {
        user: kind.user().to_owned(),
        role: Role::CryptoUser.into(),
        password: password.into(),
        old_password: None,
        deregister_mfa: false,
        deregister_quorum: false,
    }
}
