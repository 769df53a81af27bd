//! The sections on what happened in the period, and on the logs themselves.

use serde_json::{Value, json};
use strongroom_audit::json::time;
use strongroom_audit::records::{ActorKind, ChangeRecord};
use strongroom_audit::{Finding, compare};
use strongroom_files::hex;
use strongroom_provisioner::{Error, Result};

use super::holdings::locations;
use super::{DAY_MS, ReportSection, reference};
use crate::report::summary::{EventCount, LogSummary, RecordLocation};

pub(crate) fn sections(summary: &LogSummary) -> Vec<ReportSection> {
    let mut sections = vec![mechanisms(summary), changes(summary), uses(summary)];
    sections.extend(Some(refused_requests(summary)).filter(|it| !it.rows.is_empty()));
    sections.extend([failed_logins(summary), logs(summary)]);
    sections
}

/// The gaps in the logs. `from` and `to` are the ends of the period that the user has named.
pub(crate) fn gaps(
    summary: &LogSummary,
    from: Option<u64>,
    to: Option<u64>,
) -> Result<ReportSection> {
    let mut rows = Vec::new();
    let mut add =
        |gap: String, at: Option<RecordLocation>| rows.push(json!({ "gap": gap, "record": at }));
    let members = summary.inventory.iter().flat_map(|inventory| &inventory.cluster.hsms);
    let members: Vec<_> = members.filter(|hsm| !hsm.witness).map(|hsm| &hsm.hsm_id).collect();
    for (number, log) in (1..).zip(&summary.logs) {
        let at = |record| Some(RecordLocation { time_ms: 0, log: number, record });
        let hsm = &log.hsm_id;
        if log.first > 1 {
            add(
                format!("{hsm}: records before {} are not in these files", log.first),
                at(log.first),
            );
        }
        for finding in &log.findings {
            match finding {
                Finding::UsesLost { position, .. } => {
                    add(format!("{hsm}: {finding}"), at(*position))
                }
                Finding::Salvaged { .. } => add(format!("{hsm}: {finding}"), at(log.first)),
                // Other logs have a snapshot's changes, and `compare` names what is missing of those.
                _ => {}
            }
        }
        let is_newest = !summary
            .logs
            .iter()
            .any(|other| other.hsm_id == *hsm && other.signed_ms > log.signed_ms);
        if is_newest && Some(log.signed_ms) < to && (members.is_empty() || members.contains(&hsm)) {
            add(
                format!(
                    "{hsm}: its log ends at {}, before the end of the period",
                    time(log.signed_ms)
                ),
                at(log.last),
            );
        }
    }
    if let Some(first) = summary.rate_limited.first {
        let seconds = summary.rate_limited.count;
        add(
            format!(
                "In {seconds} seconds, refusals reached the rate limit, and further ones have no record"
            ),
            Some(first),
        );
    }
    let missing =
        compare(&summary.logs).map_err(|fault| Error::Multiple(vec![fault.to_string()]))?;
    missing.iter().for_each(|finding| add(finding.to_string(), None));
    let inventory = summary.inventory.as_ref().map(|inventory| inventory.at);
    for hsm in members.iter().filter(|&&hsm| summary.logs.iter().all(|log| log.hsm_id != *hsm)) {
        add(format!("{hsm} is a member, and these files have no record of it"), inventory);
    }
    if from.is_some_and(|from| from < summary.first_ms) {
        add(
            format!("The logs begin at {}, after the start of the period", time(summary.first_ms)),
            None,
        );
    }
    match inventory.map(|at| at.time_ms.abs_diff(to.unwrap_or(summary.last_ms())) / DAY_MS) {
        None => add("The logs have no inventory of keys, users and HSMs. `audit export --archive` records one".into(), None),
        Some(days @ 2..) => add(format!("The nearest inventory is {days} days from the period's end"), inventory),
        Some(_) => {}
    }
    Ok(ReportSection {
        id: "gaps",
        title: "Gaps in the logs",
        requirements: "PCI DSS 10.3.4; HIPAA 164.312(b)",
        note: "Every record in the files has passed the check of its hash chain and signature. This table covers all files, also outside the period.",
        rows,
    })
}

fn mechanisms(summary: &LogSummary) -> ReportSection {
    let rows = summary.mechanisms.iter().map(|(&number, events)| {
        let name = strongroom_crypto::mechanism::find(number)
            .map_or(format!("{number:#x}"), |known| known.name.to_owned());
        with_counts(json!({ "mechanism": name, "uses": events.count }), events)
    });
    ReportSection {
        id: "mechanisms",
        title: "Mechanisms in use",
        requirements: "PCI DSS 12.3.3",
        note: "Each total cites its first and last record.",
        rows: rows.collect(),
    }
}

