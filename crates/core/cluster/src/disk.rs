//! A node's interface to its disk. [`strongroom_store::Store`] and the simulation provide it.

use std::ops::Range;
use std::sync::Arc;

use strongroom_crypto::SecretBytes;
use strongroom_store::audit::{AuditReader, Checkpoint, Record, StoredRange};
use strongroom_store::{
    BlobReader, BootInfo, DiskReserve, Error, IncomingSnapshot, LogPosition, LogReader, LogRow,
    LogState, ReceivedSnapshot, SnapshotInbox, Store,
};
use strongroom_vault::{LogIndex, ObjectId, State};

/// A transaction of [`Disk::commit`].
pub use strongroom_store::WriteBatch;

/// How far the state's rows reflect the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedPosition {
    /// The last Raft entry; `None` before the first.
    pub position: Option<LogPosition>,
    /// The members up to it, as [`WriteBatch::applied_to`] gave them.
    pub members: Option<Vec<u8>>,
    /// The vault's number of entries.
    pub index: LogIndex,
}

/// The writer's side: one owner, one transaction at a time.
pub trait Disk: Send {
    /// This start of the HSM.
    fn boot(&self) -> BootInfo;

    /// Where the log begins and ends.
    fn log_state(&self) -> LogState;

    /// The vote, as it was given.
    fn vote(&self) -> Option<Vec<u8>>;

    /// The last entry that was known to be committed.
    fn committed(&self) -> Option<LogPosition>;

    /// How far the state's rows reflect the log.
    fn applied(&self) -> AppliedPosition;

    /// Writes a batch in one transaction. When it returns, the batch is on disk.
    ///
    /// # Errors
    /// After [`Error::Full`] nothing has changed. Any other error is final: the disk's content is unknown.
    fn commit(&mut self, batch: &WriteBatch) -> Result<(), Error>;

    /// Frees a piece of the space that is set aside for a full disk. Returns whether there was one.
    fn spend_reserve(&mut self) -> bool;

    /// Sets that space aside again. Returns whether the disk has room beyond it.
    fn refill_reserve(&mut self) -> bool;

    /// The state on disk, readable while writes go on. A witness returns the snapshot that it keeps. `None` if there is
    /// none yet.
    ///
    /// # Errors
    /// If the disk fails.
    fn snapshot(&mut self) -> Result<Option<SnapshotSource>, Error>;

    /// Replaces the state by a snapshot, in one transaction, and gives the new one. The log keeps later entries only if
    /// it has the snapshot's entry.
    ///
    /// # Errors
    /// If the snapshot is inconsistent (then nothing has changed), or the disk fails.
    fn install(
        &mut self,
        position: LogPosition,
        chunks: &mut dyn Iterator<Item = Result<SecretBytes, Error>>,
    ) -> Result<State, Error>;

    /// A witness's [`Disk::install`]: stores the snapshot unopened, with the `secrets` that each HSM needs to open it.
    ///
    /// # Errors
    /// As [`Disk::install`].
    fn keep(
        &mut self,
        position: LogPosition,
        members: &[u8],
        secrets: &[u8],
        chunks: &SpooledSnapshot,
    ) -> Result<(), Error>;

    /// The audit chain's extent, and its newest checkpoint since the start. A simulated disk keeps none.
    fn audit(&self) -> (StoredRange, Option<Checkpoint>) {
        (StoredRange::default(), None)
    }

    /// The readers' side.
    fn reader(&self) -> Arc<dyn DiskReader>;

    /// Closes the disk cleanly.
    ///
    /// # Errors
    /// If the disk fails. Committed data is still safe.
    fn close(self: Box<Self>) -> Result<(), Error>;
}

/// The readers' side: any thread, beside the writer, seeing committed data.
pub trait DiskReader: Send + Sync {
    /// A hash of the content of this disk's snapshot. It is equal for equal records and masked objects.
    ///
    /// # Errors
    /// If a chunk fails.
    fn content_hash(
        &self,
        chunks: &mut dyn Iterator<Item = Result<SecretBytes, Error>>,
    ) -> Result<[u8; 32], Error>;

