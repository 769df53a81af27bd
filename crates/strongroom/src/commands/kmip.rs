//! `strongroom kmip`: a KMIP gateway in this process, or a command on its clients.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use strongroom_files::text;
use strongroom_kmip::{BoundGateway, ClientInfo, Config, KmipOwner, NewClient, ServerIdentity};
use strongroom_pki::calendar::extended_time;
use strongroom_provisioner::directory::{GatewayKind, Region, read_file};
use strongroom_provisioner::{Error, Result, bail};
use strongroom_seal::write_atomically;

use super::arguments::KitOptions;
use super::gateway::{GatewayProcess, ProcessOptions, given_pin};
use super::print;
use super::servers::host_name;

const AFTER_HELP: &str = "Without a command it runs a gateway. It finds the HSMs as other clients do (STRONGROOM_CONFIG), \
and logs in with STRONGROOM_KMIP_PIN=user:password, or with the systemd credential strongroom-kmip-pin. Without either, it uses the \
default region.";

#[derive(Args)]
#[command(after_help = AFTER_HELP, args_conflicts_with_subcommands = true)]
pub(crate) struct KmipOptions {
    #[command(subcommand)]
    pub(crate) command: Option<KmipCommand>,
    /// Serve KMIP here
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:5696")]
    listen: SocketAddr,
    /// A DNS name or address by which clients call, for the gateway's certificate. You can repeat it [default: the address of --listen]
    #[arg(long, value_name = "NAME", value_parser = host_name, conflicts_with = "certificate")]
    name: Vec<String>,
    /// Show this TLS certificate and its chain, instead of one from the CA in the HSM
    #[arg(long, value_name = "FILE", requires = "private_key")]
    certificate: Option<PathBuf>,
    /// That certificate's private key
    #[arg(long, value_name = "FILE", requires = "certificate")]
    private_key: Option<PathBuf>,
    #[command(flatten)]
    process: ProcessOptions,
    /// Use the HSMs and the KMIP user of this region of `up`, or of this cluster of servers
    #[arg(long, global = true, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    kit: KitOptions,
}

#[derive(Subcommand)]
pub(crate) enum KmipCommand {
    /// Add, list or remove clients
    #[command(subcommand)]
    Client(ClientCommand),
}

#[derive(Subcommand)]
pub(crate) enum ClientCommand {
    /// Add a client, and write its client.crt, client.key and ca.crt
    Add(AddOptions),
    /// List the clients
    List,
    /// Remove a client. Running gateways refuse it at once. Its group's objects stay
    Remove {
        /// The client's name
        name: String,
    },
}

#[derive(Args)]
pub(crate) struct AddOptions {
    /// Letters, digits and ._-
    name: String,
    /// The directory for its files
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Let its group get the values of its keys, as most databases must. You can't change that later
    #[arg(long)]
    may_fetch: bool,
    /// Share objects with this group's other clients [default: a new group with the client's name]
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Certify the key of this signing request, and write no client.key
    #[arg(long, value_name = "FILE")]
    csr: Option<PathBuf>,
    /// Accept a certificate that the client already has, and write only ca.crt
    #[arg(long, value_name = "FILE", conflicts_with_all = ["csr", "days"])]
    certificate: Option<PathBuf>,
    /// The new certificate's lifetime
    #[arg(long, value_name = "N", default_value_t = 3650, value_parser = clap::value_parser!(u32).range(1..=18_000))]
    days: u32,
}

/// Runs the command, or a gateway until it is told to stop.
pub(crate) fn run(options: &KmipOptions) -> Result {
    let region = match &options.dir {
        None if given_pin(GatewayKind::Kmip)?.is_some() => None,
        dir => Some(dir.as_deref().map_or_else(Region::default, Region::at)),
    };
    let process = GatewayProcess::new(GatewayKind::Kmip, region, &options.kit)?;
    let Some(KmipCommand::Client(command)) = &options.command else {
        return process.serve(&options.process, || bind(options, &process), BoundGateway::serve);
    };
    let owner = process.log_in(KmipOwner::open)?;
    let shown = match command {
        ClientCommand::Add(options) => describe(&add(&owner, options)?),
        ClientCommand::List => {
            owner.clients().map_err(Error::other)?.iter().map(describe).collect()
        }
        ClientCommand::Remove { name } => describe(&owner.remove(name).map_err(Error::other)?),
    };
    print(format_args!("{shown:#}"));
    Ok(())
}

fn bind(options: &KmipOptions, process: &GatewayProcess) -> Result<(BoundGateway, String)> {
    let listen = options.listen;
    let identity = match options.certificate.clone().zip(options.private_key.clone()) {
        Some((certificate, key)) => ServerIdentity::Files { certificate, key },
        None if !options.name.is_empty() => ServerIdentity::Issued(options.name.clone()),
        None if listen.ip().is_unspecified() => {
            bail!("clients can't call {listen}: give the gateway's names with --name")
        }
        None => ServerIdentity::Issued(vec![listen.ip().to_string()]),
    };
    let config = Config {
        listen,
        identity,
        metrics: options.process.metrics,
        events: options.process.event_files(GatewayKind::Kmip)?,
    };
    let gateway =
        BoundGateway::bind(process.log_in(KmipOwner::open)?, config).map_err(Error::other)?;
    Ok((gateway, listen.to_string()))
}

/// The files come first, so that no client exists without its key.
fn add(owner: &KmipOwner, options: &AddOptions) -> Result<ClientInfo> {
    let client = NewClient {
        name: &options.name,
        group: options.group.as_deref(),
        may_fetch: options.may_fetch,
    };
    let write = |name, text: &str| write_atomically(&options.out.join(name), text.as_bytes());
    let certificate = match &options.certificate {
        Some(file) => {
            create_dir(&options.out)?;
            std::fs::read(file).map_err(Error::file(file))?
        }
        None => {
            if options.out.join("client.crt").exists() {
                bail!(
                    "{} has a client.crt already: choose another --out, or delete it",
                    options.out.display()
                );
            }
            let request =
                options.csr.as_deref().map(|file| read_file(file, text::decode)).transpose()?;
            let issued = owner
                .issue(&client, request.as_ref().map(|text| text.as_str()), options.days)
                .map_err(Error::other)?;
            create_dir(&options.out)?;
            if let Some(key) = &issued.key {
                if options.out.join("client.key").exists() {
                    bail!(
                        "{} has a client.key already: choose another --out, or certify that key with --csr",
                        options.out.display()
                    );
                }
                write("client.key", key)?;
            }
            write("client.crt", &issued.certificate)?;
            issued.certificate.into_bytes()
        }
    };
    write("ca.crt", &owner.ca_certificate().map_err(Error::other)?)?;
    owner.add(&client, &certificate).map_err(Error::other)
}

fn create_dir(path: &Path) -> Result {
    std::fs::create_dir_all(path).map_err(Error::file(path))
}

fn describe(client: &ClientInfo) -> Value {
    json!({
        "name": client.name, "group": client.group, "may-fetch": client.may_fetch,
        "certificate-sha256": client.fingerprint, "expires": extended_time(client.expires),
    })
}
