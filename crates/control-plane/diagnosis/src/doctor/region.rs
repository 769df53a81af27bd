//! Checks that need the region's own machine: its files, and the warnings that HSMs give their provisioner.

use std::path::Path;

use strongroom_client::config::{ClusterConfig, Config, ConnectTarget};
use strongroom_description::{ClusterDescription, HsmDescription};
use strongroom_protocols::server::ServerRequest;
use strongroom_provisioner::certificates::expiry;
use strongroom_provisioner::client_config;
use strongroom_provisioner::directory::{ClusterDir, clusters};
use strongroom_provisioner::driver::ServerClient;
use strongroom_provisioner::{Error, Result, driver};
use strongroom_region::api::RegionApi;
use strongroom_region::{control, services};
use strongroom_wire::admin::StatusReply;
use strongroom_wire::cure::Advice;
use strongroom_wire::health::{Problem, ProblemKind, Severity};
use strongroom_wire::{advice, command};

use super::{IGNORED, hsms};
use crate::doctor::report::{APPLIANCES, DoctorReport, Finding, KEYS, SERVICES};
use crate::{appliances, cures, health, status};

fn see_status() -> Advice {
    advice![command!("status"), " shows each HSM"]
}

/// Reads the region file as the control plane does.
pub(crate) fn check_file(cluster_dir: &ClusterDir, report: &mut DoctorReport) {
    let Ok(Some(RegionApi { region_file: file, .. })) = RegionApi::of(cluster_dir) else { return };
    match strongroom_control::check_region_file(&file) {
        Ok(ignored) => {
            for member in ignored {
                report.add(Finding::warning(
                    "configuration",
                    format!("{}: {member}", file.display()),
                    IGNORED,
                ));
            }
        }
        Err(error) => {
            let remedy = "correct the file: the control plane will not start with it";
            report.add(Finding::warning("configuration", error.to_string(), remedy));
        }
    }
}

/// The configuration with this machine's addresses for the servers, if it is that of an owner who gave `NAME=ADDRESS`.
pub(crate) fn forwarded_config(cluster_dir: &ClusterDir, config: &Config) -> Option<Config> {
    let description = cluster_dir.find().ok()??;
    let mut locations = description.locations();
    let is_own = config.source.as_ref() == Some(&cluster_dir.client_config());
    if is_own && locations.any(|location| location.via.is_some()) {
        let mut forwarded = client_config::read(cluster_dir).ok()?;
        forwarded.login.clone_from(&config.login);
        Some(forwarded)
    } else {
        None
    }
}

/// Asks the configured cluster's HSMs on port 2224, if this user can read its region's directory.
pub(crate) fn check_hsms(
    cluster_dir: &ClusterDir,
    config: &Config,
    cluster: &ClusterConfig,
    report: &mut DoctorReport,
) {
    let beside = config.source.as_deref().and_then(Path::parent).map(ClusterDir::at);
    let regions = beside.into_iter().chain([cluster_dir.clone()]);
    let is_configured = |(_, description): &(ClusterDir, ClusterDescription)| {
        description.hsms.iter().any(|hsm| cluster.servers.contains(&client_config::server(hsm)))
            || cluster.cluster_id.as_ref() == Some(&description.cluster_id)
    };
    let mut clusters =
        regions.flat_map(|cluster_dir| clusters::all(&cluster_dir).unwrap_or_default());
    let Some((cluster_dir, description)) = clusters.find(is_configured) else { return };
    // An older server refuses this, and one that is down shows in its status.
    let probe = |hsm: &HsmDescription| {
        ServerClient::of(&cluster_dir, hsm)
            .map(|it| it.open()?.call(&ServerRequest::Probe))
            .transpose()
    };
    let staying = description.staying();
    driver::in_parallel(&staying, probe);
    let statuses = driver::statuses(&cluster_dir, &staying);
    let newest = statuses.iter().flatten().max_by_key(|status| status.log_index);
    report.context = cures::context(&cluster_dir, newest);
    if let Some(status) = newest {
        if let Some(problem) = crate::backups::returned_servers(&cluster_dir, status) {
            report.add_problem(KEYS, problem, see_status());
        }
        for problem in health::of_credentials(status) {
            report.add_problem(KEYS, problem, see_status());
        }
        if let Some(standing) = status.appliance_standing() {
            report.add(match standing.is_appliances_only {
                true => Finding::good(APPLIANCES, standing.summary()),
                false => Finding::warning(APPLIANCES, standing.summary(), see_status()),
            });
        }
        let responding = staying.iter().zip(&statuses).filter(|it| it.1.is_ok()).map(|it| it.0);
        for problem in
            appliances::ApplianceReports::fetch(&cluster_dir, status, responding).problems()
        {
            report.add_problem(APPLIANCES, problem, see_status());
        }
        for (what, remedy) in expiry::admission_warnings(&cluster_dir, status) {
            report.add(Finding::warning("certificate chain", what, remedy));
        }
    }
    for problem in health::critical(statuses.iter().flatten()) {
        report.add_problem(KEYS, problem, see_status());
    }
    let has_leader = statuses.iter().flatten().any(status::leads);
    for status in &statuses {
        let found = match status {
            Ok(status) => problems(&cluster_dir, status),
            Err(error) => {
                vec![Problem::new(health::kind_of_error(error), cures::of_error(error, has_leader))]
            }
        };
        for problem in found {
            report.add_problem(KEYS, problem, see_status());
        }
    }
    check_services(&cluster_dir, &description, &statuses, report);
    let leaving: Vec<_> =
        description.hsms.iter().filter(|hsm| hsm.leaving.is_some()).cloned().collect();
    let statuses = statuses.into_iter().chain(driver::statuses(&cluster_dir, &leaving));
    let hsms = staying.into_iter().chain(leaving);
    report.add_notes(status::problems_in(&cluster_dir, hsms.zip(statuses)));
}

