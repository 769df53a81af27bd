//! Makes the commands that add, remove, start or stop a region's HSMs take turns. Each reads `region.json` once and
//! writes it whole, so two at once would drop each other's HSMs from it.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::PathBuf;

use rustix::process::geteuid;

use super::{ClusterDir, create_private_dir};
use crate::{Error, Progress, Result, usage};

const SETUP_LOCK: &str = "setup.lock";

/// The lock of a running `init` or `restore`. A refused command leaves neither its file nor an empty new directory.
pub struct SetupLock {
    _file: File,
    dir: PathBuf,
    is_new_dir: bool,
}

impl Drop for SetupLock {
    fn drop(&mut self) {
        let _ = fs::remove_file(self.dir.join(SETUP_LOCK));
        if self.is_new_dir {
            let _ = fs::remove_dir(&self.dir);
        }
    }
}

impl ClusterDir {
    /// Waits for another `init` or `restore` in this directory, and creates the directory if it is missing. A second
    /// `restore` would take the servers that the first has just claimed for abandoned, and erase them.
    ///
    /// # Errors
    /// If the directory or the file can't be made or locked.
    pub fn lock_for_setup(&self, progress: &Progress) -> Result<SetupLock> {
        let (dir, path) = (self.dir(), self.dir().join(SETUP_LOCK));
        let mut is_new_dir = false;
        // The previous holder removes the file, and may remove the directory.
        loop {
            if !dir.exists() {
                create_private_dir(dir)?;
                is_new_dir = true;
            }
            let file = match self.wait_for_lock(SETUP_LOCK, "sets a cluster up here", progress) {
                Err(_) if !dir.exists() => continue,
                // That error names the cure for another user's directory.
                Err(error) if dir.metadata().is_ok_and(|it| it.uid() != geteuid().as_raw()) => {
                    return create_private_dir(dir).and(Err(error));
                }
                locked => locked?,
            };
            let locked = file.metadata().map_err(Error::file(&path))?;
            if path.metadata().is_ok_and(|it| it.ino() == locked.ino()) {
                return Ok(SetupLock { _file: file, dir: dir.to_owned(), is_new_dir });
            }
        }
    }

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
