//! One cluster, live: its verdict, its HSMs by zone, its load and its certificates.

use std::collections::BTreeSet;

use maud::{Markup, html};
use strongroom_pki::Certificate;
use strongroom_wire::appliance::ApplianceStanding;
use strongroom_wire::command;
use strongroom_wire::cure::DeploymentMode;
use strongroom_wire::cure::Procedure;

use crate::context::RequestContext;
use crate::health::{ClusterView, NodeView};
use crate::inspector::{ClusterFolder, SampleError, StatusLevel};
use crate::model::Cluster;
use crate::view::chart::{LATENCY, OPERATIONS};
use crate::view::layout::{NavigationItem, Page};
use crate::view::widgets::{badge, banner, commands, fact, heading};
use crate::view::{forms, text};

/// The control plane restarts a dead HSM within a second, which is easy to miss. Its tile says so for this long.
const JUST_STARTED_SECONDS: u64 = 60;

pub(super) fn page(context: &RequestContext<'_>, cluster: &Cluster) -> Page {
    let (health, folder) = (context.health(cluster), context.folder(cluster));
    let (summary, history) = (health.summary(), health.history());
    let body = html! {
        (heading(cluster.name(), html! {
            @if cluster.name() != cluster.id { (cluster.id) " · " }
            (text::kind(&cluster.hsm_type, &cluster.mode))
            @for tag in cluster.tag_list.iter().filter(|tag| tag.key != "Name") { " · " (tag.key) ": " (tag.value) }
        }))
        @if cluster.needs_setup() {
            (banner(StatusLevel::Neutral, "Setup is not finished", html! {
                "Programs can't use this cluster yet. " a href={ (cluster.path()) "/setup" } { "Continue the setup" }
            }))
        } @else {
            (banner(summary.tone, &summary.headline, &summary.detail))
        }
        @if health.awaits_approval() && !folder.is_run_by(DeploymentMode::Servers) {
            p #approval { (badge(StatusLevel::Warning, html! { "An HSM is waiting to join. " a href="/approvals" { "Approve it" } })) }
        }
        (zones(context, cluster, &health, &folder))
        div.columns {
            (OPERATIONS.card(&history, context.now))
            (LATENCY.card(&history, context.now))
            (facts(&health, &folder, context.now))
        }
        (advice(&health, &folder))
        @if cluster.hsms.is_empty() && folder.is_run_by(DeploymentMode::ControlPlane) {
            (forms::delete(context, "DeleteCluster", &[("cluster", &cluster.id)], cluster.name(),
                "This destroys the cluster's keys and users. Only a backup can bring them back."))
        }
    };
    Page::live(NavigationItem::Clusters, cluster.name(), body)
}

fn zones(
    context: &RequestContext<'_>,
    cluster: &Cluster,
    health: &ClusterView,
    folder: &ClusterFolder,
) -> Markup {
    let in_use = health.nodes.iter().map(|node| &node.hsm.zone);
    let zones: BTreeSet<_> =
        cluster.subnet_mapping.keys().chain(in_use).filter(|zone| !zone.is_empty()).collect();
    let appliances = health.status().and_then(|status| status.appliance_standing());
    let can_grow = folder.is_run_by(DeploymentMode::ControlPlane)
        && !cluster.needs_setup()
        && !cluster.state.ends_with("_IN_PROGRESS");
    html! {
        div.columns {
            @for zone in zones {
                section.zone {
                    h2 { "Zone " (zone) }
                    @for node in health.nodes.iter().filter(|node| node.hsm.zone == *zone) { (tile(cluster, node, appliances.as_ref(), context.now)) }
                    @if can_grow && cluster.subnet_mapping.contains_key(zone) {
                        (forms::change(context, "CreateHsm", &[("cluster", &cluster.id), ("zone", zone)], html! {
                            button.quiet aria-label={ "Add an HSM in " (zone) } { "+ Add an HSM" }
                        }))
                    }
                }
            }
            @for node in health.nodes.iter().filter(|node| node.hsm.zone.is_empty()) {
                section.zone { h2 { "Server " (node.hsm.address) } (tile(cluster, node, appliances.as_ref(), context.now)) }
            }
        }
    }
}