/// The gateways and the API. Unlike an HSM's, their clients do not move on to another by themselves, so one that does not
/// answer is a failure.
fn check_services(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    statuses: &[Result<StatusReply>],
    report: &mut DoctorReport,
) {
    let outage = |message: String| {
        Problem::new(ProblemKind::GatewayDown, message).with_severity(Severity::Outage)
    };
    let has_gateways = description.gateway_kinds().next().is_some();
    let mut problems = health::of_services(cluster_dir);
    problems.extend(services::failures(cluster_dir).into_iter().map(outage));
    for (hsm, status) in description.staying().iter().zip(statuses) {
        match status {
            Ok(status) => {
                problems.extend(health::of_server_gateways(status));
                problems.extend(health::of_gateway_set_up(cluster_dir, description, hsm, status));
            }
            Err(_) if has_gateways => problems.push(outage(format!(
                "the server {} does not report on its gateways",
                hsm.whereabouts()
            ))),
            Err(_) => {}
        }
    }
    if has_gateways || RegionApi::of(cluster_dir).is_ok_and(|api| api.is_some()) {
        report.add(Finding::good(SERVICES, "all answer"));
    }
    for problem in problems {
        report.add_problem(SERVICES, problem, see_status());
    }
}

/// The checks of one HSM that need neither a login nor a client's configuration, for the console.
pub(crate) fn check_hsm(
    cluster_dir: &ClusterDir,
    hsm: &HsmDescription,
) -> Vec<strongroom_console::Finding> {
    let mut report = DoctorReport::default();
    let status = driver::status(cluster_dir, hsm);
    report.context = cures::context(cluster_dir, status.as_ref().ok());
    match status {
        Err(error @ Error::NotRunning(_)) => {
            let what = format!("{error}; {}", control::how_to_start(cluster_dir));
            report.add(Finding::failed("ports", what, "read the HSM's log to see why it stopped"));
        }
        Err(error) => report.add(Finding::failed(
            "ports",
            error.to_string(),
            "read the HSM's log, and check its host",
        )),
        Ok(status) => {
            let place =
                hsm.location().map_or_else(|| hsm.admin_address().to_string(), ToString::to_string);
            report.add(Finding::good("ports", format!("the HSM responds on {place}")));
            let config = client_config::read(cluster_dir).unwrap_or_else(|_| {
                Config::cluster(cluster_dir.customer_ca().certificate, Vec::new())
            });
            if let ConnectTarget::Cluster(cluster) = &config.target
                && !hsm.witness
            {
                // Only warnings: a security group or mTLS may keep this machine out on purpose.
                for finding in hsms::greet_once(cluster, &client_config::server(hsm)) {
                    report.add(finding.at_most_a_warning());
                }
            }
            for problem in problems(cluster_dir, &status) {
                report.add_problem(KEYS, problem, "");
            }
            for problem in health::of_server_gateways(&status) {
                report.add_problem(SERVICES, problem, "");
            }
        }
    }
    report.for_console()
}

/// An HSM's faults. The choices of the set-up change no verdict: they become notes.
fn problems(cluster_dir: &ClusterDir, status: &StatusReply) -> Vec<Problem> {
    let mut problems = health::of_hsm(cluster_dir, status);
    problems.retain(|problem| !problem.kind().is_setup_choice());
    let id = &status.hsm_id;
    // An HSM's warnings are its own view, so they get its name.
    for problem in &mut problems {
        let is_own = status.warnings.contains(&problem.message);
        if is_own && !problem.message.starts_with(id) {
            *problem = problem.with_message(advice![format!("{id}: "), problem.advice()]);
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_warning_but_those_of_the_set_up_is_a_fault() {
        let warnings = vec!["one HSM only: its keys are lost with it".to_owned()];
        let well = StatusReply { hsm_id: "hsm-1".to_owned(), warnings, ..StatusReply::default() };
        let faults = |status: &StatusReply| problems(&ClusterDir::at(Path::new("/region")), status);
        assert!(faults(&well).is_empty());
        let full = StatusReply { disk_full: true, ..well.clone() };
        assert!(faults(&full)[0].message.starts_with("hsm-1: disk full"));
        assert_eq!(faults(&StatusReply { twin: "127.0.9.10".to_owned(), ..well.clone() }).len(), 1);
        assert_eq!(faults(&StatusReply { older_by: Some(0), ..well.clone() }).len(), 1);
        assert_eq!(faults(&StatusReply { ahead_by: 7, ..well }).len(), 1);
    }
}
