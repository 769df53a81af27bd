//! Rows of the HSMs' audit logs: a group for each cluster, in it a stream for each HSM.

use rusqlite::{Connection, OptionalExtension, Row, ToSql};

use super::clamped;

pub(super) const SCHEMA: &str = "
CREATE TABLE streams (
    cluster_id TEXT NOT NULL,
    hsm_id TEXT NOT NULL,
    account TEXT NOT NULL,
    created_ms INTEGER NOT NULL,
    -- which audit log of the HSM's, and the record to go on with
    chain BLOB NOT NULL,
    next INTEGER NOT NULL,
    PRIMARY KEY (cluster_id, hsm_id)
) STRICT;
CREATE TABLE log_records (
    number INTEGER PRIMARY KEY AUTOINCREMENT,
    cluster_id TEXT NOT NULL,
    hsm_id TEXT NOT NULL,
    time_ms INTEGER NOT NULL,
    ingested_ms INTEGER NOT NULL,
    message TEXT NOT NULL
) STRICT;
CREATE INDEX log_records_of_stream ON log_records (cluster_id, hsm_id, number);
CREATE INDEX log_records_by_time ON log_records (cluster_id, time_ms, number);
";

/// How far an HSM's audit log is known here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogCursor {
    pub(crate) chain: Vec<u8>,
    pub(crate) next: u64,
}

impl LogCursor {
    /// `None` for an HSM that has no stream yet.
    pub(crate) fn find(
        db: &Connection,
        cluster_id: &str,
        hsm_id: &str,
    ) -> rusqlite::Result<Option<Self>> {
        let query = "SELECT chain, next FROM streams WHERE cluster_id = ?1 AND hsm_id = ?2";
        db.query_row(query, [cluster_id, hsm_id], |row| {
            Ok(Self { chain: row.get(0)?, next: row.get::<_, i64>(1)?.unsigned_abs() })
        })
        .optional()
    }

    /// Keeps it; makes the stream if there is none.
    pub(crate) fn keep(
        &self,
        db: &Connection,
        account: &str,
        cluster_id: &str,
        hsm_id: &str,
        now_ms: u64,
    ) -> rusqlite::Result<()> {
        db.execute(
            "INSERT INTO streams VALUES (?1, ?2, ?3, ?4, ?5, ?6) ON CONFLICT (cluster_id, hsm_id) \
             DO UPDATE SET chain = excluded.chain, next = excluded.next",
            (cluster_id, hsm_id, account, now_ms as i64, &self.chain, self.next as i64),
        )
        .map(drop)
    }
}

/// An HSM's stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogStream {
    pub(crate) cluster_id: String,
    pub(crate) hsm_id: String,
    /// Milliseconds since 1970, as all here.
    pub(crate) created_ms: u64,
    pub(crate) bytes: u64,
    /// The times of its first and last record, and of the last one's arrival.
    pub(crate) times: Option<(u64, u64, u64)>,
}

impl LogStream {
    /// The streams of an account's clusters, in the order of their names.
    pub(crate) fn of_account(db: &Connection, account: &str) -> rusqlite::Result<Vec<Self>> {
        let mut query = db.prepare_cached(
            "SELECT s.cluster_id, s.hsm_id, s.created_ms, coalesce(sum(length(message)), 0), \
             min(time_ms), max(time_ms), max(ingested_ms) \
             FROM streams s LEFT JOIN log_records r USING (cluster_id, hsm_id) \
             WHERE account = ?1 GROUP BY s.cluster_id, s.hsm_id ORDER BY s.cluster_id, s.hsm_id",
        )?;
        let time = |row: &Row<'_>, at| {
            row.get::<_, Option<i64>>(at).map(|time| time.map(i64::unsigned_abs))
        };
        let rows = query.query_map([account], |row| {
            let (first, last, ingested) = (time(row, 4)?, time(row, 5)?, time(row, 6)?);
            let times = first.zip(last).zip(ingested).map(|((a, b), c)| (a, b, c));
            Ok(Self {
                cluster_id: row.get(0)?,
                hsm_id: row.get(1)?,
                created_ms: row.get::<_, i64>(2)?.unsigned_abs(),
                bytes: row.get::<_, i64>(3)?.unsigned_abs(),
                times,
            })
        })?;
        rows.collect()
    }
}

/// One record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogRecord {
    /// Given when it is kept: later records have higher ones.
    pub(crate) number: i64,
    pub(crate) hsm_id: String,
    pub(crate) time_ms: u64,
    pub(crate) ingested_ms: u64,
    pub(crate) message: String,
}

/// A record query.
#[derive(Clone, Copy)]
pub(crate) struct LogQuery<'a> {
    pub(crate) cluster_id: &'a str,
    /// The range in milliseconds since 1970. Its end is exclusive.
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
    pub(crate) count: usize,
}

