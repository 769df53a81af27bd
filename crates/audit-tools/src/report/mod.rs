//! `strongroom report`: what a reviewer asks for, from signed audit logs alone. It asks no HSM.
//!
//! `facts` reads and verifies the logs. `holdings` (from an inventory) and `activity` (from the period's records) turn
//! the facts into [`Section`]s, which are printed as JSON or by `html`. Every row names the record behind it.

#[path = "activity.rs"]
mod activity;
#[path = "facts.rs"]
mod facts;
#[path = "holdings.rs"]
mod holdings;
#[path = "html.rs"]
mod html;

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use serde_json::Value;
use strongroom_audit::show::time;
use strongroom_pki::calendar::DAY_SECONDS;

use self::facts::Facts;
use crate::audit::TrustOptions;
use crate::error::Error;

const DAY_MS: u64 = DAY_SECONDS * 1000;
const SCOPE: &str = "Strongroom is software, and has no FIPS 140 or PCI PTS validation. This report is evidence for a review, \
    not a statement of compliance. It is not signed itself: make it again from the logs to check it.";

#[derive(Args)]
pub(crate) struct ReportOptions {
    #[command(flatten)]
    trust: TrustOptions,
    /// One cluster's exported logs, or folders of them, as `audit export --archive` writes
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// The period's first day, or a time in UTC: 2027-01-01, 2027-01-01T12:00:00Z [default: where the logs begin]
    #[arg(long, value_name = "TIME", value_parser = strongroom_cli::parse_time)]
    from: Option<u64>,
    /// The period's last day, which counts, or the time at which it ends [default: where the logs end]
    #[arg(long, value_name = "TIME", value_parser = period_end)]
    to: Option<u64>,
    /// Print JSON instead of HTML
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Report {
    cluster_id: String,
    from: String,
    /// The first moment after the period.
    until: String,
    inventory_time: Option<String>,
    scope: &'static str,
    sections: Vec<Section>,
}

/// One table.
#[derive(Serialize)]
struct Section {
    id: &'static str,
    title: &'static str,
    /// The requirements for which a reviewer reads it.
    requirements: &'static str,
    note: &'static str,
    /// Objects with the same members, in the order of the columns.
    rows: Vec<Value>,
}

/// # Errors
/// A file does not verify. Missing records are no error: the report shows them.
pub(crate) fn run(options: &ReportOptions) -> Result<(), Error> {
    let period = options.from.unwrap_or(0)..options.to.unwrap_or(u64::MAX);
    if period.is_empty() {
        return Err(Error::Usage("--from must be before --to".into()));
    }
    let facts = Facts::read(&options.trust, &options.paths, period)?;
    let gaps = activity::gaps(&facts, options.from, options.to)?;
    if !gaps.rows.is_empty() {
        eprintln!("warning: the logs have gaps. The report lists them first");
    }
    let mut sections = vec![gaps];
    sections
        .extend(facts.inventory.iter().flat_map(|inventory| holdings::sections(&facts, inventory)));
    sections.extend(activity::sections(&facts));
    let report = Report {
        cluster_id: facts.cluster_id.clone(),
        from: time(options.from.unwrap_or(facts.first_ms)),
        until: time(options.to.unwrap_or(facts.last_ms())),
        inventory_time: facts.inventory.as_ref().map(|inventory| time(inventory.at.time_ms)),
        scope: SCOPE,
        sections,
    };
    let text = if options.json {
        let json = serde_json::to_string_pretty(&report).map_err(Error::io("writing JSON"))?;
        strongroom_files::escape::lines(&json).into_owned()
    } else {
        html::page(&report)
    };
    writeln!(std::io::stdout(), "{text}").map_err(Error::io("writing the report"))
}

fn period_end(text: &str) -> Result<u64, String> {
    Ok(strongroom_cli::parse_time(text)? + if text.contains('T') { 0 } else { DAY_MS })
}

/// A key reference, as `--filter key-reference=` and `audit query --key` take it.
fn reference(handle: u64) -> String {
    format!("{handle:#x}")
}
