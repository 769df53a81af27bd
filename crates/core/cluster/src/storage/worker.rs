//! The thread, or the simulation's task, that writes the queued work.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use strongroom_audit::uses;
use strongroom_store::Error as DiskError;
use strongroom_vault::{ReplicationError, WaitCondition};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::queue::{NextAction, WriteQueue};
use super::transaction::{DiskJob, Transaction};
use super::write_times::WriteTimes;
use super::{DurablePositions, IncomingSnapshot};
use crate::delays::DelayTracker;
use crate::disk::Disk;
use crate::options::DiskLatency;
use crate::overlay::WriteOverlay;
use crate::raft::LogId;
use crate::{Error, lock, payload};

/// The state that the owner shares with its handle.
pub(super) struct DiskWorker {
    pub(super) queue: Mutex<WriteQueue>,
    arrived: Condvar,
    arrived_in_task: Notify,
    /// Work was taken, or the queue closed.
    pub(super) emptied: WaitCondition,
    pub(super) ended: AtomicBool,
    pub(super) full: AtomicBool,
    pub(super) transactions: AtomicU64,
    /// Uses of keys whose records are on disk, since the start.
    pub(super) uses_kept: AtomicU64,
    pub(super) durable: Mutex<DurablePositions>,
    /// The last entry that was appended since the start, once it is on disk.
    pub(super) kept: Mutex<Option<LogId>>,
    pub(super) write_times: Mutex<WriteTimes>,
    delays: Arc<DelayTracker>,
    overlay: Arc<WriteOverlay>,
    fatal: Arc<dyn Fn(&Error) + Send + Sync>,
}

impl DiskWorker {
    pub(super) fn new(
        disk: &dyn Disk,
        delays: Arc<DelayTracker>,
        overlay: Arc<WriteOverlay>,
        fatal: Arc<dyn Fn(&Error) + Send + Sync>,
    ) -> Self {
        Self {
            queue: Mutex::default(),
            arrived: Condvar::new(),
            arrived_in_task: Notify::new(),
            emptied: WaitCondition::new(),
            ended: false.into(),
            full: false.into(),
            transactions: 0.into(),
            uses_kept: 0.into(),
            durable: Mutex::new(DurablePositions::of(disk)),
            kept: Mutex::default(),
            write_times: Mutex::default(),
            delays,
            overlay,
            fatal,
        }
    }

    pub(super) fn add(&self, work: DiskJob) {
        let mut queue = lock(&self.queue);
        // After the end the caller sees its sender dropped.
        if !self.ended.load(Ordering::Acquire) {
            queue.push(work);
            self.wake();
        }
    }

    pub(super) fn wake(&self) {
        self.arrived.notify_one();
        self.arrived_in_task.notify_one();
    }

    pub(super) fn run_thread(&self, mut disk: Box<dyn Disk>) {
        let ended = catch_unwind(AssertUnwindSafe(|| {
            loop {
                let mut queue = lock(&self.queue);
                match self.next(&mut queue) {
                    NextAction::Write(transaction) => {
                        drop(queue);
                        self.write(&mut *disk, transaction)?;
                    }
                    NextAction::LookForRoom => {
                        drop(queue);
                        self.look_for_room(&mut *disk);
                    }
                    NextAction::Wait(Some(due)) => {
                        drop(self.arrived.wait_timeout(queue, due - Instant::now()))
                    }
                    NextAction::Wait(None) => drop(self.arrived.wait(queue)),
                    NextAction::End => return Ok(()),
                }
            }
        }));
        self.end(disk, ended.unwrap_or(Err(Error::Panicked)));
    }

    pub(super) async fn run_task(&self, mut disk: Box<dyn Disk>, latency: DiskLatency) {
        let ended = loop {
            let next = self.next(&mut lock(&self.queue));
            match next {
                NextAction::Write(transaction) => {
                    tokio::time::sleep(latency(&transaction.batch)).await;
                    if let Err(error) = self.write(&mut *disk, transaction) {
                        break Err(error);
                    }
                }
                NextAction::LookForRoom => self.look_for_room(&mut *disk),
                NextAction::Wait(Some(due)) => {
                    drop(tokio::time::timeout_at(due, self.arrived_in_task.notified()).await)
                }
                NextAction::Wait(None) => self.arrived_in_task.notified().await,
                NextAction::End => break Ok(()),
            }
        };
        self.end(disk, ended);
    }

