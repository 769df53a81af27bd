//! The files of an installation on one machine: that of `up`, or of `strongroom control`.
//!
//! ```text
//! DIR/fleet/                the key by which the region's HSMs restore one another's backups
//! DIR/control/              the control plane's: its region file, state, log, hosts, and clusters it has made
//! DIR/kms/                  the KMS gateway's password, certificate, log and events
//! DIR/kmip/                 the KMIP gateway's password, log and events
//! DIR/remembered/           also the region's last place, and that it has a backup key
//! ```

use std::ops::Deref;
use std::path::{Path, PathBuf};

use strongroom_description::ClusterDescription;

use super::{ClusterDir, HostDir};
use crate::Result;

/// The directory of a region. It is also the [`ClusterDir`] of the cluster that `up` makes, if there is one.
#[derive(Clone, Debug)]
pub struct Region(ClusterDir);

impl Default for Region {
    /// `$STRONGROOM_DIR`; else, for a program within cargo's target directory, `region` there; else the
    /// user's data directory.
    fn default() -> Self {
        let dir = non_empty("STRONGROOM_DIR").or_else(target_dir).unwrap_or_else(|| {
            let data = non_empty("XDG_DATA_HOME")
                .or_else(|| Some(non_empty("HOME")?.join(".local/share")));
            data.unwrap_or_default().join("strongroom/region")
        });
        Self(ClusterDir::of(HostDir::default_at(&dir)))
    }
}

impl Region {
    /// The one at this path.
    pub fn at(dir: &Path) -> Self {
        Self(ClusterDir::at(dir))
    }

    pub(super) fn of(host_dir: HostDir) -> Self {
        Self(ClusterDir::of(host_dir))
    }

    /// The control plane's directory.
    pub fn control(&self) -> PathBuf {
        self.dir().join("control")
    }

    /// The file that a running control plane locks.
    pub fn control_process_lock(&self) -> PathBuf {
        self.control().join("process")
    }

    /// The default region file: the control plane's configuration.
    pub fn region_file(&self) -> PathBuf {
        self.control().join("region.json")
    }

    /// The directory of a cluster that the control plane has created.
    pub fn api_cluster(&self, cluster_id: &str) -> ClusterDir {
        ClusterDir::at(&self.control().join("clusters").join(cluster_id))
    }

    /// The directory of any cluster, also the one of `up`.
    pub fn cluster(&self, cluster_id: &str) -> ClusterDir {
        match self.find() {
            Ok(Some(description)) if description.cluster_id == cluster_id => self.0.clone(),
            _ => self.api_cluster(cluster_id),
        }
    }

    /// The clusters that its control plane has made, in the order of their ids.
    pub fn api_clusters(&self) -> Result<Vec<(ClusterDir, ClusterDescription)>> {
        let folders = std::fs::read_dir(self.control().join("clusters")).into_iter().flatten();
        let mut folders: Vec<_> = folders.flatten().map(|folder| folder.path()).collect();
        folders.sort();
        let made = folders.iter().map(|folder| ClusterDir::at(folder));
        let made = made.map(|dir| Ok(dir.find()?.map(|description| (dir, description))));
        made.filter_map(Result::transpose).collect()
    }
}

impl Deref for Region {
    type Target = ClusterDir;

    fn deref(&self) -> &ClusterDir {
        &self.0
    }
}

/// `target/region` for a program that cargo built.
fn target_dir() -> Option<PathBuf> {
    let program = std::env::current_exe().ok()?;
    let target = program.parent()?.parent()?;
    // Cargo marks its target directory so.
    target.join("CACHEDIR.TAG").exists().then(|| target.join("region"))
}

fn non_empty(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from)
}
