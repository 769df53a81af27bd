//! Detects a rolled-back disk. The marker is a directory outside the data directory, so restoring a copy leaves it as is.
//!
//! ```text
//! position   how far its disk has come, a `DiskPosition`; written at the start, each second, and at the stop
//! process    locked by the HSM's process while it runs
//! ```

use std::fs::{File, OpenOptions};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use prost::Message as _;
use rustix::fs::{FlockOperation, fcntl_lock};
use strongroom_wire::position::DiskPosition;

use crate::Error;

/// An HSM's rollback marker.
#[derive(Clone, Debug)]
pub struct RollbackMarker(PathBuf);

impl RollbackMarker {
    /// The marker in this directory.
    #[must_use]
    pub fn at(folder: &Path) -> Self {
        Self(std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned()))
    }

    /// Its directory.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.0
    }

    /// The file that the HSM's process locks: see [`hold_process_lock`].
    #[must_use]
    pub fn process_lock(&self) -> PathBuf {
        self.0.join("process")
    }

    /// How far the disk had come. A damaged note is logged, and keeps no HSM from starting.
    #[must_use]
    pub fn position(&self) -> Option<DiskPosition> {
        let file = self.position_file();
        let read = std::fs::read(&file).and_then(|bytes| Ok(DiskPosition::decode(&*bytes)?));
        if let Err(e) = &read
            && e.kind() != ErrorKind::NotFound
        {
            tracing::warn!(
                "cannot read the rollback marker {}: {e}; a rollback to an older copy of the disk would \
                 go undetected",
                file.display()
            );
        }
        read.ok()
    }

    /// Notes how far the disk has come.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn keep(&self, position: &DiskPosition) -> Result<(), Error> {
        if self.position().as_ref() != Some(position) {
            strongroom_seal::write_atomically(&self.position_file(), &position.encode_to_vec())?;
        }
        Ok(())
    }

    fn position_file(&self) -> PathBuf {
        self.0.join("position")
    }
}

/// Locks a file until this process ends. The kernel tells others which process holds such a lock, even where
/// `/proc` hides it. The process must not open the file again: closing it would release the lock.
///
/// # Errors
/// If the file can't be made, or another process holds it.
pub fn hold_process_lock(path: &Path) -> Result<(), Error> {
    let lock = |file: File| {
        fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive)?;
        std::mem::forget(file);
        Ok(())
    };
    let file = OpenOptions::new().write(true).create(true).truncate(false).open(path);
    match file.and_then(lock) {
        Err(e) if e.kind() == ErrorKind::WouldBlock => Err(Error::Running(path.to_owned())),
        locked => locked.map_err(Error::io(path.display().to_string())),
    }
}
