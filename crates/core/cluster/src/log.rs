//! The log as openraft sees it: on the disk, with its newest entries in memory.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{AnyError, EntryPayload, LogState, RaftLogReader, StorageIOError};
use strongroom_crypto::Hash;
use strongroom_wire::limits::BATCH_BYTES_ENOUGH;
use strongroom_wire::peer::EntryDigest;
use tokio::sync::oneshot;

use crate::convert::to_wire_log_id;
use crate::delays::DelayTracker;
use crate::disk::{Disk, DiskReader};
use crate::raft::{Entry, LogId, StorageError, TypeConfig, Vote};
use crate::shared::RecoveryFence;
use crate::storage::{DiskJob, Storage};
use crate::{Error, lock, payload, sealing};

/// Entries in memory, in bytes: they are read at once to be sent and applied.
const CACHE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// An entry's overhead in memory.
const ENTRY_BYTES: usize = 128;

/// The log. Clones share it.
#[derive(Clone)]
pub(crate) struct RaftLog {
    inner: Arc<LogShared>,
}

struct LogShared {
    storage: Arc<Storage>,
    reader: Arc<dyn DiskReader>,
    fence: Arc<RecoveryFence>,
    delays: Arc<DelayTracker>,
    state: Mutex<LogCache>,
}

struct LogCache {
    vote: Option<Vote>,
    purged: Option<LogId>,
    last: Option<LogId>,
    committed: Option<LogId>,
    cache: BTreeMap<u64, Entry>,
    cache_bytes: usize,
}

impl RaftLog {
    /// Reads the log's position from a disk, before the disk goes to its owner.
    ///
    /// # Errors
    /// If the vote is malformed.
    pub(crate) fn open(
        disk: &dyn Disk,
        fence: Arc<RecoveryFence>,
        delays: Arc<DelayTracker>,
    ) -> Result<impl FnOnce(Arc<Storage>) -> Self + use<>, Error> {
        let reader = disk.reader();
        let vote = match disk.vote() {
            Some(bytes) => {
                let (vote, stored) = payload::decode_vote(&bytes)?;
                fence.raise(stored);
                // A restarted leader must be elected again. Otherwise a rolled-back disk could reuse entry ids that
                // others already have.
                Some(Vote::new(vote.leader_id.term, vote.leader_id.node_id))
            }
            None => None,
        };
        let log = disk.log_state();
        let state = LogCache {
            vote,
            purged: log.purged.as_ref().map(payload::log_id),
            last: log.last.as_ref().map(payload::log_id),
            committed: disk.committed().as_ref().map(payload::log_id),
            cache: BTreeMap::new(),
            cache_bytes: 0,
        };
        Ok(move |storage| Self {
            inner: Arc::new(LogShared { storage, reader, fence, delays, state: Mutex::new(state) }),
        })
    }

    /// The newest vote, which may not be on disk yet. Raft's metrics have the one that is.
    pub(crate) fn vote(&self) -> Vote {
        lock(&self.inner.state).vote.unwrap_or_default()
    }

    /// The last entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        lock(&self.inner.state).last
    }

    /// The last entry that is known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        lock(&self.inner.state).committed
    }

    /// The index of the first of a current leader's entries that differs from a committed one here.
    pub(crate) fn contradicted_by(&self, entries: impl Iterator<Item = LogId>) -> Option<u64> {
        let committed = self.committed()?;
        let differs = |theirs: &LogId| {
            *theirs != committed
                && self.committed_entry(theirs.index).is_some_and(|own| own.log_id != *theirs)
        };
        entries
            .take_while(|theirs| theirs.index <= committed.index)
            .find(differs)
            .map(|id| id.index)
    }

    /// A committed entry, for a comparison. Its id is not enough: a leader whose disk was put back uses ids again.
    pub(crate) fn digest(&self, index: u64) -> Option<EntryDigest> {
        let entry = self.committed_entry(index)?;
        let sha256 = match &entry.payload {
            EntryPayload::Normal(payload) => Hash::Sha256.digest(&payload.0).as_slice().to_vec(),
            EntryPayload::Blank | EntryPayload::Membership(_) => Vec::new(),
        };
        Some(EntryDigest { place: Some(to_wire_log_id(&entry.log_id)), sha256 })
    }

    /// The epoch of the key that sealed the oldest committed entry; `None` if there is no such entry.
    pub(crate) fn oldest_epoch(&self) -> Option<u64> {
        let first = lock(&self.inner.state).purged.map_or(0, |purged| purged.index + 1);
        (first..).map_while(|index| self.committed_entry(index)).find_map(|entry| {
            let EntryPayload::Normal(batch) = &entry.payload else { return None };
            sealing::epoch_of(&payload::open_batch(batch).ok()?.entries.first()?.sealed)
        })
    }

    /// `None` if it is not committed, is purged, or does not read; Raft reports the last when it needs the entry.
    fn committed_entry(&self, index: u64) -> Option<Entry> {
        let purged = lock(&self.inner.state).purged;
        if index > self.committed()?.index || purged.is_some_and(|purged| index <= purged.index) {
            return None;
        }
        self.read((index, index + 1), usize::MAX).ok()?.pop()
    }

    /// A snapshot took the place of the log, or of its beginning.
    pub(crate) fn replaced(&self, log: &strongroom_store::LogState) {
        let mut state = lock(&self.inner.state);
        state.purged = log.purged.as_ref().map(payload::log_id);
        state.last = log.last.as_ref().map(payload::log_id);
        state.committed = state.committed.max(state.purged);
        let first = state.purged.map_or(0, |purged| purged.index + 1);
        let next = state.last.map_or(0, |last| last.index + 1);
        let mut kept = state.cache.split_off(&first);
        kept.split_off(&next);
        state.cache_bytes = kept.values().map(size).sum();
        state.cache = kept;
    }

    /// Waits until a job is on disk.
    async fn write(
        &self,
        job: impl FnOnce(oneshot::Sender<()>) -> DiskJob,
    ) -> Result<(), AnyError> {
        self.inner.delays.time_write(self.inner.storage.request(job)).await.map_err(|_| gone())
    }

    // openraft's traits require this error type.
    #[expect(clippy::result_large_err)]
    fn read(&self, range: (u64, u64), bytes_max: usize) -> Result<Vec<Entry>, StorageError> {
        let (start, end) = range;
        {
            let state = lock(&self.inner.state);
            let first = state.cache.keys().next().copied();
            if first.is_some_and(|first| first <= start) || start >= end {
                let mut bytes = 0;
                let found = state.cache.range(start..end.max(start)).map(|(_, entry)| entry);
                let fits = |entry: &&Entry| {
                    let first = bytes == 0;
                    bytes += size(entry);
                    first || bytes <= bytes_max
                };
                return Ok(found.take_while(fits).cloned().collect());
            }
        }
        let rows = self.inner.reader.log(start..end, bytes_max);
        let rows = rows.map_err(|error| StorageIOError::read_logs(AnyError::new(&error)))?;
        rows.iter()
            .map(payload::from_row)
            .collect::<Result<_, _>>()
            .map_err(|error| StorageIOError::read_logs(AnyError::new(&error)).into())
    }
}

