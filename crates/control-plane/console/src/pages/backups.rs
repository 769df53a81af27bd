//! Backups: their age, each cluster's last drill, and the forms that copy, restore and delete one.

use maud::{Markup, html};
use serde_json::json;
use strongroom_monitoring::DrillResult;
use strongroom_wire::command;

use crate::context::RequestContext;
use crate::inspector::StatusLevel;
use crate::model::{Backup, Cluster};
use crate::reply::{PageError, Result};
use crate::view::layout::{NavigationItem, Page};
use crate::view::widgets::{badge, banner, commands, fact, heading, waiting};
use crate::view::{forms, text};

/// A drill that is older than this shows red.
const DRILL_DAYS: u64 = 30;

pub(super) fn list(context: &RequestContext<'_>) -> Result<Page> {
    let clusters = context.clusters()?;
    let listed = context.backups(&json!({ "NextToken": context.query.filled("older") }))?;
    let body = html! {
        (heading("Backups", "A backup holds a cluster's keys and users, sealed. Open one to restore or copy it."))
        @if context.catalogue().makes_backups {
            div.columns { @for cluster in clusters.iter().filter(|cluster| !cluster.needs_setup()) { (summary(context, cluster)?) } }
        } @else {
            (banner(StatusLevel::Bad, "Backups are disabled in this region", "Ask the operator to add “backups” \
                to the region file."))
        }
        div.card.rows {
            div.row.titles aria-hidden="true" { @for column in ["Time (UTC)", "Backup", "Age", "Cluster", "State"] { span { (column) } } }
            @for backup in &listed.backups { (row(backup, &clusters, context.now)) }
            @if listed.backups.is_empty() { p.empty { "There is no backup yet." } }
        }
        @if let Some(token) = &listed.next_token { p { a.button href=(context.query.link_with("older", token)) { "Older backups" } } }
    };
    Ok(Page::live(NavigationItem::Backups, "Backups", body))
}

pub(super) fn page(context: &RequestContext<'_>, id: &str) -> Result<Page> {
    let found = context.backups(&json!({ "Filters": { "backupIds": [id] } }))?.backups.pop();
    let backup = found.ok_or_else(|| PageError::not_found("backup"))?;
    let body = html! {
        (heading(id, html! {
            "Created " (text::ago(backup.create_timestamp as u64, context.now)) " from " (backup.cluster_id)
            @if let Some(region) = &backup.source_region { " in " (region) }
        }))
        @if let Some(end) = backup.delete_timestamp {
            (banner(StatusLevel::Warning, "This backup will be deleted", html! { "You can cancel the deletion until " (text::time(end as u64)) " UTC." }))
            (forms::change(context, "RestoreBackup", &[("backup", id)], html! { button.primary { "Keep this backup" } }))
        } @else if backup.state == "READY" {
            div.columns {
                section.card.stack {
                    h2 { "Restore" }
                    p { "You get a new cluster with the backup's keys, users and passwords. The original does not change." }
                    (forms::new_cluster(context, Some(&backup)))
                }
                (copy(context, id))
            }
            (forms::delete(context, "DeleteBackup", &[("backup", id)], id, "You can undo this for seven days."))
        } @else {
            (waiting("An HSM is writing this backup…"))
        }
    };
    Ok(Page::live(NavigationItem::Backups, id, body))
}

fn summary(context: &RequestContext<'_>, cluster: &Cluster) -> Result<Markup> {
    let input =
        json!({ "Filters": { "clusterIds": [cluster.id], "states": ["READY"] }, "MaxResults": 1 });
    let (newest, folder) = (context.backups(&input)?.backups.pop(), context.folder(cluster));
    Ok(html! {
        section.card.stack id=(cluster.id) {
            div.spread {
                h2 { (cluster.name()) }
                (forms::change(context, "CreateBackup", &[("cluster", &cluster.id)], html! { button { "Back up now" } }))
            }
            dl.facts {
                @match newest {
                    Some(backup) => (fact("Newest backup", text::ago(backup.create_timestamp as u64, context.now))),
                    None => (fact("Newest backup", badge(StatusLevel::Bad, "None"))),
                }
                (fact("Last drill", drill(folder.drill.as_ref(), DRILL_DAYS, context.now)))
            }
            p.hint {
                "A restore drill checks that the newest backup can be restored. \
                 Run one every " (DRILL_DAYS) " days, on the control plane's machine:"
            }
            (commands(&[&folder.line(command!("backup drill"))]))
        }
    })
}

pub(super) fn drill(drill: Option<&DrillResult>, days_max: u64, now: u64) -> Markup {
    let Some(DrillResult { time, failure }) = drill else {
        return badge(StatusLevel::Bad, "Never");
    };
    let when = text::ago(*time, now);
    match failure {
        Some(why) => badge(StatusLevel::Bad, format!("Failed {when}: {why}")),
        None if now.saturating_sub(*time) > days_max * text::DAY_SECONDS => {
            badge(StatusLevel::Bad, format!("Overdue: {when}"))
        }
        None => badge(StatusLevel::Good, format!("Passed {when}")),
    }
}

fn row(backup: &Backup, clusters: &[Cluster], now: u64) -> Markup {
    let cluster = clusters.iter().find(|cluster| cluster.id == backup.cluster_id);
    html! {
        a.row id=(backup.id) href={ "/backups/" (backup.id) } {
            span.hint { (text::time(backup.create_timestamp as u64)) }
            strong { (backup.id) }
            span { (text::ago(backup.create_timestamp as u64, now)) }
            span.hint { (cluster.map_or(backup.cluster_id.as_str(), Cluster::name)) }
            @match backup.state.as_str() {
                "READY" => (badge(StatusLevel::Good, "Ready")),
                "CREATE_IN_PROGRESS" => (badge(StatusLevel::Neutral, "Writing")),
                _ => (badge(StatusLevel::Warning, "Deleting")),
            }
        }
    }
}

fn copy(context: &RequestContext<'_>, id: &str) -> Markup {
    let regions = context.catalogue().other_regions;
    html! {
        section.card.stack {
            h2 { "Copy to another region" }
            p { "A copy elsewhere survives the loss of this region." }
            @if regions.is_empty() {
                p.hint { "No other region is set up. The operator lists them under " code { "backups.regions" } " in the region file." }
            } @else {
                (forms::change(context, "CopyBackupToRegion", &[("backup", id)], html! {
                    (forms::select("Region", "region", "", regions.iter().map(|name| (name.as_str(), name.as_str()))))
                    button { "Copy the backup" }
                }))
            }
        }
    }
}
