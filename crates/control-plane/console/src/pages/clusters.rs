//! The account's clusters.

use maud::html;

use crate::context::RequestContext;
use crate::inspector::StatusLevel;
use crate::reply::Result;
use crate::view::layout::{NavigationItem, Page};
use crate::view::text::{counted, kind};
use crate::view::widgets::{badge, heading};

pub(super) fn page(context: &RequestContext<'_>) -> Result<Page> {
    let clusters = context.clusters()?;
    let body = html! {
        div.spread {
            (heading("Clusters", "A cluster is a group of HSMs that hold the same keys and users."))
            @if context.session.viewer.may_change { a.button.primary href="/clusters/new" { "Create a cluster" } }
        }
        @if clusters.is_empty() { p.card.empty { "Your account has no cluster yet." } }
        @for cluster in &clusters {
            a.card.spread id=(cluster.id) href=(cluster.path()) {
                div {
                    h2 { (cluster.name()) }
                    p.hint { (counted(cluster.hsms.len() as u64, "HSM")) " · " (kind(&cluster.hsm_type, &cluster.mode)) }
                }
                @if cluster.needs_setup() {
                    (badge(StatusLevel::Neutral, "Setup is not finished"))
                } @else {
                    @let summary = context.health(cluster).summary();
                    (badge(summary.tone, summary.headline))
                }
            }
        }
    };
    Ok(Page::live(NavigationItem::Clusters, "Clusters", body))
}