impl LogCache {
    fn cache(&mut self, entry: Entry) {
        self.cache_bytes += size(&entry);
        self.cache.insert(entry.log_id.index, entry);
    }

    /// Drops the oldest, which are on disk.
    fn shrink(&mut self, on_disk: u64) {
        while self.cache_bytes > CACHE_BYTES_MAX
            && self.cache.first_key_value().is_some_and(|(index, _)| *index < on_disk)
        {
            if let Some((_, entry)) = self.cache.pop_first() {
                self.cache_bytes -= size(&entry);
            }
        }
    }
}

fn size(entry: &Entry) -> usize {
    ENTRY_BYTES
        + match &entry.payload {
            EntryPayload::Normal(payload) => payload.0.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => ENTRY_BYTES,
        }
}

/// The disk's owner is gone: its fatal handler has run.
pub(crate) fn gone() -> AnyError {
    AnyError::error("the store is closed")
}

impl RaftLogReader<TypeConfig> for RaftLog {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry>, StorageError> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.read((start, end), usize::MAX)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, StorageError> {
        self.read((start, end), BATCH_BYTES_ENOUGH)
    }
}

impl RaftLogStorage<TypeConfig> for RaftLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        let state = lock(&self.inner.state);
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        lock(&self.inner.state).vote = Some(*vote);
        let encoded = payload::encode_vote(vote, self.inner.fence.get());
        let written = self.write(|done| DiskJob::Vote(encoded, done)).await;
        Ok(written.map_err(StorageIOError::write_vote)?)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(lock(&self.inner.state).vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        if let Some(committed) = committed {
            lock(&self.inner.state).committed = Some(committed);
            self.inner.storage.add(DiskJob::Committed(payload::position(&committed)));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(lock(&self.inner.state).committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<TypeConfig>,
    ) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let mut rows = Vec::new();
        {
            let mut state = lock(&self.inner.state);
            // Earlier entries were flushed: openraft waits for each append.
            let on_disk = state.last.map_or(0, |last| last.index + 1);
            for entry in entries {
                rows.push(payload::to_row(&entry));
                state.last = Some(entry.log_id);
                state.cache(entry);
            }
            state.shrink(on_disk);
        }
        self.write(|done| DiskJob::Append(rows, done)).await.map_err(StorageIOError::write_logs)?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId) -> Result<(), StorageError> {
        {
            let mut state = lock(&self.inner.state);
            for (_, entry) in state.cache.split_off(&from.index) {
                state.cache_bytes -= size(&entry);
            }
        }
        let written = self.write(|done| DiskJob::Truncate(from.index, done)).await;
        written.map_err(StorageIOError::write_logs)?;
        let before = match from.index.checked_sub(1) {
            Some(index) => self.read((index, from.index), usize::MAX)?.pop().map(|e| e.log_id),
            None => None,
        };
        let mut state = lock(&self.inner.state);
        state.last = before.or(state.purged);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), StorageError> {
        {
            let mut state = lock(&self.inner.state);
            if state.purged.is_some_and(|purged| purged.index >= upto.index) {
                return Ok(());
            }
            let kept = state.cache.split_off(&(upto.index + 1));
            for (_, entry) in std::mem::replace(&mut state.cache, kept) {
                state.cache_bytes -= size(&entry);
            }
            state.purged = Some(upto);
            if state.last.is_none_or(|last| last.index < upto.index) {
                state.last = Some(upto);
            }
        }
        self.inner.storage.add(DiskJob::Purge(payload::position(&upto)));
        Ok(())
    }
}
