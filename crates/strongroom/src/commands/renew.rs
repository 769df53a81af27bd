//! `strongroom renew`: a later expiry date for customerCA's and clusters' certificates.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use strongroom_owner::reclaim;
use strongroom_planner::{Command, ReclaimRequest};
use strongroom_provisioner::operations::renew::{self, RenewalSource};
use strongroom_provisioner::{Result, bail, certificates};

use super::gateway_records::environment;
use super::{json_output, progress};
use crate::commands::arguments::{ClusterOptions, PlanOptions};

#[derive(Args)]
pub(crate) struct RenewOptions {
    #[command(flatten)]
    region: ClusterOptions,
    /// customerCA's private key. If it is encrypted: --key <(openssl pkey -in customerCA.key)
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// With --key: for how many days from now the certificates are valid. It never shortens their lives
    #[arg(long, default_value_t = 3652, value_parser = clap::value_parser!(u32).range(1..=36_525))]
    days: u32,
    /// Install certificates that you renewed elsewhere: customerCA's, a cluster's, or both
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["key", "days"])]
    certificate: Vec<PathBuf>,
    /// Other copies of customerCA.crt to replace, besides the region's and the one that client.json names
    #[arg(long, value_name = "FILE", num_args = 1..)]
    ca: Vec<PathBuf>,
    /// For a cluster of servers: a file whose first line is the password of `admin`, who unlocks a gateway's user
    /// [default: ask, if it is needed]
    #[arg(long, value_name = "FILE")]
    admin_password_file: Option<PathBuf>,
    /// For a cluster of servers: win back clients that have followed another cluster with its id, such as one that was
    /// restored by mistake
    #[arg(long, conflicts_with_all = ["key", "certificate"])]
    reclaim: bool,
    /// The sequence that such a client demands, from its error message. You need it only after a wrong clock
    #[arg(long, value_name = "SEQUENCE", requires = "reclaim", conflicts_with_all = ["key", "certificate"])]
    above: Option<u64>,
    #[command(flatten)]
    plan: PlanOptions,
}

pub(crate) fn run(options: &RenewOptions) -> Result {
    options.plan.report();
    json_output::set(json!({ "certificates": [] }));
    let _lock = options.region.lock_for_plan(options.plan)?;
    let mut prompts = options.region.prompts();
    prompts.claim.admin_password_file.clone_from(&options.admin_password_file);
    let target = options.region.open_for_changes(true, options.plan, &prompts)?;
    match (target.session(), options.key.is_some() || !options.certificate.is_empty()) {
        (Some(session), false) => {
            reclaim::check_above(options.above)?;
            let command =
                Command::Renew(options.reclaim.then_some(ReclaimRequest { above: options.above }));
            return strongroom_owner::run(
                &session.dir,
                Some(session),
                command,
                environment(&prompts, &progress()),
            );
        }
        (Some(_), true) => bail!(
            "the recovery kit signs for a cluster of servers: leave --key and --certificate out"
        ),
        (None, _) if options.reclaim => {
            bail!("--reclaim is only for a cluster of servers: check --dir")
        }
        (None, false) => {
            bail!("renewing needs customerCA's key or new certificates: add --key or --certificate")
        }
        (None, true) => {}
    }
    let source = match &options.key {
        Some(key) => {
            RenewalSource::Key { key: certificates::read_key(key)?.into(), days: options.days }
        }
        None => {
            let given =
                options.certificate.iter().map(|file| certificates::parse_certificate(file));
            RenewalSource::Given(given.collect::<Result<_, _>>()?)
        }
    };
    renew::run(target.dir(), &source, &options.ca, &progress())
}
