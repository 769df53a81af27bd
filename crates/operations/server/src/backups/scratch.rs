//! Local files of backups on their way in or out.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use strongroom_crypto::{Hash, Hasher};
use strongroom_provisioner::directory::create_private_dir;
use strongroom_provisioner::{Error, Result};

use crate::supervisor::ServerSupervisor;

/// A start empties it.
pub(crate) const SCRATCH_DIR: &str = "scratch";

/// Deletes what a killed server has left.
pub(crate) fn clear_scratch_dir(server: &ServerSupervisor) {
    let _ = fs::remove_dir_all(server.host_dir.dir().join(SCRATCH_DIR));
}

/// The path of a file that is deleted when this is dropped.
pub(super) struct ScratchFile(pub PathBuf);

impl ScratchFile {
    pub(super) fn new(server: &ServerSupervisor) -> Result<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let dir = server.host_dir.dir().join(SCRATCH_DIR);
        create_private_dir(&dir)?;
        Ok(Self(dir.join(NEXT.fetch_add(1, Ordering::Relaxed).to_string())))
    }

    /// SHA-256 of its contents.
    pub(super) fn digest(&self) -> Result<Vec<u8>> {
        let hash = || {
            let (mut file, mut hasher) =
                (BufReader::new(File::open(&self.0)?), Hasher::new(Hash::Sha256));
            while let part @ [_, ..] = file.fill_buf()? {
                let length = part.len();
                hasher.update(part);
                file.consume(length);
            }
            io::Result::Ok(hasher.finish())
        };
        hash().map_err(Error::file(&self.0))
    }
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}
