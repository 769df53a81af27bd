//! Finds the backups of a region's control plane, and has it create one.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use strongroom_hsm::describe_backup;
use strongroom_provisioner::admin::AdminClient;
use strongroom_provisioner::directory::{ClusterDir, clusters};
use strongroom_provisioner::{Error, Result, driver, usage};
use strongroom_wire::admin::HsmState;

use crate::api::RegionApi;
use crate::control;

/// The time for the control plane to make a backup.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(10 * 60);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The file of a backup that is given by id or path; by default the newest of the region's cluster.
pub fn find(cluster_dir: &ClusterDir, backup: Option<&str>) -> Result<PathBuf> {
    let dir = backups_dir(cluster_dir);
    match backup {
        Some(id) if id.starts_with("backup-") && !id.contains('/') => Ok(dir.join(id)),
        Some(file) => Ok(file.into()),
        None => newest(&dir, &clusters::default(cluster_dir)?.description()?.cluster_id),
    }
}

/// The cluster that a backup is of, or else the default one.
pub fn cluster_of(cluster_dir: &ClusterDir, file: &Path) -> Result<ClusterDir> {
    let source = describe_backup(file).map_err(Error::other)?.cluster_id;
    let mut dirs = clusters::all(cluster_dir)?.into_iter().map(|(dir, _)| dir);
    let found = dirs.find(|dir| clusters::id(dir).is_ok_and(|id| id == source));
    found.map_or_else(|| clusters::default(cluster_dir), Ok)
}

/// Backs a cluster up, and returns the backup's id. `warn` hears of HSMs that it waits for.
pub fn create(
    cluster_dir: &ClusterDir,
    cluster_id: Option<&str>,
    warn: impl Fn(String),
) -> Result<String> {
    let cluster_id = match cluster_id {
        Some(id) => id.to_owned(),
        None => clusters::id(&clusters::default(cluster_dir)?)?,
    };
    control::running_api(cluster_dir)?
        .as_owner_of(&cluster_id, |call| back_up(&cluster_id, call, warn))
}

fn back_up(
    cluster_id: &str,
    call: &dyn Fn(&str, Value) -> Result<Value>,
    warn: impl Fn(String),
) -> Result<String> {
    let made = call("CreateBackup", json!({ "ClusterId": cluster_id }))?;
    let id = made["Backup"]["BackupId"].as_str().unwrap_or_default().to_owned();
    let deadline = Instant::now() + BACKUP_TIMEOUT;
    let mut reported = BTreeSet::new();
    let describe_cluster = || {
        let found = call("DescribeClusters", json!({ "Filters": { "clusterIds": [cluster_id] } }));
        found.map(|found| found["Clusters"][0].clone())
    };
    loop {
        // A cluster's tasks run in order, so a backup waits for an HSM that is stuck.
        for hsm in describe_cluster()?["Hsms"].as_array().into_iter().flatten() {
            if let (Some(id), Some(why)) = (hsm["HsmId"].as_str(), hsm["StateMessage"].as_str())
                && hsm["State"] != "ACTIVE"
                && reported.insert(why.to_owned())
            {
                warn(format!("the backup is waiting for {id}: {why}"));
            }
        }
        let found = call("DescribeBackups", json!({ "Filters": { "backupIds": [id] } }))?;
        match found["Backups"][0]["BackupState"].as_str() {
            Some("READY") => return Ok(id),
            Some(_) if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
            _ => {
                let unknown = "the backup failed. The control plane's log says why: DIR/control/control.log, or the service's journal";
                let cluster = describe_cluster()?;
                return Err(Error::Failed(
                    cluster["StateMessage"].as_str().unwrap_or(unknown).to_owned(),
                ));
            }
        }
    }
}

/// The directory in which the region's control plane keeps backups.
fn backups_dir(cluster_dir: &ClusterDir) -> PathBuf {
    let access = RegionApi::of(cluster_dir).ok().flatten().and_then(|api| api.access().ok());
    let named = access.and_then(|access| access.backups_folder());
    named.unwrap_or_else(|| cluster_dir.region().control().join("backups"))
}

/// The newest backup of a cluster.
fn newest(dir: &Path, cluster_id: &str) -> Result<PathBuf> {
    let entries = std::fs::read_dir(dir).map_err(Error::file(dir))?;
    let files = entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_file() && path.extension().is_none());
    let mut unreadable = String::new();
    let described = files.filter_map(|path| match describe_backup(&path) {
        Ok(description) => Some((description, path)),
        Err(e) => {
            unreadable += &format!("\n{}: {e}", path.display());
            None
        }
    });
    let own = described.filter(|(description, _)| description.cluster_id == cluster_id);
    let newest = own.max_by_key(|(description, _)| description.made_ms);
    newest.map(|(_, path)| path).ok_or_else(|| {
        let dir = dir.display();
        usage!("there is no backup of {cluster_id} in {dir}{unreadable}")
    })
}

/// Connects to the one HSM of the region that waits for a backup.
pub fn restoring_hsm(cluster_dir: &ClusterDir) -> Result<AdminClient> {
    let mut waiting = Vec::new();
    for (cluster, description) in clusters::all(cluster_dir)? {
        let connected =
            description.hsms.iter().filter_map(|hsm| driver::connect(&cluster, hsm).ok());
        let waits = |mut hsm: AdminClient| {
            hsm.status().is_ok_and(|status| status.state() == HsmState::Waiting).then_some(hsm)
        };
        waiting.extend(connected.filter_map(waits).take(1));
    }
    let hsm = waiting.pop().ok_or_else(|| {
        usage!(
            "no HSM is waiting for a backup's shares: create an HSM in the restored cluster first"
        )
    })?;
    if !waiting.is_empty() {
        let message = "HSMs of several clusters are waiting; choose one with --dir DIR/control/clusters/cluster-…";
        return Err(Error::Usage(message.to_owned()));
    }
    Ok(hsm)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_of_all_clusters_are_in_the_control_directory() {
        let dir = tempfile::tempdir().unwrap();
        let region = strongroom_provisioner::directory::Region::at(dir.path());
        let cluster = ClusterDir::at(&region.control().join("clusters/cluster-abcdefghijk"));
        let dir = region.control().join("backups");
        std::fs::create_dir_all(&dir).unwrap();
        assert_eq!(backups_dir(&region), dir);
        assert_eq!(backups_dir(&cluster), dir);
        assert!(newest(&dir, "cluster-abcdefghijk").is_err());
    }
}
