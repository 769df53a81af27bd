//! One cluster's backups at this server's destination, which other servers and other clusters may share.

use std::path::Path;

use strongroom_protocols::server::StoredBackup;
use strongroom_provisioner::backup_files::{self, BackupKind, BackupName, LineageNotes};
use strongroom_provisioner::{Error, Result};
use strongroom_wire::backup::DivergedBackup;

use crate::destination::Destination;

pub(super) struct BackupStore<'a> {
    pub destination: &'a Destination,
    pub cluster_id: &'a str,
}

impl BackupStore<'_> {
    /// The backups in this kind's directory, with their sizes. Other files are left out, and so never deleted.
    pub(super) fn list(&self, kind: BackupKind) -> Result<Vec<(BackupName, u64)>> {
        let directory = self.directory(kind);
        let found = self.destination.storage()?.list(&directory);
        let found = found.map_err(Error::io(self.destination.location().to_string()))?.into_iter();
        let parsed = found.filter_map(|(name, bytes)| Some((BackupName::parse(&name)?, bytes)));
        Ok(parsed.filter(|(name, _)| self.directory(name.kind) == directory).collect())
    }

    pub(super) fn describe(&self, name: &BackupName, bytes: u64) -> StoredBackup {
        StoredBackup { location: self.location(name), name: name.text.clone(), bytes }
    }

    /// The name is worth reporting even if the header can't be read.
    pub(super) fn describe_diverged(&self, name: &BackupName) -> Result<DivergedBackup> {
        let header = backup_files::read_header(self.destination.storage()?, &self.path(name))
            .unwrap_or_default();
        Ok(DivergedBackup {
            name: name.text.clone(),
            servers: header.servers,
            cluster_certificate: header.cluster_certificate,
        })
    }

    /// Stores a file durably. It appears whole or not at all.
    pub(super) fn put(&self, name: &BackupName, file: &Path) -> Result {
        let stored = self.destination.storage()?.put(&self.path(name), file);
        stored.map_err(|error| {
            self.destination.write_error(self.directory(name.kind).as_ref(), &error)
        })
    }

    /// Copies a backup into a local file.
    pub(super) fn get(&self, name: &BackupName, to: &Path) -> Result {
        self.destination
            .storage()?
            .get(&self.path(name), to)
            .map_err(Error::io(self.location(name)))
    }

    /// Deletes a backup, unless another server was faster.
    pub(super) fn remove(&self, name: &BackupName) -> Result {
        self.destination.storage()?.remove(&self.path(name)).map_err(Error::io(self.location(name)))
    }

    pub(super) fn notes(&self, lineage: u64) -> Result<LineageNotes> {
        LineageNotes::read(self.destination.storage()?, self.cluster_id, lineage)
            .map_err(Error::io(self.destination.location().to_string()))
    }

    pub(super) fn edit_notes(&self, lineage: u64, edit: impl FnOnce(&mut LineageNotes)) -> Result {
        let mut notes = self.notes(lineage)?;
        edit(&mut notes);
        let written = notes.write(self.destination.storage()?, self.cluster_id, lineage);
        written
            .map_err(|error| self.destination.write_error(backup_files::NOTES_DIR.as_ref(), &error))
    }

    fn directory(&self, kind: BackupKind) -> String {
        backup_files::directory(self.cluster_id, kind)
    }

    fn path(&self, name: &BackupName) -> String {
        format!("{}/{}", self.directory(name.kind), name.text)
    }

    fn location(&self, name: &BackupName) -> String {
        self.destination.location().join(&self.path(name)).to_string()
    }
}
