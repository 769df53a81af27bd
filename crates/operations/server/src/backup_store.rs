//! Where a server keeps backups: a directory or a bucket, which other servers may share.
//!
//! ```text
//! CLUSTER/20261226T070000.123Z-HSM.backup
//! ```
//! The names are the only state, and sort by time.

use std::path::Path;

use strongroom_aws::storage::StorageLocation;
use strongroom_pki::calendar;
use strongroom_provisioner::driver::server_protocol::StoredBackup;
use strongroom_provisioner::{Error, Result};

use crate::destination::Destination;

const EXTENSION: &str = ".backup";

/// A destination for backups.
pub(crate) struct BackupStore {
    destination: Destination,
}

impl BackupStore {
    /// Touches nothing yet.
    pub(crate) fn new(location: StorageLocation) -> Self {
        Self { destination: Destination::new(location) }
    }

    /// A cluster's backups, oldest first. Other files are left out, and so never deleted.
    pub(crate) fn list(&self, cluster_id: &str) -> Result<Vec<StoredBackup>> {
        let found = self.destination.storage()?.list(cluster_id);
        let found = found.map_err(Error::io(self.destination.location().to_string()))?.into_iter();
        let backups = found.filter(|(name, _)| time_of(name).is_some());
        let mut backups: Vec<_> =
            backups.map(|(name, bytes)| self.describe(cluster_id, name, bytes)).collect();
        backups.sort();
        Ok(backups)
    }

    pub(crate) fn describe(&self, cluster_id: &str, name: String, bytes: u64) -> StoredBackup {
        StoredBackup { location: self.location(cluster_id, &name), name, bytes }
    }

    /// Stores a file durably. It appears whole or not at all.
    pub(crate) fn put(&self, cluster_id: &str, name: &str, file: &Path) -> Result {
        let stored = self.destination.storage()?.put(&format!("{cluster_id}/{name}"), file);
        stored.map_err(|error| self.destination.write_error(Path::new(cluster_id), &error))
    }

    /// Copies a backup into a local file.
    pub(crate) fn get(&self, cluster_id: &str, name: &str, to: &Path) -> Result {
        let fetched = self.destination.storage()?.get(&format!("{cluster_id}/{name}"), to);
        fetched.map_err(Error::io(self.location(cluster_id, name)))
    }

    /// Deletes a backup, unless another server was faster.
    pub(crate) fn remove(&self, cluster_id: &str, name: &str) -> Result {
        let removed = self.destination.storage()?.remove(&format!("{cluster_id}/{name}"));
        removed.map_err(Error::io(self.location(cluster_id, name)))
    }

    fn location(&self, cluster_id: &str, name: &str) -> String {
        self.destination.location().join(cluster_id).join(name).to_string()
    }
}

/// The name of a backup that an HSM makes at this time, in milliseconds since 1970.
pub(crate) fn backup_name(hsm_id: &str, time_ms: u64) -> String {
    let seconds = calendar::basic_time(time_ms / 1000);
    format!("{}.{:03}Z-{hsm_id}{EXTENSION}", seconds.trim_end_matches('Z'), time_ms % 1000)
}

/// The time in a backup's name, in seconds since 1970; `None` for any other name.
pub(crate) fn time_of(name: &str) -> Option<u64> {
    let (seconds, rest) = name.strip_suffix(EXTENSION)?.split_once('.')?;
    let is_plain = rest.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    strongroom_aws::timestamp::parse_basic(&format!("{seconds}Z")).filter(|_| is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_has_only_backups_in_the_order_of_their_times() {
        let dir = tempfile::tempdir().unwrap();
        let store = BackupStore::new(StorageLocation::Directory(dir.path().into()));
        let file = dir.path().join("file");
        std::fs::write(&file, "sealed").unwrap();
        let names =
            [backup_name("hsm-z", 1_798_243_200_009), backup_name("hsm-a", 1_798_243_200_010)];
        for name in names.iter().map(String::as_str).chain(["notes.backup", "README"]) {
            store.put("cluster-a", name, &file).unwrap();
        }
        let listed: Vec<_> =
            store.list("cluster-a").unwrap().into_iter().map(|it| it.name).collect();
        assert_eq!(listed, names);
        assert_eq!(names[0], "20261226T000000.009Z-hsm-z.backup");
        assert_eq!(time_of(&names[0]), Some(1_798_243_200));
        assert_eq!(time_of("20261226T000000.009Z/../../x.backup"), None);
    }
}
