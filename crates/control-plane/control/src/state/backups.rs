//! Rows of backups, restores, and pending copies to other regions.

use super::database::{Result, Row, Transaction, Value, values};

/// Whether a row's retention has ended at the time `?1`.
const IS_OLD: &str = "created_ms + 86400000 * coalesce((SELECT clusters.retention_days FROM clusters \
    WHERE clusters.cluster_id = backups.cluster_id), retention_days) <= ?1";

/// The tables, beside those of version 1.
pub(super) const SCHEMA: &str = "
CREATE TABLE backups (
    backup_id TEXT PRIMARY KEY,
    account TEXT NOT NULL,
    -- of a copy: as the other region calls it
    cluster_id TEXT NOT NULL,
    state TEXT NOT NULL,
    created_ms INTEGER NOT NULL,
    never_expires INTEGER NOT NULL DEFAULT 0,
    retention_days INTEGER NOT NULL,
    hsm_type TEXT NOT NULL,
    mode TEXT NOT NULL,
    -- PEM; empty until it is made
    cluster_certificate TEXT NOT NULL DEFAULT '',
    trust_anchor TEXT NOT NULL DEFAULT '',
    -- of one that is to be deleted
    delete_ms INTEGER,
    -- of a copy
    copy_ms INTEGER,
    source_region TEXT,
    source_backup TEXT,
    arrival TEXT UNIQUE,
    -- the resource policy, JSON
    policy TEXT
) STRICT;
CREATE INDEX backups_of_cluster ON backups (cluster_id, created_ms);
CREATE TABLE restores (
    cluster_id TEXT PRIMARY KEY REFERENCES clusters ON DELETE CASCADE,
    backup_id TEXT NOT NULL,
    -- 1: its first HSM has begun from the backup
    done INTEGER NOT NULL DEFAULT 0
) STRICT;
CREATE TABLE copies (
    backup_id TEXT NOT NULL REFERENCES backups ON DELETE CASCADE,
    region TEXT NOT NULL,
    -- JSON
    tags TEXT NOT NULL,
    at_ms INTEGER NOT NULL,
    PRIMARY KEY (backup_id, region)
) STRICT;
";

/// A backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Backup {
    /// `backup-…`
    pub(crate) id: String,
    pub(crate) account: String,
    pub(crate) cluster_id: String,
    pub(crate) state: BackupState,
    /// When it was asked for, by the clock that ages are counted by: HSMs' may be wrong.
    pub(crate) created_ms: u64,
    pub(crate) never_expires: bool,
    /// Applies once the cluster is gone. Until then the cluster's setting does.
    pub(crate) retention_days: u32,
    pub(crate) hsm_type: String,
    pub(crate) mode: String,
    pub(crate) cluster_certificate: String,
    pub(crate) trust_anchor: String,
    pub(crate) delete_ms: Option<u64>,
    pub(crate) source: Option<CopySource>,
    pub(crate) policy: Option<String>,
}

/// The origin of a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CopySource {
    pub(crate) copy_ms: u64,
    pub(crate) region: String,
    pub(crate) backup_id: String,
    /// Its name among the arrivals.
    pub(crate) arrival: String,
}

named_enum! {
    /// A backup's state.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) enum BackupState {
        #[default]
        CreateInProgress = "CREATE_IN_PROGRESS",
        Ready = "READY",
        PendingDeletion = "PENDING_DELETION",
    }
}

/// A stretch of the backups, in the order of their times.
pub(crate) struct BackupRange<'a> {
    /// Only this account's; with `None`, all that have a policy.
    pub(crate) account: Option<&'a str>,
    pub(crate) id: Option<&'a str>,
    pub(crate) cluster_id: Option<&'a str>,
    pub(crate) ascending: bool,
    /// The time and id of the backup before the stretch.
    pub(crate) after: Option<(u64, String)>,
    pub(crate) count: usize,
}

const COLUMNS: &str = "backup_id, account, cluster_id, state, created_ms, never_expires, \
    retention_days, hsm_type, mode, cluster_certificate, trust_anchor, delete_ms, copy_ms, \
    source_region, source_backup, arrival, policy";

impl Backup {
    fn of(row: &Row) -> Result<Self> {
        let source = match row.get(12)? {
            Some(copy_ms) => Some(CopySource {
                copy_ms,
                region: row.get(13)?,
                backup_id: row.get(14)?,
                arrival: row.get(15)?,
            }),
            None => None,
        };
        Ok(Self {
            id: row.get(0)?,
            account: row.get(1)?,
            cluster_id: row.get(2)?,
            state: row.known(3, BackupState::named)?,
            created_ms: row.get(4)?,
            never_expires: row.get(5)?,
            retention_days: row.get(6)?,
            hsm_type: row.get(7)?,
            mode: row.get(8)?,
            cluster_certificate: row.get(9)?,
            trust_anchor: row.get(10)?,
            delete_ms: row.get(11)?,
            source,
            policy: row.get(16)?,
        })
    }

