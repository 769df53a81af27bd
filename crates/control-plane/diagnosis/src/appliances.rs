//! What `status` shows of a cluster that has had an appliance.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use strongroom_description::{HsmDescription, ServerInfo};
use strongroom_files::escape;
use strongroom_protocols::server::ServerRequest;
use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::driver::{ServerClient, in_parallel};
use strongroom_wire::admin::StatusReply;
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::{advice, command};

/// Asks the appliances among these HSMs for the traces of an unfinished `appliance set`.
pub(crate) fn settings_problems<'a>(
    cluster_dir: &ClusterDir,
    status: &StatusReply,
    responding: impl Iterator<Item = &'a HsmDescription>,
) -> Vec<Problem> {
    let Some(rules) = status.appliance_rules() else { return Vec::new() };
    let stays =
        |hsm: &&HsmDescription| hsm.leaving.is_none() && rules.record(&hsm.hsm_id).is_some();
    let hsms: Vec<_> = responding.filter(stays).cloned().collect();
    let infos = in_parallel(&hsms, |hsm| {
        let server = ServerClient::of(cluster_dir, hsm);
        server.map(|it| it.open()?.call_for_info(&ServerRequest::Describe)).transpose()
    });
    let servers = hsms.iter().zip(infos).filter_map(|(hsm, it)| Some((hsm.name(), it.ok()??)));
    compare_settings(&servers.collect::<Vec<_>>())
}

fn compare_settings(servers: &[(String, ServerInfo)]) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut holders = BTreeMap::<&str, BTreeMap<&str, Vec<&str>>>::new();
    for (name, info) in servers {
        if info.has_pending_settings {
            let message = advice![
                format!("{name} has stored settings that it will use only after a restart. If no "),
                command!("appliance set"),
                " is running, repeat that command with its options",
            ];
            problems.push(Problem::new(ProblemKind::SettingsPending, message));
        }
        for (option, value) in &info.settings {
            holders.entry(option).or_default().entry(value).or_default().push(name);
        }
    }
    for (option, values) in holders.into_iter().filter(|(_, values)| values.len() > 1) {
        let describe = |(value, names): (&str, Vec<&str>)| {
            format!("{} on {}", if value.is_empty() { "none" } else { value }, names.join(", "))
        };
        let values = values.into_iter().map(describe).collect::<Vec<_>>().join("; ");
        let cause =
            format!("the appliances differ in {option}: {values}. Unless that is intended, run ");
        let message =
            advice![&*escape::line(&cause), command!("appliance set"), " with that option"];
        problems.push(Problem::new(ProblemKind::SettingsDiffer, message));
    }
    problems
}

/// The line below an HSM's own.
pub(crate) fn member_line(status: &StatusReply, hsm_id: &str) -> Option<String> {
    Some(match status.appliance_standing()?.record(hsm_id) {
        Some(it) => {
            escape::line(&format!("verified appliance: image {}, machine {}", it.image, it.machine))
                .to_string()
        }
        None => "not a verified appliance".to_owned(),
    })
}

pub(crate) fn to_json(status: &StatusReply) -> Option<Value> {
    let (rules, standing) = (status.appliance_rules()?, status.appliance_standing()?);
    let verified = standing.verified.iter();
    let verified =
        verified.map(|it| json!({ "hsm-id": it.hsm_id, "image": it.image, "machine": it.machine }));
    Some(json!({
        "appliances-only": standing.is_appliances_only,
        "was-on-ordinary-server": standing.was_on_ordinary_server,
        "approved-images": rules.images,
        "verified": verified.collect::<Vec<_>>(),
        "ordinary": standing.ordinary,
    }))
}

#[cfg(test)]
mod tests {
    use strongroom_wire::admin::MemberStatus;
    use strongroom_wire::appliance::{ApplianceRules, VerifiedAppliance};
    use strongroom_wire::ownership::Ownership;

    use super::*;

    #[test]
    fn only_members_with_a_record_are_shown_as_verified() {
        let member = |id: &str| MemberStatus { hsm_id: id.to_owned(), ..MemberStatus::default() };
        let mut status = StatusReply {
            members: ["hsm-1", "hsm-2"].map(member).into(),
            ..StatusReply::default()
        };
        assert_eq!((to_json(&status), member_line(&status, "hsm-1")), (None, None));

        let record = |id: &str| VerifiedAppliance {
            hsm_id: id.into(),
            image: "aa".into(),
            machine: "bb".into(),
        };
        let members = ["hsm-1", "hsm-gone"].map(record).into();
        let appliances =
            Some(ApplianceRules { members, is_required: true, ..ApplianceRules::default() });
        status.ownership = Some(Ownership { appliances, ..Ownership::default() });
        let expected = json!({
            "appliances-only": false,
            "was-on-ordinary-server": true,
            "approved-images": [],
            "verified": [{ "hsm-id": "hsm-1", "image": "aa", "machine": "bb" }],
            "ordinary": ["hsm-2"],
        });
        assert_eq!(to_json(&status), Some(expected));
        let lines = ["hsm-1", "hsm-2"].map(|id| member_line(&status, id).unwrap());
        assert_eq!(lines, ["verified appliance: image aa, machine bb", "not a verified appliance"]);
    }
}
