//! Rows of metrics: one for each minute of an HSM.

use rusqlite::{Connection, OptionalExtension};
use strongroom_wire::admin::LatencyCount;

use super::clamped;
use crate::metrics::{METRICS, MinuteStatistics, StatisticSet};

pub(super) const SCHEMA: &str = "
CREATE TABLE metered (
    cluster_id TEXT NOT NULL,
    hsm_id TEXT NOT NULL,
    account TEXT NOT NULL,
    last_ms INTEGER NOT NULL,
    PRIMARY KEY (cluster_id, hsm_id)
) STRICT;
CREATE TABLE minutes (
    cluster_id TEXT NOT NULL,
    minute INTEGER NOT NULL,
    hsm_id TEXT NOT NULL,
    -- how many metrics, four numbers for each, then pairs of a latency's bound and its count
    statistics BLOB NOT NULL,
    PRIMARY KEY (cluster_id, minute, hsm_id)
) STRICT, WITHOUT ROWID;
";

/// An HSM that has metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MeteredHsm {
    pub(crate) cluster_id: String,
    pub(crate) hsm_id: String,
    /// The time of its last value, in milliseconds since 1970.
    pub(crate) last_ms: u64,
}

impl MeteredHsm {
    pub(crate) fn of_account(db: &Connection, account: &str) -> rusqlite::Result<Vec<Self>> {
        let mut query = db.prepare_cached(
            "SELECT cluster_id, hsm_id, last_ms FROM metered WHERE account = ?1 \
             ORDER BY cluster_id, hsm_id",
        )?;
        let rows = query.query_map([account], |row| {
            Ok(Self {
                cluster_id: row.get(0)?,
                hsm_id: row.get(1)?,
                last_ms: row.get::<_, i64>(2)?.unsigned_abs(),
            })
        })?;
        rows.collect()
    }
}

impl MinuteStatistics {
    /// Changes an HSM's minute, and notes that the HSM has metrics.
    pub(crate) fn change(
        db: &Connection,
        account: &str,
        hsm: (&str, &str),
        now_ms: u64,
        change: impl FnOnce(&mut Self),
    ) -> rusqlite::Result<()> {
        let (cluster_id, hsm_id) = hsm;
        let minute = (now_ms / 60_000) as i64;
        let known: Option<Vec<u8>> = db
            .prepare_cached(
                "SELECT statistics FROM minutes WHERE cluster_id = ?1 AND minute = ?2 AND hsm_id = ?3",
            )?
            .query_row((cluster_id, minute, hsm_id), |row| row.get(0))
            .optional()?;
        let mut now = known.as_deref().and_then(decode).unwrap_or_default();
        change(&mut now);
        db.prepare_cached("INSERT OR REPLACE INTO minutes VALUES (?1, ?2, ?3, ?4)")?.execute((
            cluster_id,
            minute,
            hsm_id,
            encode(&now),
        ))?;
        db.prepare_cached("INSERT OR REPLACE INTO metered VALUES (?1, ?2, ?3, ?4)")?
            .execute((cluster_id, hsm_id, account, now_ms as i64))
            .map(drop)
    }

    /// Calls `with` for each minute from `from` on and before `to`, in their order: of one HSM, or of all
    /// of the cluster. Counted since 1970.
    pub(crate) fn each(
        db: &Connection,
        (cluster_id, hsm_id): (&str, Option<&str>),
        (from, to): (u64, u64),
        mut with: impl FnMut(u64, &Self),
    ) -> rusqlite::Result<()> {
        let mut query = db.prepare_cached(
            "SELECT minute, statistics FROM minutes WHERE cluster_id = ?1 AND minute >= ?2 \
             AND minute < ?3 AND (?4 IS NULL OR hsm_id = ?4) ORDER BY minute",
        )?;
        let mut rows = query.query((cluster_id, clamped(from), clamped(to), hsm_id))?;
        while let Some(row) = rows.next()? {
            let minute = row.get::<_, i64>(0)?.unsigned_abs();
            if let Some(found) = decode(row.get_ref(1)?.as_blob()?) {
                with(minute, &found);
            }
        }
        Ok(())
    }

