//! The inventory of keys, a page at a time.

use maud::{Markup, html};
use strongroom_audit_tools::keys::{KeyInventory, KeyRow};
use strongroom_files::escape;
use strongroom_wire::command;
use strongroom_wire::message::ListKeys;

use super::{checkbox, command_line, failure, field, problem_notice, table, warnings};
use crate::auditor::AuditorAccess;
use crate::context::RequestContext;
use crate::inspector::StatusLevel;
use crate::reply::{PageError, Result};
use crate::view::layout::{NavigationItem, Page};
use crate::view::widgets::{badge, commands, heading};
use crate::view::{forms, text};

const PAGE_KEYS: u32 = 100;
/// A page ends after this many requests, even if it is not full. They look at a million keys.
const REQUESTS_MAX: usize = 16;
/// Below this, NIST SP 800-131A disallows a key.
const STRENGTH_BITS_MIN: u32 = 112;
const PERIODS: [(&str, &str); 5] =
    [("", "Any"), ("1", "1 day"), ("30", "30 days"), ("90", "90 days"), ("365", "365 days")];

pub(super) fn page(context: &RequestContext<'_>, auditor: &AuditorAccess) -> Result<Page> {
    let (query, request) = (context.query, request(context)?);
    let is_deleted = request.deleted;
    let allows_gaps = query.filled("gaps").is_some();
    let title =
        heading("Keys", "Which keys exist, how strong they are, who may use them, and who did.");
    let mut inventory = match KeyInventory::open(auditor.client()?, request, allows_gaps) {
        Ok(inventory) => inventory,
        Err(problem) => {
            let body = html! { (title) (filters(context)) (problem_notice(&problem.to_string())) };
            return Ok(Page::still(NavigationItem::Keys, "Keys", body));
        }
    };
    let mut rows = Vec::new();
    for _ in 0..REQUESTS_MAX {
        if rows.len() < PAGE_KEYS as usize {
            rows.extend(
                inventory.next_page().map_err(|e| failure(auditor, e))?.unwrap_or_default(),
            );
        }
    }
    let next = inventory.position().map(|after| query.link_with("after", &after.to_string()));
    let columns = [
        "Key",
        "Algorithm",
        "Owner",
        "Extractable",
        "Age",
        if is_deleted { "Deleted" } else { "Next" },
        "Last use",
    ];
    let body = html! {
        (title)
        (filters(context))
        (warnings(&inventory.warnings(rows.iter().any(|row| !row.is_certain()))))
        @if inventory.withheld() > 0 {
            p {
                "Left out, because a use may be missing: " (text::counted(inventory.withheld(), "key")) " without a known use. "
                a href=(query.link_with("gaps", "on")) { "Show them too" }
            }
        }
        @if !rows.is_empty() {
            (table("Keys", &columns, &html! { @for key in &rows { (row(key, context.now)) } }))
        } @else {
            p.card.empty { @if next.is_some() { "No key so far matches. Go on with the next ones." } @else { "No key matches." } }
        }
        @if let Some(link) = next { p { a.button href=(link) { "Next keys" } } }
        @if is_deleted {
            p.hint {
                "These are the keys that the deletion policy still keeps. The audit log has "
                a href="/audit?command=destroy-object&since=" { "earlier deletions" } "."
            }
        }
        details {
            summary { "Export all keys" }
            (commands(&[&(command_line(context, command!("keys --csv"))? + " > keys.csv")]))
        }
    };
    Ok(Page::still(NavigationItem::Keys, "Keys", body))
}

fn request(context: &RequestContext<'_>) -> Result<ListKeys> {
    let query = context.query;
    let number = |name| {
        let number = query.filled(name).map_or(Ok(0), str::parse::<u64>);
        number.map_err(|_| PageError::invalid(format!("The field `{name}` must be a number.")))
    };
    let days_ms = |name| Ok::<_, PageError>(number(name)?.saturating_mul(text::DAY_SECONDS * 1000));
    let handle = super::key::parse_reference(query.text("search"));
    Ok(ListKeys {
        after: number("after")?,
        max: PAGE_KEYS,
        deleted: query.filled("deleted").is_some(),
        text: if handle.is_some() { String::new() } else { query.text("search").to_owned() },
        user: query.text("user").to_owned(),
        tag: query.text("tag").to_owned(),
        quantum_unsafe: query.filled("quantum-unsafe").is_some(),
        expiring_ms: days_ms("expiring")?,
        unused_ms: days_ms("unused")?,
        handle: handle.unwrap_or_default(),
        whole_keys: query.filled("deleted").is_none(),
        without_gateway_keys: query.filled("gateways").is_none() && handle.is_none(),
        parts_of: 0,
    })
}

fn filters(context: &RequestContext<'_>) -> Markup {
    let period = |label, name| forms::select(label, name, context.query.text(name), PERIODS);
    html! {
        form.stack role="search" {
            div.filters {
                (field(context, "Label, alias or key reference", "search"))
                (field(context, "User", "user"))
                (field(context, "Tag", "tag"))
                (period("Unused for", "unused"))
                (period("Expires within", "expiring"))
                button.primary { "Search" }
            }
            div.choices { (checkbox(context, "Not quantum-safe", "quantum-unsafe")) (checkbox(context, "Deleted keys", "deleted")) (checkbox(context, "The gateways' own keys", "gateways")) }
        }
    }
}

fn row(key: &KeyRow, now: u64) -> Markup {
    let KeyRow { entry, listed, .. } = key;
    html! {
        tr {
            th scope="row" {
                a href={ "/keys/" (key.reference()) } { (escape::line(&key.key_name())) }
                small { (entry.class) " key" @if entry.version > 1 || entry.replaced { ", version " (entry.version) } }
            }
            td.short { (entry.algorithm) small { (strength(key)) } }
            td {
                (entry.owner)
                @if !entry.shared_with.is_empty() { small { "shared with " (entry.shared_with.join(", ")) } }
            }
            td { @if key.has("extractable") { "Yes" } @else { "No" } }
            td.short { @if listed.created_ms == 0 { "Unknown" } @else { (text::duration(now.saturating_sub(listed.created_ms / 1000))) } }
            td.short {
                @if listed.deleted_ms == 0 { (key.next_event_text()) } @else {
                    (text::time(listed.deleted_ms / 1000)) small { "kept until " (text::date(listed.kept_until_ms / 1000)) }
                }
            }
            td { (last_use(key, now)) }
        }
    }
}

pub(super) fn strength(key: &KeyRow) -> Markup {
    let bits = key.listed.strength_bits;
    html! {
        @if bits < STRENGTH_BITS_MIN {
            (badge(StatusLevel::Bad, html! { (bits) " bits: weak" }))
        } @else {
            (bits) " bits, " @if key.is_quantum_safe() { "quantum-safe" } @else { "not quantum-safe" }
        }
    }
}

pub(super) fn last_use(key: &KeyRow, now: u64) -> Markup {
    let time_ms = key.activity.last.time_ms;
    html! {
        @match (time_ms, key.is_certain()) {
            (0, true) => "Never",
            (_, true) => (text::ago(time_ms / 1000, now)),
            (_, false) => (badge(StatusLevel::Warning, key.last_use_text())),
        }
        @if time_ms > 0 { small { "by " (escape::line(&key.last_user_text())) } }
        @if let Some(reason) = key.elsewhere() { small { "may be in use elsewhere: " (reason) } }
    }
}
