//! Where a server keeps backups: a directory or a bucket, which other servers may share.
//!
//! ```text
//! CLUSTER/20261226T070000.123Z-HSM.backup
//! ```
//! The names are the only state, and sort by time.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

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
    pub(crate) fn new(location: &str) -> Self {
        Self { destination: Destination::new(location) }
    }

    /// A cluster's backups, oldest first. Other files are left out, and so never deleted.
    pub(crate) fn list(&self, cluster_id: &str) -> Result<Vec<StoredBackup>> {
        let found = match self.destination.bucket()? {
            Some(bucket) => bucket.list(cluster_id),
            None => list_directory(Path::new(&self.location(cluster_id, ""))),
        };
        let found = found.map_err(Error::io(self.destination.location()))?.into_iter();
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
        let location = self.location(cluster_id, name);
        let stored = match self.destination.bucket()? {
            Some(bucket) => bucket.put(&format!("{cluster_id}/{name}"), file),
            None => copy_durably(file, Path::new(&location)),
        };
        stored.map_err(|error| self.destination.write_error(Path::new(cluster_id), &error))
    }

    /// Copies a backup into a local file.
    pub(crate) fn get(&self, cluster_id: &str, name: &str, to: &Path) -> Result {
        let location = self.location(cluster_id, name);
        let fetched = match self.destination.bucket()? {
            Some(bucket) => bucket.get(&format!("{cluster_id}/{name}"), to),
            None => fs::copy(&location, to).map(drop),
        };
        fetched.map_err(Error::io(location))
    }

    /// Deletes a backup, unless another server was faster.
    pub(crate) fn remove(&self, cluster_id: &str, name: &str) -> Result {
        let location = self.location(cluster_id, name);
        let removed = match self.destination.bucket()? {
            Some(bucket) => bucket.remove(&format!("{cluster_id}/{name}")),
            None => fs::remove_file(&location),
        };
        removed.or_else(|e| {
            if e.kind() == ErrorKind::NotFound { Ok(()) } else { Err(Error::io(location)(e)) }
        })
    }

    fn location(&self, cluster_id: &str, name: &str) -> String {
        format!("{}/{cluster_id}/{name}", self.destination.location())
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

fn list_directory(dir: &Path) -> io::Result<Vec<(String, u64)>> {
    let entries = match dir.read_dir() {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let describe = |entry: fs::DirEntry| {
        Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?.len()))
    };
    Ok(entries.flatten().filter_map(describe).collect())
}

fn copy_durably(from: &Path, to: &Path) -> io::Result<()> {
    let dir = to.parent().map(PathBuf::from).unwrap_or_default();
    fs::create_dir_all(&dir)?;
    let partial = to.with_added_extension("partial");
    let copied = fs::copy(from, &partial).and_then(|_| File::open(&partial)?.sync_all());
    copied
        .and_then(|()| fs::rename(&partial, to))
        .inspect_err(|_| drop(fs::remove_file(&partial)))?;
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_has_only_backups_in_the_order_of_their_times() {
        let dir = tempfile::tempdir().unwrap();
        let store = BackupStore::new(dir.path().to_str().unwrap());
        let file = dir.path().join("file");
        fs::write(&file, "sealed").unwrap();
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
