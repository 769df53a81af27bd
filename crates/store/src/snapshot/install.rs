//! Replaces a store's state with a snapshot.

use prost::Message;
use strongroom_crypto::SecretBytes;
use strongroom_vault::State;

use super::SnapshotHeader;
use super::stream::{SnapshotDecoder, SnapshotItem};
use crate::audit::{InstallRecord, RecordKind};
use crate::sealing::Table;
use crate::write::TransactionWriter;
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
            let mut install =
                SnapshotInstaller { writer, position, state: State::new(), header: None };
            let digest = install.stream(chunks)?;
            install.finish(digest)
        });
        database::usual_cache(&self.connection)?;
        let (state, membership) = installed?;
        self.membership = Some(membership);
        Ok(state)
    }
}

struct SnapshotInstaller<'a, 'b> {
    writer: &'a mut TransactionWriter<'b>,
    position: LogPosition,
    state: State,
    header: Option<SnapshotHeader>,
}

impl SnapshotInstaller<'_, '_> {
    /// Reads all chunks, and returns the digest.
    fn stream(
        &mut self,
        chunks: impl IntoIterator<Item = Result<SecretBytes, Error>>,
    ) -> Result<[u8; 32], Error> {
        self.writer.clear()?;
        let mut decoder = SnapshotDecoder::new();
        let mut digest = None;
        for chunk in chunks {
            decoder.push(chunk?.as_bytes())?;
            while let Some(item) = decoder.next()? {
                match item {
                    SnapshotItem::Header(header) => self.begin(header)?,
                    SnapshotItem::Record { key, value } => {
                        self.state.load(key, value).map_err(|_| {
                            Error::Snapshot("it contains a record that this version cannot read")
                        })?;
                        let index = self.header()?.index;
                        self.writer.insert_record(key, value, index)?;
                    }
                    SnapshotItem::Blob { id, blob } => {
                        let index = self.header()?.index;
                        self.writer.insert(Table::Blobs, &id.0, blob, index)?;
                    }
                    SnapshotItem::End { digest: found } => digest = Some(found),
                }
            }
        }
        match digest {
            Some(digest) if decoder.has_ended() => Ok(digest),
            _ => Err(Error::Snapshot("it is incomplete")),
        }
    }

    fn header(&self) -> Result<&SnapshotHeader, Error> {
        self.header.as_ref().ok_or(Error::Bug("a snapshot row came before the header"))
    }

    fn begin(&mut self, header: SnapshotHeader) -> Result<(), Error> {
        if header.position != self.position {
            return Err(Error::Snapshot("its log position differs from the announced one"));
        }
        let head = &self.writer.head;
        let newer = |applied: LogPosition| applied.index > header.position.index;
        if head.applied.is_some_and(newer) || head.index > header.index {
            return Err(Error::Snapshot("it is older than this HSM's current state"));
        }
        self.header = Some(header);
        Ok(())
    }

    /// Checks the received rows, and updates the head.
    fn finish(mut self, digest: [u8; 32]) -> Result<(State, Vec<u8>), Error> {
        let header = self.header.take().ok_or(Error::Bug("the snapshot ended without a header"))?;
        self.state
            .finish_load()
            .map_err(|_| Error::Snapshot("the records contradict one another"))?;
        if self.state.applied() != header.index {
            return Err(Error::Snapshot("the records do not match the recorded log index"));
        }
        let head = &self.writer.head;
        let record =
            InstallRecord { before: head.index.0, index: header.index.0, digest: digest.to_vec() };
        self.writer.membership(&header.membership)?;
        self.writer.audit(RecordKind::Install, &record.encode_to_vec())?;
        self.writer.forget_log_up_to(header.position)?;
        self.writer.stands_at(header.position);
        self.writer.head.index = header.index;
        Ok((self.state, header.membership))
    }
}