    /// Forgets minutes before this one, and HSMs that have none.
    pub(crate) fn forget(db: &Connection, before: u64) -> rusqlite::Result<()> {
        let (minute, ms) = (before as i64, before.saturating_mul(60_000) as i64);
        db.execute("DELETE FROM minutes WHERE minute < ?1", [minute])?;
        db.execute("DELETE FROM metered WHERE last_ms < ?1", [ms]).map(drop)
    }
}

fn encode(minute: &MinuteStatistics) -> Vec<u8> {
    let mut bytes = vec![METRICS.len() as u8];
    for StatisticSet { count, sum, min, max } in minute.statistics {
        [count, sum, min, max].iter().for_each(|value| bytes.extend(value.to_le_bytes()));
    }
    for latency in &minute.latencies {
        bytes.extend(latency.below_microseconds.to_le_bytes());
        bytes.extend(latency.count.to_le_bytes());
    }
    bytes
}

/// Reads a row, also of a program that knew fewer metrics, or more.
fn decode(bytes: &[u8]) -> Option<MinuteStatistics> {
    let (count, rest) = bytes.split_first()?;
    let (values, rest) = rest.split_at_checked(usize::from(*count) * 32)?;
    let (values, latencies) = (values.as_chunks::<8>().0, rest.as_chunks::<8>().0);
    let mut minute = MinuteStatistics::default();
    for (statistics, values) in minute.statistics.iter_mut().zip(values.as_chunks::<4>().0) {
        let value = |at: usize| f64::from_le_bytes(values[at]);
        *statistics = StatisticSet { count: value(0), sum: value(1), min: value(2), max: value(3) };
    }
    let latency = |pair: &[[u8; 8]; 2]| LatencyCount {
        below_microseconds: u64::from_le_bytes(pair[0]),
        count: u64::from_le_bytes(pair[1]),
    };
    minute.latencies = latencies.as_chunks().0.iter().map(latency).collect();
    Some(minute)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::HistoryDatabase;

    const HSM: (&str, &str) = ("cluster-abcdefghijk", "hsm-abcdefghijk");

    #[test]
    fn minutes_are_kept_for_a_time_and_found_by_cluster_and_hsm() {
        let history = HistoryDatabase::in_memory();
        let latency = LatencyCount { below_microseconds: 16, count: 2 };
        history
            .change(|db| {
                for (hsm, minute) in [(HSM, 5), (HSM, 5), (HSM, 6), ((HSM.0, "hsm-b"), 6)] {
                    MinuteStatistics::change(db, "111122223333", hsm, minute * 60_000, |now| {
                        now.statistics[0].add(&StatisticSet::of(1.0));
                        now.latencies = vec![latency];
                    })?;
                }
                Ok::<_, rusqlite::Error>(())
            })
            .unwrap();
        let counts = |hsm, span| {
            let mut found = Vec::new();
            let each = |minute, now: &MinuteStatistics| {
                assert_eq!(now.latencies, [latency]);
                found.push((minute, now.statistics[0].count));
            };
            history.read(|db| MinuteStatistics::each(db, (HSM.0, hsm), span, each)).unwrap();
            found
        };
        assert_eq!(counts(Some(HSM.1), (0, 100)), [(5, 2.0), (6, 1.0)]);
        assert_eq!(counts(None, (6, u64::MAX)), [(6, 1.0), (6, 1.0)]);
        assert_eq!(counts(None, (0, 5)), []);
        history.change(|db| MinuteStatistics::forget(db, 6)).unwrap();
        assert_eq!(counts(Some(HSM.1), (0, 100)), [(6, 1.0)]);
        let metered = history.read(|db| MeteredHsm::of_account(db, "111122223333")).unwrap();
        assert_eq!(metered.len(), 2);
    }

    #[test]
    fn rows_of_programs_that_know_other_metrics_are_read() {
        let mut minute = MinuteStatistics::default();
        minute.statistics[0] = StatisticSet::of(7.0);
        let mut bytes = encode(&minute);
        bytes.truncate(1 + 32);
        bytes[0] = 1;
        assert_eq!(decode(&bytes), Some(minute.clone()));
        let mut more = encode(&minute);
        more[0] += 1;
        more.extend([0; 32]);
        assert_eq!(decode(&more), Some(minute));
        assert_eq!(decode(&[3, 0]), None);
        assert_eq!(decode(&[]), None);
    }
}
