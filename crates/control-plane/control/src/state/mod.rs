//! The region's state: clusters, HSMs, tags, and the journal of pending tasks, in SQLite or PostgreSQL.
//!
//! A request changes rows and adds a task to the journal in one transaction. A worker changes rows and removes the task
//! in another. So the next control plane finishes the work of a killed one, and a refused request causes none.
//!
//! - `database`, `schema`, `migration`: the connection, its tables, and the move from SQLite to PostgreSQL.
//! - `clusters`, `hsms`, `backups`, `tags`, `journal`, `idempotency`: the rows.

mod backups;
pub(crate) mod clusters;
mod database;
mod hsms;
mod idempotency;
mod journal;
mod migration;
mod schema;
pub(crate) mod tags;

use std::path::Path;
use std::sync::Mutex;

pub(crate) use backups::{
    Backup, BackupRange, BackupState, CopySource, PendingCopy, PendingRestore,
};
pub(crate) use clusters::{Cluster, ClusterState};
pub use database::DatabaseError;
use database::{Database, Postgres, values};
pub(crate) use database::{PostgresSettings, Result, Transaction};
pub(crate) use hsms::{Hsm, HsmState};
pub(crate) use idempotency::SdkInvocation;
pub(crate) use journal::{Task, TaskKind};

use crate::error::Error;
use crate::ids;
use crate::lock;
use schema::{OPTIONAL_TABLES, STEPS};

/// The database, which one thread uses at a time.
pub(crate) struct StateDatabase {
    database: Mutex<Database>,
    token_key: [u8; 32],
}

impl StateDatabase {
    /// Opens or creates the state, in PostgreSQL if configured, else in a file. An existing file's rows move to the
    /// server once.
    ///
    /// # Errors
    /// If it does not open, a newer version wrote it, or it belongs to another region.
    pub(crate) fn open(
        file: &Path,
        server: Option<&PostgresSettings>,
        region: &str,
    ) -> Result<Self, Error> {
        let Some(server) = server else {
            migration::check_is_here(file)?;
            return Self::prepare(in_file(file)?, region);
        };
        let mut database = Database::Postgres(Box::new(Postgres::open(server)?));
        migration::move_in(&mut database, file)?;
        Self::prepare(database, region)
    }

    /// A database in memory.
    #[cfg(test)]
    pub(crate) fn in_memory(region: &str) -> Self {
        let connection = rusqlite::Connection::open_in_memory().unwrap();
        Self::prepare(Database::in_file(connection).unwrap(), region).unwrap()
    }

    fn prepare(mut database: Database, region: &str) -> Result<Self, Error> {
        let change = database.begin()?;
        upgrade_schema(&change)?;
        let kept = |row: &database::Row| Ok((row.get::<String>(0)?, row.get::<Vec<u8>>(1)?));
        let (name, token_key) = match change.first(REGION, values![], kept)? {
            Some(kept) => kept,
            None => {
                let key: [u8; 32] = ids::random()?;
                let row = values![region, &key[..]];
                change.execute("INSERT INTO region VALUES (?1, ?2)", row)?;
                (region.to_owned(), key.to_vec())
            }
        };
        if name != region {
            return Err(Error::OtherState(format!(
                "the state database belongs to region {name}, not {region}"
            )));
        }
        let token_key = token_key.try_into();
        let token_key = token_key.map_err(|_| {
            Error::OtherState(
                "the state database is damaged: its token key is truncated".to_owned(),
            )
        })?;
        change.commit()?;
        Ok(Self { database: Mutex::new(database), token_key })
    }

    /// The key for page tokens.
    pub(crate) fn token_key(&self) -> &[u8; 32] {
        &self.token_key
    }

    /// Runs a transaction, which is on disk when this returns.
    ///
    /// # Errors
    /// If the change or the database fails. Nothing has changed then.
    pub(crate) fn change<T, E: From<DatabaseError>>(
        &self,
        change: impl FnOnce(&Transaction<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut database = lock(&self.database);
        let transaction = database.begin()?;
        let result = change(&transaction)?;
        transaction.commit()?;
        Ok(result)
    }

    /// Reads a consistent view, with the database locked.
    ///
    /// # Errors
    /// If the database fails.
    pub(crate) fn read<T, E: From<DatabaseError>>(
        &self,
        read: impl FnOnce(&Transaction<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        read(&lock(&self.database).begin()?)
    }
}

/// The region's name and token key.
const REGION: &str = "SELECT name, token_key FROM region";

fn in_file(path: &Path) -> Result<Database> {
    Database::in_file(rusqlite::Connection::open(path)?)
}

/// Does the steps of the schema that a database lacks.
fn upgrade_schema(change: &Transaction<'_>) -> Result<(), Error> {
    let version = change.version()?;
    let Some(steps) = STEPS.get(version as usize..) else {
        let newer = format!(
            "the state database has version {version}, but this program supports only up to {}; upgrade Strongroom",
            STEPS.len()
        );
        return Err(Error::OtherState(newer));
    };
    for (step, version) in steps.iter().zip(version + 1..) {
        change.step(step, version)?;
    }
    Ok(change.step(OPTIONAL_TABLES, change.version()?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_opened_again_and_not_by_another_region() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("control.db");
        let key = *StateDatabase::open(&path, None, "sr-central-1").unwrap().token_key();
        assert_eq!(*StateDatabase::open(&path, None, "sr-central-1").unwrap().token_key(), key);
        assert!(StateDatabase::open(&path, None, "us-east-1").is_err());
    }

    #[test]
    fn a_state_from_before_there_were_backups_gets_their_tables() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("control.db");
        let old = rusqlite::Connection::open(&path).unwrap();
        old.execute_batch(STEPS[0]).unwrap();
        old.execute("INSERT INTO region VALUES ('sr-central-1', ?1)", [[7_u8; 32]]).unwrap();
        old.pragma_update(None, "user_version", 1).unwrap();
        drop(old);
        for _ in 0..2 {
            let state = StateDatabase::open(&path, None, "sr-central-1").unwrap();
            assert!(state.read(|state| Backup::to_delete(state, 0)).unwrap().is_empty());
            assert_eq!(*state.token_key(), [7; 32]);
        }
    }

    #[test]
    fn a_state_of_a_newer_program_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("control.db");
        drop(StateDatabase::open(&path, None, "sr-central-1").unwrap());
        rusqlite::Connection::open(&path)
            .unwrap()
            .pragma_update(None, "user_version", STEPS.len() as u32 + 1)
            .unwrap();
        assert!(StateDatabase::open(&path, None, "sr-central-1").is_err());
    }
}
