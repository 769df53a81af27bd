//! The gateways on servers: each kind's crypto user and its password, and the KMS gateways' TLS certificates.
//!
//! The kit derives the password from the generation of the cluster's key. So the loss of a server, which begins a new
//! generation, also changes the password that it knew.

use strongroom_client::pkcs11::{CKR_PIN_INCORRECT, CKR_PIN_LOCKED};
use strongroom_client::{Call as _, Client, Config};
use strongroom_files::pem;
use strongroom_pki::{Certificate, calendar};
use strongroom_provisioner::directory::{
    ClusterDescription, GatewayDescription, GatewayKind, Login, OwnerDir,
};
use strongroom_provisioner::driver::server_protocol::{
    GatewayCredentials, GatewayInfo, ServerInfo, ServerReply, ServerRequest,
};
use strongroom_provisioner::driver::{self, Driver as _, ServerClient};
use strongroom_provisioner::kit::RecoveryKit;
use strongroom_provisioner::message_kinds::failed_gateway;
use strongroom_provisioner::reconcile::{client_config, members, users};
use strongroom_provisioner::service_health::wait_for_gateways;
use strongroom_provisioner::{Error, Progress, Result, usage};
use strongroom_vault::level::HAS_WORKLOAD_LOGINS;
use strongroom_wire::admin::StatusReply;
use strongroom_wire::message::{ChangePassword, Role, RotatePassword};
use strongroom_wire::supervision::GATEWAY_PASSWORD_INFO;
use zeroize::Zeroizing;

use crate::gateway_keys::KeyEnrolment;
use crate::{OwnerPrompts, OwnerSecret, OwnerSession, PROGRAM};

/// The old password works this long at most, while the gateways restart one by one.
const OVERLAP_SECONDS: u64 = 600;
/// A certificate is replaced when less than this is left. It is above the time from which `status` warns.
const RENEW_BEFORE_DAYS: u64 = 400;

/// The KMS account that `init` creates. Both are part of every ARN.
pub struct KmsAccount {
    /// 12 digits.
    pub id: String,
    /// The region that clients must name.
    pub region: String,
}

/// Reads and creates the KMS account, as the gateways' user with this `user:password`. Its records are the gateway's
/// business, so the caller provides this.
pub trait KmsAccountStore {
    /// Creates the account, unless the cluster has one.
    fn create(&self, config: Config, pin: Zeroizing<String>, account: &KmsAccount) -> Result;

    /// The cluster's account.
    fn read(&self, config: Config, pin: Zeroizing<String>) -> Result<KmsAccount>;
}

/// The KMS account that the owner asks `init` for.
pub struct KmsAccountSettings {
    /// Its id, if the owner has named one.
    pub id: Option<String>,
    /// The same for its region.
    pub region: Option<String>,
    /// What a new account gets otherwise.
    pub default: KmsAccount,
    /// Where it is kept.
    pub store: Box<dyn KmsAccountStore>,
}

impl KmsAccountSettings {
    fn new_account(&self) -> KmsAccount {
        KmsAccount {
            id: self.id.clone().unwrap_or_else(|| self.default.id.clone()),
            region: self.region.clone().unwrap_or_else(|| self.default.region.clone()),
        }
    }
}

/// The `user:password` of one kind of gateways, for their owner's commands.
pub fn current_pin(session: &OwnerSession, kind: GatewayKind) -> Result<Zeroizing<String>> {
    let owner_dir = &session.dir;
    let mut description = owner_dir.description()?;
    let gateways = description.gateways(kind).take().filter(|gateways| gateways.generation > 0).ok_or_else(|| {
        let option = kind.command();
        usage!("this cluster has no {} gateways: repeat its `strongroom init` or `restore` with --{option}", option.to_uppercase())
    })?;
    let (_, status) = members::connect_to_leader(owner_dir, &description.hsms)?;
    if password_generation(&status) != gateways.generation {
        return Err(usage!(
            "the gateways' password is due to change: run `strongroom renew{}` first",
            owner_dir.dir_option()
        ));
    }
    Ok(pin(&session.kit, kind, gateways.generation))
}

/// The same for a credential with the role `gateways`. A server sends it, and records `command` in the audit log.
pub fn fetch_pin(
    owner_dir: &OwnerDir,
    kind: GatewayKind,
    command: &str,
) -> Result<Zeroizing<String>> {
    let description = owner_dir.description()?;
    let generation =
        password_generation(&members::connect_to_leader(owner_dir, &description.hsms)?.1);
    let mut failure = usage!(
        "no server runs {} with the present password: see `strongroom status`",
        kind.title()
    );
    for server in ServerClient::all(owner_dir, &description) {
        // An outdated password would count towards the lock-out.
        let gateways =
            server.call(&ServerRequest::Describe).map(|it| it.gateways).unwrap_or_default();
        if gateways.iter().any(|it| it.kind == kind && it.generation == generation) {
            match server
                .open()
                .and_then(|mut it| it.call(&ServerRequest::GatewayPin(kind, command.to_owned())))
            {
                Ok(ServerReply::Pin(pin)) => return Ok(pin.into()),
                Ok(_) => {}
                Err(error) => failure = error,
            }
        }
    }
    Err(failure)
}

