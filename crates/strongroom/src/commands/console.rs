//! `strongroom console`: prints a link that signs you in. The control plane serves the pages. A cluster of servers has
//! none, so there this command serves them.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use strongroom_audit_tools::login;
use strongroom_cli::ControlPlane;
use strongroom_client::Call as _;
use strongroom_console::{AuditorLogin, StandaloneConsole};
use strongroom_diagnosis::inspector::RegionInspector;
use strongroom_owner::OwnerSecret;
use strongroom_provisioner::directory::Region;
use strongroom_provisioner::{Error, Result, bail};
use strongroom_region::control;
use strongroom_region::signals::catch_stop_signals;
use strongroom_wire::cure::DeploymentMode;
use strongroom_wire::message::Role;

use super::print;
use super::prompts::read_secret;
use crate::commands::arguments::RegionOptions;

#[derive(Args)]
pub(crate) struct ConsoleOptions {
    #[command(flatten)]
    region: RegionOptions,
    /// Sign in as this user of the region file, or with this access key's id [default: the key of `strongroom env`]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// For a cluster of servers: the loopback address on which to serve the console, as for an `ssh -L` tunnel
    /// [default: a free port of 127.0.0.1]
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// For a cluster of servers: log in as this auditor, which adds the pages of keys, users and audit records
    #[arg(long, value_name = "NAME")]
    login: Option<String>,
    /// Read the auditor's password from this file, instead of asking for it
    #[arg(long, value_name = "FILE", requires = "login")]
    password_file: Option<PathBuf>,
    /// Also read audit records from this archive: a directory or s3://BUCKET/PREFIX
    #[arg(long, value_name = "PLACE", requires = "login")]
    archive: Option<String>,
}

/// Prints only the link on standard output, so that you can hand it to a browser.
pub(crate) fn run(options: &ConsoleOptions) -> Result {
    let region = options.region.region();
    if region.deployment() == DeploymentMode::Servers {
        return serve(region, options);
    }
    if options.listen.is_some() {
        bail!(
            "--listen is only for a cluster of servers: set `console.listen` in the region file instead"
        );
    }
    if options.login.is_some() {
        bail!(
            "--login is only for a cluster of servers: use `strongroom keys` and `strongroom audit query` instead"
        );
    }
    let api = control::running_api(&region)?;
    let access = api.access()?;
    let keys: Vec<_> = match &options.user {
        Some(name) => access.keys_named(name).collect(),
        None => access.keys().take(1).collect(),
    };
    let [(access_key_id, secret_access_key)] = keys[..] else {
        let (file, count) = (api.region_file.display(), keys.len());
        bail!("{file} has {count} access keys for this user; pass the id of one key as --user");
    };
    let control = ControlPlane {
        endpoint: &api.endpoint(),
        region: access.region(),
        access_key_id,
        secret_access_key,
    };
    let answer =
        control.call("CreateConsoleLink", &serde_json::json!({})).map_err(Error::Failed)?;
    eprintln!("Open this link within a minute. It works once.");
    print(answer["Link"].as_str().unwrap_or_default());
    Ok(())
}

fn serve(region: Region, options: &ConsoleOptions) -> Result {
    if options.user.is_some() {
        bail!("a cluster of servers has no access keys: leave out --user");
    }
    let auditor = options.login.as_ref().map(|name| log_in(&region, name, options)).transpose()?;
    let wait_for_stop = catch_stop_signals()?;
    let listen = options.listen.unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
    let inspector = Arc::new(RegionInspector(region));
    let console = StandaloneConsole::open(listen, Arc::clone(&inspector) as _, inspector, auditor)
        .map_err(Error::Usage)?;
    eprintln!("Open this link within a minute. It works once. Ctrl-C stops the console.");
    print(console.link().map_err(Error::Usage)?);
    console.serve(wait_for_stop);
    Ok(())
}

/// The console keeps the login, but not the password.
fn log_in(region: &Region, name: &str, options: &ConsoleOptions) -> Result<AuditorLogin> {
    let client = login::open(region)?;
    let users = client.session(0).list_users()?.users;
    if !users.iter().any(|it| it.role() == Role::Auditor && it.user.eq_ignore_ascii_case(name)) {
        bail!(
            "--login takes an auditor, and the cluster has none of that name. An admin makes one with `cloudhsm-cli user create --role auditor`"
        );
    }
    let file = options.password_file.as_deref();
    let password = read_secret(
        OwnerSecret::UserPassword,
        false,
        file,
        ("auditor's password", "--password-file"),
    )?;
    client.login(name, Role::Auditor, password.as_bytes())?;
    Ok(AuditorLogin { name: name.to_owned(), client, archive: options.archive.clone() })
}