impl LogQuery<'_> {
    /// A stream's records after a number, or the last ones before it; in the order of the HSM's log.
    pub(crate) fn of_stream(
        &self,
        db: &Connection,
        hsm_id: &str,
        number: i64,
        back: bool,
    ) -> rusqlite::Result<Vec<LogRecord>> {
        let (than, order) = if back { ("<", "DESC") } else { (">", "ASC") };
        let text = format!(
            "SELECT {COLUMNS} FROM log_records WHERE cluster_id = ?1 AND time_ms >= ?2 \
             AND time_ms < ?3 AND hsm_id = ?5 AND number {than} ?6 ORDER BY number {order} LIMIT ?4"
        );
        let mut found = self.run(db, &text, (hsm_id, number))?;
        if back {
            found.reverse();
        }
        Ok(found)
    }

    /// All streams' records after a time and a number, in the order of their times.
    pub(crate) fn of_group(
        &self,
        db: &Connection,
        after: (i64, i64),
    ) -> rusqlite::Result<Vec<LogRecord>> {
        let text = format!(
            "SELECT {COLUMNS} FROM log_records WHERE cluster_id = ?1 AND time_ms >= ?2 \
             AND time_ms < ?3 AND (time_ms, number) > (?5, ?6) ORDER BY time_ms, number LIMIT ?4"
        );
        self.run(db, &text, after)
    }

    fn run(
        &self,
        db: &Connection,
        text: &str,
        more: (impl ToSql, i64),
    ) -> rusqlite::Result<Vec<LogRecord>> {
        let (from, to) = (clamped(self.from_ms), clamped(self.to_ms));
        let values = (self.cluster_id, from, to, self.count as i64, more.0, more.1);
        let mut query = db.prepare_cached(text)?;
        let rows = query.query_map(values, |row| {
            Ok(LogRecord {
                number: row.get(0)?,
                hsm_id: row.get(1)?,
                time_ms: row.get::<_, i64>(2)?.unsigned_abs(),
                ingested_ms: row.get::<_, i64>(3)?.unsigned_abs(),
                message: row.get(4)?,
            })
        })?;
        rows.collect()
    }
}

const COLUMNS: &str = "number, hsm_id, time_ms, ingested_ms, message";

impl LogRecord {
    pub(crate) fn insert(&self, db: &Connection, cluster_id: &str) -> rusqlite::Result<()> {
        let mut insert = db.prepare_cached(
            "INSERT INTO log_records (cluster_id, hsm_id, time_ms, ingested_ms, message) \
             VALUES (?1, ?2, ?3, ?4, ?5)",
        )?;
        let times = (self.time_ms as i64, self.ingested_ms as i64);
        insert.execute((cluster_id, &self.hsm_id, times.0, times.1, &self.message)).map(drop)
    }

    /// Deletes records before `before_ms`, and keeps at most `max` in each stream.
    pub(crate) fn forget(db: &Connection, before_ms: u64, max: usize) -> rusqlite::Result<()> {
        let mut streams = db.prepare_cached("SELECT cluster_id, hsm_id FROM streams")?;
        let streams = streams.query_map((), |row| Ok((row.get(0)?, row.get(1)?)))?;
        for (cluster_id, hsm_id) in streams.collect::<rusqlite::Result<Vec<(String, String)>>>()? {
            // Records come in the order of their times, so the first ones are the oldest.
            db.execute(
                "DELETE FROM log_records WHERE cluster_id = ?1 AND hsm_id = ?2 AND number <= max(\
                 coalesce((SELECT number FROM log_records WHERE cluster_id = ?1 AND hsm_id = ?2 \
                 ORDER BY number DESC LIMIT 1 OFFSET ?3), 0), \
                 coalesce((SELECT number FROM log_records WHERE cluster_id = ?1 AND time_ms < ?4 \
                 ORDER BY time_ms DESC, number DESC LIMIT 1), 0))",
                (cluster_id, hsm_id, max as i64, before_ms as i64),
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::HistoryDatabase;

    const CLUSTER: &str = "cluster-abcdefghijk";

    fn filled() -> HistoryDatabase {
        let history = HistoryDatabase::in_memory();
        history
            .change(|db| {
                for hsm_id in ["hsm-a", "hsm-b"] {
                    LogCursor::default().keep(db, "111122223333", CLUSTER, hsm_id, 5)?;
                }
                (0..8_u64).try_for_each(|n| {
                    let hsm_id = if n % 2 == 0 { "hsm-a" } else { "hsm-b" };
                    let (hsm_id, message) = (hsm_id.to_owned(), n.to_string());
                    let record =
                        LogRecord { hsm_id, time_ms: 100 + n, message, ..Default::default() };
                    record.insert(db, CLUSTER)
                })
            })
            .map_err(|e: rusqlite::Error| e)
            .unwrap();
        history
    }

    fn all() -> LogQuery<'static> {
        LogQuery { cluster_id: CLUSTER, from_ms: 0, to_ms: u64::MAX, count: 3 }
    }

    fn messages(records: &[LogRecord]) -> String {
        records.iter().map(|record| record.message.as_str()).collect()
    }

    #[test]
    fn a_stream_is_read_from_both_ends_and_a_group_by_time() {
        let history = filled();
        history
            .read(|db| {
                let seek = all();
                assert_eq!(messages(&seek.of_stream(db, "hsm-a", 0, false)?), "024");
                assert_eq!(messages(&seek.of_stream(db, "hsm-a", i64::MAX, true)?), "246");
                assert_eq!(messages(&seek.of_group(db, (-1, 0))?), "012");
                assert_eq!(messages(&seek.of_group(db, (102, 3))?), "345");
                let some = LogQuery { from_ms: 103, to_ms: 105, ..seek };
                assert_eq!(messages(&some.of_group(db, (-1, 0))?), "34");
                let streams = LogStream::of_account(db, "111122223333")?;
                assert_eq!(streams.len(), 2);
                assert_eq!((streams[0].bytes, streams[0].times), (4, Some((100, 106, 0))));
                assert!(LogStream::of_account(db, "444455556666")?.is_empty());
                Ok::<_, rusqlite::Error>(())
            })
            .unwrap();
    }

    #[test]
    fn each_stream_keeps_its_newest() {
        let left = |before_ms, max| {
            let history = filled();
            history.change(|db| LogRecord::forget(db, before_ms, max)).unwrap();
            let seek = LogQuery { count: 100, ..all() };
            messages(&history.read(|db| seek.of_group(db, (-1, 0))).unwrap())
        };
        assert_eq!(left(0, 100), "01234567");
        assert_eq!(left(0, 2), "4567");
        assert_eq!(left(103, 100), "34567");
    }
}
