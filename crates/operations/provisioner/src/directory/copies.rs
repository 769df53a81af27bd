//! Tells a copy of a region's directory from its original.
//!
//! A copy has the same addresses and keys, so the original's HSMs would obey it. They differ in one thing: a running HSM
//! holds the locks of its own directory alone. While no HSM runs, a copy is as good as its original, so a region can move.

use std::time::Duration;

use strongroom_description::HsmDescription;
use strongroom_files::escape::shell_quote;
use strongroom_wire::cure;

use super::{ClusterDir, HostDir, Region, clusters, relocation};
use crate::admin::AdminClient;
use crate::driver::{self, Supervisor, has_process_lock};
use crate::{Error, Result, usage};

/// Each connection is checked again, so an HSM that is slower than this is still not mistaken.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Refuses a directory if an HSM of any of its clusters runs from another one.
///
/// Call it before a command changes or starts anything: an HSM that is down would start from the copy, join the
/// original's cluster, and remove its members on the copy's orders.
pub fn check(region: &Region) -> Result {
    check_own_cluster(region)?;
    check_api_clusters(region)
}

/// The same for the directory's own cluster.
pub fn check_own_cluster(cluster_dir: &ClusterDir) -> Result {
    // A file that does not read is left to its own reader.
    let hsms = cluster_dir.find().ok().flatten().map(|found| found.hsms).unwrap_or_default();
    if hsms.iter().any(|hsm| hsm.host.is_some()) {
        check_control_plane(cluster_dir)?;
    }
    let probe = |hsm: &HsmDescription| {
        let supervisor = Supervisor::new(cluster_dir, hsm);
        if hsm.host.is_some() || hsm.server.is_some() || supervisor.holds_directory() {
            return Ok(());
        }
        match AdminClient::probe(cluster_dir, hsm, PROBE_TIMEOUT) {
            Ok(status) if !supervisor.owns_responding_hsm() => {
                Err(foreign_hsm(cluster_dir, hsm, status.process_id))
            }
            _ => Ok(()),
        }
    };
    driver::in_parallel(&hsms, probe).into_iter().collect()
}

/// The same for the clusters that its control plane has made.
pub fn check_api_clusters(region: &Region) -> Result {
    let clusters = region.api_clusters().unwrap_or_default();
    clusters.iter().try_for_each(|(cluster, _)| check_own_cluster(cluster))
}

/// An HSM on another host holds no lock here, but its control plane does.
fn check_control_plane(cluster: &ClusterDir) -> Result {
    let here = cluster.region();
    let Some(before) = relocation::last_place(&here) else { return Ok(()) };
    let is_running = |region: &Region| has_process_lock(&region.control_process_lock());
    if before.api_cluster(&clusters::id(cluster)?).dir().exists()
        && !is_running(&here)
        && is_running(&before)
        && before.dir().canonicalize().ok() != here.dir().canonicalize().ok()
    {
        return Err(usage!(
            "{} is a copy of {}, whose control plane is running and manages the same hosts. Repeat the command with --dir {}",
            here.dir().display(),
            before.dir().display(),
            shell_quote(&before.cure_context().dir)
        ));
    }
    Ok(())
}

/// The error for an HSM that answers at its address, but runs from another directory.
pub(crate) fn foreign_hsm(cluster: &HostDir, hsm: &HsmDescription, process_id: u64) -> Error {
    let here = cluster.region();
    let runs_there = |before: &Region| {
        let Ok(id) = clusters::id(&ClusterDir::at(cluster.dir())) else { return false };
        Supervisor::new(&before.cluster(&id), hsm).holds_directory()
    };
    let cure = match relocation::last_place(&here).filter(runs_there) {
        Some(before) => format!(
            "This is a copy of {}: use that directory, or stop it first with {}", before.dir().display(), cure!(before, "down")),
        None => "One is a copy of the other: use the directory that the process names, or end the process first"
            .to_owned(),
    };
    usage!(
        "{} runs on {} as process {process_id}, but from another directory than {}. {cure}",
        hsm.hsm_id,
        hsm.client_address(),
        here.dir().display()
    )
}
