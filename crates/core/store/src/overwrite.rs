//! Limits how much a transaction overwrites, so that deleting needs no disk space.
//!
//! SQLite overwrites a deleted row by writing each of its pages to the write-ahead log. Rows beyond the limit stay in
//! free pages, as ciphertext, until those are used again.

use std::path::Path;

use rusqlite::Connection;

use crate::{DiskReserve, Error};

/// This much is overwritten without a look at the disk.
const ALWAYS_BYTES: u64 = 64 << 10;
/// Overwriting leaves this much of the disk free, and takes at most a quarter of the rest.
const KEPT_FREE_BYTES: u64 = 8 << 20;

/// What one transaction has deleted.
pub(crate) struct OverwriteBudget<'a> {
    connection: &'a Connection,
    deleted_bytes: u64,
    /// Measured when it is first needed.
    bytes_max: Option<u64>,
}

impl<'a> OverwriteBudget<'a> {
    pub(crate) fn new(connection: &'a Connection) -> Self {
        Self { connection, deleted_bytes: 0, bytes_max: None }
    }

    fn is_exhausted(&self) -> bool {
        self.bytes_max.is_some_and(|max| self.deleted_bytes > max)
    }

    /// Call it before rows of this size are deleted.
    pub(crate) fn charge(&mut self, bytes: u64) -> Result<(), Error> {
        let was_exhausted = self.is_exhausted();
        self.deleted_bytes += bytes;
        if was_exhausted || self.deleted_bytes <= ALWAYS_BYTES {
            return Ok(());
        }
        let bytes_max = *self.bytes_max.get_or_insert_with(|| {
            let folder = self.connection.path().and_then(|file| Path::new(file).parent());
            let free = folder.map_or(u64::MAX, |it| DiskReserve::of(it).free_bytes());
            free.saturating_sub(KEPT_FREE_BYTES) / 4
        });
        if self.deleted_bytes > bytes_max {
            self.connection.execute_batch("PRAGMA secure_delete = FAST")?;
        }
        Ok(())
    }
}

impl Drop for OverwriteBudget<'_> {
    fn drop(&mut self) {
        if self.is_exhausted()
            && let Err(error) = self.connection.execute_batch("PRAGMA secure_delete = ON")
        {
            tracing::warn!(%error, "deleted rows are not overwritten until the next start");
        }
    }
}
