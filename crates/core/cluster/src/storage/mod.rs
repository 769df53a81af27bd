//! The one owner of the disk. All pending work goes into one transaction, so that one fsync serves many.
//!
//! [`Storage`] is the handle by which the node adds work. `queue` schedules the writes, `transaction` puts work
//! together, and `owner` writes it.

mod queue;
mod transaction;
mod worker;
mod write_times;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use strongroom_audit::uses::UseBlock;
use strongroom_crypto::SecretBytes;
use strongroom_store::LogState;
use strongroom_store::audit::{Checkpoint, PruneRequest, StoredRange};
use strongroom_vault::{ReplicationError, State};
use strongroom_wire::position::DiskPosition;
use tokio::sync::oneshot;

pub(crate) use self::transaction::DiskJob;
use self::worker::DiskWorker;
use crate::delays::DelayTracker;
use crate::disk::{Disk, SpooledSnapshot};
use crate::options::StorageExecutor;
use crate::overlay::WriteOverlay;
use crate::raft::{LogId, Vote};
use crate::{Error, lock, payload};

/// A caller that a slow disk holds up looks again after this long.
const HELD_UP: Duration = Duration::from_secs(3600);

/// A snapshot's chunks in the clear, as they are installed.
pub(crate) type PlainChunks =
    Box<dyn Iterator<Item = Result<SecretBytes, strongroom_store::Error>> + Send>;

/// The result of installing a snapshot: the state, if any, and the log's extent.
pub(crate) type InstalledSnapshot = Result<(Option<State>, LogState), strongroom_store::Error>;

/// A snapshot that replaces the state.
pub(crate) enum IncomingSnapshot {
    /// For an HSM. It reads the chunks again if the disk was full.
    Install(Box<dyn Fn() -> Result<PlainChunks, strongroom_store::Error> + Send>),
    /// For a witness: with its members, and the secrets that each HSM needs to open it.
    Keep { members: Vec<u8>, secrets: Vec<u8>, chunks: SpooledSnapshot },
}

/// A command for the audit log.
pub(crate) enum AuditWork {
    /// This many key uses may be without a record.
    Allow(u64),
    /// The chain is signed, at this time.
    Sign(u64),
    /// The chain loses its beginning.
    Prune(PruneRequest),
}

/// The positions that would survive a crash.
#[derive(Clone, Debug)]
pub(crate) struct DurablePositions {
    /// The audit chain's extent.
    pub(crate) extent: StoredRange,
    /// The chain's newest checkpoint since the start.
    pub(crate) checkpoint: Option<Checkpoint>,
    pub(crate) vote: Vote,
    /// The log's last entry.
    pub(crate) last: Option<LogId>,
}

impl DurablePositions {
    pub(crate) fn of(disk: &dyn Disk) -> Self {
        let (extent, checkpoint) = disk.audit();
        // A vote that does not decode keeps the log from opening.
        let vote = disk.vote().and_then(|bytes| payload::decode_vote(&bytes).ok());
        let last = disk.log_state().last.as_ref().map(payload::log_id);
        Self { extent, checkpoint, vote: vote.unwrap_or_default().0, last }
    }

    /// How far the disk of this member has come, in this start.
    pub(crate) fn position(&self, node: u64, boot: u64) -> DiskPosition {
        let leader = self.vote.leader_id;
        DiskPosition {
            node,
            boot,
            term: leader.term,
            voted_for: leader.node_id,
            last: self.last.map_or(0, |last| last.index),
            last_is_current: self.last.is_some_and(|last| last.leader_id == leader),
            loss_accepted: false,
        }
    }
}

