//! `strongroom down`: stops a region's control plane and the HSMs of all its clusters, and returns when they are gone.

use crate::error::Error;
use crate::fleet::{self, Stopped};
use crate::region::Region;
use crate::steps::Steps;
use crate::{clusters, control, kms};

/// Stops the region.
///
/// # Errors
/// If there is no region, or an HSM does not stop. The other HSMs are stopped anyway.
pub(crate) fn run(region: &Region) -> Result<(), Error> {
    let mut steps = Steps::begin();
    // Stop it first, or it would treat the HSMs as failed.
    if control::stop(region)? {
        steps.done("the region's API stopped");
    }
    if kms::beside::stop(region)? {
        steps.done("the KMS API stopped");
    }
    let mut failed = None;
    for (cluster, description) in clusters::all(region)? {
        let hsms = description.hsms;
        for (hsm, result) in hsms.iter().zip(fleet::stop(&cluster, &hsms)) {
            match result {
                Ok(Stopped::Before) => steps.done(format_args!("{} does not run", hsm.hsm_id)),
                Ok(Stopped::Now) => {
                    steps.done(format_args!("{} stopped; its keys are kept", hsm.hsm_id));
                }
                Err(e) => failed = failed.or(Some(e)),
            }
        }
    }
    let above = clusters::region_of(region);
    if control::runs(&above) {
        steps.done(format_args!(
            "! the control plane will restart them; `strongroom down{}` stops it too",
            above.option()
        ));
    }
    failed.map_or(Ok(()), Err)
}

/// Stops the control plane and the HSMs that it runs on this machine. HSMs on other hosts outlive a service's restart.
pub(crate) fn stop_api_here(region: &Region) -> Result<(), Error> {
    control::stop(region)?;
    kms::beside::stop(region)?;
    let mut stopped = Vec::new();
    for (cluster, mut description) in region.made_clusters()? {
        description.hsms.retain(|hsm| hsm.host.is_none());
        stopped.extend(fleet::stop(&cluster, &description.hsms));
    }
    stopped.into_iter().try_for_each(|result| result.map(drop))
}
