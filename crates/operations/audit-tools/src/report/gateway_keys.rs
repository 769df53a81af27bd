//! The section on who may use each KMS key and KMIP object.

use serde_json::json;
use strongroom_vault::user_records::key_id;

use super::summary::Inventory;
use super::{ReportSection, reference};
use crate::keys::callers::{self, KeyUser, LiveBinding};

/// `None` for a cluster without such keys.
pub(super) fn section(inventory: &Inventory) -> Option<ReportSection> {
    let Inventory { at, cluster, keys, access_records } = inventory;
    let bindings = cluster.bindings.iter().cloned();
    let bindings =
        bindings.map(|it| LiveBinding { id: it.id, user: it.user, kms_role: it.kms_role });
    let records = Vec::from_iter(access_records.iter().map(|(_, record)| record));
    let mut rows = Vec::new();
    for (position, callers) in
        callers::of_records(&records, &Vec::from_iter(bindings), at.time_ms / 1000)
    {
        let (at, record) = &access_records[position];
        let only = |principal| vec![KeyUser { principal, uses: Vec::new(), changes: Vec::new() }];
        let callers = match callers {
            Ok(callers) if callers.is_empty() => only("(nobody)".to_owned()),
            Ok(callers) => callers,
            Err(problem) => only(format!("(unknown: {problem})")),
        };
        let entry = record.handles.last().and_then(|handle| keys.get(handle));
        rows.extend(callers.into_iter().map(|KeyUser { principal, uses, changes }| {
            json!({
                "key_id": key_id(&record.name),
                "name": entry.map(|(_, key)| key.name()),
                "key": entry.map(|(_, key)| reference(key.whole_key())),
                "owner": record.owner,
                "caller": principal,
                "may_use": uses,
                "may_change": changes,
                "record": at,
            })
        }));
    }
    let is_gateways = |label: &str| label.starts_with("kms:") || label.starts_with("kmip/");
    let note = match rows.is_empty() {
        false => {
            "By the key's policy and grants, or the object's group, for the principals that have a credential. Conditional actions depend on the request, such as its encryption context. Whoever may change a key's policy or grants can give any right. The key's owner and the Kubernetes plugin act with the gateway's own credential."
        }
        true if keys.values().any(|(_, key)| is_gateways(&key.label)) => {
            "Unknown: an HSM before version 0.6.0 does not record it."
        }
        true => return None,
    };
    Some(ReportSection {
        id: "callers",
        title: "Who may use KMS keys and KMIP objects",
        requirements: "PCI DSS 7.2.4, 7.2.5; HIPAA 164.312(a)(1)",
        note,
        rows,
    })
}
