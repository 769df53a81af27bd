//! `strongroom report`: a report for reviewers, from exported audit logs.

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use strongroom_audit_tools::report::ComplianceReport;
use strongroom_pki::calendar::DAY_SECONDS;
use strongroom_provisioner::{Error, Result, bail};

use crate::commands::audit::TrustOptions;

#[derive(Args)]
pub(crate) struct ReportOptions {
    #[command(flatten)]
    trust: TrustOptions,
    /// One cluster's exported logs, or directories of them, as `audit export --archive` writes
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

fn period_end(text: &str) -> Result<u64, String> {
    Ok(strongroom_cli::parse_time(text)? + if text.contains('T') { 0 } else { DAY_SECONDS * 1000 })
}

pub(crate) fn run(ReportOptions { trust, paths, from, to, json }: ReportOptions) -> Result {
    if from.unwrap_or(0) >= to.unwrap_or(u64::MAX) {
        bail!("--from must be before --to");
    }
    let report = ComplianceReport::from_logs(&trust.anchors()?, &paths, from, to)?;
    if report.has_gaps() {
        eprintln!("warning: the logs have gaps. The report lists them first");
    }
    let text = if json {
        let json = serde_json::to_string_pretty(&report).map_err(Error::io("cannot write JSON"))?;
        strongroom_files::escape::lines(&json).into_owned()
    } else {
        report.to_html()
    };
    writeln!(std::io::stdout(), "{text}").map_err(Error::io("cannot write the report"))
}
