//! `strongroom status`: a region's state, for people or programs.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use strongroom_description::{ClusterDescription, HsmDescription};
use strongroom_files::{escape, hex};
use strongroom_hsm::mode_name;
use strongroom_monitoring::cluster_backups;
use strongroom_planner::{is_member, mismatches};
use strongroom_provisioner::directory::{ClusterDir, OwnerDir};
use strongroom_provisioner::driver::in_parallel;
use strongroom_provisioner::{Error, Progress, Result, driver};
use strongroom_region::control;
use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};
use strongroom_wire::backup::BackupReport;
use strongroom_wire::cure::{Advice, Procedure};
use strongroom_wire::health::{Problem, ProblemKind, Severity};
use strongroom_wire::message::{ClusterPhase, JoinPolicy, MemberRole};
use strongroom_wire::{advice, command};

use crate::appliances::ApplianceReports;
use crate::health::{ClientView, FILE_SEAL};
use crate::member_cures::{MemberState, unfinished_commands};
use crate::names::{condition, phase, policy, problem_json};
use crate::urgency::ClientService;
use crate::{appliances, backups, cures, health, urgency, zones};

/// How well the keys are protected.
const SOFTWARE: &str = "software, not FIPS-validated";
const EXPOSED_SEAL: &str = "the machine's disk has the secret that opens the seal";
const COMMAND_SEAL: &str =
    "the operator's command opens the seal; Strongroom can't see where that keeps its key";
const OTHER_SEAL: &str = "the HSM's own directory alone does not reveal the keys; root on a running HSM's host can read them";

/// One HSM's status.
struct HsmStatus {
    hsm: HsmDescription,
    status: Result<StatusReply>,
    client: ClientView,
    problems: Vec<Problem>,
}

/// The status of all HSMs.
struct ClusterStatus<'a> {
    found: &'a [HsmStatus],
    /// The leader's status, or any HSM's if there is no leader.
    best: Option<&'a StatusReply>,
    /// The problems of the APIs and clusters beside it.
    services: Vec<Problem>,
    appliances: ApplianceReports,
}

/// One cluster's state.
pub struct StatusReport {
    /// For programs.
    pub json: Value,
    /// Every HSM answers, nothing has an outage, and no problem is critical.
    pub is_well: bool,
    /// Every HSM answers, nothing has an outage, the cluster is active and has a leader, every HSM serves, and none is leaving.
    pub is_ready: bool,
}

/// Asks a cluster's HSMs. `output` gets the state as text.
pub fn report(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    output: Option<&Progress>,
    digest: bool,
) -> StatusReport {
    let found = fetch(cluster_dir, description, digest);
    let mut cluster =
        ClusterStatus { services: health::of_services(cluster_dir), ..ClusterStatus::of(&found) };
    cluster
        .services
        .extend(cluster.best.and_then(|best| backups::returned_servers(cluster_dir, best)));
    if let Some(best) = cluster.best {
        let responding = found.iter().filter(|it| it.status.is_ok()).map(|it| &it.hsm);
        cluster.appliances = ApplianceReports::fetch(cluster_dir, best, responding);
        cluster.services.extend(cluster.appliances.problems());
    }
    if let Some(output) = output {
        cluster.print(cluster_dir, description, output);
    }
    let is_well = found.iter().all(|found| found.status.is_ok() && !found.client.refused)
        && !cluster.problems().any(Problem::is_outage);
    let serves = |status: &StatusReply| {
        status.state() == HsmState::Serving
            && (status.witness || status.phase() == ClusterPhase::Active)
    };
    // A health check must not restart an HSM whose seal is broken.
    let is_ready = is_well
        && cluster.leader().is_some()
        && description.hsms.iter().all(|hsm| hsm.leaving.is_none())
        && found.iter().all(|found| found.status.as_ref().is_ok_and(serves));
    let is_well = is_well && cluster.critical_problems().is_empty();
    StatusReport { json: cluster.to_json(cluster_dir, description), is_well, is_ready }
}

/// The problems that [`report`] finds in these statuses, without a client's view.
pub(crate) fn problems_in(
    cluster_dir: &ClusterDir,
    statuses: impl Iterator<Item = (HsmDescription, Result<StatusReply>)>,
) -> Vec<Problem> {
    let found = |(hsm, status)| HsmStatus::new(cluster_dir, hsm, status, ClientView::default());
    let found: Vec<_> = statuses.map(found).collect();
    let services = health::of_services(cluster_dir);
    ClusterStatus { services, ..ClusterStatus::of(&found) }.all_problems(cluster_dir)
}