    /// Consecutive log rows of `range`, up to `bytes_max` bytes but at least one.
    ///
    /// # Errors
    /// If a row does not open, or the disk fails.
    fn log(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogRow>, Error>;

    /// A masked object.
    ///
    /// # Errors
    /// If the row does not open, or the disk fails.
    fn blob(&self, id: ObjectId) -> Result<Option<Vec<u8>>, Error>;

    /// Consecutive audit records starting at `from`, up to `bytes_max` bytes but at least one.
    ///
    /// # Errors
    /// If a row does not open, or the disk fails.
    fn audit(&self, from: u64, bytes_max: usize) -> Result<Vec<Record>, Error> {
        let _ = (from, bytes_max);
        Ok(Vec::new())
    }

    /// The store's reader of blobs, if there is a store.
    fn blob_reader(&self) -> Option<&BlobReader> {
        None
    }

    /// Creates a spool for an incoming snapshot.
    ///
    /// # Errors
    /// If the disk fails.
    fn spool(&self) -> Result<SnapshotSpool, Error>;

    /// Reads nothing more.
    fn close(&self);
}

/// Collects an incoming snapshot's sealed chunks.
pub enum SnapshotSpool {
    /// In a store's file.
    File(IncomingSnapshot),
    /// In memory, for a simulated disk.
    Memory(Vec<Vec<u8>>),
}

/// All of a snapshot's chunks, as they came.
pub enum SpooledSnapshot {
    /// In a store's file.
    File(ReceivedSnapshot),
    /// In memory, for a simulated disk.
    Memory(Vec<Vec<u8>>),
}

/// Chunks as they were sealed.
pub type SealedChunks = Box<dyn Iterator<Item = Result<Vec<u8>, Error>> + Send>;

impl SnapshotSpool {
    /// Adds the next chunk.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), Error> {
        match self {
            Self::File(incoming) => incoming.push(chunk),
            Self::Memory(chunks) => {
                chunks.push(chunk.to_vec());
                Ok(())
            }
        }
    }

    /// Finishes after the last chunk.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn finish(self) -> Result<SpooledSnapshot, Error> {
        Ok(match self {
            Self::File(incoming) => SpooledSnapshot::File(incoming.finish()?),
            Self::Memory(chunks) => SpooledSnapshot::Memory(chunks),
        })
    }
}

impl SpooledSnapshot {
    /// The chunks, in order.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn chunks(&self) -> Result<SealedChunks, Error> {
        Ok(match self {
            Self::File(received) => Box::new(received.chunks()?),
            Self::Memory(chunks) => Box::new(chunks.clone().into_iter().map(Ok)),
        })
    }
}

/// A snapshot's chunks on their way out.
pub enum OutgoingChunks {
    /// Plaintext: seal them before they leave.
    Plain(Box<dyn Iterator<Item = Result<SecretBytes, Error>> + Send>),
    /// Already sealed by another HSM, as a witness keeps them.
    Sealed(SealedChunks),
}

/// A snapshot that is read.
pub struct SnapshotSource {
    /// The last Raft entry in it.
    pub position: LogPosition,
    /// The vault's last entry in it, if the disk knows that.
    pub index: Option<strongroom_vault::LogIndex>,
    /// The members up to it, as [`WriteBatch::applied_to`] gave them.
    pub members: Vec<u8>,
    /// As [`Disk::keep`] was given them; empty on an HSM.
    pub secrets: Vec<u8>,
    /// Its content.
    pub chunks: OutgoingChunks,
}

/// A store as a disk.
pub struct StoreDisk {
    store: Store,
    reserve: DiskReserve,
    readers: Arc<StoreReaders>,
}

impl StoreDisk {
    /// Wraps an open store.
    #[must_use]
    pub fn new(store: Store, blobs: BlobReader) -> Self {
        let readers = Arc::new(StoreReaders {
            log: store.log_reader(),
            audit: store.audit_reader(),
            blobs,
            inbox: store.inbox(),
        });
        Self { reserve: DiskReserve::of(store.folder().path()), store, readers }
    }
}

