//! Replaces a store's state with a snapshot.

use strongroom_crypto::SecretBytes;
use strongroom_vault::State;

use super::SnapshotHeader;
use super::restore::read;
use super::stream::SnapshotItem;
use crate::audit::InstallRecord;
use crate::head::StoreHead;
use crate::sealing::Table;
use crate::{Error, LogPosition, Store, database};

impl Store {
    /// Replaces records, blobs, position and members by a snapshot's, in one transaction, and returns the new state.
    /// The log keeps later entries only if it has the snapshot's entry; the vote and the audit chain stay.
    ///
    /// The snapshot must be at `position`, which the sender announced.
    ///
    /// # Errors
    /// [`Error::Snapshot`] if the chunks are not a snapshot, or one of another position or older than the applied
    /// state, and [`Error::Io`] if `chunks` gives it: the store is as it was. Any other error is final, as with
    /// [`Store::commit`].
    pub fn install(
        &mut self,
        position: LogPosition,
        chunks: impl IntoIterator<Item = Result<SecretBytes, Error>>,
    ) -> Result<State, Error> {
        database::widen_cache(&self.connection)?;
        let installed = self.transact(false, |writer| {
            writer.clear()?;
            let (state, header, digest) = read(chunks, |header, item| match item {
                SnapshotItem::Header(_) => check_header(header, position, writer.head),
                SnapshotItem::Record { key, value } => {
                    writer.insert_record(key, value, header.index)
                }
                SnapshotItem::Blob { id, blob } => {
                    writer.insert(Table::Blobs, &id.0, blob, header.index)
                }
                SnapshotItem::End { .. } => Ok(()),
            })?;
            let before = writer.head.index.0;
            let record = InstallRecord { before, index: header.index.0, digest: digest.to_vec() };
            writer.installed(&record, &header.membership, position)?;
            writer.head.index = header.index;
            Ok((state, header.membership))
        });
        database::usual_cache(&self.connection)?;
        let (state, membership) = installed?;
        self.membership = Some(membership);
        Ok(state)
    }
}

/// Refuses a snapshot that is not at the announced position, or is older than the store.
fn check_header(
    header: &SnapshotHeader,
    announced: LogPosition,
    head: &StoreHead,
) -> Result<(), Error> {
    if header.position != announced {
        return Err(Error::Snapshot("its log position differs from the announced one"));
    }
    let newer = |applied: LogPosition| applied.index > header.position.index;
    if head.applied.is_some_and(newer) || head.index > header.index {
        return Err(Error::Snapshot("it is older than this HSM's current state"));
    }
    Ok(())
}
