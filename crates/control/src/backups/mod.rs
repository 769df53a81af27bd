//! Backups as the region has them: files that only HSMs can open.
//!
//! - [`Backups`]: what a provisioner does: have an HSM make one, have another begin from it.
//! - [`BackupSettings`]: what the region file says of them.
//! - [`Shelf`]: where the files are, and how they come from other regions.

mod settings;
mod shelf;

pub(crate) use settings::BackupSettings;
pub(crate) use shelf::{Arrival, Shelf};

use std::path::Path;

use crate::provisioner::{Failure, HsmPlace};
use crate::region_file::JoinPolicy;

/// What runs HSMs, where it is about backups. Each step can be repeated.
pub trait Backups: Send + Sync {
    /// Has an HSM of the cluster write a backup, replacing the file.
    ///
    /// # Errors
    /// The backup failed.
    fn back_up(&self, cluster_id: &str, file: &Path) -> Result<(), Failure>;

    /// What a backup says of itself.
    ///
    /// # Errors
    /// The file is not a backup.
    fn describe(&self, file: &Path) -> Result<BackupFacts, String>;

    /// Has the first HSM of a cluster begin with what is in a backup, and serve.
    ///
    /// # Errors
    /// Why it does not yet: the shares of a security domain may be missing.
    fn restore_hsm(
        &self,
        cluster_id: &str,
        hsm: &HsmPlace,
        policy: JoinPolicy,
        file: &Path,
    ) -> Result<(), Failure>;
}

/// What a backup says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupFacts {
    /// The cluster's mode: `FIPS` or `NON_FIPS`.
    pub mode: String,
    /// The cluster's certificate, PEM.
    pub cluster_certificate: String,
    /// Its owner's customerCA, PEM.
    pub trust_anchor: String,
}
