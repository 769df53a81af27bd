//! Local files of backups on their way in or out.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, BufReader};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{MemfdFlags, memfd_create};
use strongroom_crypto::{Hash, Hasher};
use strongroom_hsm::DiskReserve;
use strongroom_provisioner::directory::create_private_dir;
use strongroom_provisioner::{Error, Result};
use strongroom_wire::usage::IN_MEMORY_BACKUP_BYTES_MAX;

use crate::supervisor::ServerSupervisor;

/// A start empties it.
pub(crate) const SCRATCH_DIR: &str = "scratch";

/// Deletes what a killed server has left.
pub(crate) fn clear_scratch_dir(server: &ServerSupervisor) {
    let _ = fs::remove_dir_all(server.host_dir.dir().join(SCRATCH_DIR));
}

/// A scratch file leaves this much of the disk free if it can: the HSM refuses growth below 20 MiB.
const KEPT_FREE_BYTES: u64 = 32 << 20;

/// A file that is deleted when this is dropped. Whoever uses the path must hold this: another file may get the same path.
pub(super) struct ScratchFile {
    pub path: PathBuf,
    memory: Option<OwnedFd>,
}

impl ScratchFile {
    /// A file for at most about this many bytes.
    pub(super) fn new(server: &ServerSupervisor, bytes: u64) -> Result<Arc<Self>> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let dir = server.host_dir.dir().join(SCRATCH_DIR);
        // The destination may be on the same disk.
        let is_short = DiskReserve::of(server.host_dir.dir()).free_bytes()
            < bytes.saturating_mul(2).saturating_add(KEPT_FREE_BYTES);
        if is_short
            && bytes <= IN_MEMORY_BACKUP_BYTES_MAX
            && let Ok(file) = Self::in_memory()
        {
            return Ok(Arc::new(file));
        }
        create_private_dir(&dir)?;
        let path = dir.join(NEXT.fetch_add(1, Ordering::Relaxed).to_string());
        Ok(Arc::new(Self { path, memory: None }))
    }

    fn in_memory() -> io::Result<Self> {
        let memory = memfd_create("backup", MemfdFlags::CLOEXEC)?;
        let path = PathBuf::from(format!("/proc/self/fd/{}", memory.as_raw_fd()));
        // The stored copy gets this mode.
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        Ok(Self { path, memory: Some(memory) })
    }

    /// SHA-256 of its contents.
    pub(super) fn digest(&self) -> Result<Vec<u8>> {
        let hash = || {
            let (mut file, mut hasher) =
                (BufReader::new(File::open(&self.path)?), Hasher::new(Hash::Sha256));
            while let part @ [_, ..] = file.fill_buf()? {
                let length = part.len();
                hasher.update(part);
                file.consume(length);
            }
            io::Result::Ok(hasher.finish())
        };
        hash().map_err(Error::file(&self.path))
    }
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        if self.memory.is_none() {
            let _ = fs::remove_file(&self.path);
        }
    }
}
