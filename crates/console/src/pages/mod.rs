//! The pages and downloads, by path. None of them changes anything.

mod approvals;
mod audit;
mod backups;
mod cluster;
mod clusters;
mod event_list;
mod events;
mod hsm;
pub(crate) mod login;
mod setup;

use crate::context::RequestContext;
use crate::reply::{Download, PageError, Result};
use crate::view::layout::Page;

/// A path's target.
pub(crate) enum RouteTarget {
    Page(Page),
    Download(Download),
    Redirect(String),
}

pub(crate) fn route(visit: &RequestContext<'_>, path: &str) -> Result<RouteTarget> {
    use RouteTarget::{Download, Page, Redirect};
    let segments: Vec<_> = path.split('/').filter(|segment| !segment.is_empty()).collect();
    Ok(match segments[..] {
        [] => Redirect(home(visit)?),
        ["clusters"] => Page(clusters::page(visit)?),
        ["clusters", "new"] => Page(setup::first_page(visit)),
        ["clusters", id] => Page(cluster::page(visit, &visit.cluster(id)?)),
        ["clusters", id, "setup"] => Page(setup::page(visit, &visit.cluster(id)?)?),
        ["clusters", id, "cluster.csr"] => Download(setup::request(visit.cluster(id)?)?),
        ["clusters", id, "hsms", hsm_id] => Page(hsm::page(visit, &visit.cluster(id)?, hsm_id)?),
        ["clusters", id, "audit", name] => Download(audit::file(visit, &visit.cluster(id)?, name)?),
        ["events"] => Page(events::page(visit)?),
        ["events.csv"] => Download(events::csv(visit)?),
        ["audit"] => Page(audit::page(visit)?),
        ["audit.csv"] => Download(audit::csv(visit)?),
        ["backups"] => Page(backups::list(visit)?),
        ["backups", id] => Page(backups::page(visit, id)?),
        ["approvals"] => Page(approvals::page(visit)?),
        _ => return Err(PageError::not_found("page")),
    })
}

/// The most useful page to begin with.
fn home(visit: &RequestContext<'_>) -> Result<String> {
    Ok(match &visit.clusters()?[..] {
        [] if visit.session.viewer.may_change => "/clusters/new".to_owned(),
        [only] => only.path(),
        _ => "/clusters".to_owned(),
    })
}