/// The generation from which the kit derives the gateways' passwords.
pub(crate) fn password_generation(status: &StatusReply) -> u64 {
    status.generation.saturating_add(status.ownership.as_ref().map_or(0, |it| it.gateway_epoch))
}

/// Gives each gateway a new certificate, and restarts them one by one.
pub(crate) fn restart_all(session: &OwnerSession) -> Result {
    let description = session.dir.description()?;
    for server in ServerClient::all(&session.dir, &description) {
        let gateways =
            server.call(&ServerRequest::Describe).map(|it| it.gateways).unwrap_or_default();
        gateways.into_iter().try_for_each(|it| configure(&server, &session.kit, it))?;
    }
    Ok(())
}

/// Gives each server's gateway the present password and a certificate, if the cluster has gateways.
pub(crate) fn reconcile(
    session: &OwnerSession,
    description: &mut ClusterDescription,
    account: Option<&KmsAccountSettings>,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let infos = describe_servers(&session.dir, description);
    reconcile_kind(session, description, &infos, GatewayKind::Kms, account, prompts, progress)?;
    reconcile_kind(session, description, &infos, GatewayKind::Kmip, None, prompts, progress)
}

/// After `renew` has checked the passwords: restarts each gateway that its server reports as failed, and waits until all answer.
pub fn restart_failed(session: &OwnerSession, progress: &Progress) -> Result {
    let owner_dir = &session.dir;
    let (kit, description) = (&session.kit, owner_dir.description()?);
    let mut errors = Vec::new();
    for server in ServerClient::all(owner_dir, &description) {
        // A server or an HSM that is down is reported elsewhere.
        let (Ok(info), Ok(status)) = (
            server.call(&ServerRequest::Describe),
            server.connect().and_then(|mut it| it.status()),
        ) else {
            continue;
        };
        let has_failed = |gateway: &GatewayInfo| {
            status.problems.iter().any(|it| failed_gateway(it) == Some(gateway.kind))
        };
        for gateway in info.gateways.into_iter().filter(has_failed) {
            let kind = gateway.kind;
            match configure(&server, kit, gateway) {
                Ok(()) => {
                    progress.step(format_args!("{} restarted {}", server.location(), kind.title()))
                }
                Err(e) => errors.push(format!("cannot restart {}: {e}", kind.title())),
            }
        }
    }
    Error::if_any(errors)?;
    wait_for_gateways(owner_dir, &description)
}

/// The state of each server that responds.
pub(crate) fn describe_servers(
    owner_dir: &OwnerDir,
    description: &ClusterDescription,
) -> Vec<ServerInfo> {
    let servers: Vec<_> = ServerClient::all(owner_dir, description).collect();
    let infos = driver::in_parallel(&servers, |server| server.call(&ServerRequest::Describe));
    infos.into_iter().flatten().collect()
}

/// The gateways of this kind as the server with their newest password has them.
pub(crate) fn newest(infos: &[ServerInfo], kind: GatewayKind) -> Option<GatewayDescription> {
    let of_kind = infos.iter().flat_map(|info| &info.gateways).filter(|it| it.kind == kind);
    let GatewayInfo { generation, names, .. } = of_kind.max_by_key(|it| it.generation)?;
    Some(GatewayDescription {
        generation: *generation,
        names: names.iter().skip(1).cloned().collect(),
    })
}

