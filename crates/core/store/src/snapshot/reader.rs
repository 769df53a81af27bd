//! Reading a snapshot out of a store, beside its writer.

use std::mem::{replace, take};
use std::sync::Arc;

use rusqlite::Connection;
use strongroom_crypto::SecretBytes;

use super::SnapshotHeader;
use super::stream::SnapshotEncoder;
use crate::database::{self, unsigned};
use crate::head::StoreHead;
use crate::multiset_hash::{MultisetHash, RowHash};
use crate::open::{read_head, same};
use crate::sealing::{RowAddress, RowOpener, Table};
use crate::{Error, Store, membership};

/// A snapshot that is being read: an iterator over its chunks, in order. It sees the store as it was
/// when it was made, and may go to another thread. While it lives, SQLite's write-ahead log grows.
pub struct SnapshotReader {
    connection: Connection,
    opener: Arc<RowOpener>,
    head: StoreHead,
    header: SnapshotHeader,
    encoder: SnapshotEncoder,
    tally: MultisetHash,
    stage: ReadStage,
}

/// The next part to read.
enum ReadStage {
    /// Records after this key.
    Records(Vec<u8>),
    /// Blobs after this row.
    Blobs(i64),
    /// The encoder's remaining bytes.
    Rest,
    /// Nothing, after an error.
    Failed,
}

impl Store {
    /// A snapshot of the committed state; `None` if nothing was applied yet.
    ///
    /// # Errors
    /// [`Error::Tampered`] if the head does not open, or a database error.
    pub fn snapshot(&self) -> Result<Option<SnapshotReader>, Error> {
        SnapshotReader::new(database::open_reader(&self.path)?, self.opener.clone())
    }
}

impl SnapshotReader {
    fn new(connection: Connection, opener: Arc<RowOpener>) -> Result<Option<Self>, Error> {
        // Lasts until the connection is closed; the first read fixes what it sees.
        connection.execute_batch("BEGIN")?;
        let head = read_head(&connection, &opener)?;
        let Some(position) = head.applied else { return Ok(None) };
        let membership = membership::read(&connection, &opener, &head)?.unwrap_or_default();
        let header = SnapshotHeader {
            position,
            membership,
            index: head.index,
            records: head.records.rows,
            blobs: head.blobs.rows,
        };
        let encoder = SnapshotEncoder::new(&header)?;
        let (tally, stage) = (MultisetHash::default(), ReadStage::Records(Vec::new()));
        Ok(Some(Self { connection, opener, head, header, encoder, tally, stage }))
    }

    /// Its header.
    #[must_use]
    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    fn next_chunk(&mut self) -> Result<Option<SecretBytes>, Error> {
        while !self.encoder.is_full() {
            // An error leaves the stage as `Failed`.
            self.stage = match replace(&mut self.stage, ReadStage::Failed) {
                ReadStage::Records(after) => self.records(after)?,
                ReadStage::Blobs(after) => self.blobs(after)?,
                ReadStage::Rest => {
                    self.stage = ReadStage::Rest;
                    break;
                }
                ReadStage::Failed => return Ok(None),
            };
        }
        Ok(self.encoder.take())
    }

    /// Reads records until a chunk is full, and says how to go on.
    fn records(&mut self, mut after: Vec<u8>) -> Result<ReadStage, Error> {
        let mut statement = self.connection.prepare_cached(
            "SELECT key, version, sealed FROM records WHERE key > ?1 ORDER BY key",
        )?;
        let mut rows = statement.query([&after])?;
        while let Some(row) = rows.next()? {
            let (key, version) = (row.get_ref(0)?.as_blob()?, unsigned(row.get(1)?));
            let sealed = row.get_ref(2)?.as_blob()?;
            let place = RowAddress { table: Table::Records, key, version };
            self.encoder.record(self.opener.open(&place, sealed)?.as_bytes())?;
            self.tally.add(&RowHash::of(self.head.tally_key(), &place, sealed));
            if self.encoder.is_full() {
                after.clear();
                after.extend_from_slice(key);
                return Ok(ReadStage::Records(after));
            }
        }
        same(take(&mut self.tally), self.head.records, "records")?;
        Ok(ReadStage::Blobs(0))
    }

    fn blobs(&mut self, after: i64) -> Result<ReadStage, Error> {
        let mut statement = self.connection.prepare_cached(
            "SELECT rowid, id, version, sealed FROM blobs WHERE rowid > ?1 ORDER BY rowid",
        )?;
        let mut rows = statement.query([after])?;
        while let Some(row) = rows.next()? {
            let (key, version) = (row.get_ref(1)?.as_blob()?, unsigned(row.get(2)?));
            let sealed = row.get_ref(3)?.as_blob()?;
            let place = RowAddress { table: Table::Blobs, key, version };
            self.encoder.blob(key, self.opener.open(&place, sealed)?.as_bytes())?;
            self.tally.add(&RowHash::of(self.head.tally_key(), &place, sealed));
            if self.encoder.is_full() {
                return Ok(ReadStage::Blobs(row.get(0)?));
            }
        }
        same(take(&mut self.tally), self.head.blobs, "blobs")?;
        self.encoder.finish()?;
        Ok(ReadStage::Rest)
    }
}

impl Iterator for SnapshotReader {
    type Item = Result<SecretBytes, Error>;

    /// The next chunk. After an error there is none.
    fn next(&mut self) -> Option<Self::Item> {
        self.next_chunk().transpose()
    }
}
