//! The operator confirms that the clocks are right, which releases the deletions that are on hold.

use std::path::Path;

use serde_json::json;
use strongroom_pki::calendar;

use crate::admin::{CLOCK_SKEW_SECONDS_MAX, clock_offset};
use crate::directory::{ClusterDir, clusters};
use crate::driver::connect_to_leader;
use crate::{Progress, Result, bail, driver};

/// Confirms the clock of each cluster in the directory, and then calls `confirm_control_plane` with the control plane's
/// directory, if there is one.
///
/// # Errors
/// If a cluster does not answer, or its clock differs from this machine's.
pub fn run(
    cluster_dir: &ClusterDir,
    confirm_control_plane: impl FnOnce(&Path) -> Result,
    progress: &Progress,
) -> Result {
    let mut confirmable = Vec::new();
    for (cluster, description) in clusters::all(cluster_dir)? {
        if description.hsms.is_empty() || clusters::parked_marker(&cluster).exists() {
            continue;
        }
        let hsms = description.serving();
        // The operator has seen only this machine's clock, and any HSM may lead.
        for status in driver::statuses(&cluster, &hsms).into_iter().flatten() {
            let is_off = |time: &u64| time.abs_diff(calendar::now()) > CLOCK_SKEW_SECONDS_MAX;
            if let Some(time) = status.time_seconds.filter(is_off) {
                let offset = clock_offset(&status.hsm_id, time);
                bail!("{offset}: correct the wrong clock first");
            }
        }
        confirmable.push(connect_to_leader(&cluster, &hsms)?);
    }
    for (mut hsm, status) in confirmable {
        // Below that level nothing is held.
        if status.level >= strongroom_vault::level::HAS_RUNNING_TIME {
            hsm.confirm_clock()?;
        }
    }
    let control = cluster_dir.region().control();
    if control.exists() {
        confirm_control_plane(&control)?;
    }
    let now = calendar::extended_time(calendar::now());
    progress.set(json!({ "time": now }));
    progress.line(format_args!(
        "Confirmed that it is {now}. Deletions that were due by then now go ahead."
    ));
    Ok(())
}
