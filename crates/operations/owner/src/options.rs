//! Compares the options of `init` and `restore` with a cluster that exists already. An option that the cluster
//! contradicts is an error, so that a success means that every option holds.

use strongroom_client::Client;
use strongroom_client::config::ConnectTarget;
use strongroom_hsm::mode_name;
use strongroom_provisioner::directory::{
    ClusterDescription, GatewayKind, OwnerDir, ServerLocation, StoredSecret,
};
use strongroom_provisioner::driver::{ServerConnection, ServerIdentity};
use strongroom_provisioner::reconcile::client_config;
use strongroom_provisioner::reconcile::users::{ADMIN, CRYPTO_USER};
use strongroom_provisioner::{Error, Result, bail, usage};
use strongroom_wire::message::Role;

use crate::gateways::{KmsAccount, KmsAccountSettings};
use crate::init::{InitSettings, NewClusterSettings};
use crate::{OwnerPrompts, OwnerSecret, OwnerSession, PROGRAM, gateways};

pub(crate) fn check_mode(found: &ClusterDescription, fips: Option<bool>) -> Result {
    if fips.is_some_and(|fips| fips != found.fips) {
        bail!("{} is in mode {}, which cannot be changed", found.cluster_id, mode_name(found.fips));
    }
    Ok(())
}

/// Each server must be a member, under this name or another.
pub(crate) fn check_servers(
    owner_dir: &OwnerDir,
    found: &ClusterDescription,
    servers: &[ServerLocation],
) -> Result {
    let answers_as_member = |server: &ServerLocation| {
        let identity =
            ServerConnection::open(owner_dir, server).map(|connection| connection.identity);
        matches!(identity, Ok(ServerIdentity::Claimed(hsm_id)) if found.hsm(&hsm_id).is_ok())
    };
    let is_member =
        |server| found.hsms.iter().any(|hsm| hsm.is_on(server)) || answers_as_member(server);
    match servers.iter().find(|server| !is_member(server)) {
        Some(other) => Err(not_a_member(owner_dir, found, other)),
        None => Ok(()),
    }
}

pub(crate) fn not_a_member(
    owner_dir: &OwnerDir,
    found: &ClusterDescription,
    server: &ServerLocation,
) -> Error {
    usage!(
        "{} is the directory of {}, which has no server {server}. `strongroom add {server}{}` adds it; a new cluster \
         needs a new --dir",
        owner_dir.dir().display(),
        found.cluster_id,
        owner_dir.dir_option()
    )
}

/// Logs in with each password that was given in a file.
pub(crate) fn check_passwords(owner_dir: &OwnerDir, prompts: &dyn OwnerPrompts) -> Result {
    for (secret, user, role, option) in [
        (OwnerSecret::AdminPassword, ADMIN, Role::Admin, "--admin-password-file"),
        (OwnerSecret::UserPassword, CRYPTO_USER, Role::CryptoUser, "--user-password-file"),
    ] {
        let Some(file) = prompts.secret_file(secret) else { continue };
        let log_in = || {
            let client = Client::open(client_config::read(owner_dir)?, PROGRAM)?;
            client.login(user, role, prompts.secret(secret, false)?.as_bytes())?;
            Ok(client.logout()?)
        };
        StoredSecret::password(owner_dir, file, user).try_once(log_in).map_err(|error| {
            usage!(
                "{error}\nThe cluster exists and keeps its passwords, so {option} sets none. Repeat the command without \
                 it; `cloudhsm-cli user change-password` sets a new one"
            )
        })?;
    }
    Ok(())
}

pub(crate) fn check_kms_account(session: &OwnerSession, settings: &KmsAccountSettings) -> Result {
    let owner_dir = &session.dir;
    if settings.id.is_none() && settings.region.is_none() {
        return Ok(());
    }
    let pin = gateways::current_pin(session, GatewayKind::Kms)?;
    let KmsAccount { id, region: name } =
        settings.store.read(client_config::read(owner_dir)?, pin)?;
    for (option, wanted, is) in
        [("--kms-account", &settings.id, id), ("--kms-region", &settings.region, name)]
    {
        if let Some(wanted) = wanted.as_ref().filter(|wanted| **wanted != is) {
            bail!(
                "the cluster has {option} {is}, which is part of every ARN and cannot be changed to {wanted}"
            );
        }
    }
    Ok(())
}

/// The option of a gateway that the directory lacks, or has with other names.
pub(crate) fn missing_gateway(
    found: &ClusterDescription,
    cluster: &NewClusterSettings,
) -> Option<String> {
    let mut found = found.clone();
    let (kind, _) = cluster.gateways.iter().find(|(kind, names)| {
        found.gateways(*kind).as_ref().is_none_or(|it| !names.is_empty() && it.names != *names)
    })?;
    Some(format!("--{0} or --{0}-name", kind.command()))
}

/// For `init --once` in a directory that it has finished: checks what needs neither the kit nor the servers.
pub fn check_finished(
    owner_dir: &OwnerDir,
    cluster: &NewClusterSettings,
    settings: &InitSettings,
) -> Result {
    let Some(found) = owner_dir.find()? else { return Ok(()) };
    check_mode(&found, settings.fips)?;
    let is_pinned = || {
        let target = client_config::read(owner_dir).map(|config| config.target);
        matches!(target, Ok(ConnectTarget::Cluster(it)) if !it.cluster_keys.is_empty())
    };
    let missing_pin = (cluster.pin && !is_pinned()).then(|| "--pin".to_owned());
    match missing_gateway(&found, cluster).or(missing_pin) {
        Some(option) => Err(usage!(
            "{} was set up without this {option}, and --once changes nothing: run the command once without --once",
            owner_dir.dir().display()
        )),
        None => Ok(()),
    }
}
