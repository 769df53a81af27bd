//! Local files of backups on their way in or out.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use strongroom_provisioner::Result;
use strongroom_provisioner::directory::create_private_dir;

use crate::supervisor::ServerSupervisor;

/// A start empties it.
pub(crate) const SCRATCH_DIR: &str = "scratch";

/// Deletes what a killed server has left.
pub(crate) fn clear_scratch_dir(server: &ServerSupervisor) {
    let _ = fs::remove_dir_all(server.host_dir.dir().join(SCRATCH_DIR));
}

pub(super) fn are_equal(first: &Path, second: &Path) -> io::Result<bool> {
    let (mut first, mut second) =
        (BufReader::new(File::open(first)?), BufReader::new(File::open(second)?));
    loop {
        let (a, b) = (first.fill_buf()?, second.fill_buf()?);
        let length = a.len().min(b.len());
        if length == 0 || a[..length] != b[..length] {
            return Ok(a.is_empty() && b.is_empty());
        }
        first.consume(length);
        second.consume(length);
    }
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
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}
