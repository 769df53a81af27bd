//! The members of the cluster, as the replication encodes them, up to the applied position.
//!
//! A row of its own: it changes rarely, and the head is written with every transaction. The head says
//! which version of it is the newest, so that an older one does not open.

use rusqlite::{Connection, OptionalExtension};

use crate::Error;
use crate::head::StoreHead;
use crate::sealing::{RowAddress, RowOpener, Table};

/// Its row's name.
pub(crate) const NAME: &str = "membership";

/// The row's place.
pub(crate) fn place(version: u64) -> RowAddress<'static> {
    RowAddress { table: Table::Meta, key: NAME.as_bytes(), version }
}

/// The newest, `None` if none was written.
pub(crate) fn read(
    connection: &Connection,
    opener: &RowOpener,
    head: &StoreHead,
) -> Result<Option<Vec<u8>>, Error> {
    if head.memberships == 0 {
        return Ok(None);
    }
    let sealed: Vec<u8> = connection
        .prepare_cached("SELECT sealed FROM meta WHERE name = ?1")?
        .query_row([NAME], |row| row.get(0))
        .optional()?
        .ok_or_else(|| Error::tampered("meta", NAME, "the data is missing"))?;
    Ok(Some(opener.open(&place(head.memberships), &sealed)?.into_plain()))
}
