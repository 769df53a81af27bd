//! Compares the options of `init` and `restore` with a cluster that exists already. An option that the cluster
//! contradicts is an error, so that a success means that every option holds.

use strongroom_client::Client;
use strongroom_client::config::ConnectTarget;
use strongroom_description::{ClusterDescription, GatewayKind};
use strongroom_hsm::mode_name;
use strongroom_planner::mismatches::missing_gateway;
use strongroom_provisioner::client_config;
use strongroom_provisioner::directory::{OwnerDir, StoredSecret};
use strongroom_provisioner::users::{ADMIN, CRYPTO_USER};
use strongroom_provisioner::{Error, Result, bail, usage};
use strongroom_wire::message::Role;

use crate::gateways::{GatewayLogin, GatewayRecords, KmsAccount, KmsAccountSettings};
use crate::init::{InitSettings, NewClusterSettings};
use crate::{OwnerPrompts, OwnerSecret, OwnerSession, PROGRAM};

pub(crate) fn check_mode(found: &ClusterDescription, fips: Option<bool>) -> Result {
    if fips.is_some_and(|fips| fips != found.fips) {
        bail!("{} is in mode {}, which cannot be changed", found.cluster_id, mode_name(found.fips));
    }
    Ok(())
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
            let message = format!(
                "{error}\nThe cluster exists and keeps its passwords, so {option} sets none. Repeat the command without \
                 it; `cloudhsm-cli user change-password` sets a new one"
            );
            if error.is_login_refusal() { Error::LoginRefused(message) } else { Error::Usage(message) }
        })?;
    }
    Ok(())
}

pub(crate) fn check_kms_account(
    session: &OwnerSession,
    settings: &KmsAccountSettings,
    records: &dyn GatewayRecords,
) -> Result {
    if settings.id.is_none() && settings.region.is_none() {
        return Ok(());
    }
    let KmsAccount { id, region: name } =
        records.kms_account(GatewayLogin::current(session, GatewayKind::Kms)?)?;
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
    match missing_gateway(&found, &cluster.gateways).or(missing_pin) {
        Some(option) => Err(usage!(
            "{} was set up without this {option}, and --once changes nothing: run the command once without --once",
            owner_dir.dir().display()
        )),
        None => Ok(()),
    }
}
