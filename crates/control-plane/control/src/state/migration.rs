//! Moves a region's state from the file to PostgreSQL, once.

use std::fs::File;
use std::path::{Path, PathBuf};

use super::database::{Database, Row, values};
use super::{REGION, in_file, upgrade_schema};
use crate::error::Error;

/// Each after those that it refers to.
const TABLES: [&str; 11] = [
    "region",
    "clusters",
    "subnets",
    "hsms",
    "tags",
    "journal",
    "replies",
    "backups",
    "restores",
    "copies",
    "former_addresses",
];

/// The file's name after the move. It is an empty file if there were no rows.
fn moved(file: &Path) -> PathBuf {
    file.with_extension("db.moved")
}

/// Keeps a region whose file has lost its `database` from starting without its clusters.
///
/// # Errors
/// If the state is in PostgreSQL.
pub(super) fn check_is_here(file: &Path) -> Result<(), Error> {
    let moved = moved(file);
    if !moved.exists() {
        return Ok(());
    }
    Err(Error::OtherState(format!(
        "cannot open the region's state: it is in PostgreSQL, but the region file has no `database`; add it, or \
         remove {} to start with an empty region",
        moved.display()
    )))
}

/// Copies the file's rows, and marks the file as moved.
///
/// # Errors
/// If both have a state, or a database fails. Nothing has moved then.
pub(super) fn move_in(to: &mut Database, file: &Path) -> Result<(), Error> {
    let moved = moved(file);
    let noted = Error::io(moved.display().to_string());
    if !file.exists() {
        return File::options().create(true).append(true).open(moved).map(drop).map_err(noted);
    }
    let mut from = in_file(file)?;
    let old = from.begin()?;
    upgrade_schema(&old)?;
    let change = to.begin()?;
    let key = |row: &Row| row.get::<Vec<u8>>(1);
    if change.version()? == 0 {
        upgrade_schema(&change)?;
        for table in TABLES {
            for row in
                old.rows(&format!("SELECT * FROM {table}"), values![], |row| Ok(row.all()))?
            {
                change.execute(&insertion(table, row.len()), &row)?;
            }
        }
        change.renumber("journal", "task")?;
        change.commit()?;
    } else if change.first(REGION, values![], key)? != old.first(REGION, values![], key)? {
        return Err(Error::OtherState(format!(
            "both PostgreSQL and {} hold a region's state; move the file away, or empty the database",
            file.display()
        )));
    }
    old.commit()?;
    drop(from);
    std::fs::rename(file, moved).map_err(noted)
}

fn insertion(table: &str, columns: usize) -> String {
    let places: Vec<String> = (1..=columns).map(|place| format!("?{place}")).collect();
    format!("INSERT INTO {table} VALUES ({})", places.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::StateDatabase;

    #[test]
    fn a_state_that_is_elsewhere_is_not_begun_anew() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("control.db");
        let mut other = in_file(&dir.path().join("other.db")).unwrap();
        let key = *StateDatabase::open(&file, None, "sr-central-1").unwrap().token_key();
        // The rest is the same for every destination.
        for _ in 0..2 {
            move_in(&mut other, &file).unwrap();
            assert!(!file.exists());
            assert!(StateDatabase::open(&file, None, "sr-central-1").is_err());
        }
        let kept = |row: &Row| row.get::<Vec<u8>>(1);
        let there = other.begin().unwrap().first(REGION, values![], kept).unwrap();
        assert_eq!(there, Some(key.to_vec()));
    }

    #[test]
    fn of_two_states_none_is_taken() {
        let dir = tempfile::tempdir().unwrap();
        let [file, other] = ["control.db", "other.db"].map(|name| dir.path().join(name));
        drop([&file, &other].map(|path| StateDatabase::open(path, None, "sr-central-1").unwrap()));
        assert!(move_in(&mut in_file(&other).unwrap(), &file).is_err());
        assert!(file.exists());
    }
}