fn reconcile_kind(
    session: &OwnerSession,
    description: &mut ClusterDescription,
    infos: &[ServerInfo],
    kind: GatewayKind,
    account: Option<&KmsAccountSettings>,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    // Another copy of the directory may have added these gateways, or changed their password.
    let running = newest(infos, kind);
    if description.gateways(kind).is_none() && running.is_some() {
        description.gateways(kind).clone_from(&running);
        owner_dir.save_description(description)?;
    }
    let Some(mut gateways) = description.gateways(kind).clone() else { return Ok(()) };
    let known = gateways.generation.max(running.map_or(0, |it| it.generation));
    let kit = &session.kit;
    let (_, status) = members::connect_to_leader(owner_dir, &description.hsms)?;
    let generation = password_generation(&status);
    // Also without a new generation: the user may be locked, or an admin may have changed the password.
    let is_reset = set_password(owner_dir, kit, kind, known, generation, prompts)?;
    if is_reset && gateways.generation > 0 {
        progress.step(format_args!("{} is unlocked, and has the gateways' password", kind.user()));
    }
    if let Some(account) = account {
        account.store.create(
            client_config::read(owner_dir)?,
            pin(kit, kind, generation),
            &account.new_account(),
        )?;
    }
    let takes_keys = status.level >= HAS_WORKLOAD_LOGINS;
    let enrolment =
        takes_keys.then(|| KeyEnrolment::begin(session, kind, generation)).transpose()?;
    for server in ServerClient::all(owner_dir, description) {
        // A server that is down is reported elsewhere, and `status` shows its outdated password when it is back.
        let Ok(info) = server.call(&ServerRequest::Describe) else { continue };
        let mut has_key = info.gateways.iter().any(|it| it.kind == kind && it.has_key);
        let mut is_new_key = false;
        // So is an HSM that is down, or no member yet.
        if let Some(enrolment) = enrolment.as_ref().filter(|_| !info.is_version_0_3())
            && let Ok(hsm) = server.connect().and_then(|mut hsm| hsm.status())
            && status.members.iter().any(|member| member.hsm_id == hsm.hsm_id)
        {
            (has_key, is_new_key) = (true, enrolment.enrol(&server, hsm.hsm_id)?);
        }
        let own = [&server.location().name].into_iter();
        let names: Vec<_> = own.chain(&gateways.names).cloned().collect();
        let renew_by = calendar::now() + RENEW_BEFORE_DAYS * calendar::DAY_SECONDS;
        let is_current = |it: &GatewayInfo| {
            it.kind == kind
                && it.generation == generation
                && it.names == names
                && it.has_key == has_key
                && it.expires.is_none_or(|expires| expires >= renew_by)
        };
        // A gateway that was refused does not log in again, and a server of version 0.3.0 does not notice.
        if is_new_key
            || !info.gateways.iter().any(is_current)
            || (is_reset && info.is_version_0_3())
        {
            configure(
                &server,
                kit,
                GatewayInfo { kind, generation, names, has_key, via: None, expires: None },
            )?;
            let service = if kind == GatewayKind::Kms { "the KMS API" } else { "KMIP" };
            progress.step(format_args!("{} serves {service}", server.location()));
        }
    }
    if gateways.generation != generation {
        if gateways.generation > 0 {
            end_old_logins(owner_dir, kit, kind, generation)?;
        }
        gateways.generation = generation;
        *description.gateways(kind) = Some(gateways);
        owner_dir.save_description(description)?;
    }
    Ok(())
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

/// Moves the user from the password of generation `known`, or 0 if none is known, to that of `wanted`. Returns whether
/// that took the admin.
fn set_password(
    owner_dir: &OwnerDir,
    kit: &RecoveryKit,
    kind: GatewayKind,
    known: u64,
    wanted: u64,
    prompts: &dyn OwnerPrompts,
) -> Result<bool> {
    let client = Client::open(client_config::read(owner_dir)?, PROGRAM)?;
    let password = kit.gateway_password(kind, wanted);
    let exists = users::has_user(&client, kind.user())?;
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
    for (maker, generation) in
        candidates.into_iter().filter(|(_, generation)| exists && *generation > 0)
    {
        let old = maker.gateway_password(kind, generation);
        match client.login(kind.user(), Role::CryptoUser, old.as_bytes()) {
            Ok(()) => {}
            Err(e) if e.ckr() == CKR_PIN_INCORRECT => continue,
            // Only an admin can help.
            Err(e) if e.ckr() == CKR_PIN_LOCKED => break,
            Err(e) => return Err(e.into()),
        }
        // This is refused if `old` is only the previous password.
        let is_set = generation == wanted
            || client.session(0).rotate_password(rotation(kind, &password)).is_ok();
        client.logout()?;
        if is_set {
            return Ok(false);
        }
    }
    let admin_password = prompts.secret(OwnerSecret::AdminPassword, false).map_err(|error| {
        if known == 0 {
            return error;
        }
        // Not every command that gets here has that option.
        usage!(
            "{} is locked or has another password, and only the admin can reset it: run `strongroom renew{}` ({error})",
            kind.user(),
            owner_dir.dir_option()
        )
    })?;
    client.login(users::ADMIN, Role::Admin, admin_password.as_bytes())?;
    if exists {
        client.session(0).change_password(change(kind, &password))?;
    } else {
        users::create(
            &client,
            &Login { user: kind.user().to_owned(), password: password.to_string() },
        )?;
    }
    client.logout()?;
    Ok(true)
}

/// Setting the same password again ends the overlap, and the logins of a lost server. The gateways log in again.
fn end_old_logins(
    owner_dir: &OwnerDir,
    kit: &RecoveryKit,
    kind: GatewayKind,
    generation: u64,
) -> Result {
    let (client, password) = (
        Client::open(client_config::read(owner_dir)?, PROGRAM)?,
        kit.gateway_password(kind, generation),
    );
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

fn pin(kit: &RecoveryKit, kind: GatewayKind, generation: u64) -> Zeroizing<String> {
    Zeroizing::new(format!("{}:{}", kind.user(), *kit.gateway_password(kind, generation)))
}