fn fetch(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    digest: bool,
) -> Vec<HsmStatus> {
    let hsms = &description.hsms;
    let statuses = in_parallel(hsms, |hsm| {
        let mut admin = driver::connect(cluster_dir, hsm)?;
        let mut status = admin.status_with_digest(digest)?;
        if backups::refresh(cluster_dir, hsm, &status) {
            status = admin.status_with_digest(digest)?;
        }
        let set_up = health::of_gateway_set_up(cluster_dir, description, hsm, &status);
        let client = ClientView::of(cluster_dir, hsm, &status);
        let mut found = HsmStatus::new(cluster_dir, hsm.clone(), Ok(status), client);
        found.problems.extend(set_up);
        Ok(found)
    });
    let found = |(hsm, answer): (&HsmDescription, Result<_>)| {
        answer.unwrap_or_else(|e| {
            HsmStatus::new(cluster_dir, hsm.clone(), Err(e), ClientView::default())
        })
    };
    hsms.iter().zip(statuses).map(found).collect()
}

impl HsmStatus {
    fn new(
        cluster_dir: &ClusterDir,
        hsm: HsmDescription,
        status: Result<StatusReply>,
        client: ClientView,
    ) -> Self {
        let problems = match &status {
            Ok(status) => {
                [health::of_hsm(cluster_dir, status), health::of_server_gateways(status)].concat()
            }
            Err(_) => health::of_silent_hsm(cluster_dir, &hsm),
        };
        Self { hsm, status, client, problems }
    }
}

impl<'a> ClusterStatus<'a> {
    fn of(found: &'a [HsmStatus]) -> Self {
        let running = || found.iter().filter_map(|found| found.status.as_ref().ok());
        let best = running().filter(|status| leads(status)).max_by_key(|status| status.term);
        let best = best.or_else(|| running().max_by_key(|status| status.applied));
        Self { found, best, services: Vec::new(), appliances: ApplianceReports::default() }
    }

    fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.found.iter().flat_map(|found| &found.problems).chain(&self.services)
    }

    fn critical_problems(&self) -> Vec<Problem> {
        health::critical(self.found.iter().filter_map(|found| found.status.as_ref().ok()))
    }

    /// The HSM that leads, if one that leads was found.
    fn leader(&self) -> Option<&str> {
        self.best.filter(|best| leads(best)).map(|best| best.hsm_id.as_str())
    }

    /// A leader that does not respond to this command, as when only its server's process has ended. Its followers must
    /// be a majority without it, because they also name a leader that has just died.
    fn unreachable_leader(&self) -> Option<&str> {
        let best = self.best.filter(|best| !best.leader.is_empty())?;
        let status_of = |id: &str| {
            self.found.iter().filter_map(|it| it.status.as_ref().ok()).find(|it| it.hsm_id == id)
        };
        let voters = || best.members.iter().filter(|it| it.role() != MemberRole::Learner);
        let followers = voters()
            .filter_map(|voter| status_of(&voter.hsm_id))
            .filter(|it| it.leader == best.leader && it.cut_off_ms == 0);
        (status_of(&best.leader).is_none() && 2 * followers.count() > voters().count())
            .then_some(&best.leader)
    }

    fn has_any_leader(&self) -> bool {
        self.leader().or(self.unreachable_leader()).is_some()
    }

    fn client_service(&self) -> Option<ClientService> {
        let accepted = self
            .found
            .iter()
            .filter(|it| !it.client.refused)
            .filter_map(|it| it.status.as_ref().ok());
        ClientService::of(accepted, self.has_any_leader())
    }

    fn backups(&self) -> Option<BackupReport> {
        cluster_backups(self.found.iter().filter_map(|found| found.status.as_ref().ok()))
    }

    fn member(&self, hsm_id: &str) -> Option<&MemberStatus> {
        self.best?.member(hsm_id)
    }

    /// The HSM's role, as the leader sees it.
    fn role(&self, hsm_id: &str) -> &'static str {
        if self.leader() == Some(hsm_id) {
            return "leader";
        }
        match self.member(hsm_id) {
            Some(member) if member.witness => "witness",
            Some(member) if member.role() == MemberRole::Learner => "learner",
            Some(_) => "voter",
            None => "none",
        }
    }

    fn lag(&self, hsm_id: &str) -> Option<u64> {
        if self.leader() == Some(hsm_id) { Some(0) } else { self.member(hsm_id)?.lag }
    }

    /// The HSMs' cryptographic modules. It names the HSMs only if they differ.
    fn modules(&self) -> String {
        let mut modules = BTreeMap::<_, Vec<&str>>::new();
        for status in self.found.iter().filter_map(|found| found.status.as_ref().ok()) {
            // Version 0.1.0 does not say.
            let name = if status.module.is_empty() { "AWS-LC" } else { &status.module };
            let not = if status.module_fips_mode { "" } else { "not " };
            modules
                .entry(format!("; module {name}, {not}in FIPS mode"))
                .or_default()
                .push(&status.hsm_id);
        }
        if modules.len() == 1 {
            return modules.into_keys().collect();
        }
        modules
            .into_iter()
            .map(|(module, hsms)| format!("{module} ({})", hsms.join(", ")))
            .collect()
    }

    fn describe_error(&self, hsm: &HsmDescription, error: &Error) -> Advice {
        cures::of_error(error, self.leader().is_some() && self.member(&hsm.hsm_id).is_some())
    }

    /// All that the operator should know, each message once, the most urgent first.
    fn all_problems(&self, cluster_dir: &ClusterDir) -> Vec<Problem> {
        // That is one HSM's view. The cluster's is in `cluster_problems`.
        let reported = self.problems().filter(|it| it.kind() != ProblemKind::NoLeader);
        // They come first, and so displace the same messages as warnings.
        let mut problems = self.critical_problems();
        problems.extend(reported.cloned());
        let outdated = self.directory_problem(cluster_dir);
        // The other cures need a current directory.
        let is_current = outdated.is_none();
        problems.extend(outdated);
        for found in self.found {
            problems.extend(self.member_problems(cluster_dir, found, is_current));
        }
        problems.extend(self.cluster_problems(cluster_dir, is_current));
        problems.extend(health::of_backup_key(cluster_dir));
        let context = cures::context(cluster_dir, self.best);
        problems.iter_mut().for_each(|it| *it = it.printed(&context));
        problems.sort_by(|a, b| a.message.cmp(&b.message));
        problems.dedup_by(|a, b| a.message == b.message);
        urgency::sort(&mut problems);
        problems
    }

    /// Whether the directory's servers are no longer the cluster's, or may not be.
    fn directory_problem(&self, cluster_dir: &ClusterDir) -> Option<Problem> {
        OwnerDir::of(cluster_dir)?;
        let Some(best) = self.best else {
            let message = advice![
                "no server's HSM responds. If all are lost for good, ",
                command!("restore FILE SERVER… --kit KIT --dir NEW"),
                " brings a backup onto empty servers. ",
                mismatches::replaced_servers_cure(),
            ];
            return Some(Problem::new(ProblemKind::NoServerResponds, message));
        };
        let hsms: Vec<_> = self.found.iter().map(|found| found.hsm.clone()).collect();
        mismatches::unknown_servers(&hsms, best)
            .map(|it| Problem::new(ProblemKind::DirectoryOutdated, it))
    }

    fn member_problems(
        &self,
        cluster_dir: &ClusterDir,
        found: &HsmStatus,
        is_current: bool,
    ) -> Vec<Problem> {
        let mut problems = found.client.problems.clone();
        let active = self.best.filter(|best| best.phase() == ClusterPhase::Active);
        if let Some(best) = active.filter(|_| is_current && self.leader().is_some()) {
            let role = self.member(&found.hsm.hsm_id).map(MemberStatus::role);
            let HsmStatus { hsm, status, .. } = found;
            problems.extend(MemberState { cluster_dir, hsm, status, role, best }.cure());
        }
        if let Err(e) = &found.status {
            let message = self.describe_error(&found.hsm, e);
            problems.push(Problem::new(health::kind_of_error(e), message));
        }
        problems
    }

    fn cluster_problems(&self, cluster_dir: &ClusterDir, is_current: bool) -> Vec<Problem> {
        let Some(best) = self.best else { return Vec::new() };
        let mut problems = unfinished_commands(cluster_dir, best);
        problems.extend(health::of_credentials(best));
        for request in &best.waiting {
            let (id, fingerprint) = (&request.hsm_id, hex(&request.fingerprint));
            let message =
                format!("{id} is waiting for admins to approve its fingerprint {fingerprint}");
            problems.push(Problem::new(ProblemKind::JoinApproval, message));
        }
        let known = self.found.iter().filter_map(|found| found.status.as_ref().ok());
        let known = known.filter(|status| !status.witness).map(|status| status.level_known);
        if let Some(known) = known.min().filter(|known| *known > best.level && is_member(best)) {
            let cause = format!(
                "the cluster's log is at level {}, and all HSMs support level {known}: ",
                best.level
            );
            let message = advice![cause, Procedure::RaiseLevel, " switches to it"];
            problems.push(Problem::new(ProblemKind::UpgradePending, message));
        }
        // Zones mean nothing if all HSMs run on this machine, as with `up`.
        let is_remote = |it: &HsmStatus| it.hsm.server.is_some() || it.hsm.host.is_some();
        if self.leader().is_some() && self.found.iter().any(is_remote) {
            problems.extend(zones::critical_zones(&best.members));
        }
        if !self.has_any_leader() && is_current && !best.members.is_empty() {
            problems.push(
                Problem::new(ProblemKind::NoLeader, cures::no_leader())
                    .with_severity(Severity::Outage),
            );
        }
        problems
    }

    fn to_json(&self, cluster_dir: &ClusterDir, description: &ClusterDescription) -> Value {
        let best = self.best;
        let waiting = best.map(|best| &best.waiting).into_iter().flatten();
        let problems = self.all_problems(cluster_dir);
        let mut object = json!({
            "region": cluster_dir.dir(),
            "cluster-id": description.cluster_id,
            "leader": self.leader(),
            "term": best.map(|best| best.term),
            "join-policy": best.and_then(|best| best.join_policy).map(policy),
            "generation": best.map(|best| best.generation),
            "secrets-epoch": best.map(|best| best.secrets_epoch),
            "level": best.map(|best| best.level),
            "waiting-quorum-requests": best.map(|best| best.waiting_requests),
            "backups": self.backups().as_ref().map(backups::to_json),
            "clients": self.client_service().map(ClientService::to_json),
            "waiting": waiting.map(|request| json!({
                "hsm-id": request.hsm_id,
                "address": request.address,
                "fingerprint": hex(&request.fingerprint),
                "approved-by": request.approved_by,
            })).collect::<Vec<_>>(),
            "hsms": self.found.iter().map(|found| self.hsm_to_json(found)).collect::<Vec<_>>(),
            "warnings": problems.iter().map(|it| &it.message).collect::<Vec<_>>(),
            "problems": problems.iter().map(problem_json).collect::<Vec<_>>(),
            "mode": mode_name(description.fips),
            "protection": SOFTWARE,
        });
        if let Some(appliances) = best.and_then(|it| appliances::to_json(it, &self.appliances)) {
            object["appliances"] = appliances;
        }
        object
    }

    fn hsm_to_json(&self, found: &HsmStatus) -> Value {
        let id = found.hsm.hsm_id.as_str();
        let mut object = json!({
            "hsm-id": id,
            "address": found.hsm.client_address().to_string(),
            "zone": found.hsm.zone,
            "server": found.hsm.location().map(ToString::to_string),
            "running": found.status.is_ok(),
            "refused-by-clients": found.client.refused,
            "role": self.role(id),
            "lag": self.lag(id),
        });
        let more = match &found.status {
            Err(e) => json!({ "problem": e.to_string() }),
            Ok(status) => json!({
                "state": phase(status),
                "condition": condition(status.state()),
                "leader": status.leader,
                "node": status.node,
                "term": status.term,
                "last-log": status.last,
                "committed": status.committed,
                "applied": status.applied,
                "cut-off": status.cut_off_ms > 0,
                "cut-off-ms": status.cut_off_ms,
                "log-index": status.log_index,
                "state-digest": (!status.state_digest.is_empty())
                    .then(|| hex(&status.state_digest)),
                "compared-at": (status.compared_at > 0).then_some(status.compared_at),
                "objects": status.objects,
                "users": status.users,
                "connections": status.connections,
                "backups": status.backups.as_ref().map(backups::to_json),
                "seal": status.seal,
                "seal-meaning": meaning(status),
                "disk-protection": disk_protection(status),
                "seal-needs": (!status.seal_dependency.is_empty()).then_some(&status.seal_dependency),
                "serving-seconds-left": status.serving_seconds_left,
                "process-id": status.process_id,
                "uptime-seconds": status.uptime_seconds,
                "memory-bytes": status.memory_bytes,
                "transactions": status.transactions,
                "changing": status.changing,
                "disk-full": status.disk_full,
                "disk-write-microseconds": status.disk_write_microseconds,
                "older-by": status.older_by,
                "ahead-by": status.ahead_by,
                "twin": (!status.twin.is_empty()).then_some(&status.twin),
                "version": status.release(),
                "module": (!status.module.is_empty()).then_some(&status.module),
                "module-fips-mode": status.module_fips_mode,
            }),
        };
        if let (Some(object), Value::Object(more)) = (object.as_object_mut(), more) {
            object.extend(more);
        }
        object
    }

    fn print(&self, cluster_dir: &ClusterDir, description: &ClusterDescription, output: &Progress) {
        output.line(format_args!("{} in {}", description.cluster_id, cluster_dir.dir().display()));
        if let Some(best) = self.best {
            // The HSMs themselves warn about `automatic`.
            let policy = best
                .join_policy
                .filter(|rule| rule.policy() != JoinPolicy::Automatic)
                .map_or_else(String::new, |rule| format!("; join policy {}", policy(rule)));
            output.line(format_args!(
                "  {}, {} objects, {} users, leader {}{policy}",
                phase(best),
                best.objects,
                best.users,
                self.leader()
                    .or(self.unreachable_leader().and(Some("unreachable")))
                    .unwrap_or("none"),
            ));
        }
        if let Some(text) = self.client_service().and_then(ClientService::impairment) {
            output.line(format_args!("  {text}"));
        }
        for found in self.found {
            self.print_hsm(cluster_dir, found, output);
            let hsm_id = &found.hsm.hsm_id;
            let identity = self.best.and_then(|it| appliances::member_line(it, hsm_id));
            for line in identity.into_iter().chain(self.appliances.system_line(hsm_id)) {
                output.line(format_args!("    {line}"));
            }
        }
        if let Some(standing) = self.best.and_then(StatusReply::appliance_standing) {
            output.line(format_args!("  {}", standing.summary()));
        }
        if let Some(count) = self.best.map(|best| best.waiting_requests).filter(|count| *count > 0)
        {
            output.line(format_args!("  quorum requests that wait: {count}. Their approvers see them with `cloudhsm-cli quorum request list`"));
        }
        if let Some(report) = self.backups() {
            output.line(format_args!("  {}", backups::to_text(&report)));
        }
        output.line(format_args!(
            "  cluster mode {}{}",
            mode_name(description.fips),
            self.modules()
        ));
        output.line(format_args!("  {SOFTWARE}"));
        let problems = self.all_problems(cluster_dir);
        for problem in &problems {
            output.line(format_args!("  ! {}", problem.message));
        }
        if !problems.is_empty() {
            output.line(format_args!(
                "  runbook: {}",
                urgency::runbook_entries(&problems).join(", ")
            ));
        }
    }

    fn print_hsm(&self, cluster_dir: &ClusterDir, found: &HsmStatus, output: &Progress) {
        let HsmStatus { hsm, status, .. } = found;
        let place = format!("{} on {} {}", hsm.hsm_id, hsm.whereabouts(), hsm.zone);
        match status {
            Err(Error::NotRunning(_)) if cluster_dir.zeroised_record(hsm).exists() => {
                output.line(format_args!("  {}: not running; it is zeroised", place.trim_end()));
            }
            Err(Error::NotRunning(_)) => output.line(format_args!(
                "  {}: not running; {}",
                place.trim_end(),
                control::how_to_start(cluster_dir)
            )),
            Err(e) => output.line(format_args!(
                "  {}: {}",
                place.trim_end(),
                self.describe_error(hsm, e).print(&cures::context(cluster_dir, self.best))
            )),
            Ok(status) => {
                let lag = self
                    .lag(&hsm.hsm_id)
                    .map_or_else(|| "lag unknown".to_owned(), |lag| format!("lag {lag}"));
                let state = status.state();
                let state = if state == HsmState::Serving {
                    ""
                } else {
                    &format!(", {}", state.description())
                };
                output.line(format_args!(
                    "  {}: {}{state}, {lag}, applied {}, {} connections, {} MiB, up {} s, seal {}, version {}",
                    place.trim_end(),
                    self.role(&hsm.hsm_id),
                    status.applied,
                    status.connections,
                    status.memory_bytes / (1024 * 1024),
                    status.uptime_seconds,
                    disk_protection(status), status.release(), ));
                if !["", &status.seal].contains(&status.seal_dependency.as_str()) {
                    output.line(format_args!(
                        "    its seal needs {}",
                        escape::line(&status.seal_dependency)
                    ));
                }
            }
        }
    }
}

/// A leader that has lost its majority still names itself, and does not count.
pub(crate) fn leads(status: &StatusReply) -> bool {
    !status.leader.is_empty() && status.leader == status.hsm_id && status.cut_off_ms == 0
}

/// Versions up to 0.3.0 report only their seal.
fn disk_protection(status: &StatusReply) -> &str {
    if status.disk_protection.is_empty() { &status.seal } else { &status.disk_protection }
}

fn meaning(status: &StatusReply) -> &'static str {
    match disk_protection(status) {
        _ if status.seal == "file" => FILE_SEAL,
        "command" => COMMAND_SEAL,
        name if strongroom_hsm::DiskProtection::is_effective(name) => OTHER_SEAL,
        _ => EXPOSED_SEAL,
    }
}

#[cfg(test)]
mod tests;
