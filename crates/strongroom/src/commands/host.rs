//! `strongroom host`: other machines that run the HSMs of a control plane.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_control::RegionAccess;
use strongroom_description::SealSetting;
use strongroom_host_agent::server::AgentSettings;
use strongroom_host_agent::{enrolment, server, token};
use strongroom_provisioner::Result;
use strongroom_provisioner::directory::{HostDir, Region};
use strongroom_region::api::RegionApi;

use super::{json_output, print_result, progress};
use crate::commands::arguments::RegionOptions;

#[derive(Subcommand)]
pub(crate) enum HostCommand {
    /// On the host: run HSMs for the control plane that has enrolled it
    Run(HostOptions),
    /// On the host: print a token that enrols it, once and within 15 minutes
    ///
    /// With --json: `token`, which is a secret.
    Token {
        /// The agent's directory
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// On the control plane's machine: enrol a host or note its new address. Its token is read from the standard input
    ///
    /// With --json: `name`, `address`, `zone`, `hsms-max`.
    Add {
        /// A name for the host
        name: String,
        #[command(flatten)]
        region: RegionOptions,
    },
    /// On the control plane's machine: list the enrolled hosts
    ///
    /// With --json: `hosts`, each with `name`, `address`, `zone`, `hsms-max`, `hsms`, `running`, `problem`.
    List {
        #[command(flatten)]
        region: RegionOptions,
    },
    /// On the control plane's machine: remove a host
    Remove {
        /// The host's name
        name: String,
        #[command(flatten)]
        region: RegionOptions,
        /// Remove it even if it has HSMs. They count as lost, and are replaced
        #[arg(long)]
        force: bool,
    },
}

#[derive(Args)]
pub(crate) struct HostOptions {
    /// The agent's directory, with the data of its HSMs
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Where the control plane reaches the agent: an address or DNS name of this machine, and a port
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:2226")]
    pub(crate) listen: String,
    /// This machine's availability zone
    #[arg(long, value_name = "ZONE")]
    pub(crate) zone: String,
    /// Addresses or DNS names of this machine that HSMs may have, one each
    #[arg(long, value_name = "HOST,…", value_delimiter = ',', required = true)]
    pub(crate) addresses: Vec<String>,
    /// How many HSMs may run here [default: as many as there are addresses]
    #[arg(long, value_name = "N")]
    pub(crate) hsms_max: Option<usize>,
    /// The seal of an HSM's secrets on this machine's disk: file, passphrase, or the pkcs11: URI of a key in another
    /// token. A service gets its passphrase from $CREDENTIALS_DIRECTORY/strongroom-passphrase
    #[arg(long, value_name = "SEAL", value_parser = SealSetting::for_region, default_value = "file")]
    pub(crate) seal: SealSetting,
    /// The directory of the region's backup key. If it is empty, the enrolment puts the key there
    #[arg(long = "fleet", visible_alias = "backup-key-dir", value_name = "DIR")]
    pub(crate) backup_key_dir: Option<PathBuf>,
    /// Start HSMs only when the control plane says so. It notices if this machine was reset to a snapshot
    #[arg(long)]
    pub(crate) no_auto_start: bool,
}

pub(crate) fn run(command: HostCommand) -> Result {
    match command {
        HostCommand::Run(options) => {
            let settings = AgentSettings {
                dir: options.dir,
                listen: options.listen,
                zone: options.zone,
                hsms_max: options.hsms_max.unwrap_or(options.addresses.len()),
                addresses: options.addresses,
                auto_start: !options.no_auto_start,
                seal: options.seal,
                backup_key_dir: options.backup_key_dir,
            };
            server::run(settings, &progress())
        }
        HostCommand::Token { dir } => {
            let token = token::issue(HostDir::at(&dir).dir())?;
            json_output::set(json!({ "token": token.as_str() }));
            print_result(&*token);
            Ok(())
        }
        HostCommand::Add { name, region } => {
            let region = region.checked_region()?;
            let read_token = |line: &mut String| std::io::stdin().read_line(line);
            let key_dir = backup_key_dir(&region)?;
            enrolment::add(&region, key_dir.as_deref(), &name, read_token, &progress())
        }
        HostCommand::List { region } => {
            let region = region.region();
            enrolment::list(&region, backup_key_dir(&region)?.as_deref(), &progress())
        }
        HostCommand::Remove { name, region, force } => {
            enrolment::remove(&region.checked_region()?, &name, force)
        }
    }
}

/// `backups.fleet` of the region file that the control plane last ran with, or else of the default one.
fn backup_key_dir(region: &Region) -> Result<Option<PathBuf>> {
    let file = match RegionApi::of(region)? {
        Some(api) => api.region_file,
        None if region.region_file().exists() => region.region_file(),
        None => return Ok(None),
    };
    Ok(RegionAccess::read(&file)?.backup_key_dir())
}
