//! `strongroom doctor`: finds out why a client's machine can't use a key, and says what to do.
//!
//! In: the configuration that programs on this machine use. Out: a line for each part, in the order in
//! which they depend on one another:
//!
//! ```text
//! configuration → name resolution → ports → security group → certificate chain → clock → version
//!   → login → key availability
//! ```
//!
//! It changes nothing; a login that fails counts like any other. It never shows a password.

#[path = "hsms.rs"]
mod hsms;
#[path = "keys.rs"]
mod keys;
#[path = "ports.rs"]
mod ports;
#[path = "region.rs"]
mod region;
#[path = "report.rs"]
mod report;

use std::net::ToSocketAddrs;

use clap::Args;
use strongroom_client::config::{
    ClusterConfig, Config, ConnectTarget, Environment, ServerAddress, has_local_hsm,
};

use crate::arguments::RegionOptions;
use crate::error::Error;
pub(crate) use region::check_hsm;
use report::{Finding, Report};

const PROGRAM: &str = concat!("strongroom doctor ", env!("CARGO_PKG_VERSION"));
const IGNORED: &str = "correct or remove the member, unless it is meant for a newer version";

#[derive(Args)]
pub(crate) struct DoctorOptions {
    #[command(flatten)]
    region: RegionOptions,
    /// Also check that the user has a key with this label
    #[arg(long, value_name = "LABEL")]
    key: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs the checks and prints the report.
///
/// # Errors
/// A part fails.
pub(crate) fn run(options: &DoctorOptions) -> Result<(), Error> {
    let mut report = Report::default();
    look(options, &mut report);
    report.say(options.json);
    report.result()
}

/// Stops at the first part without which the next can't be checked.
fn look(options: &DoctorOptions, report: &mut Report) {
    region::check_file(options, report);
    let mut environment = Environment::current();
    let dir = options.region.region().dir().to_owned();
    // A control plane's folder has no client.json: its clients have their own.
    let has_only_a_control_plane =
        dir.join("control").exists() && !dir.join("region.json").exists();
    if options.region.is_given() && !has_only_a_control_plane {
        (environment.config, environment.dir) = (None, Some(dir));
    }
    let config = match Config::load_from(&environment) {
        Ok(config) => config,
        Err(e) => {
            let remedy = "correct the file, or write a new one with `configure-cli -a IP`";
            return report.add(Finding::failed("configuration", e.to_string(), remedy));
        }
    };
    if let Some(file) = &config.source {
        report.add(Finding::good("configuration", file.display().to_string()));
    }
    for member in &config.ignored {
        report.add(Finding::warning("configuration", member, IGNORED));
    }
    let label = options.key.as_deref();
    match &config.target {
        ConnectTarget::Cluster(cluster) => {
            look_at_cluster(&config, cluster, label, report);
            region::check_hsms(options, &config, cluster, report);
        }
        ConnectTarget::Local { dir } if has_local_hsm(dir) => {
            report.add(Finding::good("configuration", format!("a local HSM in {}", dir.display())));
            keys::check(&config, label, report);
        }
        ConnectTarget::Local { dir } => {
            let finding = Finding::failed(
                "configuration",
                format!("there is no client.json and no HSM in {}", dir.display()),
                "check STRONGROOM_DIR and STRONGROOM_CONFIG. A program would create a new, empty HSM there",
            );
            let is_named = environment.dir.is_some() || config.source.is_some();
            report.add(if is_named { finding } else { finding.at_most_a_warning() });
        }
        _ => {}
    }
}

fn look_at_cluster(
    config: &Config,
    cluster: &ClusterConfig,
    label: Option<&str>,
    report: &mut Report,
) {
    let places = names(cluster, report);
    if places.is_empty() || !hsms::try_each(cluster, &ports::look(&places, report), false, report) {
        return;
    }
    // Clients also use the HSMs that they learn from the cluster. A lone HSM may be behind a forwarded port.
    let mut others = keys::check(config, label, report);
    if others.len() > 1 {
        others.retain(|other| {
            places.iter().all(|place| place.address.to_string() != other.to_string())
        });
        hsms::try_each(cluster, &others, true, report);
    }
}

/// An HSM's name in the configuration, with an address.
pub(super) struct Place {
    pub(super) server: ServerAddress,
    pub(super) address: std::net::SocketAddr,
}

/// Each server's address, if it has one.
fn names(cluster: &ClusterConfig, report: &mut Report) -> Vec<Place> {
    let mut places = Vec::new();
    let mut failed = Vec::new();
    for server in &cluster.servers {
        let found = (server.hostname.as_str(), server.port).to_socket_addrs();
        match found.map(|mut found| found.next()) {
            Ok(Some(address)) => places.push(Place { server: server.clone(), address }),
            Ok(None) => failed.push(format!("{} has no address", server.hostname)),
            Err(e) => failed.push(format!("{}: {e}", server.hostname)),
        }
    }
    let remedy = "correct the name in the configuration, or this machine's resolver \
                  (/etc/resolv.conf, /etc/hosts); or name the HSM by its IP address: \
                  `configure-cli -a IP`";
    report.add(match (places.as_slice(), failed.is_empty()) {
        (places, true) => {
            let addresses = places.iter().map(|place| place.address.ip().to_string());
            Finding::good("name resolution", addresses.collect::<Vec<_>>().join(", "))
        }
        ([], false) => Finding::failed("name resolution", failed.join("; "), remedy),
        (_, false) => Finding::warning("name resolution", failed.join("; "), remedy),
    });
    places
}
