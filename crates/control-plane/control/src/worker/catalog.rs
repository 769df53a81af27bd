//! Keeps the list of backups and their store in step, so that the store alone is enough for a new site.
//!
//! Each listed backup gets a record in the store, and each backup in the store gets a row.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;

use super::WorkerState;
use crate::api::backups::DELETION_MS;
use crate::backups::{BackupRecord, BackupStore, RETENTION_DAYS_DEFAULT};
use crate::error::Error;
use crate::ids;
use crate::state::{Backup, BackupState, Cluster, DatabaseError};

/// Each question to a bucket costs its owner money.
const BUCKET_INTERVAL_MS: u64 = 60_000;
const RETRY_PAUSE_MS: u64 = 10_000;

/// What this process has done of that work.
#[derive(Default)]
pub(crate) struct CatalogProgress {
    /// The state that each backup had when its record was saved.
    recorded: BTreeMap<String, BackupState>,
    /// Files that can't be listed, with their sizes. One that is still being copied gets another try.
    rejected: BTreeSet<(String, u64)>,
    bucket_listed_ms: Option<u64>,
    failed_ms: Option<u64>,
}

impl WorkerState {
    /// Does that work once.
    pub(crate) fn update_catalog(&self, progress: &mut CatalogProgress) {
        let Some(store) = &self.store else { return };
        let now_ms = (self.clock)();
        let is_recent = |at_ms: Option<u64>, ms| at_ms.is_some_and(|at| now_ms.abs_diff(at) < ms);
        if is_recent(progress.failed_ms, RETRY_PAUSE_MS) {
            return;
        }
        let with_bucket = !is_recent(progress.bucket_listed_ms, BUCKET_INTERVAL_MS);
        let results = [
            ("cannot save a backup's record", self.save_records(store, progress)),
            ("cannot list the stored backups", self.adopt_backups(store, with_bucket, progress)),
        ];
        if with_bucket && results[1].1.is_ok() {
            progress.bucket_listed_ms = Some(now_ms);
        }
        for (what, result) in results {
            if let Err(e) = result {
                tracing::error!("{what}: {e}");
                progress.failed_ms = Some(now_ms);
            }
        }
    }

    fn save_records(
        &self,
        store: &BackupStore,
        progress: &mut CatalogProgress,
    ) -> Result<(), Error> {
        for (id, listed) in self.state.read(Backup::states)? {
            if listed != BackupState::CreateInProgress
                && progress.recorded.get(&id) != Some(&listed)
                && let Some(backup) = self.state.read(|state| Backup::find(state, &id))?
            {
                self.save_record(store, &backup)?;
                progress.recorded.insert(id, backup.state);
            }
        }
        Ok(())
    }

    /// Saves a backup's record in the store.
    pub(super) fn save_record(&self, store: &BackupStore, backup: &Backup) -> Result<(), Error> {
        let record = BackupRecord {
            region: self.file.region.clone(),
            account: backup.account.clone(),
            cluster_id: backup.cluster_id.clone(),
            hsm_type: backup.hsm_type.clone(),
            created_ms: backup.created_ms,
            is_deleted: backup.state == BackupState::PendingDeletion,
        };
        store.save_record(&backup.id, &record).map_err(Error::io(backup.id.clone()))
    }

    /// Gives a row to each stored backup that has none.
    fn adopt_backups(
        &self,
        store: &BackupStore,
        with_bucket: bool,
        progress: &mut CatalogProgress,
    ) -> Result<(), Error> {
        let mut stored = store.list(with_bucket).map_err(Error::io("the folder or bucket"))?;
        // A row comes before its file and goes after it. So a file that still opens after this is not ours.
        for (id, _) in self.state.read(Backup::states)? {
            stored.remove(&id);
        }
        let mut result = Ok(());
        for file in stored {
            if progress.rejected.contains(&file) {
                continue;
            }
            match self.found_backup(store, &file.0) {
                Ok(Ok(backup)) => {
                    self.state.change(|state| backup.put(state))?;
                    let state = backup.state.name();
                    tracing::info!(cluster = backup.cluster_id, "found {}: {state}", backup.id);
                }
                Ok(Err(problem)) => {
                    tracing::warn!("not listing the stored {}: {problem}", file.0);
                    progress.rejected.insert(file);
                }
                // The others may still be readable.
                Err(e) => result = Err(e),
            }
        }
        result
    }

    /// The row of a stored backup, or why it gets none. The outer error may pass.
    fn found_backup(&self, store: &BackupStore, id: &str) -> Result<Result<Backup, String>, Error> {
        let record = match store.record(id) {
            Err(e) if e.kind() == ErrorKind::InvalidData => return Ok(Err(e.to_string())),
            record => record.map_err(Error::io(id.to_owned()))?,
        };
        if let Some(record) = record.as_ref().filter(|it| it.is_deleted)
            && record.region != self.file.region
        {
            return Ok(Err(format!("the region {:?} has deleted it", record.region)));
        }
        let file = store.fetch(id).map_err(Error::io(id.to_owned()))?;
        let metadata = match self.provisioner.describe(&file) {
            Ok(metadata) => metadata,
            Err(problem) => return Ok(Err(problem)),
        };
        let cluster_id = record.as_ref().map_or(&metadata.cluster_id, |it| &it.cluster_id).clone();
        if !ids::is_base32_id(&cluster_id, "cluster-") {
            return Ok(Err("its cluster's id is invalid".to_owned()));
        }
        let (now_ms, is_deleted) =
            ((self.clock)(), record.as_ref().is_some_and(|it| it.is_deleted));
        let created_ms = record.as_ref().map_or(metadata.made_ms, |it| it.created_ms).min(now_ms);
        let (account, hsm_type) = match record {
            Some(record) => (record.account, record.hsm_type),
            None => self.presumed_owner(&cluster_id, &metadata.mode)?,
        };
        if self.file.account(&account).is_none() {
            return Ok(Err(format!(
                "it belongs to the account {account:?}. Add that to the region file, or remove records/{id}.json to \
                 give it to the first account; then restart the control plane"
            )));
        }
        Ok(Ok(Backup {
            id: id.to_owned(),
            account,
            cluster_id,
            state: if is_deleted { BackupState::PendingDeletion } else { BackupState::Ready },
            created_ms,
            // Its retention is unknown, and it may be all that is left of a site.
            never_expires: true,
            retention_days: RETENTION_DAYS_DEFAULT,
            hsm_type,
            mode: metadata.mode,
            cluster_certificate: metadata.cluster_certificate,
            trust_anchor: metadata.trust_anchor,
            // The owner gets the whole time to undo it again.
            delete_ms: is_deleted.then_some(now_ms + DELETION_MS),
            ..Backup::default()
        }))
    }

    /// The account and HSM type of a backup without a record: its cluster's, or else the region file's first.
    fn presumed_owner(
        &self,
        cluster_id: &str,
        mode: &str,
    ) -> Result<(String, String), DatabaseError> {
        if let Some(cluster) = self.state.read(|state| Cluster::find(state, cluster_id))? {
            return Ok((cluster.account, cluster.hsm_type));
        }
        let account = self.file.accounts.first().map(|account| account.id.clone());
        let types = self.file.hsm_types.iter();
        let hsm_type = types.min_by_key(|it| it.modes.iter().all(|known| known.name() != mode));
        Ok((account.unwrap_or_default(), hsm_type.map(|it| it.name.clone()).unwrap_or_default()))
    }
}
