//! Records as JSON, for people and their programs: one object for a change, one for each use.

use prost::Message as _;
use serde_json::{Value, json};
use strongroom_files::hex;
use strongroom_pki::calendar;

use crate::callers::{self, AttributedUse, UseReader};
use crate::records::{
    ActorKind, AllowanceRecord, ChangeRecord, InstallRecord, PrunedRecord, RequestRecord,
    StartRecord,
};
use crate::uses::NO_MECHANISM;
use crate::{Checkpoint, Record, RecordKind, text};

/// A record as one JSON object, or one for each use in a block. A body that does not decode is shown as such.
#[must_use]
pub fn of_record(reader: &mut UseReader, record: &Record) -> Vec<Value> {
    let uses = reader.read(record);
    of_other(record).into_iter().chain(uses.iter().map(|one| of_use(record, one))).collect()
}

/// A record that is not a block of uses.
#[must_use]
pub fn of_other(record: &Record) -> Option<Value> {
    let body = record.body.as_slice();
    let fields = match record.kind {
        RecordKind::Uses => return None,
        RecordKind::Start => StartRecord::decode(body).ok().map(|start| {
            let mut fields = json!({
                "boot": start.boot,
                "after_clean_stop": start.after_clean_stop,
                "applied": start.applied,
                "version": start.version,
                "uses_lost_max": start.uses_lost_max,
            });
            if !start.missing.is_empty() {
                fields["missing"] = json!(start.missing);
            }
            fields
        }),
        RecordKind::Change | RecordKind::Event => {
            ChangeRecord::decode(body).ok().map(|c| of_change(&c))
        }
        RecordKind::Install => InstallRecord::decode(body).ok().map(|install| {
            json!({
                "before": install.before,
                "index": install.index,
                "digest": hex(&install.digest),
            })
        }),
        RecordKind::Checkpoint => Checkpoint::decode(body).ok().map(|checkpoint| {
            json!({
                "time": time(checkpoint.time_ms),
                "signs": checkpoint.sequence,
                "hash": hex(&checkpoint.hash),
                "boot": checkpoint.boot,
            })
        }),
        RecordKind::Allowance => AllowanceRecord::decode(body)
            .ok()
            .map(|allowance| json!({ "uses_max": allowance.uses_max })),
        RecordKind::Pruned => PrunedRecord::decode(body).ok().map(|pruned| {
            json!({
                "time": time(pruned.time_ms),
                "up_to": pruned.sequence,
                "hash": hex(&pruned.hash),
                "user": pruned.user_name,
            })
        }),
    };
    Some(with_number(record, fields.unwrap_or_else(|| json!({ "malformed": hex(body) }))))
}

fn with_number(record: &Record, fields: Value) -> Value {
    let mut object = json!({ "record": record.sequence, "kind": record.kind.name() });
    if let (Value::Object(into), Value::Object(fields)) = (&mut object, fields) {
        into.extend(fields);
    }
    object
}

/// One use of the block `record`.
#[must_use]
pub fn of_use(record: &Record, attributed: &AttributedUse<'_>) -> Value {
    let one = &attributed.one;
    let mut value = json!({
        "time": time(one.time_ms),
        "function": one.function.name(),
        "key": format!("{:#018x}", one.handle),
        "mechanism": if one.mechanism == NO_MECHANISM { "none".to_owned() } else { format!("{:#x}", one.mechanism) },
        "user": one.user,
        "result": format!("{:#x}", one.status),
    });
    if one.client == [0; 8] && one.login == 0 {
        value["count"] = json!(one.count);
        value["last"] = json!(time(one.last_ms));
    } else {
        value["login"] = json!(one.login);
        value["client"] = json!(hex(&one.client));
    }
    if let Some(caller) = attributed.caller() {
        value["claimed_caller"] = callers::to_json(&caller);
    }
    with_number(record, value)
}

