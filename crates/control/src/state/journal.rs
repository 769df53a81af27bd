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

    /// The first task of each cluster: those after it wait for it. Each comes with its due time.
    pub(crate) fn firsts(db: &Transaction<'_>) -> Result<Vec<(Self, u64)>> {
        let query = format!(
            "SELECT {COLUMNS}, due_ms FROM journal \
             WHERE task IN (SELECT min(task) FROM journal GROUP BY cluster_id) ORDER BY task"
        );
        db.rows(&query, values![], |row| Ok((Self::of(row)?, row.get(6)?)))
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

    /// Cancels an HSM's tasks.
    pub(crate) fn forget(db: &Transaction<'_>, hsm_id: &str) -> Result<()> {
        db.execute("DELETE FROM journal WHERE hsm_id = ?1", values![hsm_id])
    }
}
