//! One HSM, live: its load, sessions, disk, doctor's findings and log.

use maud::{Markup, html};
use strongroom_monitoring::HostReport;
use strongroom_wire::cure::DeploymentMode;

use crate::context::RequestContext;
use crate::health::NodeView;
use crate::inspector::{HsmDiagnostics, HsmSample};
use crate::model::Cluster;
use crate::reply::{PageError, Result};
use crate::view::chart::{ERRORS, LATENCY, OPERATIONS, PROCESSOR};
use crate::view::layout::{NavigationItem, Page};
use crate::view::widgets::{badge, banner, fact, heading, waiting};
use crate::view::{forms, text};

pub(super) fn page(context: &RequestContext<'_>, cluster: &Cluster, hsm_id: &str) -> Result<Page> {
    let health = context.health(cluster);
    let node = health
        .nodes
        .iter()
        .find(|node| node.hsm.id == hsm_id)
        .ok_or_else(|| PageError::not_found("HSM"))?;
    let checkup = context.checkup(cluster, &node.hsm);
    let report = checkup.as_ref().map(|(checkup, _)| &checkup.report);
    let (tone, condition) = node.condition();
    let consequence = match cluster.hsms.len() {
        1 => "This is the last HSM. Programs can't use the keys until you add another.",
        _ => "The HSM hands its work to the others, and destroys its secrets.",
    };
    let body = html! {
        (heading(hsm_id, html! {
            "In " a href=(cluster.path()) { (cluster.name()) }
            @if !node.hsm.zone.is_empty() { " · " (node.hsm.zone) }
            " · " (node.hsm.address)
        }))
        (banner(tone, condition, explanation(node)))
        div.columns.four {
            @for chart in [OPERATIONS, LATENCY, ERRORS, PROCESSOR] { (chart.card(&node.reading.history, context.now)) }
        }
        div.columns {
            section.card.stack {
                h2 { "Details" }
                dl.facts {
                    (fact("Role", node.role()))
                    @if let Some(sample) = node.sample() { (details(sample)) }
                    @if let Some(Ok(report)) = report {
                        (fact("Disk", share(report.disk_bytes.saturating_sub(report.disk_free_bytes), report.disk_bytes)))
                    }
                }
            }
            section #doctor .card.stack {
                h2 { "Doctor's findings" }
                @match &checkup {
                    Some((checkup, time)) => (findings(checkup, &text::ago(*time, context.now))),
                    None => (waiting("Checking…")),
                }
            }
        }
        section #log .card.stack {
            h2 { "Log, newest first" }
            @match report {
                Some(Ok(report)) => (log(report)),
                Some(Err(why)) => p { "The log can't be read: " (why) },
                None => (waiting("Reading…")),
            }
        }
        @if context.folder(cluster).is_run_by(DeploymentMode::ControlPlane) {
            (forms::delete(context, "DeleteHsm", &[("cluster", &cluster.id), ("hsm", hsm_id)], hsm_id, consequence))
        }
    };
    Ok(Page::live(NavigationItem::Clusters, hsm_id, body))
}

fn explanation(node: &NodeView) -> &str {
    let trouble = node.sample().and_then(|sample| sample.trouble.as_deref());
    trouble.or(node.hsm.state_message.as_deref()).unwrap_or(match &node.member {
        _ if node.sample().is_none() => "This HSM does not respond to the console. Check its log.",
        _ if node.leads() => "This HSM is the leader: it orders the cluster's changes.",
        Some(member) if member.witness => "This witness votes on changes, but holds no keys.",
        Some(_) => "This HSM holds the cluster's keys, and follows the leader.",
        None => "This HSM is not a member of the cluster.",
    })
}

fn details(HsmSample { status, load, .. }: &HsmSample) -> Markup {
    html! {
        (fact("Version", status.release()))
        (fact("Running for", text::duration(status.uptime_seconds)))
        (fact("Sessions", html! {
            (text::counted(status.connections, "connection")) ", " (text::counted(load.session_objects, "session object"))
        }))
        (fact("Errors", html! { (text::number(load.refused)) " in " (text::counted(load.requests, "operation")) }))
        (fact("Seal", &status.seal))
        (fact("Memory", text::bytes(status.memory_bytes)))
        @if load.audit_bytes_max > 0 { (fact("Audit log", share(load.audit_bytes, load.audit_bytes_max))) }
    }
}

fn share(used: u64, all: u64) -> String {
    format!("{} of {} used", text::bytes(used), text::bytes(all))
}

fn findings(checkup: &HsmDiagnostics, when: &str) -> Markup {
    html! {
        @for finding in &checkup.findings {
            div.finding {
                (badge(finding.tone, finding.part))
                p { (finding.what) }
                @if !finding.remedy.is_empty() { p.hint { "To do: " (finding.remedy) } }
            }
        }
        p.hint { "Checked " (when) " from the console's machine. To check a login too, run " code { "strongroom doctor" } " on a client." }
    }
}

fn log(report: &HostReport) -> Markup {
    html! {
        @if report.log_tail.is_empty() {
            p { "This HSM has no log file. When it runs as a systemd service, it logs to the journal." }
        } @else {
            pre.log tabindex="0" { @for line in report.log_tail.lines().rev() { (line) "\n" } }
            p.hint { @if report.log_file.is_empty() { "The server's own log has all lines." } @else { (report.log_file) } }
        }
    }
}
