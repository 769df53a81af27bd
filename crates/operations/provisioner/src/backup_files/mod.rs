//! One cluster's files at a destination of backups. Its servers write them, and `restore` reads them.
//!
//! ```text
//! CLUSTER/NAME.backup            scheduled and manual backups, of every lineage
//! changes/CLUSTER/NAME.backup    the last few backups after changes
//! notes/CLUSTER/LINEAGE.json     that lineage's notes
//! ```
//! The short-lived files are outside `CLUSTER/`, because scripts copy that directory or take its last name.

mod name;

use std::collections::BTreeSet;
use std::io;

use serde::{Deserialize, Serialize};
use strongroom_aws::storage::Storage;
use strongroom_hsm::{BACKUP_HEAD_BYTES_MAX, BackupDescription, read_backup_description};

pub use self::name::{BackupKind, BackupName, EXTENSION, is_abandoned, is_ancestor};

/// The directory with each cluster's backups after changes.
pub const CHANGES_DIR: &str = "changes";
/// The directory of the notes. A bucket's lifecycle rule may empty the other one.
pub const NOTES_DIR: &str = "notes";
/// A backup that is dated further ahead does not count as the newest.
pub const CLOCK_SKEW_SECONDS: u64 = 600;
const NOTES_BYTES_MAX: u64 = 1024 * 1024;

/// What the servers of one lineage remember together. Anybody who can write to the destination can change it, so it
/// never makes a server delete a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LineageNotes {
    /// When a drill last passed, in seconds since 1970.
    pub drill_time: Option<u64>,
    /// Backups with changes that this lineage lacks, because its disks were set back.
    pub rolled_back: BTreeSet<String>,
    /// HSMs that a cluster of this lineage has seen making backups without being its members. A restore by version
    /// 0.3.0 began no lineage, so two clusters can share one.
    pub foreign_hsms: BTreeSet<String>,
    /// Diverged backups that the owner has dealt with.
    pub dismissed: BTreeSet<String>,
}

impl LineageNotes {
    /// A missing or malformed file has no notes.
    pub fn read(storage: &Storage, cluster_id: &str, lineage: u64) -> io::Result<Self> {
        match storage.read_head(&Self::path(cluster_id, lineage), NOTES_BYTES_MAX) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).unwrap_or_default()),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            // S3 answers 403 for a missing object if the right to list has a condition on the prefix.
            Err(e) => match storage.list(&format!("{NOTES_DIR}/{cluster_id}")) {
                Ok(files) if files.iter().all(|(name, _)| *name != Self::name(lineage)) => {
                    Ok(Self::default())
                }
                _ => Err(e),
            },
        }
    }

    /// Replaces the file.
    pub fn write(&self, storage: &Storage, cluster_id: &str, lineage: u64) -> io::Result<()> {
        storage.write(&Self::path(cluster_id, lineage), &serde_json::to_vec(self)?)
    }

    fn path(cluster_id: &str, lineage: u64) -> String {
        format!("{NOTES_DIR}/{cluster_id}/{}", Self::name(lineage))
    }

    fn name(lineage: u64) -> String {
        format!("{lineage:016x}.json")
    }
}

/// The directory of a cluster's backups of one kind.
pub fn directory(cluster_id: &str, kind: BackupKind) -> String {
    match kind {
        BackupKind::Scheduled | BackupKind::Manual => cluster_id.to_owned(),
        BackupKind::Change => format!("{CHANGES_DIR}/{cluster_id}"),
    }
}

/// A stored backup's header, without a download of the rest.
pub fn read_header(storage: &Storage, path: &str) -> io::Result<BackupDescription> {
    read_backup_description(storage.read_head(path, BACKUP_HEAD_BYTES_MAX)?.as_slice())
        .map_err(io::Error::other)
}
