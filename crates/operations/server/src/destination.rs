//! A directory or bucket for backups or audit logs: whether this server can write there, and the cure if not.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use strongroom_aws::storage::{Storage, StorageLocation};
use strongroom_files::escape::shell_quote;
use strongroom_provisioner::{Error, Result, usage};

const TEST_FILE: &str = ".write-test";

/// The value of `--backup-to` or `--audit-to`.
pub(crate) struct Destination {
    location: StorageLocation,
    /// Opened at first use, so that a wrong URL or variable does not keep the HSM from starting.
    storage: OnceLock<Storage>,
    /// A test file stayed behind, so the directory is not checked again. Storage may forbid deletion on purpose.
    forbids_deletion: AtomicBool,
}

impl Destination {
    pub(crate) fn new(location: StorageLocation) -> Self {
        Self { location, storage: OnceLock::new(), forbids_deletion: false.into() }
    }

    pub(crate) fn location(&self) -> &StorageLocation {
        &self.location
    }

    pub(crate) fn storage(&self) -> Result<&Storage> {
        if let Some(storage) = self.storage.get() {
            return Ok(storage);
        }
        let opened = Storage::open(&self.location).map_err(Error::io(self.location.to_string()))?;
        // Another thread may have been faster.
        Ok(self.storage.get_or_init(|| opened))
    }

    /// Whether it is a directory on the same file system as `dir`, or would be created there.
    pub(crate) fn is_on_file_system_of(&self, dir: &Path) -> bool {
        let StorageLocation::Directory(own) = &self.location else { return false };
        let device =
            |path: &Path| path.ancestors().find_map(|it| it.metadata().ok()).map(|it| it.dev());
        device(own) == device(dir)
    }

    /// Tries to write to a subdirectory, which need not exist. Nothing stays behind.
    pub(crate) fn check(&self, subdirectory: &Path) -> Result {
        let name = subdirectory.join(TEST_FILE);
        let checked = match self.storage()? {
            Storage::Bucket(bucket) => bucket.check_writable(&name.to_string_lossy()),
            Storage::Directory { .. } if self.forbids_deletion.load(Ordering::Relaxed) => Ok(()),
            Storage::Directory { path, .. } => {
                // Other servers may be checking the same directory.
                let name = name.with_added_extension(strongroom_hsm::new_hsm_id()?);
                let is_deleted = check_file(&path.join(name));
                is_deleted.map(|it| self.forbids_deletion.store(!it, Ordering::Relaxed))
            }
        };
        checked.map_err(|error| self.write_error(subdirectory, &error))
    }

    /// The error of a write to a subdirectory, with its cure.
    pub(crate) fn write_error(&self, subdirectory: &Path, error: &io::Error) -> Error {
        let cure = match &self.location {
            StorageLocation::Directory(path) => Self::cure(path, subdirectory, error.kind()),
            StorageLocation::Bucket(_) => "Check the endpoint, that the bucket exists, and that the server's credentials allow s3:PutObject there".to_owned(),
        };
        usage!("cannot write to {}: {error}. {cure}", self.location)
    }

    fn cure(directory: &Path, subdirectory: &Path, kind: ErrorKind) -> String {
        let root = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        let inner = root.join(subdirectory);
        let dir = if subdirectory.file_name().is_some() && inner.exists() { &inner } else { &root };
        let user = rustix::process::geteuid().as_raw();
        let install = format!("`install -d -o {user} {}`", shell_quote(&dir.to_string_lossy()));
        match kind {
            ErrorKind::ReadOnlyFilesystem => format!(
                "Under systemd, run `strongroom server setup`, which gives the unit `ReadWritePaths={}`. Elsewhere, \
                 mount the directory writable",
                root.display()
            ),
            // The unit's ProtectHome hides these.
            ErrorKind::PermissionDenied
                if root.starts_with("/home") || root.starts_with("/root") =>
            {
                format!(
                    "Under systemd, choose a directory outside /home and /root. Elsewhere, let the server's user write \
                 there: {install}"
                )
            }
            ErrorKind::PermissionDenied => format!("Let the server's user write there: {install}"),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "Free some space there".to_owned(),
            ErrorKind::NotADirectory | ErrorKind::AlreadyExists => {
                "Move away the file that is in the directory's place".to_owned()
            }
            _ => "Repair that storage, or restart the server with another destination".to_owned(),
        }
    }
}

/// Writes and deletes a file. If its directory is missing, it uses the one in which that would be created.
/// Returns whether the file could be deleted again.
fn check_file(path: &Path) -> io::Result<bool> {
    let name = path.file_name().unwrap_or_default();
    let mut result = Ok(true);
    for dir in path.ancestors().skip(1) {
        let path = dir.join(name);
        result = File::create_new(&path).and_then(|mut file| {
            let written = file.write_all(b"test").and_then(|()| file.sync_all());
            let is_deleted = fs::remove_file(&path).is_ok();
            written.map(|()| is_deleted)
        });
        if !result.as_ref().is_err_and(|e| e.kind() == ErrorKind::NotFound) {
            break;
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_leaves_nothing_behind_and_finds_a_file_in_the_way() {
        let dir = tempfile::tempdir().unwrap();
        let destination = Destination::new(StorageLocation::Directory(dir.path().join("backups")));
        destination.check(Path::new("cluster-a")).unwrap();
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
        fs::write(dir.path().join("backups"), "").unwrap();
        assert!(
            destination
                .check(Path::new("cluster-a"))
                .unwrap_err()
                .to_string()
                .contains("Move away the file")
        );
    }
}
