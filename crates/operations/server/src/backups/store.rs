//! One cluster's backups at this server's destination, which other servers and other clusters may share.

use std::io;
use std::sync::Arc;

use strongroom_protocols::server::StoredBackup;
use strongroom_provisioner::backup_files::{self, BackupKind, BackupName, LineageNotes};
use strongroom_provisioner::{Error, Result};
use strongroom_wire::backup::DivergedBackup;

use super::scratch::ScratchFile;
use crate::destination::Destination;

pub(super) struct BackupStore<'a> {
    pub destination: &'a Destination,
    pub cluster_id: &'a str,
}

impl BackupStore<'_> {
    /// The backups in this kind's directory whose names sort after a text, with their sizes. Other files are left out, and
    /// so never deleted.
    pub(super) fn list(&self, kind: BackupKind, after: &str) -> Result<Vec<(BackupName, u64)>> {
        let (directory, after) = (self.directory(kind), after.to_owned());
        let found = self
            .destination
            .transfer(move |it| it.list_after(&directory, &after))
            .map_err(self.error("list", kind))?;
        let parsed =
            found.into_iter().filter_map(|(name, bytes)| Some((BackupName::parse(&name)?, bytes)));
        Ok(parsed.filter(|(name, _)| self.directory(name.kind) == self.directory(kind)).collect())
    }

    pub(super) fn describe(&self, name: &BackupName, bytes: u64) -> StoredBackup {
        StoredBackup { location: self.location(name), name: name.text.clone(), bytes }
    }

    /// Whether this server can read its header.
    pub(super) fn is_readable(&self, name: &BackupName) -> bool {
        let path = self.path(name);
        self.destination.call(move |it| backup_files::read_header(it, &path)).is_ok()
    }

    /// Fails if the file can't be read, unless it is gone.
    pub(super) fn check_not_refused(&self, name: &BackupName) -> Result {
        let path = self.path(name);
        match self.destination.call(move |it| it.read_head(&path, 1)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(self.error("read from", name.kind)(error))
            }
            _ => Ok(()),
        }
    }

    /// The name is worth reporting even if the header can't be read.
    pub(super) fn describe_diverged(&self, name: &BackupName) -> DivergedBackup {
        let path = self.path(name);
        let header = self
            .destination
            .call(move |it| backup_files::read_header(it, &path))
            .unwrap_or_default();
        DivergedBackup {
            name: name.text.clone(),
            servers: header.servers,
            cluster_certificate: header.cluster_certificate,
        }
    }

    /// Stores a file durably. It appears whole or not at all.
    pub(super) fn put(&self, name: &BackupName, file: &Arc<ScratchFile>) -> Result {
        let (path, file) = (self.path(name), Arc::clone(file));
        self.destination
            .transfer(move |it| it.put(&path, &file.path))
            .map_err(self.error("write to", name.kind))
    }

    /// Copies a backup into a local file.
    pub(super) fn get(&self, name: &BackupName, to: &Arc<ScratchFile>) -> Result {
        let (path, to) = (self.path(name), Arc::clone(to));
        self.destination.transfer(move |it| it.get(&path, &to.path)).map_err(|error| {
            match error.kind() {
                io::ErrorKind::NotFound => Error::io(self.location(name))(error),
                _ => self.error("read from", name.kind)(error),
            }
        })
    }

    /// Deletes a backup, unless another server was faster.
    pub(super) fn remove(&self, name: &BackupName) -> Result {
        let path = self.path(name);
        self.destination.call(move |it| it.remove(&path)).map_err(Error::io(self.location(name)))
    }

    pub(super) fn notes(&self, lineage: u64) -> Result<LineageNotes> {
        let cluster_id = self.cluster_id.to_owned();
        let notes = self.destination.call(move |it| LineageNotes::read(it, &cluster_id, lineage));
        notes.map_err(Error::io(self.destination.location().to_string()))
    }

    pub(super) fn edit_notes(&self, lineage: u64, edit: impl FnOnce(&mut LineageNotes)) -> Result {
        let (mut notes, cluster_id) = (self.notes(lineage)?, self.cluster_id.to_owned());
        edit(&mut notes);
        let written = self.destination.call(move |it| notes.write(it, &cluster_id, lineage));
        written.map_err(|error| {
            self.destination.error("write to", backup_files::NOTES_DIR.as_ref(), &error)
        })
    }

    fn error(
        &self,
        action: &'static str,
        kind: BackupKind,
    ) -> impl FnOnce(io::Error) -> Error + '_ {
        move |error| self.destination.error(action, self.directory(kind).as_ref(), &error)
    }

    fn directory(&self, kind: BackupKind) -> String {
        backup_files::directory(self.cluster_id, kind)
    }

    fn path(&self, name: &BackupName) -> String {
        path(self.cluster_id, name)
    }

    fn location(&self, name: &BackupName) -> String {
        self.destination.location().join(&self.path(name)).to_string()
    }
}

/// A backup's path below the destination.
pub(super) fn path(cluster_id: &str, name: &BackupName) -> String {
    format!("{}/{}", backup_files::directory(cluster_id, name.kind), name.text)
}
