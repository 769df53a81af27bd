//! The members of the cluster, as the replication encodes them, up to the applied position.
//!
//! A row of its own: it changes rarely, and the head is written with every transaction. The head says
//! which version of it is the newest, so that an older one does not open.

use rusqlite::Connection;

use crate::Error;
use crate::head::StoreHead;
use crate::open::meta_row;
use crate::sealing::RowOpener;

/// Its row's name.
pub(crate) const NAME: &str = "membership";

/// The newest, `None` if none was written.
pub(crate) fn read(
    connection: &Connection,
    opener: &RowOpener,
    head: &StoreHead,
) -> Result<Option<Vec<u8>>, Error> {
    if head.memberships == 0 {
        return Ok(None);
    }
    Ok(Some(meta_row(connection, opener, NAME, head.memberships)?.into_plain()))
}
