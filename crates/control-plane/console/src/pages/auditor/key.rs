//! One key: its facts, and its uses over time.

use std::collections::BTreeMap;

use maud::{Markup, html};
use serde_json::Value;
use strongroom_audit_tools::keys::callers::{self, KeyCallers};
use strongroom_audit_tools::keys::{KeyInventory, KeyRow};
use strongroom_files::escape;
use strongroom_wire::command;
use strongroom_wire::message::ListKeys;

use super::{command_line, failure, keys, problem_notice, records, table, warnings};
use crate::auditor::{AuditorAccess, HISTORY_DAYS, KeyHistory};
use crate::context::RequestContext;
use crate::inspector::StatusLevel;
use crate::reply::{PageError, Result};
use crate::view::layout::{NavigationItem, Page};
use crate::view::text::{self, DAY_SECONDS};
use crate::view::widgets::{banner, commands, fact, heading, waiting};

/// The chart's height, in the SVG's units. One unit of width is one day.
const CHART_HEIGHT: u64 = 100;

pub(super) fn page(
    context: &RequestContext<'_>,
    auditor: &AuditorAccess,
    reference: &str,
) -> Result<Page> {
    let handle = parse_reference(reference).ok_or_else(|| PageError::not_found("key"))?;
    let found = find(auditor, handle)?;
    let first_day = (context.now / DAY_SECONDS).saturating_sub(HISTORY_DAYS - 1);
    let has_parts = found.as_ref().is_some_and(|(key, _)| key.listed.has_other_parts);
    let parts = if has_parts { parts(auditor, handle)? } else { Vec::new() };
    // The newest version stands for the whole key, as in the list.
    let is_whole =
        parts.len() > 1 && found.as_ref().is_some_and(|(key, _)| key.listed.is_main_part);
    let included = Vec::from_iter(parts.iter().filter(|_| is_whole).map(|it| it.entry.handle));
    let history = auditor.history((handle, included), first_day, context.began);
    let callers = callers::in_cluster(auditor.client()?, handle)
        .unwrap_or_else(|error| Some(Err(error.to_string())));
    let reference = format!("{handle:#018x}");
    let title = found
        .as_ref()
        .map_or_else(|| reference.clone(), |(key, _)| escape::line(&key.key_name()).into_owned());
    let query = command_line(context, command!("audit query --key {} --since 30d", reference))?;
    let body = html! {
        (heading(&title, html! { "Key " (reference) }))
        @match &found {
            Some((key, gaps)) => { (warnings(gaps)) (details(key, context.now)) },
            None => (banner(StatusLevel::Neutral, "The cluster has no such key", "It was destroyed, was a session key, or never existed.")),
        }
        @if let Some(callers) = &callers { (callers_table(callers)) }
        @if parts.len() > 1 { (parts_table(&parts, context.now)) }
        section #uses .stack {
            h2 { "Uses " @if is_whole { "of all parts " } "in the last " (HISTORY_DAYS) " days" }
            @match &history {
                None => (waiting("Reading the audit logs…")),
                Some(Err(problem)) => (problem_notice(problem)),
                Some(Ok(history)) => (uses(history, first_day)),
            }
            p { a href={ "/audit?since=&key=" (reference) } { "All audit records of this key" } }
            (commands(&[&query]))
        }
    };
    Ok(Page { is_live: history.is_none(), ..Page::still(NavigationItem::Keys, &title, body) })
}

/// `0x…`
pub(super) fn parse_reference(text: &str) -> Option<u64> {
    u64::from_str_radix(text.strip_prefix("0x")?, 16).ok().filter(|handle| *handle > 0)
}

/// The live or deleted key, and the gaps that affect it.
fn find(auditor: &AuditorAccess, handle: u64) -> Result<Option<(KeyRow, Vec<String>)>> {
    for deleted in [false, true] {
        let request = ListKeys { handle, deleted, ..ListKeys::default() };
        let mut inventory = KeyInventory::open(auditor.client()?, request, false)
            .map_err(|e| failure(auditor, e))?;
        while let Some(mut rows) = inventory.next_page().map_err(|e| failure(auditor, e))? {
            if let Some(key) = rows.pop() {
                let gaps = inventory.warnings(!key.is_certain());
                return Ok(Some((key, gaps)));
            }
        }
    }
    Ok(None)
}

/// The live versions and public halves of an object's key.
fn parts(auditor: &AuditorAccess, handle: u64) -> Result<Vec<KeyRow>> {
    let request = ListKeys { parts_of: handle, ..ListKeys::default() };
    let mut inventory =
        KeyInventory::open(auditor.client()?, request, false).map_err(|e| failure(auditor, e))?;
    let mut parts = Vec::new();
    while let Some(rows) = inventory.next_page().map_err(|e| failure(auditor, e))? {
        parts.extend(rows);
    }
    Ok(parts)
}