fn of_change(change: &ChangeRecord) -> Value {
    let mut value = json!({
        "time": time(change.time_ms),
        "command": change.command,
        "result": format!("{:#x}", change.result),
        "actor": match change.actor() {
            ActorKind::System => "system",
            ActorKind::Anonymous => "anonymous",
            ActorKind::Login => "login",
            ActorKind::Unspecified => "unspecified",
        },
    });
    let mut put = |name: &str, given: bool, field: Value| {
        if given {
            value[name] = field;
        }
    };
    put("index", change.index > 0, json!(change.index));
    put("login", change.login > 0, json!(change.login));
    put("user", change.user > 0, json!(change.user));
    put("user_name", !change.user_name.is_empty(), json!(change.user_name));
    put("target_user", !change.target_user.is_empty(), json!(change.target_user));
    let handles = change.handles.iter().map(|handle| format!("{handle:#018x}"));
    put("keys", !change.handles.is_empty(), json!(handles.collect::<Vec<_>>()));
    let labels = change.labels.iter();
    let labels =
        labels.map(|it| json!({ "key": format!("{:#018x}", it.handle), "label": it.label }));
    put("labels", !change.labels.is_empty(), labels.collect());
    let aliases = change.aliases.iter().map(|it| json!({ "alias": it.alias, "key_id": it.key_id }));
    put("aliases", !change.aliases.is_empty(), aliases.collect());
    let reference = |handle: u64| format!("{handle:#018x}");
    let links = change
        .links
        .iter()
        .map(|it| json!({ "key": reference(it.handle), "belongs_to": reference(it.key) }));
    put("links", !change.links.is_empty(), links.collect());
    put("unlogged_refusals", change.unlogged_refusals > 0, json!(change.unlogged_refusals));
    put("at_rate_limit", change.is_at_rate_limit, json!(true));
    put("key_ids", !change.key_ids.is_empty(), json!(change.key_ids));
    put("error", !change.error.is_empty(), json!(change.error));
    put("witness", change.is_witness, json!(true));
    let destroyed = change.destroyed.iter().map(|handle| format!("{handle:#018x}"));
    put("destroyed-keys", !change.destroyed.is_empty(), json!(destroyed.collect::<Vec<_>>()));
    let kept = change.kept.iter().map(|handle| format!("{handle:#018x}"));
    put("kept-keys", !change.kept.is_empty(), json!(kept.collect::<Vec<_>>()));
    put("kept_until", change.kept_until_ms > 0, json!(time(change.kept_until_ms)));
    if let Some(RequestRecord { id, hash, action, reason }) = change.request.as_deref() {
        put("request", true, json!(id));
        put("request_hash", !hash.is_empty(), json!(hex(hash)));
        put("request_action", !action.is_empty(), json!(action));
        put("request_reason", !reason.is_empty(), json!(reason));
    }
    put("new_approvers", !change.new_approvers.is_empty(), json!(change.new_approvers));
    put("appliance_changes", !change.appliance_changes.is_empty(), json!(change.appliance_changes));
    put("new_owner", !change.new_owner.is_empty(), json!(change.new_owner));
    put(
        "keep_deleted_seconds",
        change.keep_deleted_seconds.is_some(),
        json!(change.keep_deleted_seconds),
    );
    put("target_hsms", !change.target_hsms.is_empty(), json!(change.target_hsms));
    put("peer", !change.peer.is_empty(), json!(change.peer));
    put("approvers", !change.approvers.is_empty(), json!(change.approvers));
    if let Some(workload) = &change.workload {
        for (name, text) in [
            ("issuer_name", &workload.issuer_name),
            ("issuer", &workload.issuer),
            ("subject", &workload.subject),
            ("kms_role", &workload.kms_role),
            ("detail", &workload.detail),
        ] {
            put(name, !text.is_empty(), json!(text));
        }
    }
    if let Some(caller) = &change.caller {
        put("claimed_caller", true, callers::to_json(caller));
    }
    put("previous_password", change.previous_password, json!(true));
    put("cap_percent", change.cap_percent != 0, json!(change.cap_percent));
    put(
        "keep_previous_seconds",
        change.keep_previous_seconds.is_some(),
        json!(change.keep_previous_seconds),
    );
    put("inventory", change.inventory.is_some(), json!(change.inventory));
    let opcode = json!(text::opcode(change).name);
    put("opcode", change.management.is_some(), opcode);
    put("management_number", change.management.is_some(), json!(change.management));
    if let Some(head) = &change.head {
        let head = json!({
            "hsm_id": head.hsm_id, "record": head.sequence, "hash": hex(&head.hash),
        });
        put("head", true, head);
    }
    value
}

/// Milliseconds since 1970 as RFC 3339 has them, UTC.
#[must_use]
pub fn time(time_ms: u64) -> String {
    let whole_seconds = calendar::extended_time(time_ms / 1000);
    format!("{}.{:03}Z", whole_seconds.trim_end_matches('Z'), time_ms % 1000)
}
