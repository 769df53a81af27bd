//! Makes the commands that add, remove, start or stop a region's HSMs take turns. Each reads `region.json` once and
//! writes it whole, so two at once would drop each other's HSMs from it.

use std::fs::{File, TryLockError};
use std::os::unix::fs::OpenOptionsExt as _;

use super::ClusterDir;
use crate::{Error, Progress, Result, usage};

impl ClusterDir {
    /// Waits for the lock on `DIR/changes.lock`. It is held until the file is dropped.
    ///
    /// # Errors
    /// If the file can't be made or locked.
    pub fn lock_for_changes(&self, progress: &Progress) -> Result<File> {
        self.wait_for_lock("changes.lock", "is changing this directory", progress)
    }

    /// Waits for the lock of `DIR/fetched.backup`, the copy of a server's backup that a command works on.
    ///
    /// # Errors
    /// If the file can't be made or locked.
    pub fn lock_for_fetched_backup(&self, progress: &Progress) -> Result<File> {
        self.wait_for_lock("fetched.lock", "has fetched a backup into this directory", progress)
    }

    fn wait_for_lock(&self, name: &str, activity: &str, progress: &Progress) -> Result<File> {
        let path = self.dir().join(name);
        // An existing file can be locked on a read-only disk too.
        let created = File::options().create(true).append(true).mode(0o600).open(&path);
        let file = created.or_else(|e| File::open(&path).map_err(|_| e));
        let file = file.map_err(Error::file(&path))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                progress.step(format_args!("waiting for another command that {activity}"));
                file.lock().map_err(Error::file(&path))?;
            }
            Err(TryLockError::Error(e)) => return Err(Error::file(&path)(e)),
        }
        Ok(file)
    }

    /// Takes the lock that marks a running upgrade.
    ///
    /// # Errors
    /// If another upgrade is running.
    pub fn lock_for_upgrade(&self) -> Result<File> {
        let path = self.dir().join("upgrade.lock");
        let file = File::create(&path).map_err(Error::file(&path))?;
        match file.try_lock() {
            Ok(()) => Ok(file),
            Err(TryLockError::WouldBlock) => {
                Err(usage!("another `strongroom upgrade` is already running in this region"))
            }
            Err(TryLockError::Error(e)) => Err(Error::file(&path)(e)),
        }
    }
}
