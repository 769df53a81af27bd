//! `strongroom report`: what a reviewer asks for, from signed audit logs alone. It asks no HSM.
//!
//! `summary` reads and verifies the logs. `holdings`, `gateway_keys` and `workloads` (from an inventory) and `activity`
//! (from the period's records) turn it into [`ReportSection`]s, which are printed as JSON or by `html`. Every row names the record behind it.

mod activity;
mod gateway_keys;
mod holdings;
mod html;
mod summary;
mod workloads;

use std::path::PathBuf;

use serde::Serialize;
use serde_json::Value;
use strongroom_audit::TrustAnchors;
use strongroom_audit::json::time;
use strongroom_pki::calendar::DAY_SECONDS;
use strongroom_provisioner::Result;

use crate::report::summary::LogSummary;

const DAY_MS: u64 = DAY_SECONDS * 1000;
const SCOPE: &str = "Strongroom is software, and has no FIPS 140 or PCI PTS validation. This report is evidence for a review, \
    not a statement of compliance. It is not signed itself: make it again from the logs to check it.";

/// The whole report. It serialises to its JSON form.
#[derive(Serialize)]
pub struct ComplianceReport {
    cluster_id: String,
    from: String,
    /// The first moment after the period.
    until: String,
    inventory_time: Option<String>,
    scope: &'static str,
    sections: Vec<ReportSection>,
}

/// One table.
#[derive(Serialize)]
struct ReportSection {
    id: &'static str,
    title: &'static str,
    /// The requirements for which a reviewer reads it.
    requirements: &'static str,
    note: &'static str,
    /// Objects with the same members, in the order of the columns.
    rows: Vec<Value>,
}

/// A key reference, as `--filter key-reference=` and `audit query --key` take it.
fn reference(handle: u64) -> String {
    format!("{handle:#x}")
}

impl ComplianceReport {
    /// Verifies the logs, and reports on the period from `from` until `to`, in milliseconds since 1970.
    ///
    /// # Errors
    /// A file does not verify. Missing records are no error: the report shows them.
    pub fn from_logs(
        trust: &TrustAnchors,
        paths: &[PathBuf],
        from: Option<u64>,
        to: Option<u64>,
    ) -> Result<Self> {
        let summary = LogSummary::read(trust, paths, from.unwrap_or(0)..to.unwrap_or(u64::MAX))?;
        let mut sections = vec![activity::gaps(&summary, from, to)?];
        sections.extend(
            summary.inventory.iter().flat_map(|inventory| holdings::sections(&summary, inventory)),
        );
        sections.extend(activity::sections(&summary));
        Ok(Self {
            cluster_id: summary.cluster_id.clone(),
            from: time(from.unwrap_or(summary.first_ms)),
            until: time(to.unwrap_or(summary.last_ms())),
            inventory_time: summary.inventory.as_ref().map(|inventory| time(inventory.at.time_ms)),
            scope: SCOPE,
            sections,
        })
    }

    /// Whether records are missing from the logs.
    pub fn has_gaps(&self) -> bool {
        self.sections.first().is_some_and(|gaps| !gaps.rows.is_empty())
    }

    /// The report as one page.
    pub fn to_html(&self) -> String {
        html::page(self)
    }
}
