//! Rows of the trail's files: pending files, log files that no digest names yet, and each account's newest digest, on
//! which the next one builds.

use rusqlite::{Connection, OptionalExtension};

pub(super) const SCHEMA: &str = "
CREATE TABLE outgoing (
    path TEXT PRIMARY KEY,
    body BLOB NOT NULL
) STRICT;
CREATE TABLE log_files (
    path TEXT PRIMARY KEY,
    account TEXT NOT NULL,
    hash TEXT NOT NULL,
    oldest_ms INTEGER NOT NULL,
    newest_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE digests (
    account TEXT PRIMARY KEY,
    path TEXT NOT NULL,
    hash TEXT NOT NULL,
    signature TEXT NOT NULL,
    end_s INTEGER NOT NULL
) STRICT;
";

/// A file still to be written. The row stays until then, so a crash at worst writes the same content twice.
pub(crate) struct PendingFile {
    /// Below the trail's folder.
    pub(crate) path: String,
    pub(crate) body: Vec<u8>,
}

impl PendingFile {
    pub(crate) fn insert(&self, db: &Connection) -> rusqlite::Result<()> {
        db.execute("INSERT INTO outgoing VALUES (?1, ?2)", (&self.path, &self.body)).map(drop)
    }

    pub(crate) fn next(db: &Connection) -> rusqlite::Result<Option<Self>> {
        let query = "SELECT path, body FROM outgoing ORDER BY path LIMIT 1";
        db.query_row(query, (), |row| Ok(Self { path: row.get(0)?, body: row.get(1)? })).optional()
    }

    pub(crate) fn remove(&self, db: &Connection) -> rusqlite::Result<()> {
        db.execute("DELETE FROM outgoing WHERE path = ?1", [&self.path]).map(drop)
    }
}

/// A log file that the next digest names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogFile {
    pub(crate) path: String,
    /// SHA-256 of its content, unpacked; hexadecimal.
    pub(crate) hash: String,
    /// Its oldest event's time, in milliseconds since 1970.
    pub(crate) oldest_ms: u64,
    pub(crate) newest_ms: u64,
}

impl LogFile {
    pub(crate) fn insert(&self, db: &Connection, account: &str) -> rusqlite::Result<()> {
        let times = (self.oldest_ms as i64, self.newest_ms as i64);
        let values = (&self.path, account, &self.hash, times.0, times.1);
        db.execute("INSERT INTO log_files VALUES (?1, ?2, ?3, ?4, ?5)", values).map(drop)
    }

    pub(crate) fn of_account(db: &Connection, account: &str) -> rusqlite::Result<Vec<Self>> {
        let mut query = db.prepare_cached(
            "SELECT path, hash, oldest_ms, newest_ms FROM log_files WHERE account = ?1 ORDER BY path",
        )?;
        let rows = query.query_map([account], |row| {
            Ok(Self {
                path: row.get(0)?,
                hash: row.get(1)?,
                oldest_ms: row.get::<_, i64>(2)?.unsigned_abs(),
                newest_ms: row.get::<_, i64>(3)?.unsigned_abs(),
            })
        })?;
        rows.collect()
    }
}

/// The newest digest of an account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DigestRow {
    pub(crate) path: String,
    /// SHA-256 of its content, unpacked; hexadecimal.
    pub(crate) hash: String,
    /// Hexadecimal.
    pub(crate) signature: String,
    /// Its end, in seconds since 1970.
    pub(crate) end_s: u64,
}

impl DigestRow {
    pub(crate) fn of_account(db: &Connection, account: &str) -> rusqlite::Result<Option<Self>> {
        let query = "SELECT path, hash, signature, end_s FROM digests WHERE account = ?1";
        db.query_row(query, [account], |row| {
            Ok(Self {
                path: row.get(0)?,
                hash: row.get(1)?,
                signature: row.get(2)?,
                end_s: row.get::<_, i64>(3)?.unsigned_abs(),
            })
        })
        .optional()
    }

    /// Replaces the previous digest, and marks the log files as covered.
    pub(crate) fn keep(&self, db: &Connection, account: &str) -> rusqlite::Result<()> {
        db.execute("DELETE FROM log_files WHERE account = ?1", [account])?;
        let values = (account, &self.path, &self.hash, &self.signature, self.end_s as i64);
        db.execute("INSERT OR REPLACE INTO digests VALUES (?1, ?2, ?3, ?4, ?5)", values).map(drop)
    }
}
