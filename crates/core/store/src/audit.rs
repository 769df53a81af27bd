//! Reads and prunes the audit chain's rows. `strongroom-audit` defines their format.
//!
//! A row's plaintext is the record's kind, hash and body, sealed under the audit key. The head of the chain is in the
//! store's sealed head, written in the same transaction, so any removed record is noticed, even the last.

pub use strongroom_audit::records::{
    ActorKind, AllowanceRecord, ChangeRecord, DESTROYED_KEYS_MAX, HeadRecord, InstallRecord,
    PrunedRecord, StartRecord,
};
pub use strongroom_audit::{ChainHead, Checkpoint, Record, RecordKind};

use rusqlite::{Connection, Row};

use crate::database::{signed, unsigned};
use crate::head::StoreHead;
use crate::open::each;
use crate::sealing::{RowAddress, RowOpener, Table};
use crate::{Error, ReaderPool};

/// What a reply needs for a record beside its body, in bytes. It is more than the body of the shortest records.
const RECORD_OVERHEAD_BYTES: usize = 64;

/// A request to drop the exported beginning of a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PruneRequest {
    /// The last record that goes, which a checkpoint signs, and its hash.
    pub up_to: ChainHead,
    /// Milliseconds since 1970.
    pub time_ms: u64,
    /// The user who asked.
    pub user_name: String,
}

/// The stored part of a chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredRange {
    /// Identifies the chain among this HSM's.
    pub chain_id: [u8; 16],
    /// The chain's state before the first stored record.
    pub before: ChainHead,
    /// Its end.
    pub end: ChainHead,
    /// Bytes that its rows take.
    pub bytes: u64,
}

/// Reads the audit records that are committed to disk, from any thread, beside the writer.
pub struct AuditReader {
    pub(crate) readers: ReaderPool,
}

impl AuditReader {
    /// Consecutive records starting at `from`, as many as fit into `bytes_max` bytes of a reply, but at least one.
    ///
    /// # Errors
    /// [`Error::Tampered`] if a row does not open, [`Error::Closed`] after [`AuditReader::close`], or a database error.
    pub fn read(&self, from: u64, bytes_max: usize) -> Result<Vec<Record>, Error> {
        self.readers.with(|connection, opener| read(connection, opener, from, bytes_max))
    }

    /// Closes the connections: the folder may then be another process's.
    pub fn close(&self) {
        self.readers.close();
    }
}

fn read(
    connection: &Connection,
    opener: &RowOpener,
    from: u64,
    bytes_max: usize,
) -> Result<Vec<Record>, Error> {
    let mut statement =
        connection.prepare_cached("SELECT seq, sealed FROM audit WHERE seq >= ?1 ORDER BY seq")?;
    let mut rows = statement.query([signed(from)?])?;
    let mut records: Vec<Record> = Vec::new();
    let mut bytes = 0_usize;
    while let Some(row) = rows.next()? {
        let record = record(opener, row)?;
        bytes = bytes.saturating_add(record.body.len() + RECORD_OVERHEAD_BYTES);
        if let Some(before) = records.last() {
            if bytes > bytes_max {
                break;
            }
            if record.sequence != before.sequence + 1 {
                return Err(missing(before.sequence + 1));
            }
        }
        records.push(record);
    }
    Ok(records)
}

/// Checks the chain from record `from` to the head.
pub(crate) fn check(
    connection: &Connection,
    opener: &RowOpener,
    head: &StoreHead,
    from: u64,
) -> Result<(), Error> {
    let tampered = |sequence, reason| Error::tampered("audit", sequence, reason);
    let mut chain = head.audit_pruned;
    let from = from.max(chain.sequence + 1);
    if from > chain.sequence + 1 {
        // The record before `from` is trusted; its seal is checked all the same.
        let before = records(connection, opener, from - 1, 1)?;
        chain = before.first().ok_or_else(|| missing(from - 1))?.chain();
    }
    let query =
        format!("SELECT seq, sealed FROM audit WHERE seq >= {} ORDER BY seq", signed(from)?);
    each(connection, &query, |row| {
        let record = record(opener, row)?;
        if record.sequence != chain.sequence + 1 {
            return Err(missing(chain.sequence + 1));
        }
        if !record.follows(&chain) {
            return Err(tampered(record.sequence, "the audit hash chain is broken"));
        }
        chain = record.chain();
        Ok(())
    })?;
    if chain != head.audit {
        return Err(tampered(
            head.audit.sequence,
            "the audit chain does not end at the position recorded in the store's head",
        ));
    }
    Ok(())
}

/// Up to `count` records from `from` on.
pub(crate) fn records(
    connection: &Connection,
    opener: &RowOpener,
    from: u64,
    count: usize,
) -> Result<Vec<Record>, Error> {
    let mut statement = connection
        .prepare_cached("SELECT seq, sealed FROM audit WHERE seq >= ?1 ORDER BY seq LIMIT ?2")?;
    let mut rows = statement.query((signed(from)?, signed(count as u64)?))?;
    let mut records = Vec::new();
    while let Some(row) = rows.next()? {
        records.push(record(opener, row)?);
    }
    Ok(records)
}

fn record(opener: &RowOpener, row: &Row<'_>) -> Result<Record, Error> {
    let (sequence, sealed): (i64, Vec<u8>) = (row.get(0)?, row.get(1)?);
    let sequence = unsigned(sequence);
    let place = RowAddress { table: Table::Audit, key: &sequence.to_be_bytes(), version: 0 };
    let plaintext = opener.open(&place, &sealed)?;
    Record::parse(sequence, plaintext.as_bytes())
        .ok_or_else(|| Error::tampered("audit", sequence, "the audit record is malformed"))
}

fn missing(sequence: u64) -> Error {
    Error::tampered("audit", sequence, "the audit record is missing")
}
