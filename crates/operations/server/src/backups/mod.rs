//! A server's backups: on a schedule, on request, and soon after each change.
//!
//! Other clusters with the same id may share the destination. It must never delete, count or list their files.
//!
//! `schedule` decides when. This module does the work, through `store` and `scratch`. `state` holds what is known:
//! the `catalog` of the destination, the `exposure` and the `budget`.

mod budget;
mod catalog;
mod exposure;
mod schedule;
mod scratch;
mod state;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;

use strongroom_hsm::describe_backup;
use strongroom_pki::calendar;
use strongroom_protocols::server::StoredBackup;
use strongroom_provisioner::backup_files::{BackupKind, BackupName, LineageNotes};
use strongroom_provisioner::{Error, Result, usage};
use strongroom_wire::backup::MakeBackup;
use strongroom_wire::refusal::RefusalKind;

pub(crate) use self::schedule::BackupSchedule;
pub(crate) use self::scratch::{SCRATCH_DIR, clear_scratch_dir};
use self::scratch::{ScratchFile, are_equal};
pub(crate) use self::state::BackupState;
use self::store::BackupStore;
use crate::claim::ClaimedServer;
use crate::lock;
use crate::supervisor::ServerSupervisor;

/// Each one is part of every status.
const DIVERGED_MAX: usize = 8;

/// The backups of a claimed server's cluster.
pub(crate) struct ClusterBackups<'a> {
    server: &'a ServerSupervisor,
    claimed: &'a ClaimedServer,
    store: BackupStore<'a>,
}

impl<'a> ClusterBackups<'a> {
    pub(crate) fn new(server: &'a ServerSupervisor, claimed: &'a ClaimedServer) -> Self {
        let store = BackupStore {
            destination: &server.backup_destination,
            cluster_id: &claimed.claim().cluster_id,
        };
        Self { server, claimed, store }
    }

    /// This cluster's backups, by name.
    pub(crate) fn list(&self) -> Result<Vec<StoredBackup>> {
        self.refresh()?;
        let state = lock(&self.server.backups);
        let mut listed: Vec<_> =
            state.catalog.own().map(|(name, bytes)| self.store.describe(name, bytes)).collect();
        listed.sort();
        Ok(listed)
    }

    /// Makes a backup at the operator's request.
    pub(crate) fn create(&self) -> Result<StoredBackup> {
        let _turn = lock(&self.server.backup_turn);
        // If the destination is at fault, the write's error has the cure.
        let listed = self.refresh();
        let kind = listed.map_or(BackupKind::Manual, |()| {
            lock(&self.server.backups).requested_kind(&self.server.settings)
        });
        self.store_new(kind)
    }

    /// Opens a local copy of a stored backup. It may be a diverged cluster's, for the rescue of its keys.
    pub(crate) fn fetch(&self, name: &str) -> Result<(StoredBackup, File)> {
        let name = BackupName::parse(name).ok_or_else(|| {
            usage!("it has no backup {name:?}; `strongroom backup list` lists them")
        })?;
        let copy = ScratchFile::new(self.server)?;
        self.store.get(&name, &copy.0)?;
        let file = File::open(&copy.0).map_err(Error::file(&copy.0))?;
        Ok((self.store.describe(&name, file.metadata().map_err(Error::file(&copy.0))?.len()), file))
    }

    /// Lists the destination for a `status`, unless a listing hangs. The schedule reports failures.
    pub(crate) fn refresh_unless_busy(&self) {
        if self.server.listing_turn.try_lock().is_ok() {
            let _ = self.refresh();
        }
    }

    /// The servers in the newest backup of each lineage.
    pub(crate) fn servers_of_all_lineages(&self) -> Result<Vec<String>> {
        let mut files =
            [self.store.list(BackupKind::Scheduled)?, self.store.list(BackupKind::Change)?]
                .concat();
        files.sort();
        let newest: BTreeMap<_, _> = files.iter().map(|(name, _)| (name.lineage(), name)).collect();
        let mut servers = BTreeSet::new();
        for name in newest.into_values() {
            servers.extend(self.store.describe_diverged(name)?.servers);
        }
        Ok(servers.into_iter().collect())
    }

    /// Saves the changes that no backup has, whatever the budget, because the server is about to stop.
    pub(crate) fn save_before_stop(&self) -> Result {
        let ServerSupervisor { settings, backups, backup_turn, .. } = self.server;
        if settings.backup_budget_bytes == 0
            || !self.server.sample().is_some_and(|it| schedule::can_back_up(&it))
        {
            return Ok(());
        }
        let _turn = lock(backup_turn);
        let status = self.server.connect(self.claimed)?.status()?;
        lock(backups).observe(&status, settings);
        self.save_changes_if(|| lock(backups).unsaved.oldest().is_some())
    }

    /// Another server may have been faster, so it looks first. The caller holds `backup_turn`.
    fn save_changes_if(&self, is_due: impl Fn() -> bool) -> Result {
        if is_due() {
            self.refresh_changes()?;
        }
        if is_due() {
            self.store_new(BackupKind::Change)?;
        }
        Ok(())
    }