    fn select(db: &Transaction<'_>, condition: &str, values: &[Value]) -> Result<Vec<Self>> {
        db.rows(&format!("SELECT {COLUMNS} FROM backups WHERE {condition}"), values, Self::of)
    }

    /// One backup, of any account.
    pub(crate) fn find(db: &Transaction<'_>, id: &str) -> Result<Option<Self>> {
        Ok(Self::select(db, "backup_id = ?1", values![id])?.pop())
    }

    /// The id and state of every backup.
    pub(crate) fn states(db: &Transaction<'_>) -> Result<Vec<(String, BackupState)>> {
        let of = |row: &Row| Ok((row.get(0)?, row.known(1, BackupState::named)?));
        db.rows("SELECT backup_id, state FROM backups", values![], of)
    }

    /// The backups of a range. The database sorts only their ids, since a row has two certificates.
    pub(crate) fn range(db: &Transaction<'_>, range: &BackupRange<'_>) -> Result<Vec<Self>> {
        let (beyond, order, start) =
            if range.ascending { (">", "ASC", 0) } else { ("<", "DESC", i64::MAX as u64) };
        let (time, id) = range.after.clone().unwrap_or((start, String::new()));
        let condition = format!(
            "backup_id IN (SELECT backup_id FROM backups \
             WHERE coalesce(account = ?1, policy IS NOT NULL) AND coalesce(backup_id = ?2, TRUE) \
             AND coalesce(cluster_id = ?3, TRUE) \
             AND (created_ms {beyond} ?4 OR created_ms = ?4 AND backup_id > ?5) \
             ORDER BY created_ms {order}, backup_id LIMIT ?6) ORDER BY created_ms {order}, backup_id"
        );
        let count = range.count as u64;
        Self::select(
            db,
            &condition,
            values![range.account, range.id, range.cluster_id, time, id, count],
        )
    }

    /// Those whose deletion can no longer be undone.
    pub(crate) fn to_delete(db: &Transaction<'_>, now_ms: u64) -> Result<Vec<Self>> {
        Self::select(db, "state = 'PENDING_DELETION' AND delete_ms <= ?1", values![now_ms])
    }

    /// The backups whose retention has ended. A cluster's last one stays, and so do copies and those that a restore needs.
    pub(crate) fn to_expire(db: &Transaction<'_>, now_ms: u64) -> Result<Vec<Self>> {
        let condition = format!(
            "state = 'READY' AND never_expires = 0 AND copy_ms IS NULL AND {IS_OLD} \
             AND backup_id NOT IN (SELECT backup_id FROM restores WHERE done = 0) \
             AND EXISTS (SELECT 1 FROM backups AS newer WHERE newer.cluster_id = backups.cluster_id \
             AND newer.state = 'READY' AND newer.created_ms > backups.created_ms)"
        );
        Self::select(db, &condition, values![now_ms])
    }

    /// When a cluster's newest backup up to `until_ms` was asked for. Copies don't count.
    pub(crate) fn newest_ms(
        db: &Transaction<'_>,
        cluster_id: &str,
        until_ms: u64,
    ) -> Result<Option<u64>> {
        let query = "SELECT created_ms FROM backups WHERE cluster_id = ?1 AND copy_ms IS NULL \
            AND created_ms <= ?2 ORDER BY created_ms DESC LIMIT 1";
        db.first(query, values![cluster_id, until_ms], |row| row.get(0))
    }

    /// When a cluster's newest restorable backup was asked for.
    pub(crate) fn newest_ready_ms(db: &Transaction<'_>, cluster_id: &str) -> Result<Option<u64>> {
        let query = "SELECT created_ms FROM backups WHERE cluster_id = ?1 AND state = 'READY' \
            ORDER BY created_ms DESC LIMIT 1";
        db.first(query, values![cluster_id], |row| row.get(0))
    }

    /// When the newest backup of any cluster was asked for.
    pub(crate) fn last_created_ms(db: &Transaction<'_>) -> Result<Option<u64>> {
        let query = "SELECT created_ms FROM backups ORDER BY created_ms DESC LIMIT 1";
        db.first(query, values![], |row| row.get(0))
    }

    /// A cluster's backups, the oldest first.
    pub(crate) fn of_cluster(db: &Transaction<'_>, cluster_id: &str) -> Result<Vec<Self>> {
        Self::select(db, "cluster_id = ?1 ORDER BY created_ms, backup_id", values![cluster_id])
    }

    /// The one that came by this name.
    pub(crate) fn arrived(db: &Transaction<'_>, name: &str) -> Result<Option<Self>> {
        Ok(Self::select(db, "arrival = ?1", values![name])?.pop())
    }

