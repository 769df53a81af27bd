//! Initialises a store from a backup.

use strongroom_crypto::SecretBytes;
use strongroom_crypto::{Hash, Hasher};
use strongroom_vault::{ObjectId, State};

use super::SnapshotHeader;
use super::stream::{SnapshotDecoder, SnapshotItem};
use crate::audit::InstallRecord;
use crate::sealing::Table;
use crate::{Error, LogPosition, Store, database};

/// A restored store's initial content.
pub struct InitialContent<'a> {
    /// The state.
    pub state: &'a State,
    /// The log begins behind this entry.
    pub position: LogPosition,
    /// The members, in the replication's form.
    pub membership: Vec<u8>,
}

impl Store {
    /// In one transaction, stores `content`, which is derived from a snapshot's state, and the bodies of that snapshot's
    /// objects as `convert` returns them. `None` leaves one out. Only the audit chain of the old store survives.
    ///
    /// # Errors
    /// [`Error::Snapshot`] if the chunks are not a snapshot, or if `chunks` gives it: the store is as it
    /// was. Any other error is final, as with [`Store::commit`].
    pub fn restore(
        &mut self,
        chunks: impl IntoIterator<Item = Result<SecretBytes, Error>>,
        content: InitialContent<'_>,
        convert: impl Fn(ObjectId, &[u8]) -> Option<Vec<u8>>,
    ) -> Result<(), Error> {
        let InitialContent { state, position, membership } = content;
        database::widen_cache(&self.connection)?;
        let restored = self.transact(false, |writer| {
            writer.clear()?;
            let mut blobs = 0;
            let (header, digest) = read_items(chunks, |header, item| {
                let SnapshotItem::Blob { id, blob } = item else { return Ok(()) };
                let Some(blob) = convert(id, blob) else { return Ok(()) };
                blobs += 1;
                writer.insert(Table::Blobs, &id.0, &blob, header.index)
            })?;
            if blobs != state.stored_object_count() {
                return Err(Error::Snapshot(
                    "the number of objects does not match the number of object records",
                ));
            }
            for (key, value) in state.records() {
                writer.insert_record(&key, &value, header.index)?;
            }
            let record =
                InstallRecord { before: 0, index: header.index.0, digest: digest.to_vec() };
            writer.installed(&record, &membership, position)?;
            writer.head.vote = None;
            writer.head.committed = Some(position);
            writer.head.index = state.applied();
            Ok(membership)
        });
        database::usual_cache(&self.connection)?;
        self.membership = Some(restored?);
        Ok(())
    }
}

/// The state of a snapshot, without its objects' sealed bodies.
///
/// # Errors
/// [`Error::Snapshot`] if the chunks are not a snapshot, or an error from `chunks`.
pub fn read_state(
    chunks: impl IntoIterator<Item = Result<SecretBytes, Error>>,
) -> Result<State, Error> {
    read(chunks, |_, _| Ok(())).map(|(state, ..)| state)
}

/// Passes each sealed body of a snapshot to `visit`.
///
/// # Errors
/// As [`read_state`].
pub fn read_bodies(
    chunks: impl IntoIterator<Item = Result<SecretBytes, Error>>,
    mut visit: impl FnMut(ObjectId, &[u8]),
) -> Result<(), Error> {
    read_items(chunks, |_, item| {
        if let SnapshotItem::Blob { id, blob } = item {
            visit(id, blob);
        }
        Ok(())
    })
    .map(drop)
}

/// A hash of a snapshot's records and sealed bodies that does not depend on their order: the sum of their SHA-256.
///
/// # Errors
/// As [`read_state`].
pub fn content_hash(
    chunks: impl IntoIterator<Item = Result<SecretBytes, Error>>,
) -> Result<[u8; 32], Error> {
    let mut sum = [0_u128; 2];
    read_items(chunks, |_, item| {
        let (table, key, value) = match &item {
            SnapshotItem::Record { key, value } => (0, &key[..], value),
            SnapshotItem::Blob { id, blob } => (1, &id.0[..], blob),
            SnapshotItem::Header(_) | SnapshotItem::End { .. } => return Ok(()),
        };
        let mut context = Hasher::new(Hash::Sha256);
        [&[table][..], &(key.len() as u64).to_be_bytes(), key, value]
            .iter()
            .for_each(|it| context.update(it));
        for (sum, half) in sum.iter_mut().zip(context.finish().as_chunks().0) {
            *sum = sum.wrapping_add(u128::from_be_bytes(*half));
        }
        Ok(())
    })?;
    let mut hash = [0; 32];
    hash.copy_from_slice(sum.map(u128::to_be_bytes).as_flattened());
    Ok(hash)
}

/// Reads and checks all of a snapshot, and passes each item to `visit`. Returns its state, header and digest.
pub(super) fn read(
    chunks: impl IntoIterator<Item = Result<SecretBytes, Error>>,
    mut visit: impl FnMut(&SnapshotHeader, SnapshotItem<'_>) -> Result<(), Error>,
) -> Result<(State, SnapshotHeader, [u8; 32]), Error> {
    let mut state = State::new();
    let (header, digest) = read_items(chunks, |header, item| {
        if let SnapshotItem::Record { key, value } = &item {
            state.load(key, value).map_err(|_| {
                Error::Snapshot("it contains a record that this version cannot read")
            })?;
        }
        visit(header, item)
    })?;
    state.finish_load().map_err(|_| Error::Snapshot("the records contradict one another"))?;
    if state.applied() != header.index {
        return Err(Error::Snapshot("the records do not match the recorded log index"));
    }
    Ok((state, header, digest))
}

/// The same without building the state, which takes as much memory as a running HSM.
fn read_items(
    chunks: impl IntoIterator<Item = Result<SecretBytes, Error>>,
    mut visit: impl FnMut(&SnapshotHeader, SnapshotItem<'_>) -> Result<(), Error>,
) -> Result<(SnapshotHeader, [u8; 32]), Error> {
    let mut decoder = SnapshotDecoder::new();
    let (mut header, mut digest) = (None, None);
    for chunk in chunks {
        decoder.push(chunk?.as_bytes())?;
        while let Some(item) = decoder.next()? {
            match &item {
                SnapshotItem::Header(found) => header = Some(found.clone()),
                SnapshotItem::Record { .. } | SnapshotItem::Blob { .. } => {}
                SnapshotItem::End { digest: found } => digest = Some(*found),
            }
            let header =
                header.as_ref().ok_or(Error::Bug("a snapshot row came before the header"))?;
            visit(header, item)?;
        }
    }
    header.zip(digest.filter(|_| decoder.has_ended())).ok_or(Error::Snapshot("it is incomplete"))
}
