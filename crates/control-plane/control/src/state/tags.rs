//! Tags of clusters.

use super::database::{Result, Transaction, values};

/// All tags of a resource, by their keys.
pub(crate) fn of(db: &Transaction<'_>, resource_id: &str) -> Result<Vec<(String, String)>> {
    let query = "SELECT key, value FROM tags WHERE resource_id = ?1 ORDER BY key";
    db.rows(query, values![resource_id], |row| Ok((row.get(0)?, row.get(1)?)))
}

/// Sets one, in place of one of the same key.
pub(crate) fn set(db: &Transaction<'_>, resource_id: &str, key: &str, value: &str) -> Result<()> {
    let row = "INSERT INTO tags VALUES (?1, ?2, ?3) \
        ON CONFLICT (resource_id, key) DO UPDATE SET value = ?3";
    db.execute(row, values![resource_id, key, value])
}

/// Removes one, if it is there.
pub(crate) fn remove(db: &Transaction<'_>, resource_id: &str, key: &str) -> Result<()> {
    db.execute("DELETE FROM tags WHERE resource_id = ?1 AND key = ?2", values![resource_id, key])
}
