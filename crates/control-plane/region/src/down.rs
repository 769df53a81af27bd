//! `strongroom down`: stops a region's control plane and the HSMs of all its clusters, and returns when they are gone.

use serde_json::json;
use strongroom_description::GatewayKind;
use strongroom_provisioner::directory::{Region, RestartMarker, clusters, copies};
use strongroom_provisioner::driver::Supervisor;
use strongroom_provisioner::{Progress, Result, driver};
use strongroom_wire::cure;

use crate::{control, gateway};

/// Stops the region.
///
/// # Errors
/// If there is no region, or an HSM does not stop. The other HSMs are stopped anyway.
pub fn run(region: &Region, progress: &Progress) -> Result {
    progress.set(json!({ "region": region.dir().to_string_lossy(), "stopped": [] }));
    // A full disk must not keep the region running.
    let is_region = region.find().is_ok_and(|found| found.is_some());
    let _change_lock = is_region.then(|| region.lock_for_changes(progress).ok());
    RestartMarker::remove_all(region);
    // Stop it first, or it would treat the HSMs as failed.
    if control::stop(region)? {
        progress.step("the region's API stopped");
    }
    for kind in gateway::stop(region)? {
        progress.step(if kind == GatewayKind::Kms {
            "the KMS API stopped"
        } else {
            "the KMIP gateway stopped"
        });
    }
    let mut failed = None;
    for (cluster, description) in clusters::all(region)? {
        let mut hsms = description.hsms;
        if let Err(e) = copies::check_own_cluster(&cluster) {
            failed = failed.or(Some(e));
            // A copy stops only the processes that run from it.
            hsms.retain(|hsm| Supervisor::new(&cluster, hsm).process().is_some());
        }
        for (hsm, result) in hsms.iter().zip(driver::stop_all(&cluster, &hsms)) {
            match result {
                Ok(false) => progress.step(format_args!("{} is not running", hsm.hsm_id)),
                Ok(true) => {
                    progress.push("stopped", hsm.hsm_id.as_str());
                    progress.step(format_args!("{} stopped; its keys are kept", hsm.hsm_id));
                }
                Err(e) => failed = failed.or(Some(e)),
            }
        }
    }
    // Earlier versions could lose an HSM from `region.json`.
    let listed = region.find()?.unwrap_or_default();
    for (id, process) in region.hsm_processes().iter().filter(|(id, _)| listed.hsm(id).is_err()) {
        process.stop("an HSM")?;
        progress.push("stopped", id.as_str());
        progress.step(format_args!(
            "! {id} stopped; region.json does not list it, and its keys are kept"
        ));
    }
    // An upgrade may have run meanwhile.
    RestartMarker::remove_all(region);
    let above = region.region();
    if control::is_running(&above) {
        progress.step(format_args!(
            "! the control plane will restart them; {} stops it too",
            cure!(above, "down")
        ));
    }
    failed.map_or(Ok(()), Err)
}

/// Stops the control plane and the HSMs that it runs on this machine. HSMs on other hosts outlive a service's restart.
pub(crate) fn stop_services_and_api_clusters(region: &Region) -> Result {
    control::stop(region)?;
    gateway::stop(region)?;
    let mut stopped = Vec::new();
    for (cluster, mut description) in region.api_clusters()? {
        description.hsms.retain(|hsm| hsm.host.is_none());
        stopped.extend(driver::stop_all(&cluster, &description.hsms));
    }
    stopped.into_iter().try_for_each(|result| result.map(drop))
}