    /// Changes what this cluster's servers remember at the destination.
    pub(crate) fn edit_notes(&self, edit: impl FnOnce(&mut LineageNotes)) -> Result {
        self.store.edit_notes(self.lineage(), edit)?;
        self.refresh()
    }

    /// A request may come before the first sample of an HSM that has just joined.
    fn lineage(&self) -> u64 {
        let has_observed = lock(&self.server.backups).has_observed(&self.claimed.claim().hsm_id);
        if !has_observed
            && let Ok(status) = self.server.connect(self.claimed).and_then(|mut it| it.status())
        {
            lock(&self.server.backups).observe(&status, &self.server.settings);
        }
        lock(&self.server.backups).catalog.position.lineage
    }

    /// Lists the whole destination.
    fn refresh(&self) -> Result {
        let ServerSupervisor { settings, backups, backup_destination, .. } = self.server;
        let (lineage, _turn) = (self.lineage(), lock(&self.server.listing_turn));
        let is_on_data_file_system = backup_destination.is_on_file_system_of(&settings.dir);
        let scheduled = self.store.list(BackupKind::Scheduled)?;
        // Scheduled backups must go on if only that directory fails. A backup after a change reports it.
        let (changes, notes) = (self.store.list(BackupKind::Change), self.store.notes(lineage));
        let foreign = {
            let mut state = lock(backups);
            state.is_on_data_file_system = is_on_data_file_system;
            if let Ok(notes) = notes {
                state.catalog.notes = notes;
            }
            state.set_scheduled(scheduled, settings);
            state.set_changes(changes.unwrap_or_default(), settings);
            let foreign = state.new_foreign_hsms();
            state.catalog.notes.foreign_hsms.extend(foreign.clone());
            foreign
        };
        if !foreign.is_empty() {
            self.store.edit_notes(lineage, |notes| notes.foreign_hsms.extend(foreign))?;
        }
        let diverged = lock(backups).catalog.diverged(calendar::now());
        let diverged =
            diverged.iter().take(DIVERGED_MAX).map(|name| self.store.describe_diverged(name));
        let diverged = diverged.collect::<Result<_>>()?;
        lock(backups).diverged = diverged;
        Ok(())
    }

    /// Lists only the backups after changes, which are few.
    fn refresh_changes(&self) -> Result {
        let _turn = lock(&self.server.listing_turn);
        let listed = self.store.list(BackupKind::Change)?;
        lock(&self.server.backups).set_changes(listed, &self.server.settings);
        Ok(())
    }

    /// Makes a backup, stores it and reads it back. Only then does it delete old ones. The caller holds `backup_turn`.
    fn store_new(&self, kind: BackupKind) -> Result<StoredBackup> {
        let (server, claim) = (self.server, self.claimed.claim());
        let (made, read_back) = (ScratchFile::new(server)?, ScratchFile::new(server)?);
        let mut earlier = lock(&server.backups).catalog.of_members();
        let request = MakeBackup { fleet: false, kit_key: claim.backup_key.clone() };
        server.connect(self.claimed)?.back_up_for(&made.0, request)?;
        let header = describe_backup(&made.0).map_err(Error::file(&made.0))?;
        let position = header.position.ok_or_else(|| {
            Error::Failed("its HSM runs an older version: restart the server".into())
        })?;
        let name =
            BackupName::new(header.made_ms, &claim.hsm_id, (position, header.last_change), kind);
        self.store.put(&name, &made.0)?;
        self.store.get(&name, &read_back.0)?;
        let stored =
            self.store.describe(&name, made.0.metadata().map_err(Error::file(&made.0))?.len());
        if !are_equal(&made.0, &read_back.0).map_err(Error::file(&made.0))? {
            self.store.remove(&name)?;
            let message = format!(
                "{} read back differently than it was written: check that storage",
                stored.location
            );
            return Err(Error::Refusing(RefusalKind::Storage, message));
        }
        lock(&server.backups).advance_to(position);
        // A backup has all that was committed before it began, unless the cluster's disks were set back.
        earlier.retain(|it| it.position > name.position && it.lineage() == position.lineage);
        if !earlier.is_empty() {
            self.edit_notes(|notes| {
                notes.rolled_back.extend(earlier.into_iter().map(|it| it.text))
            })?;
        }
        if kind == BackupKind::Change {
            self.refresh_changes()?;
        } else {
            tracing::info!("backup stored as {}", stored.location);
            self.refresh()?;
        }
        self.delete_expired(&name);
        Ok(stored)
    }

    fn delete_expired(&self, new: &BackupName) {
        let mut expired =
            lock(&self.server.backups).catalog.expired(new, self.server.settings.backups_kept);
        // The new backup's own header is the last word on which cluster this is.
        expired.retain(|old| old.lineage() == new.lineage());
        let deleted = expired.iter().try_for_each(|old| self.store.remove(old));
        let was_failing = std::mem::replace(
            &mut lock(&self.server.backups).is_deletion_failing,
            deleted.is_err(),
        );
        // A bucket may forbid deletion on purpose.
        if let (Err(e), false) = (deleted, was_failing) {
            tracing::warn!("cannot delete an old backup: {e}");
        }
    }
}
