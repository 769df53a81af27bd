//! Shows whole keys, from the inventory that `strongroom keys` reads too.

use serde_json::{Value, json};
use strongroom_audit_tools::keys::{KeyInventory, KeyRow};
use strongroom_client::pkcs11::CKR_ACTION_PROHIBITED;
use strongroom_files::escape;
use strongroom_pki::calendar::extended_time;
use strongroom_provisioner::{Error, Result, bail, usage};
use strongroom_wire::message::{ListKeys, Role};

use super::identity::Identity;
use super::{print_table, suggestion};
use crate::commands::{json_output, print_result};

/// With the gaps between them, they fit 100 columns.
const COLUMN_LIMITS: [usize; 6] = [26, 14, 12, 7, 15, 16];

/// The matching keys that the user may know of.
pub(super) fn read(me: &Identity, mut request: ListKeys) -> Result<Vec<KeyRow>> {
    if me.role == Role::CryptoUser {
        request.user.clone_from(&me.user);
    }
    let (mut inventory, mut rows) =
        (KeyInventory::open(&me.cluster.client, request, false)?, Vec::new());
    let explain = |error: Error| match &error {
        Error::Client(it) if me.role == Role::CryptoUser && it.ckr() == CKR_ACTION_PROHIBITED => {
            usage!(
                "this command needs HSMs of version 0.6.0: run `strongroom upgrade`, or use `cloudhsm-cli`"
            )
        }
        _ => error,
    };
    while let Some(page) = inventory.next_page().map_err(explain)? {
        rows.extend(page);
    }
    Ok(rows)
}

pub(super) fn whole_keys() -> ListKeys {
    ListKeys { whole_keys: true, without_gateway_keys: true, ..ListKeys::default() }
}

/// The key that an object is a part of. `--json` gets it too.
pub(super) fn record(me: &Identity, handle: u64) -> Result<KeyRow> {
    let row = read(me, ListKeys { parts_of: handle, ..whole_keys() })?.pop();
    let row = row.ok_or_else(|| usage!("the key has just been deleted, or is not yours"))?;
    json_output::set(json!({ "key": to_json(&row) }));
    Ok(row)
}

pub(super) fn no_such_key(me: &Identity, name: &str) -> Error {
    let names = |request| {
        Vec::from_iter(read(me, request).unwrap_or_default().iter().map(KeyRow::key_name))
    };
    let (user, cluster) = (&me.user, me.cluster.id());
    if names(ListKeys { deleted: true, ..whole_keys() }).iter().any(|it| it == name) {
        return usage!(
            "the key {name:?} is deleted: `strongroom key undelete {}` brings it back",
            escape::shell_quote(name)
        );
    }
    let nearest = suggestion(name, names(whole_keys()).iter().map(String::as_str));
    usage!("{user} has no key {name:?} on {cluster}.{nearest} `strongroom key list` shows the keys")
}

/// What a key can do, in the words of `--for`.
pub(super) fn uses(row: &KeyRow) -> String {
    let signs = if row.entry.class == "secret" { "mac" } else { "sign" };
    let uses = [
        (signs, ["sign", "verify"]),
        ("encrypt", ["encrypt", "decrypt"]),
        ("wrap", ["wrap", "unwrap"]),
        ("derive", ["derive"; 2]),
    ];
    let uses =
        uses.into_iter().filter(|(_, flags)| flags.iter().any(|it| row.has(it))).map(|it| it.0);
    Some(Vec::from_iter(uses).join(","))
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| "nothing".to_owned())
}

/// RFC 7512.
fn uri(row: &KeyRow) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    let class = if row.entry.class == "secret" { "secret-key" } else { &row.entry.class };
    format!("pkcs11:object={};type={class}", String::from_iter(row.entry.label.bytes().map(encode)))
}

fn to_json(row: &KeyRow) -> Value {
    let mut key = row.to_json();
    key["name"] = row.key_name().into();
    key["for"] = uses(row).split(',').collect();
    key["approvers"] = json!(row.entry.approvers);
    key["uri"] = uri(row).into();
    key
}

