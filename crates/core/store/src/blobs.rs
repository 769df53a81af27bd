//! Reading masked objects, from any thread, beside the writer.

use std::collections::HashMap;

use rusqlite::OptionalExtension;
use strongroom_vault::ObjectId;

use crate::sealing::{RowAddress, Table};
use crate::{Error, ReaderPool, database};

/// Reads the blobs that are committed to disk.
pub struct BlobReader {
    pub(crate) readers: ReaderPool,
}

impl BlobReader {
    /// The masked object, `None` if no committed entry left one.
    ///
    /// # Errors
    /// [`Error::Tampered`] if the row does not open, [`Error::Closed`] after [`BlobReader::close`], or a database
    /// error.
    pub fn read(&self, id: ObjectId) -> Result<Option<Vec<u8>>, Error> {
        self.readers.with(|connection, opener| {
            let row: Option<(i64, Vec<u8>)> = connection
                .prepare_cached("SELECT version, sealed FROM blobs WHERE id = ?1")?
                .query_row([&id.0[..]], |row| Ok((row.get(0)?, row.get(1)?)))
                .optional()?;
            let Some((version, sealed)) = row else { return Ok(None) };
            let version = database::unsigned(version);
            let place = RowAddress { table: Table::Blobs, key: &id.0, version };
            // Masked, so no secret any more.
            Ok(Some(opener.open(&place, &sealed)?.into_plain()))
        })
    }

    /// The bytes of the whole database's pages: those in use, and those that it will use again.
    ///
    /// # Errors
    /// As [`BlobReader::read`].
    pub fn page_bytes(&self) -> Result<(u64, u64), Error> {
        self.readers.with(|connection, _| {
            let read = |name| {
                connection.pragma_query_value(None, name, |row| row.get(0)).map(database::unsigned)
            };
            let (size, pages, free) =
                (read("page_size")?, read("page_count")?, read("freelist_count")?);
            Ok((pages.saturating_sub(free) * size, free * size))
        })
    }

    /// The bytes of the Raft log's entries.
    ///
    /// # Errors
    /// As [`BlobReader::read`].
    pub fn log_bytes(&self) -> Result<u64, Error> {
        let query = "SELECT coalesce(sum(length(sealed)), 0) FROM log";
        self.readers.with(|connection, _| {
            Ok(database::unsigned(connection.query_row(query, [], |row| row.get(0))?))
        })
    }

    /// The blobs of more than `bytes` bytes, each with its length. It reads a page for every few objects.
    ///
    /// # Errors
    /// As [`BlobReader::read`].
    pub fn larger_than(&self, bytes: u32) -> Result<HashMap<ObjectId, u64>, Error> {
        self.readers.with(|connection, _| {
            let mut query = connection
                .prepare("SELECT id, length(sealed) FROM blobs WHERE length(sealed) > ?1")?;
            let rows = query.query_map([bytes], |row| {
                Ok((ObjectId(row.get(0)?), database::unsigned(row.get(1)?)))
            })?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
    }

    /// Closes the connections: the folder may then be another process's.
    pub fn close(&self) {
        self.readers.close();
    }
}