/// The handle of the disk's owner.
pub(crate) struct Storage {
    owner: Arc<DiskWorker>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Storage {
    /// Starts the owner of `disk`. In a task, it must be called in the runtime.
    ///
    /// # Errors
    /// If no thread can be started.
    pub(crate) fn start(
        disk: Box<dyn Disk>,
        executor: StorageExecutor,
        delays: Arc<DelayTracker>,
        overlay: Arc<WriteOverlay>,
        fatal: Arc<dyn Fn(&Error) + Send + Sync>,
    ) -> Result<Self, Error> {
        let owner = Arc::new(DiskWorker::new(&*disk, delays, overlay, fatal));
        let running = owner.clone();
        let thread = match executor {
            StorageExecutor::Thread => {
                let thread = std::thread::Builder::new()
                    .name("storage".to_owned())
                    .spawn(move || running.run_thread(disk))
                    .map_err(Error::Thread)?;
                Some(thread)
            }
            StorageExecutor::Task(latency) => {
                tokio::spawn(async move { running.run_task(disk, latency).await });
                None
            }
        };
        Ok(Self { owner, thread: Mutex::new(thread) })
    }

    /// Queues a job.
    pub(crate) fn add(&self, job: DiskJob) {
        self.owner.add(job);
    }

    /// Queues a job that answers when it is done. The receiver fails if the job is dropped.
    pub(crate) fn request<T>(
        &self,
        job: impl FnOnce(oneshot::Sender<T>) -> DiskJob,
    ) -> oneshot::Receiver<T> {
        let (done, answer) = oneshot::channel();
        self.add(job(done));
        answer
    }

    /// Adds a block of key-use records. If a slow disk has left no room, waits until it has caught up: keys are then
    /// used as fast as their use can be recorded.
    pub(crate) fn append_uses(&self, block: UseBlock) -> Result<(), ReplicationError> {
        let bytes = block.bytes();
        loop {
            {
                let mut waiting = lock(&self.owner.queue);
                if let Some(reason) = &waiting.closed {
                    return Err(reason.clone());
                }
                if waiting.has_room_for(bytes) {
                    waiting.push(DiskJob::Uses(block));
                    self.owner.wake();
                    return Ok(());
                }
            }
            self.owner.emptied.wait(HELD_UP, || {
                let waiting = lock(&self.owner.queue);
                waiting.closed.is_some() || waiting.has_room_for(bytes)
            });
        }
    }

    /// The positions on disk.
    pub(crate) fn durable(&self) -> DurablePositions {
        lock(&self.owner.durable).clone()
    }

    /// Whether the disk is full.
    pub(crate) fn is_full(&self) -> bool {
        self.owner.full.load(Ordering::Acquire)
    }

    /// Takes the disk for full before a write has failed.
    pub(crate) fn found_full(&self) {
        lock(&self.owner.queue).found_full();
        self.owner.wake();
    }

    /// Whether more records of key use can be kept.
    pub(crate) fn takes_uses(&self) -> bool {
        !self.is_full() || lock(&self.owner.queue).takes_uses()
    }

    /// Uses of keys whose records are on disk, since the start.
    pub(crate) fn uses_kept(&self) -> u64 {
        self.owner.uses_kept.load(Ordering::Acquire)
    }

    /// Whether the disk takes more.
    pub(crate) fn is_open(&self) -> Result<(), ReplicationError> {
        lock(&self.owner.queue).closed.clone().map_or(Ok(()), Err)
    }

    /// The last appended entry that is on disk; `None` after a start or a truncation.
    pub(crate) fn kept(&self) -> Option<LogId> {
        *lock(&self.owner.kept)
    }

    /// Transactions since the start.
    pub(crate) fn transactions(&self) -> u64 {
        self.owner.transactions.load(Ordering::Relaxed)
    }

    /// How long a transaction takes lately.
    pub(crate) fn write_time(&self) -> Option<Duration> {
        lock(&self.owner.write_times).typical(std::time::Instant::now())
    }

    /// Refuses new work, writes the pending work, and closes the disk.
    pub(crate) fn close(&self) {
        let mut waiting = lock(&self.owner.queue);
        waiting.closed.get_or_insert(ReplicationError::Stopping);
        self.owner.wake();
        drop(waiting);
        self.owner.emptied.notify();
    }

    /// Waits until the disk is closed, if it has a thread.
    pub(crate) fn join(&self) {
        let thread = lock(&self.thread).take();
        if let Some(thread) = thread {
            // The thread catches its panics, and has reported them.
            let _ = thread.join();
        }
    }

    /// Whether the disk is closed.
    pub(crate) fn has_ended(&self) -> bool {
        self.owner.ended.load(Ordering::Acquire)
    }
}