fn callers_table(callers: &KeyCallers) -> Markup {
    html! {
        section #callers .stack {
            h2 { "Who may use it through a gateway" }
            @match callers {
                Err(problem) => (warnings(&[format!("Its callers are unknown: {problem}")])),
                Ok(callers) if callers.is_empty() => p.card.empty { "No caller with a credential may use or change it." },
                Ok(callers) => (table("Callers", &["Caller", "May use", "May change"], &html! {
                    @for caller in callers {
                        tr {
                            th scope="row" { (escape::line(&caller.principal)) }
                            td { (caller.uses.join(", ")) }
                            td { (caller.changes.join(", ")) }
                        }
                    }
                })),
            }
        }
    }
}

fn parts_table(parts: &[KeyRow], now: u64) -> Markup {
    let rows = html! {
        @for part in parts.iter().rev() {
            tr {
                th scope="row" { a href={ "/keys/" (part.reference()) } { (part.reference()) } }
                td { (escape::line(&part.entry.label)) }
                td { (part.entry.class) " key" }
                td { (part.entry.version) @if part.entry.replaced { ", replaced" } }
                td { (part.entry.shared_with.join(", ")) }
                td { (keys::last_use(part, now)) }
            }
        }
    };
    html! {
        section.stack {
            h2 { "Versions and public keys" }
            (table("Parts of the key", &["Reference", "Label", "Part", "Version", "Shared with", "Last use"], &rows))
        }
    }
}

fn details(key: &KeyRow, now: u64) -> Markup {
    let KeyRow { entry, listed, .. } = key;
    let time =
        |name, time_ms: u64| html! { @if time_ms > 0 { (fact(name, text::time(time_ms / 1000))) } };
    let list = |name, items: &[String]| html! { @if !items.is_empty() { (fact(name, escape::line(&items.join(", ")))) } };
    let tags = Vec::from_iter(listed.tags.iter().map(|(name, value)| format!("{name}={value}")));
    html! {
        @if listed.deleted_ms > 0 {
            (banner(StatusLevel::Warning, "Deleted", "Its owner or an admin can bring it back with this command."))
            (commands(&[&format!("cloudhsm-cli key undelete --filter key-reference={}", key.reference())]))
        }
        div.columns {
            section.card.stack {
                h2 { "The key" }
                dl.facts {
                    (fact("Label", escape::line(&entry.label)))
                    (list("Aliases", &listed.aliases))
                    (fact("Algorithm", html! { (entry.algorithm) ", " (entry.class) " key" }))
                    (fact("Strength", keys::strength(key)))
                    (fact("Version", html! { (entry.version) @if entry.replaced { ", replaced" } }))
                    (list("Tags", &tags))
                    (time("Created (UTC)", listed.created_ms))
                    (time("Next rotation", entry.rotate_at_ms))
                    (time("Expires", entry.expires_ms))
                    (time("Deleted", listed.deleted_ms))
                    (time("Kept until", listed.kept_until_ms))
                }
            }
            section.card.stack {
                h2 { "Who may use it" }
                dl.facts {
                    (fact("Owner", &entry.owner))
                    (list("Shared with", &entry.shared_with))
                    @if entry.use_quorum > 1 { (fact("Approvals for a use", entry.use_quorum)) }
                    (list("Approvers", &entry.approvers))
                    @if listed.is_disabled { (fact("State", "Disabled")) }
                    (list("Attributes", &entry.flags))
                    (fact("Last use", keys::last_use(key, now)))
                }
            }
        }
    }
}

fn uses(KeyHistory { days, sums }: &KeyHistory, first_day: u64) -> Markup {
    let count = |value: &Value| text::number(value.as_u64().unwrap_or_default());
    let rows = html! {
        @for line in &sums.lines {
            tr {
                th scope="row" { (records::actor(line)) }
                td { (line["function"].as_str().unwrap_or_default()) }
                td { (count(&line["count"])) }
                td { (count(&line["refused"])) }
                td { (records::time(&line["last"])) }
            }
        }
    };
    html! {
        (warnings(&sums.warnings))
        @if sums.lines.is_empty() {
            p.card.empty { "The logs that were read have no use of this key." }
        } @else {
            (chart(days, first_day))
            (table("Uses by user", &["User", "Function", "Uses", "Refused", "Last (UTC)"], &rows))
        }
    }
}

fn chart(days: &BTreeMap<u64, u64>, first_day: u64) -> Markup {
    let shown = days.range(first_day..first_day + HISTORY_DAYS);
    let peak = shown.clone().map(|(_, count)| *count).max().unwrap_or_default();
    html! {
        figure.card.chart {
            figcaption { "Successful uses" strong { (text::number(days.values().sum())) } }
            svg viewBox={ "0 0 " (HISTORY_DAYS) " " (CHART_HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
                @for (day, count) in shown {
                    @let height = count.saturating_mul(CHART_HEIGHT).div_ceil(peak.max(1)).clamp(2, CHART_HEIGHT);
                    rect.bar x=(day - first_day) y=(CHART_HEIGHT - height) width="0.8" height=(height) {
                        title { (text::date(day * DAY_SECONDS)) ": " (text::number(*count)) }
                    }
                }
            }
            p.axis {
                span { (text::date(first_day * DAY_SECONDS)) }
                span { "Peak " (text::number(peak)) " a day" }
                span { "Today" }
            }
        }
    }
}
