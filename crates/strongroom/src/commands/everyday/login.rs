//! `strongroom login` and `logout`.

use std::path::Path;

use clap::Args;
use serde_json::json;
use strongroom_cli::log_in_and_remember;
use strongroom_client::{Client, RememberedLogin};
use strongroom_pki::calendar::extended_time;
use strongroom_provisioner::{Error, Result, bail, usage};

use super::identity::{ClusterChoice, OpenCluster, is_same_file, role_name};
use crate::commands::{json_output, print};

#[derive(Args)]
pub(crate) struct LoginOptions {
    /// Your user name. Without it, this shows the present login
    name: Option<String>,
    /// For a user with MFA: its private key, a file or a pkcs11: URI
    #[arg(long, value_name = "KEY")]
    sign_with: Option<String>,
    #[command(flatten)]
    cluster: ClusterChoice,
}

pub(super) fn log_in(options: &LoginOptions) -> Result {
    let cluster = options.cluster.open()?;
    let Some(name) = &options.name else {
        let login = cluster.client.remembered_login();
        let login = login.ok_or_else(|| {
            usage!("nobody is logged in to {}: run `strongroom login NAME`", cluster.id())
        })?;
        cluster.client.resume_remembered(&login)?;
        report(&login);
        return Ok(());
    };
    let user = cluster.user(name)?;
    if user.password_disabled || cluster.client.config().login.is_some() {
        bail!("an application needs no login: give each command its directory as --dir");
    }
    if user.mfa != options.sign_with.is_some() {
        let cure = if user.mfa {
            "has MFA: add --sign-with KEY"
        } else {
            "has no MFA: leave --sign-with out"
        };
        bail!("{} {cure}", user.user);
    }
    let earlier = cluster.client.remembered_login();
    let login = log_in_and_remember(&cluster.client, &user, options.sign_with.as_deref())
        .map_err(Error::other)?;
    if let Some(Err(error)) = earlier.map(|it| end(&cluster, &it)) {
        print(format_args!("! the earlier login stays open until it expires: {error}"));
    }
    report(&login);
    Ok(())
}

fn report(login: &RememberedLogin) {
    let (role, expires) = (role_name(login.role()), extended_time(login.expires));
    json_output::set(
        json!({ "cluster-id": login.cluster_id, "user": login.user, "role": role, "expires": expires }),
    );
    print(format_args!(
        "Logged in to {} as {} ({role}) until {expires}",
        login.cluster_id, login.user
    ));
}

fn end(cluster: &OpenCluster, login: &RememberedLogin) -> Result {
    let client = Client::open(cluster.client.config().clone(), "strongroom logout")?;
    Ok(client.end_remembered(login)?)
}

pub(super) fn log_out(choice: &ClusterChoice) -> Result {
    // The cluster of a login may be down, or gone for good.
    let named = choice.named_config();
    let by_file = RememberedLogin::all()
        .find(|it| named.as_ref().is_none_or(|named| is_same_file(named, it.config.as_ref())));
    let cluster = match &by_file {
        Some(login) if !Path::new(&login.config).exists() => {
            Err(usage!("there is no {}", login.config))
        }
        _ => choice.open(),
    };
    let login = match (by_file, &cluster) {
        (_, Ok(cluster)) => cluster.client.remembered_login(),
        (None, Err(_)) if named.is_some() => return cluster.map(drop),
        (login, Err(_)) => login,
    };
    json_output::set(json!({ "user": login.as_ref().map(|it| &it.user) }));
    let Some(login) = login else {
        print(format_args!(
            "Nobody is logged in{}",
            cluster.map(|it| format!(" to {}", it.id())).unwrap_or_default()
        ));
        return Ok(());
    };
    let ended = cluster.and_then(|it| end(&it, &login));
    login.forget().map_err(Error::io("cannot delete the login's file"))?;
    if let Err(error) = ended {
        bail!(
            "this machine has forgotten the login of {} to {}, but a copy would work until it expires: {error}",
            login.user,
            login.cluster_id
        );
    }
    print(format_args!("{} is logged out of {}", login.user, login.cluster_id));
    Ok(())
}
