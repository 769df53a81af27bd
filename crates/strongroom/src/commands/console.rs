//! `strongroom console`: prints a link that signs you in. The control plane serves the pages.

use clap::Args;
use strongroom_cli::ControlPlane;
use strongroom_provisioner::{Error, Result, bail};
use strongroom_region::control;

use super::print;
use crate::commands::arguments::RegionOptions;

#[derive(Args)]
pub(crate) struct ConsoleOptions {
    #[command(flatten)]
    region: RegionOptions,
    /// Sign in as this user of the region file, or with this access key's id [default: the key of `strongroom env`]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
}

/// Prints only the link on standard output, so that you can hand it to a browser.
pub(crate) fn run(options: &ConsoleOptions) -> Result {
    let api = control::running_api(&options.region.region())?;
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
    let answer = control.call("CreateConsoleLink", &serde_json::json!({})).map_err(Error::Usage)?;
    eprintln!("Open this link within a minute. It works once.");
    print(answer["Link"].as_str().unwrap_or_default());
    Ok(())
}
