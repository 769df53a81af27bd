//! `strongroom console`: prints a link that signs you in. The control plane serves the pages. A cluster of servers has
//! none, so there this command serves them.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use clap::Args;
use strongroom_cli::ControlPlane;
use strongroom_console::StandaloneConsole;
use strongroom_diagnosis::inspector::RegionInspector;
use strongroom_provisioner::directory::Region;
use strongroom_provisioner::driver::DeploymentMode;
use strongroom_provisioner::{Error, Result, bail};
use strongroom_region::control;
use strongroom_region::signals::catch_stop_signals;

use super::print;
use crate::commands::arguments::RegionOptions;

#[derive(Args)]
pub(crate) struct ConsoleOptions {
    #[command(flatten)]
    region: RegionOptions,
    /// Sign in as this user of the region file, or with this access key's id [default: the key of `strongroom env`]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// For a cluster of servers: the loopback address on which to serve the console [default: a free port of 127.0.0.1]
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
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
    let wait_for_stop = catch_stop_signals()?;
    let listen = options.listen.unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
    let inspector = Arc::new(RegionInspector(region));
    let console = StandaloneConsole::open(listen, Arc::clone(&inspector) as _, inspector)
        .map_err(Error::Usage)?;
    eprintln!("Open this link within a minute. It works once. Ctrl-C stops the console.");
    print(console.link().map_err(Error::Usage)?);
    console.serve(wait_for_stop);
    Ok(())
}
