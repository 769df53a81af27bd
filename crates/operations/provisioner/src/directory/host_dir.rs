//! The files of HSM processes.
//!
//! ```text
//! DIR/hsms/hsm-…/           each HSM's data; for one on another machine, copies of its public files
//! DIR/remembered/           each HSM's rollback marker
//! DIR/provisioner.crt, .key what administers them (port 2224)
//! ```

use std::path::{Path, PathBuf};

use strongroom_description::HsmDescription;
use strongroom_hsm::{DEVICE_CERTIFICATE_FILE, LOG_FILE, RollbackMarker, ZEROISED_FILE};
use strongroom_wire::cure::CureContext;

use super::{KeyFiles, Region};
use crate::driver::Process;
use crate::{Result, bail};

/// A directory from which HSMs run. That of a server or of a host's agent is no more than this: it describes no cluster.
/// It may not exist yet.
#[derive(Clone, Debug)]
pub struct HostDir {
    dir: PathBuf,
    is_default: bool,
}

impl HostDir {
    /// The one at this path.
    pub fn at(dir: &Path) -> Self {
        Self { dir: std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()), is_default: false }
    }

    pub(super) fn default_at(dir: &Path) -> Self {
        Self { is_default: true, ..Self::at(dir) }
    }

    /// The region whose control plane has made this directory, or else the region at its own path.
    pub fn region(&self) -> Region {
        self.parent_region().map_or_else(|| Region::of(self.clone()), Region::at)
    }

    pub(super) fn parent_region(&self) -> Option<&Path> {
        self.dir.parent().filter(|parent| parent.ends_with("control/clusters"))?.parent()?.parent()
    }

    /// Absolute.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether nobody has named the directory on the command line.
    pub fn is_default(&self) -> bool {
        self.is_default
    }

    /// What cures need to name this directory.
    pub fn cure_context(&self) -> CureContext {
        let dir = self.dir.display().to_string();
        CureContext { dir, names_dir: !self.is_default, ..CureContext::default() }
    }

    /// Refuses a server's own directory, whose processes and files only that server may touch.
    pub fn check_not_server(&self) -> Result {
        let has = |name| self.dir.join(name).exists();
        // `server.key` alone may be any TLS key.
        if has("server.key") && has("provisioner.key") && !has("region.json") && !has("control") {
            bail!(
                "{} is a server's own directory: give the cluster's, which `strongroom init` makes elsewhere. The \
                 server starts and stops with its service",
                self.dir.display()
            );
        }
        Ok(())
    }

    /// An HSM's data.
    pub fn hsm_dir(&self, hsm: &HsmDescription) -> PathBuf {
        self.dir.join("hsms").join(&hsm.hsm_id)
    }

    /// The log of a detached HSM.
    pub fn hsm_log(&self, hsm: &HsmDescription) -> PathBuf {
        self.hsm_dir(hsm).join(LOG_FILE)
    }

    /// The certificate that an HSM presents on port 2224.
    pub fn device_certificate(&self, hsm: &HsmDescription) -> PathBuf {
        self.hsm_dir(hsm).join(DEVICE_CERTIFICATE_FILE)
    }

    /// An HSM's process id, for people and scripts.
    pub fn pid_file(&self, hsm: &HsmDescription) -> PathBuf {
        self.hsm_dir(hsm).join("pid")
    }

    /// The identity that administers the HSMs.
    pub fn provisioner(&self) -> KeyFiles {
        KeyFiles::new(&self.dir, "provisioner")
    }

    /// The record that a zeroised HSM leaves.
    pub fn zeroised_record(&self, hsm: &HsmDescription) -> PathBuf {
        self.hsm_dir(hsm).join(ZEROISED_FILE)
    }

    pub(crate) fn rollback_marker(&self, hsm: &HsmDescription) -> RollbackMarker {
        RollbackMarker::at(&self.markers_dir().join(&hsm.hsm_id))
    }

    /// The ids and processes of all HSMs that run from this directory, whether or not `region.json` lists them.
    pub fn hsm_processes(&self) -> Vec<(String, Process)> {
        let markers = std::fs::read_dir(self.markers_dir()).into_iter().flatten().flatten();
        let running = |marker: std::fs::DirEntry| {
            let process = Process::holding(&RollbackMarker::at(&marker.path()).process_lock())?;
            Some((marker.file_name().to_string_lossy().into_owned(), process))
        };
        markers.filter_map(running).collect()
    }

    /// The directory of notes that a copy of an HSM's directory must not roll back.
    pub(crate) fn markers_dir(&self) -> PathBuf {
        self.dir.join("remembered")
    }
}
