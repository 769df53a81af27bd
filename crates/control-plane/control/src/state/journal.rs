//! The journal of pending tasks. A task stays until it is done, even across restarts.

use super::database::{Result, Row, Transaction, values};

/// Something to do for a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Task {
    pub(crate) number: i64,
    pub(crate) cluster_id: String,
    pub(crate) kind: TaskKind,
    /// Its HSM, if any.
    pub(crate) hsm_id: Option<String>,
    /// The HSM that replaces it.
    pub(crate) successor: Option<String>,
    /// How often it has failed.
    pub(crate) attempts: u32,
}

named_enum! {
    /// The kinds of task.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) enum TaskKind {
        CreateCluster = "create-cluster",
        CreateHsm = "create-hsm",
        Initialise = "initialise",
        DeleteHsm = "delete-hsm",
        /// Restart a stopped HSM.
        RestartHsm = "restart-hsm",
        ReplaceHsm = "replace-hsm",
        DeleteCluster = "delete-cluster",
        /// Apply the capacity of the cluster's next HSM type.
        ChangeType = "change-type",
        /// Make the backup of the cluster that is under way.
        BackUp = "back-up",
    }
}

const COLUMNS: &str = "task, cluster_id, kind, hsm_id, successor, attempts";

impl Task {
    fn of(row: &Row) -> Result<Self> {
        Ok(Self {
            number: row.get(0)?,
            cluster_id: row.get(1)?,
            kind: row.known(2, TaskKind::named)?,
            hsm_id: row.get(3)?,
            successor: row.get(4)?,
            attempts: row.get(5)?,
        })
    }

    /// Puts a task at the end of its cluster's queue.
    pub(crate) fn add(
        db: &Transaction<'_>,
        cluster_id: &str,
        kind: TaskKind,
        hsm_id: Option<&str>,
        successor: Option<&str>,
    ) -> Result<()> {
        db.execute(
            "INSERT INTO journal (cluster_id, kind, hsm_id, successor, due_ms) \
             VALUES (?1, ?2, ?3, ?4, 0)",
            values![cluster_id, kind.name(), hsm_id, successor],
        )
    }

    /// The tasks that wait for no other, oldest first. Each comes with its due time.
    pub(crate) fn runnable(db: &Transaction<'_>) -> Result<Vec<(Self, u64)>> {
        let query = format!("SELECT {COLUMNS}, due_ms FROM journal ORDER BY task");
        let all = db.rows(&query, values![], |row| Ok((Self::of(row)?, row.get(6)?)))?;
        let is_runnable = |(task, _): &&(Self, u64)| {
            let earlier = all.iter().map(|(it, _)| it).take_while(|it| it.number < task.number);
            earlier.filter(|it| it.cluster_id == task.cluster_id).all(|it| task.may_overtake(it))
        };
        Ok(all.iter().filter(is_runnable).cloned().collect())
    }

    /// A cluster's tasks run in order, except that a backup or a deletion that can't finish must not keep the cluster
    /// from getting its HSMs back. A replacement that has failed holds up nothing: its successor may never start.
    fn may_overtake(&self, earlier: &Self) -> bool {
        if earlier.kind == TaskKind::ReplaceHsm && earlier.attempts > 0 {
            return true;
        }
        match self.kind {
            TaskKind::RestartHsm => true,
            TaskKind::CreateHsm | TaskKind::ReplaceHsm => {
                matches!(earlier.kind, TaskKind::BackUp | TaskKind::DeleteHsm)
            }
            TaskKind::CreateCluster
            | TaskKind::Initialise
            | TaskKind::DeleteHsm
            | TaskKind::DeleteCluster
            | TaskKind::ChangeType
            | TaskKind::BackUp => false,
        }
    }

    /// Whether a cluster has a task of this kind.
    pub(crate) fn exists(db: &Transaction<'_>, cluster_id: &str, kind: TaskKind) -> Result<bool> {
        let query = "SELECT 1 FROM journal WHERE cluster_id = ?1 AND kind = ?2";
        db.has(query, values![cluster_id, kind.name()])
    }

    /// Whether it is still to be done.
    pub(crate) fn stands(&self, db: &Transaction<'_>) -> Result<bool> {
        db.has("SELECT 1 FROM journal WHERE task = ?1", values![self.number])
    }

    /// Whether an HSM has a task.
    pub(crate) fn waits_for(db: &Transaction<'_>, hsm_id: &str) -> Result<bool> {
        db.has("SELECT 1 FROM journal WHERE hsm_id = ?1", values![hsm_id])
    }

    /// It failed, and is tried again later.
    pub(crate) fn postpone(&self, db: &Transaction<'_>, due_ms: u64) -> Result<()> {
        db.execute(
            "UPDATE journal SET attempts = attempts + 1, due_ms = ?2 WHERE task = ?1",
            values![self.number, due_ms],
        )
    }

    /// Removes the finished task.
    pub(crate) fn remove(&self, db: &Transaction<'_>) -> Result<()> {
        db.execute("DELETE FROM journal WHERE task = ?1", values![self.number])
    }

    /// The HSM that an unfinished replacement puts in this one's place.
    pub(crate) fn successor_of(db: &Transaction<'_>, hsm_id: &str) -> Result<Option<String>> {
        let query = "SELECT successor FROM journal WHERE hsm_id = ?1 AND successor IS NOT NULL";
        db.first(query, values![hsm_id], |row| row.get(0))
    }

    /// Cancels an HSM's tasks.
    pub(crate) fn forget(db: &Transaction<'_>, hsm_id: &str) -> Result<()> {
        db.execute("DELETE FROM journal WHERE hsm_id = ?1", values![hsm_id])
    }
}
