//! `strongroom control`: a region's control plane in this process.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use strongroom_console::OriginUrl;
use strongroom_control::{Config, ControlPlane, ProcessProvisioner};
use strongroom_description::SealSetting;
use strongroom_diagnosis::inspector::RegionInspector;
use strongroom_hsm::ParentLink;
use strongroom_provisioner::directory::{copies, create_private_dir, relocation, volume};
use strongroom_provisioner::driver::supervisor;
use strongroom_provisioner::{Error, Result};
use strongroom_region::api::RegionApi;
use strongroom_region::signals::catch_stop_signals;

use super::print;
use crate::commands::arguments::RegionOptions;

#[derive(Args)]
pub(crate) struct ControlOptions {
    #[command(flatten)]
    pub(crate) region: RegionOptions,
    /// The region file: accounts, access keys, networks, quotas [default:
    /// DIR/control/region.json]
    #[arg(long, value_name = "FILE")]
    pub(crate) region_file: Option<PathBuf>,
    /// The seal of an HSM's secrets on this machine's disk: file, passphrase, or the pkcs11: URI of a key in another
    /// token. A service gets its passphrase from $CREDENTIALS_DIRECTORY/strongroom-passphrase
    #[arg(long, value_name = "SEAL", value_parser = SealSetting::for_region, default_value = "file")]
    pub(crate) seal: SealSetting,
    /// The address on which the API listens
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8550")]
    pub(crate) listen: SocketAddr,
    /// In a container: serve the console on the API's address, for browsers that use this URL
    #[arg(long, hide = true, value_parser = super::container::console_url)]
    pub(crate) console_url: Option<OriginUrl>,
    /// Started by another Strongroom process
    #[arg(long, hide = true)]
    pub(crate) detached: bool,
}

/// Runs a control plane until it is told to stop.
pub(crate) fn run(options: &ControlOptions) -> Result {
    let parent = options.detached.then(ParentLink::leave_session);
    let started = start(options);
    if let Some(parent) = parent {
        parent.announce(started.as_ref().map(drop).map_err(|e| e as &dyn std::fmt::Display));
    }
    let (control, wait_for_stop) = started?;
    if !options.detached {
        print(format_args!("The region's API is on http://{}", options.listen));
        if let Some(url) = control.console_url() {
            print(format_args!("The console is on {url}; `strongroom console` signs you in"));
        }
    }
    control.serve(wait_for_stop);
    tracing::info!("stopped");
    Ok(())
}

fn start(options: &ControlOptions) -> Result<(ControlPlane, impl FnOnce() + Send + use<>)> {
    let region = options.region.region();
    volume::prepare(region.dir())?;
    create_private_dir(region.dir())?;
    create_private_dir(&region.control())?;
    copies::check(&region)?;
    relocation::update_paths(&region)?;
    let wait_for_stop = catch_stop_signals()?;
    let region_file = options.region_file.clone().unwrap_or_else(|| region.region_file());
    let config = Config {
        region_file,
        folder: region.control(),
        listen: options.listen,
        console_url: options.console_url.clone(),
    };
    supervisor::check_seal(&options.seal)?;
    let provisioner =
        |settings| Arc::new(ProcessProvisioner::new(&region, settings, options.seal.clone()));
    let control =
        ControlPlane::start(&config, provisioner, Arc::new(RegionInspector(region.clone())))?;
    let region_file =
        std::path::absolute(&config.region_file).map_err(Error::file(&config.region_file))?;
    let api = RegionApi { listen: config.listen, region_file, console: control.console_url() };
    strongroom_region::control::register(&region, api)?;
    Ok((control, wait_for_stop))
}
