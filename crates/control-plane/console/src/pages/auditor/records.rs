//! The newest audit records of all HSMs that match a filter.

use maud::{Markup, html};
use serde_json::Value;
use strongroom_audit_tools::query::{RecordFilter, UNLOGGED_REFUSALS};
use strongroom_files::escape;
use strongroom_wire::command;

use super::{checkbox, command_line, field, problem_notice, warnings};
use crate::auditor::{AuditorAccess, RECORDS_MAX};
use crate::context::RequestContext;
use crate::inspector::StatusLevel;
use crate::reply::Result;
use crate::view::forms;
use crate::view::layout::{NavigationItem, Page};
use crate::view::widgets::{badge, commands, heading, waiting};

const PERIODS: [(&str, &str); 5] = [
    ("", "Any time"),
    ("1h", "Last hour"),
    ("1d", "Last day"),
    ("7d", "Last 7 days"),
    ("30d", "Last 30 days"),
];
const COLUMNS: [&str; 5] = ["Time (UTC)", "What", "User", "About", "Result"];

pub(super) fn page(context: &RequestContext<'_>, auditor: &AuditorAccess) -> Result<Page> {
    auditor.client()?;
    let query = context.query;
    let given = |name| query.filled(name).map(str::to_owned);
    let filter = RecordFilter {
        key: given("key"),
        user: given("user"),
        caller: given("caller"),
        command: given("command"),
        since: given("since"),
        until: given("until"),
        refused: query.filled("refused").is_some(),
        ..RecordFilter::default()
    };
    let found = auditor.records(&query.link_with("", ""), filter, context.began);
    let body = html! {
        (heading("Audit", "Changes and uses of keys on all HSMs, newest first. This page does not verify the logs' signatures."))
        form.stack role="search" {
            div.filters {
                (field(context, "Key", "key"))
                (field(context, "User", "user"))
                (field(context, "KMS or KMIP caller", "caller"))
                (field(context, "Command", "command"))
                (forms::select("Period", "since", query.text("since"), PERIODS))
                button.primary { "Search" }
            }
            div.choices { (checkbox(context, "Only refusals", "refused")) }
        }
        @match &found {
            None => (waiting("Reading the audit logs…")),
            Some(Err(problem)) => (problem_notice(problem)),
            Some(Ok(result)) => {
                (warnings(&result.warnings))
                @if query.filled("refused").is_some() { p.hint { "Note that " (UNLOGGED_REFUSALS) "." } }
                div.card.rows {
                    div.row.titles aria-hidden="true" { @for column in COLUMNS { span { (column) } } }
                    @for line in &result.lines { (row(line)) }
                    @if result.lines.is_empty() { p.empty { "No record matches." } }
                }
                @if let Some(oldest) = result.lines.get(RECORDS_MAX - 1).and_then(|line| line["time"].as_str()) {
                    p { a.button href=(query.link_with("until", oldest)) { "Older records" } }
                    p.hint { "That page begins before " (oldest) ". The command below misses no record of that millisecond." }
                }
            },
        }
        details {
            summary { "Search in a terminal" }
            (commands(&[&command_line(context, command!("audit query --since 1d"))?]))
        }
    };
    Ok(Page { is_live: found.is_none(), ..Page::still(NavigationItem::Audit, "Audit", body) })
}

fn row(line: &Value) -> Markup {
    let first_text = |paths: &[&str]| {
        paths
            .iter()
            .find_map(|path| line.pointer(path)?.as_str().filter(|it| !it.is_empty()))
            .unwrap_or_default()
    };
    let about = first_text(&[
        "/label",
        "/labels/0/label",
        "/aliases/0/alias",
        "/key_ids/0",
        "/key",
        "/keys/0",
        "/destroyed-keys/0",
        "/target_user",
    ]);
    let is_refused = line["result"].as_str().is_some_and(|result| result != "0x0");
    html! {
        details {
            summary.row {
                span.hint { (time(&line["time"])) }
                strong { (escape::line(first_text(&["/claimed_caller/operation", "/function", "/command", "/kind"]))) }
                span { (actor(line)) }
                span.hint { (escape::line(about)) }
                @if is_refused { (badge(StatusLevel::Bad, "Refused")) } @else { (badge(StatusLevel::Good, "OK")) }
            }
            pre { (escape::lines(&format!("{line:#}"))) }
        }
    }
}

/// A line's user, and the caller that it claims.
pub(super) fn actor(line: &Value) -> Markup {
    let number =
        line["user"].as_u64().filter(|number| *number > 0).map(|number| format!("user {number}"));
    // Nobody is logged in yet when a login begins.
    let is_login = line["command"].as_str().is_some_and(|it| it.contains("login"));
    let name = line["user_name"]
        .as_str()
        .or(number.as_deref())
        .or(line["target_user"].as_str().filter(|_| is_login))
        .or(line["actor"].as_str())
        .unwrap_or_default();
    html! {
        (escape::line(name))
        @if let Some(caller) = line["claimed_caller"]["principal"].as_str() { small { "claims to act for " (escape::line(caller)) } }
    }
}

/// `2026-12-18 15:00:00`
pub(super) fn time(time: &Value) -> String {
    time.as_str().unwrap_or_default().split('.').next().unwrap_or_default().replace('T', " ")
}
