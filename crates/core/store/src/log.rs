//! The rows of the log: Raft's, each with a payload that only the replication understands.
//!
//! ```text
//! row's plaintext = term u64 | leader u64 | payload
//! ```
//! Indexes are without gaps from one after the last that was purged, or from 0.

use std::ops::Range;

use rusqlite::Connection;

use crate::database::{signed, unsigned};
use crate::sealing::{RowAddress, RowOpener, Table};
use crate::{Error, ReaderPool};

const NUMBERS_BYTES: usize = 16;

/// Raft's log id: an entry's index, term and leader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LogPosition {
    /// Its number, from 0.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The term of the leader that wrote it.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// That leader's node number.
    #[prost(uint64, tag = "3")]
    pub leader: u64,
}

/// One Raft log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRow {
    /// Its number: one after the last.
    pub index: u64,
    /// The term of the leader that wrote it.
    pub term: u64,
    /// That leader's node number.
    pub leader: u64,
    /// Its content, in the replication's own form; the vault's entries in it are sealed.
    pub payload: Vec<u8>,
}

/// Where the log begins and ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// The last entry that the log no longer holds.
    pub purged: Option<LogPosition>,
    /// The last entry; `purged` if the log holds none.
    pub last: Option<LogPosition>,
}

impl LogState {
    /// The index that the first entry has, or would have.
    #[must_use]
    pub fn first_index(&self) -> u64 {
        next(self.purged)
    }

    /// The index that the next entry must have.
    #[must_use]
    pub fn next_index(&self) -> u64 {
        next(self.last)
    }
}

fn next(position: Option<LogPosition>) -> u64 {
    position.map_or(0, |position| position.index.saturating_add(1))
}

impl LogRow {
    /// Its log id.
    #[must_use]
    pub fn position(&self) -> LogPosition {
        LogPosition { index: self.index, term: self.term, leader: self.leader }
    }

    /// The row's plaintext.
    pub(crate) fn plaintext(&self) -> Vec<u8> {
        [&self.term.to_be_bytes()[..], &self.leader.to_be_bytes(), &self.payload].concat()
    }

    /// Takes a row's plaintext apart; `None` if it is malformed.
    pub(crate) fn parse(index: u64, plaintext: &[u8]) -> Option<Self> {
        let (numbers, payload) = plaintext.split_first_chunk::<NUMBERS_BYTES>()?;
        let numbers = u128::from_be_bytes(*numbers);
        let (term, leader) = ((numbers >> 64) as u64, numbers as u64);
        Some(Self { index, term, leader, payload: payload.to_vec() })
    }

    /// Opens a row of the database.
    pub(crate) fn open(opener: &RowOpener, index: u64, sealed: &[u8]) -> Result<Self, Error> {
        let key = index.to_be_bytes();
        let plaintext = opener.open(&place(&key), sealed)?;
        Self::parse(index, plaintext.as_bytes())
            .ok_or_else(|| Error::tampered("log", index, "the row is malformed"))
    }
}

/// A row's place; `key` is its index, big-endian.
pub(crate) fn place(key: &[u8; 8]) -> RowAddress<'_> {
    RowAddress { table: Table::Log, key, version: 0 }
}

/// The existing rows of `range`, up to `bytes_max` bytes of payload but at least one.
pub(crate) fn read(
    connection: &Connection,
    opener: &RowOpener,
    range: &Range<u64>,
    bytes_max: usize,
) -> Result<Vec<LogRow>, Error> {
    let mut statement = connection
        .prepare_cached("SELECT idx, sealed FROM log WHERE idx >= ?1 AND idx < ?2 ORDER BY idx")?;
    let mut found = statement.query([signed(range.start)?, clamped(range.end)])?;
    let mut rows: Vec<LogRow> = Vec::new();
    let mut bytes = 0_usize;
    while let Some(row) = found.next()? {
        let (index, sealed) = (unsigned(row.get(0)?), row.get_ref(1)?.as_blob()?);
        if let Some(before) = rows.last() {
            if index != before.index + 1 {
                return Err(Error::tampered("log", before.index + 1, "the row is missing"));
            }
            bytes = bytes.saturating_add(sealed.len());
            if bytes > bytes_max {
                break;
            }
        } else {
            bytes = sealed.len();
        }
        rows.push(LogRow::open(opener, index, sealed)?);
    }
    Ok(rows)
}

/// The end of a range as the database compares it: "to the end" may be any large number.
fn clamped(end: u64) -> i64 {
    i64::try_from(end).unwrap_or(i64::MAX)
}

/// Reads the log entries that are committed to disk, from any thread, beside the writer.
pub struct LogReader {
    pub(crate) readers: ReaderPool,
}

impl LogReader {
    /// Consecutive entries of `range`, up to `bytes_max` bytes but at least one. Omits purged and unwritten entries.
    ///
    /// # Errors
    /// [`Error::Tampered`] if a row does not open, [`Error::Closed`] after [`LogReader::close`], or a database error.
    pub fn read(&self, range: &Range<u64>, bytes_max: usize) -> Result<Vec<LogRow>, Error> {
        self.readers.with(|connection, opener| read(connection, opener, range, bytes_max))
    }

    /// Closes the connections: the folder may then be another process's.
    pub fn close(&self) {
        self.readers.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_read_as_it_was_written() {
        let row = LogRow { index: 7, term: 3, leader: 2, payload: b"payload".to_vec() };
        assert_eq!(LogRow::parse(7, &row.plaintext()), Some(row));
        assert_eq!(LogRow::parse(7, &[0; 15]), None);
    }

    #[test]
    fn a_log_goes_on_after_what_was_purged() {
        let at = |index| Some(LogPosition { index, term: 1, leader: 1 });
        assert_eq!(LogState::default().first_index(), 0);
        assert_eq!(LogState::default().next_index(), 0);
        let state = LogState { purged: at(4), last: at(9) };
        assert_eq!((state.first_index(), state.next_index()), (5, 10));
    }
}
