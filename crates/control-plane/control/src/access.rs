//! The region file, for commands on the control plane's machine.

use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::region_file::{AccessPolicy, RegionFile};

/// A region file, read as the control plane reads it.
pub struct RegionAccess(RegionFile);

impl RegionAccess {
    /// # Errors
    /// The control plane would refuse the file.
    pub fn read(path: &Path) -> Result<Self, Error> {
        RegionFile::read(path).map(Self)
    }

    /// The region's name.
    #[must_use]
    pub fn region(&self) -> &str {
        &self.0.region
    }

    /// One access key for each account, as id and secret: the first with full access, or else the first.
    pub fn keys(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.accounts.iter().filter_map(|account| {
            let key =
                account.access_keys.iter().min_by_key(|key| key.policy != AccessPolicy::Full)?;
            Some((key.id.as_str(), key.secret.text()))
        })
    }

    /// The access keys with this user's name or this id, as id and secret.
    pub fn keys_named(&self, name: &str) -> impl Iterator<Item = (&str, &str)> {
        let keys = self.0.accounts.iter().flat_map(|account| &account.access_keys);
        keys.filter(move |key| key.user == name || key.id == name)
            .map(|key| (key.id.as_str(), key.secret.text()))
    }

    /// The folder for backups, if the file names one.
    #[must_use]
    pub fn backups_folder(&self) -> Option<PathBuf> {
        self.0.backups.as_ref()?.folder.clone()
    }

    /// The directory of the region's backup key, if it has one.
    #[must_use]
    pub fn backup_key_dir(&self) -> Option<PathBuf> {
        self.0.backups.as_ref()?.fleet.clone()
    }

    /// Whether the state is in PostgreSQL.
    #[must_use]
    pub fn has_database(&self) -> bool {
        self.0.database.is_some()
    }
}
