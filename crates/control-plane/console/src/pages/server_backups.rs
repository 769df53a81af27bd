//! The backups of a cluster of servers: what a lost site would lose, each server's destination, and the newest files.

use std::collections::BTreeSet;

use maud::{Markup, html};
use strongroom_monitoring::{DrillResult, cluster_backups};
use strongroom_wire::backup::{BackupReport, RecentBackup};
use strongroom_wire::command;
use strongroom_wire::health::ProblemKind;

use super::backups::drill;
use crate::context::RequestContext;
use crate::health::NodeView;
use crate::inspector::StatusLevel;
use crate::reply::{PageError, Result};
use crate::view::layout::{NavigationItem, Page};
use crate::view::text;
use crate::view::widgets::{badge, banner, commands, fact, heading};

/// The manual asks for a drill each quarter, and the alert has the same limit.
const DRILL_DAYS: u64 = 100;
const PROBLEM_KINDS: [ProblemKind; 5] = [
    ProblemKind::BackupFailing,
    ProblemKind::BackupOverdue,
    ProblemKind::BackupsMissing,
    ProblemKind::BackupsOnOwnDisk,
    ProblemKind::ClusterDiverged,
];

pub(super) fn page(context: &RequestContext<'_>) -> Result<Page> {
    let cluster = context.clusters()?.pop().ok_or_else(|| PageError::not_found("cluster"))?;
    let (health, folder, now) = (context.health(&cluster), context.folder(&cluster), context.now);
    let report = cluster_backups(health.samples().map(|it| &it.status));
    let problems = health.problems().filter(|it| PROBLEM_KINDS.contains(&it.kind()));
    let problems: BTreeSet<_> = problems.map(|it| &it.message).collect();
    let reports = health.samples().filter_map(|it| it.status.backups.as_ref());
    let recent: BTreeSet<_> = reports.flat_map(|it| &it.recent).collect();
    // Only this machine knows of a drill that has failed.
    let passed = report
        .as_ref()
        .and_then(|it| it.drill_time)
        .map(|time| DrillResult { time, failure: None });
    let last_drill = passed.iter().chain(&folder.drill).max_by_key(|it| it.time);
    let body = html! {
        (heading("Backups", "One backup and the recovery kit bring the cluster back."))
        (summary(report.as_ref(), !problems.is_empty(), now))
        @if !problems.is_empty() {
            section #notes .card.stack { h2 { "Warnings" } ul { @for problem in problems { li { (problem) } } } }
        }
        div.columns { @for node in &health.nodes { (destination(node, now)) } }
        section.card.stack {
            dl.facts { (fact("Last drill", drill(last_drill, DRILL_DAYS, now))) }
            p.hint { "A drill checks that the kit restores the newest backup. Run one each quarter:" }
            (commands(&[&folder.line(command!("backup drill"))]))
        }
        div.card.rows {
            div.row.titles aria-hidden="true" { @for column in ["Time (UTC)", "Age", "Bytes", "Backup", "Kind"] { span { (column) } } }
            @for backup in recent.into_iter().rev() { (row(backup, now)) }
        }
        p.hint { code { (folder.line(command!("backup list"))) } " lists the older ones too." }
    };
    Ok(Page::live(NavigationItem::Backups, "Backups", body))
}

fn summary(report: Option<&BackupReport>, has_problems: bool, now: u64) -> Markup {
    let Some(report) = report else {
        return banner(
            StatusLevel::Warning,
            "No server reports its backups",
            "None responds, or they run version 0.3.0.",
        );
    };
    let tone = |usual| if has_problems { StatusLevel::Warning } else { usual };
    match (report.newest_time, report.exposure_seconds) {
        (None, _) => banner(
            StatusLevel::Bad,
            "There is no backup",
            "If the servers are lost, so are all keys.",
        ),
        (Some(_), Some(age)) => {
            let detail =
                format!("The oldest was made {}.", text::ago(now.saturating_sub(age), now));
            banner(tone(StatusLevel::Neutral), "Some changes are in no backup yet", detail)
        }
        (Some(time), None) => banner(
            tone(StatusLevel::Good),
            "All changes are in a backup",
            format!("The newest backup was made {}.", text::ago(time, now)),
        ),
    }
}

fn destination(node: &NodeView, now: u64) -> Markup {
    let ago =
        |time: Option<u64>| time.map_or_else(|| "None".to_owned(), |time| text::ago(time, now));
    html! {
        section.card.stack id=(node.hsm.id) {
            h2 { "Server " (node.hsm.address) }
            @if let Some(report) = node.sample().and_then(|it| it.status.backups.as_ref()) {
                p.hint { (report.destination) }
                dl.facts {
                    (fact("Newest backup", ago(report.newest_time)))
                    (fact("Oldest unsaved change", ago(report.exposure_seconds.map(|age| now.saturating_sub(age)))))
                }
            } @else {
                p { (badge(StatusLevel::Warning, "No report")) }
            }
        }
    }
}

fn row(backup: &RecentBackup, now: u64) -> Markup {
    html! {
        div.row {
            span.hint { (text::time(backup.time)) }
            span { (text::ago(backup.time, now)) }
            span { (text::number(backup.bytes)) }
            span.hint { (backup.name) }
            span { (backup.kind) }
        }
    }
}