fn changes(summary: &LogSummary) -> ReportSection {
    let key = |handle: &u64| match summary.labels.get(handle) {
        Some(label) => format!("{} ({label})", reference(*handle)),
        None => reference(*handle),
    };
    let row = |(at, change): &(RecordLocation, ChangeRecord)| {
        let mut about: Vec<_> = change.handles.iter().map(key).collect();
        about.extend(change.key_ids.iter().cloned());
        about.extend(change.aliases.iter().map(|it| it.alias.clone()));
        about.extend(change.destroyed.iter().map(|handle| format!("destroyed {}", key(handle))));
        about.extend(
            change
                .target_hsms
                .iter()
                .chain([&change.target_user])
                .filter(|name| !name.is_empty())
                .cloned(),
        );
        let others = change.kept.iter().filter(|handle| !change.handles.contains(handle));
        about.extend(others.map(|handle| format!("deleted {}", key(handle))));
        about.extend(
            (change.kept_until_ms > 0)
                .then(|| format!("kept until {}", time(change.kept_until_ms))),
        );
        about.extend((!change.new_owner.is_empty()).then(|| format!("to {}", change.new_owner)));
        about.extend(change.keep_deleted_seconds.map(|seconds| format!("keep {seconds} s")));
        about.extend(
            change
                .request
                .iter()
                .map(|it| format!("request {} {}", it.id, it.action).trim_end().to_owned()),
        );
        about.extend(
            (!change.new_approvers.is_empty())
                .then(|| format!("approvers {}", change.new_approvers.join(" "))),
        );
        about.extend(change.appliance_changes.iter().cloned());
        if let Some(workload) = &change.workload {
            let parts = [
                ("issuer ", &workload.issuer_name),
                ("", &workload.issuer),
                ("subject ", &workload.subject),
                ("KMS role ", &workload.kms_role),
                ("", &workload.detail),
            ];
            let parts = parts.iter().filter(|(_, text)| !text.is_empty());
            about.extend(parts.map(|(label, text)| format!("{label}{text}")));
        }
        let by = match change.actor() {
            ActorKind::Login => &change.user_name,
            ActorKind::System if !change.user_name.is_empty() => &change.user_name,
            ActorKind::System => "(HSM or operator)",
            ActorKind::Anonymous | ActorKind::Unspecified => "(no login)",
        };
        json!({
            "time": time(at.time_ms),
            "by": by,
            "caller": change.caller.as_ref().map(|it| &it.principal),
            "command": change.command,
            "operation": change.caller.as_ref().map(|it| &it.operation),
            "about": about,
            "approved_by": change.approvers,
            "result": if change.result == 0 { "done".to_owned() } else { format!("refused ({:#x})", change.result) },
            "record": at,
        })
    };
    ReportSection {
        id: "changes",
        title: "Changes",
        requirements: "PCI DSS 10.2.1.2, 10.2.1.5, 10.2.1.7; HIPAA 164.308(a)(1)(ii)(D)",
        note: "Changes of keys, users, HSMs and policies, with backups and exports of keys. HSMs of release 0.1.0 did not record approvers.",
        rows: summary.changes.values().map(row).collect(),
    }
}

fn uses(summary: &LogSummary) -> ReportSection {
    let rows = summary.uses.iter().map(|((key, user, caller, function), events)| {
        let row = json!({
            "key": key.map_or("session keys".to_owned(), reference),
            "label": key.and_then(|key| summary.labels.get(&key)),
            "user": summary.user_names.get(user).cloned().unwrap_or_else(|| format!("number {user}")),
            "caller": caller,
            "function": function.name(),
            "uses": events.count,
        });
        with_counts(row, events)
    });
    ReportSection {
        id: "uses",
        title: "Uses by key",
        requirements: "HIPAA 164.312(b)",
        note: "Totals across all HSMs. A caller is the KMS principal or KMIP client for which a gateway claims to act.",
        rows: rows.collect(),
    }
}

fn refused_requests(summary: &LogSummary) -> ReportSection {
    let rows = summary.refused_requests.iter().map(|((key_ids, [user, caller, operation, error]), events)| {
        let row =
            json!({ "key_ids": key_ids, "user": user, "caller": caller, "operation": operation, "error": error });
        with_counts(row, events)
    });
    ReportSection {
        id: "refused_requests",
        title: "Requests that a gateway has refused",
        requirements: "PCI DSS 10.2.1.4",
        note: "Each is the claim of the gateway that logs in as this user, about that user's keys. What the HSM has refused is among the uses and the changes. Callers without a valid credential are not logged.",
        rows: rows.collect(),
    }
}

fn failed_logins(summary: &LogSummary) -> ReportSection {
    let rows = summary.failed_logins.iter().map(|((user, client), events)| {
        with_counts(json!({ "user": user, "client": client }), events)
    });
    ReportSection {
        id: "failed_logins",
        title: "Failed logins",
        requirements: "PCI DSS 10.2.1.4; HIPAA 164.308(a)(5)(ii)(C)",
        note: "User names are shown as clients sent them, and may not exist.",
        rows: rows.collect(),
    }
}

fn logs(summary: &LogSummary) -> ReportSection {
    let rows = (1..).zip(&summary.logs).map(|(number, log): (u32, _)| {
        json!({
            "log": format!("L{number}"),
            "hsm": log.hsm_id,
            "chain": hex(&log.chain_id),
            "first": log.first,
            "last": log.last,
            "signed_until": time(log.signed_ms),
            "last_hash": hex(&log.end.hash),
        })
    });
    ReportSection {
        id: "logs",
        title: "Sources",
        requirements: "",
        note: "L1:17 is record 17 of log L1. To read it, run `strongroom audit query --record 17` on that HSM's files.",
        rows: rows.collect(),
    }
}

fn with_counts(mut row: Value, events: &EventCount) -> Value {
    let first = events.first.unwrap_or(events.last);
    row["refused"] = json!(events.refused);
    row["first"] = json!(time(first.time_ms));
    row["last"] = json!(time(events.last.time_ms));
    row["records"] = locations(&first, Some(&events.last));
    row
}
