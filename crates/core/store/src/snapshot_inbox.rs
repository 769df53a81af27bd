//! Spools an incoming snapshot's sealed chunks in a file.
//!
//! ```text
//! file = (length u32 | chunk)*
//! ```
//! The file is deleted on drop, and at the HSM's next start.

use std::fs::{File, OpenOptions};
use std::io::{BufReader, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::{CHUNK_BYTES_MAX, Error};

/// The size limit of a sealed chunk, with room for the sealing's overhead.
pub const SEALED_CHUNK_BYTES_MAX: usize = CHUNK_BYTES_MAX + 64 * 1024;

/// The file names' prefix.
pub(crate) const PREFIX: &str = "snapshot-";
const SUFFIX: &str = ".incoming";

/// Receives snapshots, from any thread.
#[derive(Clone)]
pub struct SnapshotInbox {
    folder: PathBuf,
    count: Arc<AtomicU64>,
}

impl SnapshotInbox {
    pub(crate) fn new(folder: &Path) -> Self {
        Self { folder: folder.to_owned(), count: Arc::default() }
    }

    /// An empty file for a snapshot's chunks.
    ///
    /// # Errors
    /// If the file can't be made.
    pub fn begin(&self) -> Result<IncomingSnapshot, Error> {
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        let path = self.folder.join(format!("{PREFIX}{number}{SUFFIX}"));
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&path)
            .map_err(Error::io(&path))?;
        Ok(IncomingSnapshot { temporary: TemporaryFile(path), file: BufWriter::new(file) })
    }
}

/// A snapshot being received.
pub struct IncomingSnapshot {
    temporary: TemporaryFile,
    file: BufWriter<File>,
}

impl IncomingSnapshot {
    /// Adds the next chunk, as its sender sealed it.
    ///
    /// # Errors
    /// [`Error::Snapshot`] if it is longer than [`SEALED_CHUNK_BYTES_MAX`], or a file system error.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), Error> {
        if chunk.len() > SEALED_CHUNK_BYTES_MAX {
            return Err(Error::Snapshot("a chunk is too long"));
        }
        let path = &self.temporary.0;
        self.file.write_all(&(chunk.len() as u32).to_be_bytes()).map_err(Error::io(path))?;
        self.file.write_all(chunk).map_err(Error::io(path))?;
        Ok(())
    }

    /// Finishes after the last chunk.
    ///
    /// # Errors
    /// If the file system fails.
    pub fn finish(mut self) -> Result<ReceivedSnapshot, Error> {
        self.file.flush().map_err(Error::io(&self.temporary.0))?;
        Ok(ReceivedSnapshot { temporary: self.temporary })
    }
}

/// A fully received snapshot. [`crate::Store::install`] validates it.
pub struct ReceivedSnapshot {
    temporary: TemporaryFile,
}

impl ReceivedSnapshot {
    /// The chunks in order, as their sender sealed them.
    ///
    /// # Errors
    /// If the file can't be opened.
    pub fn chunks(&self) -> Result<FileChunks, Error> {
        FileChunks::open(&self.temporary.0)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.temporary.0
    }
}

/// A file that goes when the value is dropped.
struct TemporaryFile(PathBuf);

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_file(&self.0)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(path = %self.0.display(), %error, "cannot delete a temporary snapshot file");
        }
    }
}

/// The chunks of a file.
pub struct FileChunks {
    path: PathBuf,
    file: BufReader<File>,
}

impl FileChunks {
    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        let file = File::open(path).map_err(Error::io(path))?;
        Ok(Self { path: path.to_owned(), file: BufReader::new(file) })
    }
}

/// The next chunk of a file; `None` at its end.
pub(crate) fn read_chunk(file: &mut impl Read, path: &Path) -> Result<Option<Vec<u8>>, Error> {
    let mut length = [0; 4];
    // No bytes mean the end; a partial length is an error.
    if file.read(&mut length[..1]).map_err(Error::io(path))? == 0 {
        return Ok(None);
    }
    file.read_exact(&mut length[1..]).map_err(Error::io(path))?;
    let length = u32::from_be_bytes(length) as usize;
    if length > SEALED_CHUNK_BYTES_MAX {
        return Err(Error::Snapshot("a chunk is too long"));
    }
    let mut chunk = vec![0; length];
    file.read_exact(&mut chunk).map_err(Error::io(path))?;
    Ok(Some(chunk))
}

impl Iterator for FileChunks {
    type Item = Result<Vec<u8>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        read_chunk(&mut self.file, &self.path).transpose()
    }
}

/// Removes files from an earlier start, except `kept`.
pub(crate) fn clean(folder: &Path, kept: Option<&str>) -> Result<(), Error> {
    for entry in std::fs::read_dir(folder).map_err(Error::io(folder))? {
        let name = entry.map_err(Error::io(folder))?.file_name();
        let Some(name) = name.to_str().filter(|name| name.starts_with(PREFIX)) else { continue };
        if kept != Some(name) {
            let path = folder.join(name);
            std::fs::remove_file(&path).map_err(Error::io(&path))?;
        }
    }
    Ok(())
}