    fn next(&self, queue: &mut WriteQueue) -> NextAction {
        match (self.full.swap(queue.is_full(), Ordering::AcqRel), queue.is_full()) {
            (false, true) => {
                tracing::error!("disk full: this HSM accepts no changes until you free some space")
            }
            // The line above may not have found room.
            (true, false) => tracing::warn!("the disk was full, and has room again"),
            _ => {}
        }
        queue.next(Instant::now())
    }

    fn look_for_room(&self, disk: &mut dyn Disk) {
        if disk.refill_reserve() {
            lock(&self.queue).found_room();
        }
    }

    fn write(&self, disk: &mut dyn Disk, mut transaction: Box<Transaction>) -> Result<(), Error> {
        self.emptied.notify();
        loop {
            match self.try_write(disk, &mut transaction) {
                Ok(()) => break transaction.answer(),
                Err(DiskError::Full) if transaction.essential && disk.spend_reserve() => {}
                Err(DiskError::Full) if lock(&self.queue).closed.is_none() => {
                    break lock(&self.queue).hold(transaction);
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// After [`DiskError::Full`] the transaction can be tried again.
    fn try_write(
        &self,
        disk: &mut dyn Disk,
        transaction: &mut Transaction,
    ) -> Result<(), DiskError> {
        let batch = &mut transaction.batch;
        if let Some(to) = transaction.purge_to.take() {
            let applied = batch.applied_to.as_ref().map(|(position, _)| *position);
            if applied.or(disk.applied().position).is_some_and(|applied| applied.index >= to.index)
            {
                batch.purge_to = Some(to);
            } else {
                // A snapshot that is not installed yet: this one comes after it.
                lock(&self.queue).purge_to.get_or_insert(to);
            }
        }
        if transaction.written {
            lock(&self.write_times).begin(std::time::Instant::now());
            let committed = disk.commit(batch);
            lock(&self.write_times).end(std::time::Instant::now());
            committed?;
            self.delays.transaction_finished();
            self.transactions.fetch_add(1, Ordering::Relaxed);
            let uses: u64 = batch.uses.iter().map(|block| uses::count(&block.body)).sum();
            self.uses_kept.fetch_add(uses, Ordering::AcqRel);
            let appended = batch.append.last().map(|last| payload::log_id(&last.position()));
            if appended.is_some() || batch.truncate_from.is_some() {
                *lock(&self.kept) = appended;
            }
            if let Some(last) = batch.applied.last() {
                self.overlay.written(last.index);
            }
        }
        work_alone(disk, &mut transaction.alone)?;
        *lock(&self.durable) = DurablePositions::of(disk);
        Ok(())
    }

    fn end(&self, disk: Box<dyn Disk>, ended: Result<(), Error>) {
        match ended {
            Ok(()) => {
                if let Err(error) = disk.close() {
                    // All that was answered is on disk; the next start reads the write-ahead log.
                    tracing::error!(%error, "the store was not closed cleanly");
                }
            }
            Err(Error::Store(DiskError::Full)) => {
                // As after a crash: the next start says in the audit log how many uses may lack a record.
                tracing::error!(
                    "disk full: this HSM is stopping without writing its last key usage records to the audit log"
                );
            }
            Err(error) => {
                // The disk's content is unknown, so no caller may get an answer. The handler ends the process.
                (self.fatal)(&error);
                lock(&self.queue).closed = Some(ReplicationError::Storage(error.to_string()));
            }
        }
        self.ended.store(true, Ordering::Release);
        // Dropping the senders wakes the waiters.
        lock(&self.queue).clear();
        self.emptied.notify();
    }
}

/// Reads or installs a snapshot. The work stays in place if the disk is full.
fn work_alone(disk: &mut dyn Disk, work: &mut Option<DiskJob>) -> Result<(), DiskError> {
    let installed = match work {
        Some(DiskJob::Install(position, incoming, _)) => match incoming {
            IncomingSnapshot::Install(read) => {
                read().and_then(|mut chunks| disk.install(*position, &mut chunks)).map(Some)
            }
            IncomingSnapshot::Keep { members, secrets, chunks } => {
                disk.keep(*position, members, secrets, chunks).map(|()| None)
            }
        },
        _ => Ok(None),
    };
    if matches!(installed, Err(DiskError::Full)) {
        return Err(DiskError::Full);
    }
    match work.take() {
        Some(DiskJob::Snapshot(done)) => drop(done.send(disk.snapshot()?)),
        Some(DiskJob::OptionalSnapshot(done)) => drop(done.send(disk.snapshot().ok().flatten())),
        Some(DiskJob::Install(_, _, done)) => {
            drop(done.send(installed.map(|state| (state, disk.log_state()))))
        }
        _ => {}
    }
    Ok(())
}
