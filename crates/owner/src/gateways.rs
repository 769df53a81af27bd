//! The KMS gateways on servers: their crypto user, its password, and each one's TLS certificate.
//!
//! The kit derives the password from the generation of the cluster's key. So the loss of a server, which begins a new
//! generation, also changes the password that it knew.

use strongroom_client::pkcs11::CKR_PIN_INCORRECT;
use strongroom_client::{Call as _, Client};
use strongroom_files::pem;
use strongroom_kms::AccountOwner;
use strongroom_pki::{Certificate, calendar};
use strongroom_provisioner::directory::{ClusterDescription, Login, Region};
use strongroom_provisioner::driver::server_protocol::{
    GATEWAY_USER, GatewayCredentials, GatewayInfo, ServerRequest,
};
use strongroom_provisioner::driver::{Driver as _, ServerClient};
use strongroom_provisioner::kit::RecoveryKit;
use strongroom_provisioner::reconcile::servers::required_kit;
use strongroom_provisioner::reconcile::{client_config, members, users};
use strongroom_provisioner::{Error, Progress, Result, usage};
use strongroom_wire::message::{ChangePassword, Role, RotatePassword};
use strongroom_wire::supervision::GATEWAY_PASSWORD_INFO;
use zeroize::Zeroizing;

use crate::{OwnerPrompts, OwnerSecret, PROGRAM};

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

/// Logs in as the gateways' crypto user, for the `strongroom kms` commands.
pub fn log_in(region: &Region) -> Result<AccountOwner> {
    let description = region.description()?;
    let gateways = description.kms.filter(|gateways| gateways.generation > 0).ok_or_else(|| {
        usage!(
            "this cluster has no KMS gateways: repeat its `strongroom init` or `restore` with --kms"
        )
    })?;
    let (_, status) = members::connect_to_leader(region, &description.hsms)?;
    if status.generation != gateways.generation {
        return Err(usage!(
            "the gateways' password is due to change: run `strongroom renew{}` first",
            region.dir_option()
        ));
    }
    Ok(AccountOwner::open(
        client_config::read(region)?,
        pin(required_kit(region)?, gateways.generation),
    )?)
}

/// Gives each server's gateway the present password and a certificate, if the cluster has gateways.
pub(crate) fn reconcile(
    region: &Region,
    description: &mut ClusterDescription,
    account: Option<&KmsAccount>,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let Some(mut gateways) = description.kms.clone() else { return Ok(()) };
    let kit = required_kit(region)?;
    let generation = members::connect_to_leader(region, &description.hsms)?.1.generation;
    if gateways.generation != generation {
        set_password(region, kit, gateways.generation, generation, prompts)?;
    }
    if let Some(KmsAccount { id, region: name }) = account {
        AccountOwner::open(client_config::read(region)?, pin(kit, generation))?
            .init(id, name)
            .map_err(Error::other)?;
    }
    for server in ServerClient::all(region, description) {
        // A server that is down is reported elsewhere, and `status` shows its outdated password when it is back.
        let Ok(info) = server.call(&ServerRequest::Describe) else { continue };
        let own = [&server.location().name].into_iter();
        let names: Vec<_> = own.chain(&gateways.names).cloned().collect();
        let renew_by = calendar::now() + RENEW_BEFORE_DAYS * calendar::DAY_SECONDS;
        if info.gateway.is_none_or(|it| {
            it.generation != generation || it.names != names || it.expires < renew_by
        }) {
            configure(&server, kit, generation, names)?;
            progress.step(format_args!("{} serves the KMS API", server.location()));
        }
    }
    if gateways.generation != generation {
        if gateways.generation > 0 {
            end_old_logins(region, kit, generation)?;
        }
        gateways.generation = generation;
        description.kms = Some(gateways);
        region.save_description(description)?;
    }
    Ok(())
}

fn configure(
    server: &ServerClient<'_>,
    kit: &RecoveryKit,
    generation: u64,
    names: Vec<String>,
) -> Result {
    let identity =
        kit.issue_gateway(names.iter().chain(&server.location().via).cloned().collect())?;
    let der = pem::certificate(identity.certificate.as_bytes()).map_err(Error::other)?;
    let expires = Certificate::from_der(&der).map_err(Error::other)?.expires();
    let credentials = GatewayCredentials {
        info: GatewayInfo { generation, names, expires },
        sealed_pin: server
            .connect()?
            .seal_to_hsm(GATEWAY_PASSWORD_INFO, pin(kit, generation).as_bytes())?,
        key: identity.key.serialize_pem(),
        certificate: identity.certificate,
    };
    server.call(&ServerRequest::SetGateway(credentials)).map(drop)
}

/// Moves the user from the password of generation `known`, or 0 if none is known, to that of `wanted`.
fn set_password(
    region: &Region,
    kit: &RecoveryKit,
    known: u64,
    wanted: u64,
    prompts: &dyn OwnerPrompts,
) -> Result {
    let client = Client::open(client_config::read(region)?, PROGRAM)?;
    let password = kit.gateway_password(wanted);
    let exists = users::has_user(&client, GATEWAY_USER)?;
    // An interrupted command may have changed it already; a backup may be from just before a change.
    let candidates = if known == 0 { vec![wanted] } else { vec![known, wanted, known - 1] };
    for generation in candidates.into_iter().filter(|generation| exists && *generation > 0) {
        let old = kit.gateway_password(generation);
        match client.login(GATEWAY_USER, Role::CryptoUser, old.as_bytes()) {
            Ok(()) => {}
            Err(e) if e.ckr() == CKR_PIN_INCORRECT => continue,
            // It is locked: only an admin can help.
            Err(_) => break,
        }
        // This is refused if `old` is only the previous password.
        let is_set =
            generation == wanted || client.session(0).rotate_password(rotation(&password)).is_ok();
        client.logout()?;
        if is_set {
            return Ok(());
        }
    }
    client.login(
        users::ADMIN,
        Role::Admin,
        prompts.secret(OwnerSecret::AdminPassword, false)?.as_bytes(),
    )?;
    if exists {
        client.session(0).change_password(change(&password))?;
    } else {
        users::create(
            &client,
            &Login { user: GATEWAY_USER.to_owned(), password: password.to_string() },
        )?;
    }
    Ok(client.logout()?)
}

/// Setting the same password again ends the overlap, and the logins of a lost server. The gateways log in again.
fn end_old_logins(region: &Region, kit: &RecoveryKit, generation: u64) -> Result {
    let (client, password) =
        (Client::open(client_config::read(region)?, PROGRAM)?, kit.gateway_password(generation));
    client.login(GATEWAY_USER, Role::CryptoUser, password.as_bytes())?;
    Ok(client.session(0).change_password(change(&password))?)
}

fn rotation(password: &str) -> RotatePassword {
    RotatePassword {
        user: GATEWAY_USER.to_owned(),
        role: Role::CryptoUser.into(),
        password: password.into(),
        keep_previous_seconds: OVERLAP_SECONDS,
    }
}

fn change(password: &str) -> ChangePassword {
    ChangePassword {
        user: GATEWAY_USER.to_owned(),
        role: Role::CryptoUser.into(),
        password: password.into(),
        old_password: None,
        deregister_mfa: false,
        deregister_quorum: false,
    }
}

fn pin(kit: &RecoveryKit, generation: u64) -> Zeroizing<String> {
    Zeroizing::new(format!("{GATEWAY_USER}:{}", *kit.gateway_password(generation)))
}
