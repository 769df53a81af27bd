//! Records that `upgrade` has stopped a process and not yet started it. Without this, the repeat of an interrupted
//! upgrade could not tell that process from one that the operator has stopped.

use std::path::PathBuf;

use super::ClusterDir;
use crate::{Error, Result};

const EXTENSION: &str = "restarting";

/// The marker of one process. The file is empty, so that a full disk does not prevent an upgrade.
pub struct RestartMarker(PathBuf);

impl RestartMarker {
    /// The marker of the HSM with this id, or of the service with this name.
    pub fn of(cluster_dir: &ClusterDir, name: &str) -> Self {
        Self(cluster_dir.dir().join(format!("{name}.{EXTENSION}")))
    }

    /// Whether the process is yet to be started.
    pub fn exists(&self) -> bool {
        self.0.exists()
    }

    /// Creates it.
    pub fn set(&self) -> Result {
        std::fs::write(&self.0, "").map_err(Error::file(&self.0))
    }

    /// Runs `restart`. The marker stays if that fails or is interrupted.
    pub fn hold_during(&self, restart: impl FnOnce() -> Result) -> Result {
        self.set()?;
        restart()?;
        self.remove();
        Ok(())
    }

    /// Removes it. A failure is ignored, so that `down` works on a read-only disk.
    pub fn remove(&self) {
        let _ = std::fs::remove_file(&self.0);
    }

    /// Removes a region's markers, once another command has started or stopped all its processes.
    pub fn remove_all(cluster_dir: &ClusterDir) {
        for entry in std::fs::read_dir(cluster_dir.dir()).into_iter().flatten().flatten() {
            if entry.path().extension().is_some_and(|it| it == EXTENSION) {
                Self(entry.path()).remove();
            }
        }
    }
}
