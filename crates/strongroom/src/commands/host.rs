//! `strongroom host`: other machines that run the HSMs of a control plane.
//!
//! Each such machine runs an [`agent`]. In the control plane, [`hosts`] lists them, [`watch`] polls them and places
//! HSMs, and [`errands`] sends them orders. Everything else goes directly to the HSM's port 2224.

#[path = "../../../host-agent/src/server.rs"]
mod agent;
#[path = "../../../provisioner/src/driver/agent_client.rs"]
pub(crate) mod errands;
#[path = "../../../provisioner/src/driver/hosts.rs"]
mod hosts;
#[path = "../../../provisioner/src/driver/agent_protocol.rs"]
mod messages;
#[path = "../../../host-agent/src/token.rs"]
mod token;
#[path = "../../../provisioner/src/control_plane/host_watch.rs"]
mod watch;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::{Args, Subcommand};
use zeroize::Zeroizing;

use self::hosts::Host;
pub(crate) use self::hosts::Hosts;
use self::messages::{Offer, Reply, Request, Secret};
use self::token::Token;
pub(crate) use self::watch::{HostWatch, place_on};
use crate::arguments::RegionOptions;
use crate::error::Error;
use crate::region::{HsmDescription, Region};
use crate::seal::SealArgument;
use crate::steps::say;

#[derive(Subcommand)]
pub(crate) enum HostCommand {
    /// On the host: run HSMs for the control plane that has enrolled it
    Run(HostOptions),
    /// On the host: print a token that enrols it, once and within 15 minutes
    Token {
        /// The agent's folder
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
    /// The agent's folder, with the data of its HSMs
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Where the control plane reaches the agent
    #[arg(long, value_name = "IP:PORT", default_value = agent::DEFAULT_LISTEN)]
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
    pub(crate) seal: SealArgument,
    /// The folder with the region's backup key, copied from the control plane's machine
    #[arg(long, value_name = "DIR")]
    pub(crate) fleet: Option<PathBuf>,
}

/// # Errors
/// Why it was not done.
pub(crate) fn run(command: &HostCommand) -> Result<(), Error> {
    match command {
        HostCommand::Run(options) => agent::run(options),
        HostCommand::Token { dir } => {
            say(&*token::issue(&std::path::absolute(dir).unwrap_or_else(|_| dir.clone()))?);
            Ok(())
        }
        HostCommand::Add { name, region } => add(&region.region(), name),
        HostCommand::List { region } => list(&region.region()),
        HostCommand::Remove { name, region, force } => remove(&region.region(), name, *force),
    }
}

fn add(region: &Region, name: &str) -> Result<(), Error> {
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if name.is_empty() || !name.bytes().all(is_name) {
        return Err(Error::Usage("a host's name has letters, digits and hyphens".to_owned()));
    }
    let hosts = region.hosts();
    let mut line = Zeroizing::new(String::new());
    std::io::stdin().read_line(&mut line).map_err(Error::io("reading the token"))?;
    let token = Token::parse(&line)?;
    let host = Host {
        name: name.to_owned(),
        address: token.address,
        fingerprint: token.fingerprint.clone(),
        offer: Offer::default(),
    };
    // A host that enrols again must be the same machine, or its HSMs would be missing.
    if let Some(known) = hosts.find(name)?
        && known.fingerprint != host.fingerprint
    {
        return Err(Error::Usage(format!("there is another host {name}; remove it first")));
    }
    let Reply::Offer(offer) = hosts.ask_at(&host, &Request::Enrol(Secret(token.secret.clone())))?
    else {
        let problem = "it does not say what it offers".to_owned();
        return Err(Error::Host { host: name.to_owned(), problem });
    };
    say(format_args!("{name} is enrolled: {}", words(&offer)));
    hosts.keep(&Host { offer, ..host })
}

fn list(region: &Region) -> Result<(), Error> {
    let (hosts, placed) = (region.hosts(), placed(region)?);
    for host in hosts.all()? {
        let count = placed.iter().filter(|hsm| hsm.host.as_ref() == Some(&host.name)).count();
        let (offer, answers) = match hosts.ask_at(&host, &Request::Offer) {
            Ok(Reply::Offer(offer)) => (offer, "answers".to_owned()),
            Ok(_) => (host.offer, "does not say what it offers".to_owned()),
            Err(e) => (host.offer, e.to_string()),
        };
        say(format_args!("{}  {count} HSMs, {}; {answers}", host.name, words(&offer)));
    }
    Ok(())
}

fn words(offer: &Offer) -> String {
    format!("room for {} in {}", offer.hsms_max, offer.zone)
}

fn remove(region: &Region, name: &str, force: bool) -> Result<(), Error> {
    let hosts = region.hosts();
    if hosts.find(name)?.is_none() {
        return Err(Error::Usage(format!("there is no host {name}")));
    }
    let placed = placed(region)?;
    let mut here = placed.iter().filter(|hsm| hsm.host.as_deref() == Some(name));
    if let (Some(hsm), false) = (here.next(), force) {
        return Err(Error::Usage(format!(
            "{name} has {}: delete it first. If the host is lost for ever, --force replaces its \
             HSMs",
            hsm.hsm_id
        )));
    }
    hosts.forget(name)
}

/// The HSMs of all clusters of a control plane.
fn placed(region: &Region) -> Result<Vec<HsmDescription>, Error> {
    let clusters = region.made_clusters()?.into_iter();
    Ok(clusters.flat_map(|(_, description)| description.hsms).collect())
}
