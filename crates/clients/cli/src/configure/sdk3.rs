//! `configure`: the tool of CloudHSM's Client SDK 3.
//!
//! In: an address. Out: with `-a` the client configuration, as `configure-cli -a` writes it; with `-m` or
//! `--cmu` also `cloudhsm_mgmt_util.cfg` beside it, in CloudHSM's form, for those who give it to
//! `cloudhsm_mgmt_util`. There is no daemon to restart.

use std::path::{Path, PathBuf};

use clap::Parser;
use serde_json::{Value, json};
use strongroom_client::config::{ConfigDocument, Environment, ServerAddress};

use super::options::{self, Options};
use super::{HsmProbe, config_path};
use crate::error::Error;
use crate::key_file;

/// The file of `cloudhsm_mgmt_util`.
const CMU_FILE: &str = "cloudhsm_mgmt_util.cfg";

/// Write the configurations of the clients and of cloudhsm_mgmt_util.
#[derive(Parser)]
#[command(name = "configure", version, max_term_width = 100, arg_required_else_help = true)]
pub(super) struct Sdk3Options {
    /// Address of an HSM of the cluster, for all clients.
    #[arg(short, value_name = "HSM IP", value_parser = options::server)]
    address: Option<ServerAddress>,
    /// Write cloudhsm_mgmt_util.cfg from the client configuration.
    #[arg(short = 'm')]
    management: bool,
    /// Write cloudhsm_mgmt_util.cfg with this HSM first.
    #[arg(long, value_name = "HSM IP", value_parser = options::server)]
    cmu: Option<ServerAddress>,
    /// The customer's CA certificate, which signed the cluster's certificate.
    #[arg(long, value_name = "FILE")]
    hsm_ca_cert: Option<PathBuf>,
    /// The client configuration file, instead of the default one.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(super) fn run(
    options: &Sdk3Options,
    environment: &Environment,
    probe: HsmProbe<'_>,
) -> Result<String, Error> {
    let path = match &options.config {
        Some(path) => path.clone(),
        None => config_path::find(environment)?,
    };
    let mut report = String::new();
    if let Some(address) = &options.address {
        let mut args = vec!["configure".into(), "-a".into(), address.to_string()];
        if let Some(file) = &options.hsm_ca_cert {
            args.extend(["--hsm-ca-cert".into(), file.display().to_string()]);
        }
        args.extend(["--config".into(), path.display().to_string()]);
        let client =
            Options::try_parse_from(args).map_err(|error| Error::usage(error.to_string()))?;
        report += &super::run(&client, environment, probe)?;
    }
    if options.management || options.cmu.is_some() {
        let file = path.with_file_name(CMU_FILE);
        write_cmu(&ConfigDocument::open(&path)?, options.cmu.as_ref(), &file)?;
        report += &format!("Written:     {}\n", file.display());
    }
    Ok(report)
}

fn write_cmu(
    document: &ConfigDocument,
    first: Option<&ServerAddress>,
    file: &Path,
) -> Result<(), Error> {
    let mut servers = document.servers();
    if let Some(first) = first {
        servers.retain(|server| server != first);
        servers.insert(0, first.clone());
    }
    if servers.is_empty() {
        return Err(Error::usage(
            "The client configuration lists no HSM: run `configure -a <HSM IP>` first",
        ));
    }
    let entry = |server: &ServerAddress| {
        json!({
            "name": server.hostname,
            "hostname": server.hostname,
            "port": server.port,
            "server_ssl": "yes",
            "enable": "yes"
        })
    };
    let servers: Vec<Value> = servers.iter().map(entry).collect();
    key_file::write(file, &format!("{:#}\n", json!({ "servers": servers })), 0o644)
}