    /// Inserts or updates the row.
    pub(crate) fn put(&self, db: &Transaction<'_>) -> Result<()> {
        let source = self.source.as_ref();
        db.execute(
            &format!(
                "INSERT INTO backups ({COLUMNS}) VALUES \
                 (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, ?16, ?17) \
                 ON CONFLICT (backup_id) DO UPDATE SET state = ?4, created_ms = ?5, \
                 never_expires = ?6, mode = ?9, cluster_certificate = ?10, trust_anchor = ?11, \
                 delete_ms = ?12, policy = ?17"
            ),
            values![
                &self.id,
                &self.account,
                &self.cluster_id,
                self.state.name(),
                self.created_ms,
                self.never_expires,
                self.retention_days,
                &self.hsm_type,
                &self.mode,
                &self.cluster_certificate,
                &self.trust_anchor,
                self.delete_ms,
                source.map(|source| source.copy_ms),
                source.map(|source| &source.region),
                source.map(|source| &source.backup_id),
                source.map(|source| &source.arrival),
                &self.policy,
            ],
        )
    }

    /// Whether its retention has ended.
    pub(crate) fn is_old(&self, db: &Transaction<'_>, now_ms: u64) -> Result<bool> {
        let query = format!("SELECT 1 FROM backups WHERE backup_id = ?2 AND {IS_OLD}");
        db.has(&query, values![now_ms, &self.id])
    }

    /// Deletes the row.
    pub(crate) fn delete(&self, db: &Transaction<'_>) -> Result<()> {
        db.execute("DELETE FROM tags WHERE resource_id = ?1", values![&self.id])?;
        db.execute("DELETE FROM backups WHERE backup_id = ?1", values![&self.id])
    }
}

/// A cluster that begins from a backup.
pub(crate) struct PendingRestore {
    pub(crate) backup_id: String,
    pub(crate) done: bool,
}

impl PendingRestore {
    /// A cluster's restore, if any.
    pub(crate) fn find(db: &Transaction<'_>, cluster_id: &str) -> Result<Option<Self>> {
        let query = "SELECT backup_id, done FROM restores WHERE cluster_id = ?1";
        let of = |row: &Row| Ok(Self { backup_id: row.get(0)?, done: row.get(1)? });
        db.first(query, values![cluster_id], of)
    }

    /// Whether a pending restore needs this backup.
    pub(crate) fn needs(db: &Transaction<'_>, backup_id: &str) -> Result<bool> {
        let query = "SELECT 1 FROM restores WHERE backup_id = ?1 AND done = 0 LIMIT 1";
        db.has(query, values![backup_id])
    }

    /// Records that a new cluster starts from a backup.
    pub(crate) fn begin(db: &Transaction<'_>, cluster_id: &str, backup_id: &str) -> Result<()> {
        let row = "INSERT INTO restores (cluster_id, backup_id) VALUES (?1, ?2)";
        db.execute(row, values![cluster_id, backup_id])
    }

    /// Marks the restore as done.
    pub(crate) fn end(db: &Transaction<'_>, cluster_id: &str) -> Result<()> {
        db.execute("UPDATE restores SET done = 1 WHERE cluster_id = ?1", values![cluster_id])
    }
}

/// A pending copy of a backup to another region.
pub(crate) struct PendingCopy {
    pub(crate) backup_id: String,
    pub(crate) region: String,
    pub(crate) tags: Vec<(String, String)>,
    /// When it was asked for.
    pub(crate) at_ms: u64,
}

impl PendingCopy {
    /// The pending copies.
    pub(crate) fn all(db: &Transaction<'_>) -> Result<Vec<Self>> {
        let of = |row: &Row| {
            let tags = row.known(2, |text| serde_json::from_str(text).ok())?;
            Ok(Self { backup_id: row.get(0)?, region: row.get(1)?, tags, at_ms: row.get(3)? })
        };
        db.rows("SELECT backup_id, region, tags, at_ms FROM copies", values![], of)
    }

    /// Inserts the copy, or updates a pending one's tags.
    pub(crate) fn put(&self, db: &Transaction<'_>) -> Result<()> {
        let tags = serde_json::json!(self.tags).to_string();
        let row = "INSERT INTO copies VALUES (?1, ?2, ?3, ?4) \
            ON CONFLICT (backup_id, region) DO UPDATE SET tags = ?3, at_ms = ?4";
        db.execute(row, values![&self.backup_id, &self.region, tags, self.at_ms])
    }

    /// Deletes a finished copy.
    pub(crate) fn delete(&self, db: &Transaction<'_>) -> Result<()> {
        let row = "DELETE FROM copies WHERE backup_id = ?1 AND region = ?2";
        db.execute(row, values![&self.backup_id, &self.region])
    }
}
