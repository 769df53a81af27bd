//! Checks that need the region's own machine: its files, and the warnings that HSMs give their provisioner.

use std::path::Path;

use strongroom_client::config::{Cluster, Config};
use strongroom_hsm::SETUP_WARNINGS;
use strongroom_wire::admin::{HsmState, StatusReply};

use super::report::{Finding, Report};
use super::{DoctorOptions, IGNORED};
use crate::api::Api;
use crate::region::{Description, Region};
use crate::{client_config, clusters, members, trouble};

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
    for status in members::statuses(&region, &description.staying()) {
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
