//! Checks that need the region's own machine: its files, and the warnings that HSMs give their provisioner.

use std::path::Path;

use strongroom_client::config::{Cluster, Config, Target};
use strongroom_hsm::SETUP_WARNINGS;
use strongroom_wire::admin::{HsmState, StatusReply};

use super::report::{Finding, Report};
use super::{DoctorOptions, IGNORED, hsms};
use crate::administration::Administration;
use crate::api::Api;
use crate::error::Error;
use crate::region::{Description, HsmDescription, Region};
use crate::{client_config, clusters, health, members, trouble};

/// Reads the region file as the control plane does.
pub(super) fn check_file(options: &DoctorOptions, report: &mut Report) {
    let Ok(Some(Api { region_file: file, .. })) = Api::of(&options.region.region()) else { return };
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

/// Asks the configured cluster's HSMs on port 2224, if this user can read its region's folder.
pub(super) fn check_hsms(
    options: &DoctorOptions,
    config: &Config,
    cluster: &Cluster,
    report: &mut Report,
) {
    let beside = config.source.as_deref().and_then(Path::parent).map(Region::at);
    let regions = beside.into_iter().chain([options.region.region()]);
    let is_configured = |(_, description): &(Region, Description)| {
        description.hsms.iter().any(|hsm| cluster.servers.contains(&client_config::server(hsm)))
            || cluster.cluster_id.as_ref() == Some(&description.cluster_id)
    };
    let mut clusters = regions.flat_map(|region| clusters::all(&region).unwrap_or_default());
    let Some((region, description)) = clusters.find(is_configured) else { return };
    let statuses = members::statuses(&region, &description.staying());
    if let Some(status) = statuses.iter().flatten().max_by_key(|status| status.log_index) {
        for (what, cure) in health::admission_warnings(&region, status) {
            report.add(Finding::warning("certificate chain", what, cure));
        }
    }
    for status in statuses {
        for what in
            status.map_or_else(|error| vec![error.to_string()], |status| faults(&region, &status))
        {
            report.add(Finding::warning(
                "key availability",
                what,
                "`strongroom status` shows each HSM",
            ));
        }
    }
}

/// The checks of one HSM that need neither a login nor a client's configuration, for the console.
pub(crate) fn check_hsm(region: &Region, hsm: &HsmDescription) -> Vec<strongroom_console::Finding> {
    let mut report = Report::default();
    match Administration::connect(region, hsm).and_then(|mut hsm| hsm.status()) {
        Err(error @ Error::NotRunning(_)) => {
            let what = format!("{error}; {}", crate::control::how_to_start(region));
            report.add(Finding::failed("ports", what, "read in its log why it stopped"));
        }
        Err(error) => report.add(Finding::failed(
            "ports",
            error.to_string(),
            "read the HSM's log, and check its host",
        )),
        Ok(status) => {
            report.add(Finding::good("ports", format!("it answers on {}", hsm.administration())));
            let config = client_config::read(region)
                .unwrap_or_else(|_| Config::cluster(region.customer_ca().certificate, Vec::new()));
            if let Target::Cluster(cluster) = &config.target
                && !hsm.witness
            {
                // Only warnings: a security group or mTLS may keep this machine out on purpose.
                for finding in hsms::greet_once(cluster, &client_config::server(hsm)) {
                    report.add(finding.at_most_a_warning());
                }
            }
            for what in faults(region, &status) {
                report.add(Finding::warning("key availability", what, ""));
            }
        }
    }
    report.for_console()
}

fn faults(region: &Region, status: &StatusReply) -> Vec<String> {
    let mut faults = status.warnings.clone();
    faults.retain(|warning| !SETUP_WARNINGS.contains(&warning.as_str()));
    faults.extend(trouble::warning(region, status));
    if status.state() != HsmState::Serving {
        faults.push(format!("it is {}", members::word(status.state())));
    }
    let id = &status.hsm_id;
    faults
        .into_iter()
        .map(|fault| if fault.starts_with(id) { fault } else { format!("{id}: {fault}") })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_warning_but_those_of_the_set_up_is_a_fault() {
        let warnings = vec!["one HSM only: its keys are lost with it".to_owned()];
        let well = StatusReply { hsm_id: "hsm-1".to_owned(), warnings, ..StatusReply::default() };
        let faults = |status: &StatusReply| faults(&Region::at(Path::new("/region")), status);
        assert!(faults(&well).is_empty());
        let full = StatusReply { disk_full: true, ..well.clone() };
        assert!(faults(&full)[0].starts_with("hsm-1: disk full"));
        assert_eq!(faults(&StatusReply { twin: "127.0.9.10".to_owned(), ..well.clone() }).len(), 1);
        assert_eq!(faults(&StatusReply { older_by: Some(0), ..well.clone() }).len(), 1);
        assert_eq!(faults(&StatusReply { ahead_by: 7, ..well }).len(), 1);
    }
}
