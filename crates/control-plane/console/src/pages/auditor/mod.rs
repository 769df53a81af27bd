//! The pages that need an auditor's login: keys, users and audit records of a cluster of servers.

mod key;
mod keys;
mod records;
mod users;

use hyper::StatusCode;
use maud::{Markup, html};
use strongroom_files::escape;
use strongroom_wire::command;
use strongroom_wire::cure::Cure;

use crate::auditor::AuditorAccess;
use crate::context::RequestContext;
use crate::inspector::StatusLevel;
use crate::reply::{PageError, Result};
use crate::view::layout::{NavigationItem, Page};
use crate::view::widgets::{badge, commands, heading};

pub(super) fn route(context: &RequestContext<'_>, segments: &[&str]) -> Result<Page> {
    let (section, title) = match segments {
        ["keys"] | ["keys", _] => (NavigationItem::Keys, "Keys"),
        ["users"] => (NavigationItem::Users, "Users"),
        ["audit"] => (NavigationItem::Audit, "Audit"),
        _ => return Err(PageError::not_found("page")),
    };
    let Some(auditor) = &context.console.auditor else {
        return Ok(Page::still(section, title, how_to_log_in(context, title)?));
    };
    match (section, segments) {
        (_, [_, reference]) => key::page(context, auditor, reference),
        (NavigationItem::Keys, _) => keys::page(context, auditor),
        (NavigationItem::Users, _) => users::page(auditor),
        _ => records::page(context, auditor),
    }
}

fn how_to_log_in(context: &RequestContext<'_>, title: &str) -> Result<Markup> {
    Ok(html! {
        (heading(title, "This page needs an auditor's login. The console never asks for a password in the browser."))
        section.card.stack {
            p { "Stop the console, and start it again with an auditor's name in place of NAME:" }
            (commands(&[&command_line(context, command!("console --login NAME"))?]))
            p { "If there is no auditor yet, an admin makes one:" }
            (commands(&["cloudhsm-cli user create --username NAME --role auditor"]))
        }
    })
}

/// A command for the console's one cluster.
fn command_line(context: &RequestContext<'_>, command: Cure) -> Result<String> {
    let cluster = context.clusters()?.pop().ok_or_else(|| PageError::not_found("cluster"))?;
    Ok(context.folder(&cluster).line(command))
}

/// A failure of the cluster, or its refusal of a filter.
fn failure(auditor: &AuditorAccess, cause: impl std::fmt::Display) -> PageError {
    let failed = || PageError::new(StatusCode::BAD_GATEWAY, escape::line(&cause.to_string()));
    auditor.client().err().unwrap_or_else(failed)
}

/// In place of an answer.
fn problem_notice(problem: &str) -> Markup {
    html! { p.notice.bad.inline { (badge(StatusLevel::Bad, escape::line(problem))) } }
}

/// One notice for each thing that the answer may lack.
fn warnings(warnings: &[String]) -> Markup {
    html! { @for warning in warnings { p.notice.warning.inline { (badge(StatusLevel::Warning, escape::line(warning))) } } }
}

/// A table that scrolls sideways on a narrow screen.
fn table(name: &str, columns: &[&str], rows: &Markup) -> Markup {
    html! {
        div.card.table role="region" aria-label=(name) tabindex="0" {
            table {
                thead { tr { @for column in columns { th scope="col" { (column) } } } }
                tbody { (rows) }
            }
        }
    }
}

/// A text field of a filter.
fn field(context: &RequestContext<'_>, label: &str, name: &'static str) -> Markup {
    html! { label { (label) input type="search" name=(name) size="12" value=(context.query.text(name)); } }
}

fn checkbox(context: &RequestContext<'_>, label: &str, name: &'static str) -> Markup {
    html! { label.choice { input type="checkbox" name=(name) checked[context.query.filled(name).is_some()]; (label) } }
}