fn tile(
    cluster: &Cluster,
    node: &NodeView,
    appliances: Option<&ApplianceStanding>,
    now: u64,
) -> Markup {
    let (tone, condition) = node.condition();
    let status = node.sample().map(|sample| &sample.status);
    let figure = |value: Option<u64>| value.map_or_else(|| "–".to_owned(), text::number);
    html! {
        a.card.hsm.(tone) id=(node.hsm.id) href={ (cluster.path()) "/hsms/" (node.hsm.id) } {
            div.spread { (badge(tone, condition)) span.role.leader[node.leads()] { (node.role()) } }
            div.device {
                svg viewBox="0 0 40 40" aria-hidden="true" {
                    rect x="2" y="2" width="36" height="36" rx="8" {}
                    path d="M17 21.2a6 6 0 1 1 6 0L25 30H15z" {}
                }
                div {
                    h3 { (node.hsm.id) }
                    p.hint {
                        (node.hsm.address)
                        @if status.is_some_and(|it| it.uptime_seconds < JUST_STARTED_SECONDS) { " · just started" }
                    }
                }
            }
            dl.figures {
                (fact("Operations/s", OPERATIONS.latest(&node.reading.history, now)))
                (fact("Connections", figure(status.map(|it| it.connections))))
                (fact("Log lag", figure(node.lag())))
            }
            @match appliances.map(|it| it.record(&node.hsm.id)) {
                Some(Some(_)) => p { (badge(StatusLevel::Good, "Verified appliance")) },
                Some(None) => p { (badge(StatusLevel::Warning, "Not a verified appliance")) },
                None => {},
            }
            @for gateway in status.iter().flat_map(|it| &it.gateways) {
                @let (tone, state) = if gateway.is_up { (StatusLevel::Good, "serves") } else { (StatusLevel::Bad, "is down") };
                p { (badge(tone, format!("{} gateway {state}", gateway.kind.to_uppercase()))) }
            }
        }
    }
}

fn facts(health: &ClusterView, folder: &ClusterFolder, now: u64) -> Markup {
    let customer_ca =
        strongroom_files::read(&folder.customer_ca, strongroom_files::pem::certificate);
    html! {
        dl.card.facts {
            (fact("Connections", text::number(health.samples().map(|it| it.status.connections).sum())))
            @if let Some(status) = health.status() {
                (fact("Holds", html! { (text::counted(status.objects, "object")) ", " (text::counted(status.users, "user")) }))
                @if let Some(standing) = status.appliance_standing() { (fact("Appliances", standing.summary())) }
                (expiry("Cluster certificate", &status.cluster_certificate, folder, now))
            }
            (expiry("CA certificate", &customer_ca.unwrap_or_default(), folder, now))
        }
    }
}

/// Empty until the cluster has the certificate.
fn expiry(name: &str, der: &[u8], folder: &ClusterFolder, now: u64) -> Markup {
    let Ok(certificate) = Certificate::from_der(der) else { return html! {} };
    let Some(warning) = certificate.expiry_warning(now) else {
        return fact(name, format!("until {}", text::date(certificate.expires())));
    };
    let tone = if certificate.expires() < now { StatusLevel::Bad } else { StatusLevel::Warning };
    fact(name, badge(tone, html! { (warning) ". Run " code { (folder.line(command!("renew"))) } }))
}

fn advice(health: &ClusterView, folder: &ClusterFolder) -> Markup {
    let (warnings, cures) = (health.warnings(), health.cure_context(folder));
    let errors = || health.nodes.iter().filter_map(|node| node.reading.sample.as_ref().err());
    let replace = command!("replace OLD NEW").command_line(&cures);
    let tips = match cures.mode {
        Some(DeploymentMode::Up) => {
            vec![(folder.line(command!("up --hsms N")), "adds or removes HSMs")]
        }
        Some(DeploymentMode::Servers) => vec![
            (command!("add SERVER").command_line(&cures), "adds a server"),
            (replace.clone(), "replaces one"),
            (folder.line(command!("backup create")), "makes a backup now"),
        ],
        _ => Vec::new(),
    };
    html! {
        @if folder.is_run_by(DeploymentMode::Up) && errors().any(|error| *error == SampleError::Stopped) {
            section #restart .card.stack {
                h2 { "Start the stopped HSMs again" }
                (commands(&[&folder.line(command!("up"))]))
            }
        }
        @if folder.is_run_by(DeploymentMode::Servers) && errors().next().is_some() {
            section #restart .card.stack {
                h2 { "A server does not respond" }
                p { "Check that " code { "strongroom server" } " runs on it, and that this machine can reach its port 2226." }
                @if health.has_majority() {
                    p { "If the server or its disk is lost, start a new server, and run:" }
                    (commands(&[&replace]))
                } @else if health.status().is_some() {
                    p { "The servers also need " (Procedure::PeerPort.print(&cures)) ". If the others are lost for good, continue without them, and add new ones:" }
                    (commands(&[&folder.line(command!("recover")), &command!("add SERVER…").command_line(&cures)]))
                } @else {
                    p { "If all servers are lost for good, bring a backup onto empty ones:" }
                    (commands(&[&folder.line(command!("restore FILE SERVER… --kit KIT --dir NEW"))]))
                }
            }
        }
        // These need a majority.
        @let tips = if health.has_majority() { tips } else { Vec::new() };
        @if !warnings.is_empty() || !tips.is_empty() {
            section #notes .card.stack {
                h2 { "Good to know" }
                ul {
                    @for warning in warnings { li { (warning) } }
                    @for (command, effect) in tips { li { code { (command) } " " (effect) } }
                }
            }
        }
    }
}
