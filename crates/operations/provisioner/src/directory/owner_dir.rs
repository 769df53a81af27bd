//! The files that the owner of a cluster of servers has on a laptop.
//!
//! ```text
//! DIR/recovery-kit          the owner's keys, encrypted; it may be kept elsewhere
//! DIR/operator.crt, .key    what commands call the servers with, without the kit
//! DIR/viewer.crt, .key      the same for somebody who only looks
//! DIR/kms-ca.crt            the CA of the KMS gateways
//! DIR/restored.json         the backup that `restore` began the cluster from
//! DIR/replicate.json        for a copy with --replicate-to: a client.json with both clusters
//! DIR/init-done             left by `init --once` when it has finished
//! ```

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strongroom_kit::RecoveryKit;
use strongroom_kit::callers::CallerRole;

use super::{ClusterDir, KeyFiles};
use crate::Result;
use crate::driver::CallerIdentity;
use strongroom_wire::cure::DeploymentMode;

/// The [`ClusterDir`] of a cluster of servers. No HSM runs from it.
#[derive(Clone, Debug)]
pub struct OwnerDir(ClusterDir);

impl OwnerDir {
    /// The one at this path.
    pub fn at(dir: &Path) -> Self {
        Self(ClusterDir::at(dir))
    }

    /// `None` unless the directory describes a cluster of servers.
    pub fn of(cluster_dir: &ClusterDir) -> Option<Self> {
        (cluster_dir.deployment() == DeploymentMode::Servers).then(|| Self::new(cluster_dir))
    }

    /// The same whatever it describes, as before `init` or a rebuild.
    pub fn new(cluster_dir: &ClusterDir) -> Self {
        Self(cluster_dir.clone())
    }

    /// The same directory for a command that calls the servers as their owner. It keeps a short-lived certificate, and
    /// not the kit.
    pub fn as_owner(&self, kit: &RecoveryKit) -> Result<Self> {
        let mut cluster_dir = self.0.clone();
        cluster_dir.caller = Some(Arc::new(CallerIdentity::of_owner(kit)?));
        Ok(Self(cluster_dir))
    }

    /// See [`ClusterDir::for_dry_run`].
    #[must_use]
    pub fn with_dry_run(self, is_dry_run: bool) -> Self {
        if is_dry_run { Self(self.0.for_dry_run()) } else { self }
    }

    /// Where `init` writes the recovery kit.
    pub fn kit_file(&self) -> PathBuf {
        self.dir().join("recovery-kit")
    }

    /// The identity with which commands call servers without the kit.
    pub fn caller(&self, role: CallerRole) -> KeyFiles {
        KeyFiles::new(self.dir(), role.name())
    }

    /// The local copy of a backup that a command works on, under [`ClusterDir::lock_for_fetched_backup`].
    pub fn fetched_backup(&self) -> PathBuf {
        self.dir().join("fetched.backup")
    }

    /// The customerCAs of earlier kits, which audit logs refer to.
    pub fn former_customer_cas(&self) -> PathBuf {
        self.dir().join("former-customerCA.crt")
    }

    /// The CA of the KMS gateways on servers.
    pub fn kms_ca(&self) -> PathBuf {
        self.dir().join("kms-ca.crt")
    }
}

impl Deref for OwnerDir {
    type Target = ClusterDir;

    fn deref(&self) -> &ClusterDir {
        &self.0
    }
}
