//! The snapshot that a witness keeps: a file as its leader sealed it, which the witness can't open.
//!
//! A witness has no state to make a snapshot of. As a temporary leader it passes this one on, to an HSM that needs
//! purged entries. Row `kept` of table `meta` says what the file must be; the head says which version of the row is the
//! newest.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use prost::Message;
use rusqlite::Connection;
use strongroom_crypto::{Hash, Hasher};

use crate::head::StoreHead;
use crate::open::meta_row;
use crate::sealing::RowOpener;
use crate::snapshot_inbox::{FileChunks, PREFIX};
use crate::{Error, LogPosition, ReceivedSnapshot, Store};

/// Its row's name.
pub(crate) const NAME: &str = "kept";
const SUFFIX: &str = ".sealed";
/// Bytes read at a time.
const READ_BYTES: usize = 64 * 1024;

/// A snapshot that is kept as it came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetainedSnapshot {
    path: PathBuf,
    /// The last log entry that it covers.
    pub position: LogPosition,
    /// The members up to there, in the replication's form.
    pub membership: Vec<u8>,
    /// The secrets that each HSM needs to open it, in the replication's form; a witness can't open that either.
    pub secrets: Vec<u8>,
}

impl RetainedSnapshot {
    /// Its chunks in order, as they were sealed. Once opened, they stay whole though a newer snapshot
    /// takes this one's place.
    ///
    /// # Errors
    /// If the file can't be opened.
    pub fn chunks(&self) -> Result<FileChunks, Error> {
        FileChunks::open(&self.path)
    }
}

impl Store {
    /// A witness's [`Store::install`]: replaces the kept snapshot, and purges the log that it covers.
    ///
    /// # Errors
    /// [`Error::Snapshot`] if it is older than the applied state, and [`Error::Io`] if the file system fails: the store
    /// is as it was. Any other error is final, as with [`Store::commit`].
    pub fn keep(
        &mut self,
        position: LogPosition,
        membership: &[u8],
        secrets: &[u8],
        received: &ReceivedSnapshot,
    ) -> Result<(), Error> {
        if self.head.applied.is_some_and(|applied| applied.index > position.index) {
            return Err(Error::Snapshot("it is older than this HSM's current state"));
        }
        let version = self.head.kept + 1;
        let path = self.folder.path().join(file_name(version));
        let (length, digest) = digest(received.path())?;
        // The file first, and durably: the row that names it must never be without it.
        std::fs::rename(received.path(), &path).map_err(Error::io(&path))?;
        self.folder.sync_file(&path)?;
        let (membership, secrets) = (membership.to_vec(), secrets.to_vec());
        let row =
            RetainedSnapshotRow { length, digest, position: Some(position), membership, secrets };
        let written = self.transact(false, |writer| {
            writer.membership(&row.membership)?;
            writer.kept(&row.encode_to_vec())?;
            writer.stands_at(position)
        });
        if matches!(written, Err(Error::Full)) {
            // For the next attempt.
            std::fs::rename(&path, received.path()).map_err(Error::io(&path))?;
        }
        written?;
        let RetainedSnapshotRow { membership, secrets, .. } = row;
        self.membership = Some(membership.clone());
        self.kept = Some(RetainedSnapshot { path, position, membership, secrets });
        if version > 1 {
            let old = self.folder.path().join(file_name(version - 1));
            // The next start removes any leftover.
            let _ = std::fs::remove_file(old);
        }
        Ok(())
    }

    /// The snapshot that is kept; `None` on an HSM, and on a witness that got none yet.
    #[must_use]
    pub fn kept(&self) -> Option<&RetainedSnapshot> {
        self.kept.as_ref()
    }
}

/// The file of a version.
pub(crate) fn file_name(version: u64) -> String {
    format!("{PREFIX}{version}{SUFFIX}")
}

/// Reads the kept snapshot and checks its file.
pub(crate) fn read(
    connection: &Connection,
    opener: &RowOpener,
    head: &StoreHead,
    folder: &Path,
) -> Result<Option<RetainedSnapshot>, Error> {
    if head.kept == 0 {
        return Ok(None);
    }
    let row = meta_row(connection, opener, NAME, head.kept)?;
    let (position, row) = parse_row(row.as_bytes())
        .ok_or_else(|| Error::tampered("meta", NAME, "the data cannot be decoded"))?;
    let name = file_name(head.kept);
    let path = folder.join(&name);
    let other = |reason| Error::tampered("file", &name, reason);
    if !path.exists() {
        return Err(other("the row is missing"));
    }
    if digest(&path)? != (row.length, row.digest) {
        return Err(other("the snapshot file does not match its recorded length and hash"));
    }
    let RetainedSnapshotRow { membership, secrets, .. } = row;
    Ok(Some(RetainedSnapshot { path, position, membership, secrets }))
}

fn parse_row(bytes: &[u8]) -> Option<(LogPosition, RetainedSnapshotRow)> {
    let row = RetainedSnapshotRow::decode(bytes).ok()?;
    Some((row.position?, row))
}

/// A valid row, encoded again.
pub(crate) fn rewritten(bytes: &[u8]) -> Option<Vec<u8>> {
    parse_row(bytes).map(|(_, row)| row.encode_to_vec())
}

/// A file's length and SHA-256.
fn digest(path: &Path) -> Result<(u64, Vec<u8>), Error> {
    let mut file = BufReader::new(File::open(path).map_err(Error::io(path))?);
    let mut hasher = Hasher::new(Hash::Sha256);
    let mut buffer = vec![0; READ_BYTES];
    let mut length = 0;
    loop {
        let read = file.read(&mut buffer).map_err(Error::io(path))?;
        if read == 0 {
            return Ok((length, hasher.finish()));
        }
        hasher.update(&buffer[..read]);
        length += read as u64;
    }
}

#[derive(Clone, PartialEq, Message)]
struct RetainedSnapshotRow {
    #[prost(uint64, tag = "1")]
    length: u64,
    #[prost(bytes = "vec", tag = "2")]
    digest: Vec<u8>,
    #[prost(message, optional, tag = "3")]
    position: Option<LogPosition>,
    #[prost(bytes = "vec", tag = "4")]
    membership: Vec<u8>,
    /// Empty in an older store.
    #[prost(bytes = "vec", tag = "5")]
    secrets: Vec<u8>,
}