pub(super) fn list(me: &Identity, deleted: bool) -> Result {
    let mut rows = read(me, ListKeys { deleted, ..whole_keys() })?;
    // Deleted keys come as their parts.
    rows.sort_by_cached_key(|it| {
        (
            it.key_name(),
            it.entry.whole_key(),
            it.entry.class == "public",
            u32::MAX - it.entry.version,
        )
    });
    rows.dedup_by_key(|it| it.entry.whole_key());
    if json_output::is_active() {
        json_output::set(json!({ "keys": Value::from_iter(rows.iter().map(to_json)) }));
    } else if rows.is_empty() {
        print_result(format_args!(
            "{} has no {}keys on {}",
            me.user,
            if deleted { "deleted " } else { "" },
            me.cluster.id()
        ));
    } else {
        let head = [
            "NAME",
            "FOR",
            "ALGORITHM",
            "VERSION",
            "OWNER",
            if deleted { "KEPT UNTIL" } else { "LAST USE" },
        ];
        let cells = |row: &KeyRow| {
            let minute = |time_ms: u64| {
                extended_time(time_ms / 1000).replace('T', " ").chars().take(16).collect()
            };
            let time = match (deleted, row.activity.last.time_ms) {
                (true, _) => minute(row.listed.kept_until_ms),
                (false, 0) => if row.is_certain() { "never" } else { "unknown" }.to_owned(),
                (false, time_ms) => minute(time_ms),
            };
            let entry = &row.entry;
            [
                row.key_name(),
                uses(row),
                entry.algorithm.clone(),
                entry.version.to_string(),
                entry.owner.clone(),
                time,
            ]
        };
        let table =
            Vec::from_iter([head.map(str::to_owned)].into_iter().chain(rows.iter().map(cells)));
        print_table(&table, COLUMN_LIMITS);
    }
    Ok(())
}

/// The keys with this name or reference.
pub(super) fn named(me: &Identity, name: &str, deleted: bool) -> Result<Vec<KeyRow>> {
    let reference = name.strip_prefix("0x").and_then(|it| u64::from_str_radix(it, 16).ok());
    let request = match reference {
        Some(handle) if deleted => ListKeys { handle, ..whole_keys() },
        Some(parts_of) => ListKeys { parts_of, ..whole_keys() },
        None => ListKeys { text: name.to_owned(), ..whole_keys() },
    };
    let mut rows = read(me, ListKeys { deleted, ..request })?;
    rows.retain(|it| reference.is_some() || it.key_name() == name || it.entry.label == name);
    Ok(rows)
}

/// Returns the key's handle.
pub(super) fn show(me: &Identity, name: &str) -> Result<u64> {
    let rows = named(me, name, false)?;
    let row = match &rows[..] {
        [] => return Err(no_such_key(me, name)),
        [row] => row,
        several => {
            let owners = several
                .iter()
                .take(5)
                .map(|it| format!("{} of {}", it.reference(), it.entry.owner));
            bail!(
                "{} keys have the name {name:?}: give one's reference in its place ({})",
                several.len(),
                Vec::from_iter(owners).join(", ")
            );
        }
    };
    let entry = &row.entry;
    let mut versions = read(me, ListKeys { parts_of: entry.handle, ..ListKeys::default() })?;
    versions.retain(|it| it.entry.class == entry.class);
    json_output::set(
        json!({ "key": to_json(row), "versions": Value::from_iter(versions.iter().map(KeyRow::to_json)) }),
    );
    let voters = if entry.approvers.is_empty() {
        "its users".to_owned()
    } else {
        entry.approvers.join(", ")
    };
    let quorum =
        |needed: u32| if needed > 1 { format!("{needed} of {voters}") } else { String::new() };
    let user = Some(row.last_user_text()).filter(|it| !it.is_empty()).map(|it| format!(" by {it}"));
    let facts = [
        ("name", row.key_name()),
        ("for", uses(row)),
        ("algorithm", entry.algorithm.clone()),
        ("exportable", if row.has("extractable") { "YES, by its owner" } else { "no" }.to_owned()),
        ("owner", entry.owner.clone()),
        ("shared with", entry.shared_with.join(", ")),
        ("a use needs", quorum(entry.use_quorum)),
        ("a change needs", quorum(entry.manage_quorum)),
        ("last use", row.last_use_text() + &user.unwrap_or_default()),
        ("next", row.next_event_text()),
        ("id", entry.id.clone()),
        ("URI", uri(row)),
    ];
    let of_version = |it: &KeyRow| {
        let made = Some(it.listed.created_ms / 1000)
            .filter(|it| *it > 0)
            .map_or_else(|| "unknown".to_owned(), extended_time);
        (
            format!("version {}", it.entry.version),
            format!("{}, made: {made}, last use: {}", it.reference(), it.last_use_text()),
        )
    };
    let facts = facts
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .chain(versions.iter().rev().map(of_version));
    for (name, value) in facts.filter(|(_, value)| !value.is_empty()) {
        print_result(format_args!("{name:<16}{}", escape::line(&value)));
    }
    Ok(entry.handle)
}
