//! `strongroom host`: other machines that run the HSMs of a control plane.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::{Args, Subcommand};
use strongroom_host_agent::server::AgentSettings;
use strongroom_host_agent::{enrolment, server, token};
use strongroom_provisioner::Result;
use strongroom_provisioner::directory::Region;
use strongroom_provisioner::driver::agent_protocol::HostCapacity;
use strongroom_provisioner::seal::SealSetting;

use super::{print, progress};
use crate::commands::arguments::RegionOptions;

#[derive(Subcommand)]
pub(crate) enum HostCommand {
    /// On the host: run HSMs for the control plane that has enrolled it
    Run(HostOptions),
    /// On the host: print a token that enrols it, once and within 15 minutes
    Token {
        /// The agent's directory
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// On the control plane's machine: enrol a host, whose token is read from the standard input
    Add {
        /// A name for the host
        name: String,
        #[command(flatten)]
        region: RegionOptions,
    },
    /// On the control plane's machine: list the enrolled hosts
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
    /// Where the control plane reaches the agent
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:2226")]
    pub(crate) listen: SocketAddr,
    /// This machine's availability zone
    #[arg(long, value_name = "ZONE")]
    pub(crate) zone: String,
    /// Addresses of this machine that HSMs may have, one each
    #[arg(long, value_name = "IP,…", value_delimiter = ',', required = true)]
    pub(crate) addresses: Vec<IpAddr>,
    /// How many HSMs may run here [default: as many as there are addresses]
    #[arg(long, value_name = "N")]
    pub(crate) hsms_max: Option<usize>,
    /// The seal of an HSM's secrets on this machine's disk: file, passphrase, or the pkcs11: URI of a key in another
    /// token. A service gets its passphrase from $CREDENTIALS_DIRECTORY/strongroom-passphrase
    #[arg(long, value_name = "SEAL", default_value = "file")]
    pub(crate) seal: SealSetting,
    /// The directory with the region's backup key, copied from the control plane's machine
    #[arg(long = "fleet", visible_alias = "backup-key-dir", value_name = "DIR")]
    pub(crate) backup_key_dir: Option<PathBuf>,
}

pub(crate) fn run(command: HostCommand) -> Result {
    match command {
        HostCommand::Run(HostOptions {
            dir,
            listen,
            zone,
            addresses,
            hsms_max,
            seal,
            backup_key_dir,
        }) => {
            let capacity =
                HostCapacity { zone, hsms_max: hsms_max.unwrap_or(addresses.len()), addresses };
            server::run(AgentSettings { dir, listen, capacity, seal, backup_key_dir }, &progress())
        }
        HostCommand::Token { dir } => {
            token::issue(Region::at(&dir).dir()).map(|token| print(&*token))
        }
        HostCommand::Add { name, region } => enrolment::add(
            &region.region(),
            &name,
            |line| std::io::stdin().read_line(line),
            &progress(),
        ),
        HostCommand::List { region } => enrolment::list(&region.region(), &progress()),
        HostCommand::Remove { name, region, force } => {
            enrolment::remove(&region.region(), &name, force)
        }
    }
}
