//! What `status` shows of a cluster that has had an appliance.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use strongroom_description::{ApplianceSystem, HsmDescription, ServerInfo};
use strongroom_files::escape;
use strongroom_pki::calendar;
use strongroom_protocols::appliance::system::{describe_system, packages_date};
use strongroom_protocols::server::ServerRequest;
use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::driver::{ServerClient, in_parallel};
use strongroom_wire::admin::StatusReply;
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::{advice, command};

/// Debian fixes its kernel about once a month.
const IMAGE_DAYS_MAX: u64 = 90;

/// What the appliances say of themselves.
#[derive(Default)]
pub(crate) struct ApplianceReports(Vec<(HsmDescription, ServerInfo)>);

impl ApplianceReports {
    /// Asks the appliances among these HSMs.
    pub(crate) fn fetch<'a>(
        cluster_dir: &ClusterDir,
        status: &StatusReply,
        responding: impl Iterator<Item = &'a HsmDescription>,
    ) -> Self {
        let Some(rules) = status.appliance_rules() else { return Self::default() };
        let stays =
            |hsm: &&HsmDescription| hsm.leaving.is_none() && rules.record(&hsm.hsm_id).is_some();
        let hsms: Vec<_> = responding.filter(stays).cloned().collect();
        let infos = in_parallel(&hsms, |hsm| {
            let server = ServerClient::of(cluster_dir, hsm);
            server.map(|it| it.open()?.call_for_info(&ServerRequest::Describe)).transpose()
        });
        Self(hsms.into_iter().zip(infos).filter_map(|(hsm, it)| Some((hsm, it.ok()??))).collect())
    }

    /// Old images, missing time, and the traces of an unfinished `appliance set`.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let servers = Vec::from_iter(self.0.iter().map(|(hsm, info)| (hsm.name(), info)));
        let own =
            servers.iter().flat_map(|(name, info)| [old_image(name, info), no_time(name, info)]);
        compare_settings(&servers).into_iter().chain(own.flatten()).collect()
    }

    fn system(&self, hsm_id: &str) -> Option<&ApplianceSystem> {
        self.0.iter().find(|(hsm, _)| hsm.hsm_id == hsm_id)?.1.system.as_ref()
    }

    /// The line about an HSM's kernel.
    pub(crate) fn system_line(&self, hsm_id: &str) -> Option<String> {
        let system = self.system(hsm_id)?;
        let age = age_days(system).map(|days| format!(" ({days} days old)")).unwrap_or_default();
        Some(format!("{}{age}", escape::line(&describe_system(system))))
    }
}

fn age_days(system: &ApplianceSystem) -> Option<u64> {
    Some(calendar::now().saturating_sub(system.packages_time?) / calendar::DAY_SECONDS)
}

fn old_image(name: &str, info: &ServerInfo) -> Option<Problem> {
    let age = match &info.system {
        Some(system) => {
            format!("is {} days old", age_days(system).filter(|it| *it > IMAGE_DAYS_MAX)?)
        }
        None => "is of version 0.5.0, which does not tell its kernel".to_owned(),
    };
    let message = advice![
        format!(
            "the image of {name} {age}, and may lack security fixes. Build a new one, boot another machine with it, and run "
        ),
        command!("replace {} NEW --appliance IMAGE --machine HASH", name),
    ];
    Some(Problem::new(ProblemKind::ImageOld, message))
}

fn no_time(name: &str, info: &ServerInfo) -> Option<Problem> {
    let cause = match &info.time_failure {
        Some(failure) => format!("no time server answers {name}: {}", escape::line(failure)),
        None if info.settings.get("--time-server")?.is_empty() => {
            format!("{name} has no time server")
        }
        None => return None,
    };
    let message = advice![
        format!("{cause}. Its clock will drift: name a server that it can reach with "),
        command!("appliance set --time-server HOST"),
    ];
    Some(Problem::new(ProblemKind::NoTimeServer, message))
}

fn compare_settings(servers: &[(String, &ServerInfo)]) -> Vec<Problem> {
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

pub(crate) fn to_json(status: &StatusReply, reports: &ApplianceReports) -> Option<Value> {
    let (rules, standing) = (status.appliance_rules()?, status.appliance_standing()?);
    let verified = standing.verified.iter();
    let verified = verified.map(|it| {
        let mut member = json!({ "hsm-id": it.hsm_id, "image": it.image, "machine": it.machine });
        if let Some(system) = reports.system(&it.hsm_id) {
            member["kernel"] = json!(system.kernel);
            member["packages-date"] = json!(packages_date(system));
        }
        member
    });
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
    fn image_is_old_after_90_days() {
        let is_old = |days| {
            let packages_time = Some(calendar::now() - days * calendar::DAY_SECONDS);
            let system = Some(ApplianceSystem { kernel: String::new(), packages_time });
            old_image("hsm1", &ServerInfo { system, ..ServerInfo::default() }).is_some()
        };
        assert_eq!([is_old(90), is_old(91)], [false, true]);
    }

    #[test]
    fn only_members_with_a_record_are_shown_as_verified() {
        let member = |id: &str| MemberStatus { hsm_id: id.to_owned(), ..MemberStatus::default() };
        let mut status = StatusReply {
            members: ["hsm-1", "hsm-2"].map(member).into(),
            ..StatusReply::default()
        };
        assert_eq!(
            (to_json(&status, &ApplianceReports::default()), member_line(&status, "hsm-1")),
            (None, None)
        );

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
        assert_eq!(to_json(&status, &ApplianceReports::default()), Some(expected));
        let lines = ["hsm-1", "hsm-2"].map(|id| member_line(&status, id).unwrap());
        assert_eq!(lines, ["verified appliance: image aa, machine bb", "not a verified appliance"]);
    }
}