impl Disk for StoreDisk {
    fn boot(&self) -> BootInfo {
        self.store.boot()
    }

    fn log_state(&self) -> LogState {
        self.store.log_state()
    }

    fn vote(&self) -> Option<Vec<u8>> {
        self.store.vote().map(<[u8]>::to_vec)
    }

    fn committed(&self) -> Option<LogPosition> {
        self.store.committed()
    }

    fn applied(&self) -> AppliedPosition {
        let (position, members, index) = self.store.applied();
        AppliedPosition { position, members: members.map(<[u8]>::to_vec), index }
    }

    fn commit(&mut self, batch: &WriteBatch) -> Result<(), Error> {
        self.store.commit(batch)
    }

    fn spend_reserve(&mut self) -> bool {
        self.reserve.spend()
    }

    fn refill_reserve(&mut self) -> bool {
        self.reserve.refill() || {
            self.store.shrink_write_ahead_log();
            self.reserve.refill()
        }
    }

    fn snapshot(&mut self) -> Result<Option<SnapshotSource>, Error> {
        if let Some(kept) = self.store.kept() {
            return Ok(Some(SnapshotSource {
                index: None,
                position: kept.position,
                members: kept.membership.clone(),
                secrets: kept.secrets.clone(),
                chunks: OutgoingChunks::Sealed(Box::new(kept.chunks()?)),
            }));
        }
        Ok(self.store.snapshot()?.map(|reader| SnapshotSource {
            index: Some(reader.header().index),
            position: reader.header().position,
            members: reader.header().membership.clone(),
            secrets: Vec::new(),
            chunks: OutgoingChunks::Plain(Box::new(reader)),
        }))
    }

    fn install(
        &mut self,
        position: LogPosition,
        chunks: &mut dyn Iterator<Item = Result<SecretBytes, Error>>,
    ) -> Result<State, Error> {
        self.store.install(position, chunks)
    }

    fn keep(
        &mut self,
        position: LogPosition,
        members: &[u8],
        secrets: &[u8],
        chunks: &SpooledSnapshot,
    ) -> Result<(), Error> {
        self.reserve.make_room();
        let SpooledSnapshot::File(received) = chunks else {
            return Err(Error::Snapshot("its chunks were not spooled to a file"));
        };
        self.store.keep(position, members, secrets, received)
    }

    fn audit(&self) -> (StoredRange, Option<Checkpoint>) {
        (self.store.audit_extent(), self.store.checkpoint().cloned())
    }

    fn reader(&self) -> Arc<dyn DiskReader> {
        self.readers.clone()
    }

    fn close(self: Box<Self>) -> Result<(), Error> {
        self.reserve.make_room();
        self.store.close()
    }
}

struct StoreReaders {
    log: LogReader,
    audit: AuditReader,
    blobs: BlobReader,
    inbox: SnapshotInbox,
}

impl DiskReader for StoreReaders {
    fn content_hash(
        &self,
        chunks: &mut dyn Iterator<Item = Result<SecretBytes, Error>>,
    ) -> Result<[u8; 32], Error> {
        strongroom_store::content_hash(chunks)
    }

    fn log(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogRow>, Error> {
        self.log.read(&range, bytes_max)
    }

    fn blob(&self, id: ObjectId) -> Result<Option<Vec<u8>>, Error> {
        self.blobs.read(id)
    }

    fn audit(&self, from: u64, bytes_max: usize) -> Result<Vec<Record>, Error> {
        self.audit.read(from, bytes_max)
    }

    fn blob_reader(&self) -> Option<&BlobReader> {
        Some(&self.blobs)
    }

    fn spool(&self) -> Result<SnapshotSpool, Error> {
        Ok(SnapshotSpool::File(self.inbox.begin()?))
    }

    fn close(&self) {
        self.log.close();
        self.audit.close();
        self.blobs.close();
    }
}
