//! Work for the disk, and how several pieces of it become one transaction.

use std::mem::take;

use strongroom_audit::uses::UseBlock;
use strongroom_store::audit::ChangeRecord;
use strongroom_store::{AppliedEntry, LogPosition, LogRow};
use tokio::sync::oneshot;

use super::{AuditWork, IncomingSnapshot, InstalledSnapshot};
use crate::disk::{SnapshotSource, WriteBatch};

/// A piece of disk work.
pub(crate) enum DiskJob {
    /// Truncates the log. Answers when that is on disk.
    Truncate(u64, oneshot::Sender<()>),
    /// Appends to the log. Answers when that is on disk.
    Append(Vec<LogRow>, oneshot::Sender<()>),
    /// Saves the vote. Answers when it is on disk.
    Vote(Vec<u8>, oneshot::Sender<()>),
    /// Saves the commit position, soon.
    Committed(LogPosition),
    /// Writes the rows of applied entries, soon.
    Applied {
        entries: Vec<AppliedEntry>,
        to: LogPosition,
        members: Option<Vec<u8>>,
        bytes: usize,
    },
    Uses(UseBlock),
    /// An event of the audit log, written with the records of key use.
    Event(Box<ChangeRecord>),
    /// An audit command, and its waiting caller.
    Audit(AuditWork, oneshot::Sender<()>),
    /// Forgets the log's beginning, soon.
    Purge(LogPosition),
    /// Waits until all earlier work is on disk.
    Flush(oneshot::Sender<()>),
    /// Reads the state as it is on disk.
    Snapshot(oneshot::Sender<Option<SnapshotSource>>),
    /// The same, but a failure does not end the node.
    OptionalSnapshot(oneshot::Sender<Option<SnapshotSource>>),
    /// Replaces the state with a snapshot.
    Install(LogPosition, IncomingSnapshot, oneshot::Sender<InstalledSnapshot>),
}

impl DiskJob {
    /// Whether it writes the log or the vote, which a caller waits for.
    pub(super) fn is_of_log(&self) -> bool {
        matches!(self, Self::Truncate(..) | Self::Append(..) | Self::Vote(..))
    }

    /// Whether all earlier work must be written first.
    pub(super) fn needs_all(&self) -> bool {
        matches!(
            self,
            Self::Audit(..)
                | Self::Flush(_)
                | Self::Snapshot(_)
                | Self::OptionalSnapshot(_)
                | Self::Install(..)
        )
    }
}

/// One transaction, and the callers that wait for it.
#[derive(Default)]
pub(super) struct Transaction {
    pub(super) batch: WriteBatch,
    /// The log may forget up to here when that is applied on disk.
    pub(super) purge_to: Option<LogPosition>,
    /// Whether the batch has anything.
    pub(super) written: bool,
    /// It may use the reserve of a full disk.
    pub(super) essential: bool,
    /// Work that needs the disk for itself.
    pub(super) alone: Option<DiskJob>,
    /// These wait for the log, the vote or the allowance.
    done: Vec<oneshot::Sender<()>>,
    /// These wait for all of it.
    all_done: Vec<oneshot::Sender<()>>,
    /// These wait for a signature or a pruning of the audit chain.
    audited: Vec<oneshot::Sender<()>>,
}

impl Transaction {
    /// Gives the work back if it has to wait for the next transaction.
    pub(super) fn add(&mut self, work: DiskJob) -> Option<DiskJob> {
        match work {
            // A transaction truncates before it appends.
            DiskJob::Truncate(from, done) => {
                if self.written {
                    return Some(DiskJob::Truncate(from, done));
                }
                self.batch.truncate_from = Some(from);
                self.done.push(done);
            }
            DiskJob::Append(rows, done) => {
                self.batch.append.extend(rows);
                self.done.push(done);
            }
            DiskJob::Vote(vote, done) => {
                self.batch.vote = Some(vote);
                self.done.push(done);
            }
            DiskJob::Committed(position) => self.batch.committed = Some(position),
            DiskJob::Applied { entries, to, members, bytes: _ } => {
                self.batch.applied.extend(entries);
                let before = self.batch.applied_to.take().and_then(|(_, members)| members);
                self.batch.applied_to = Some((to, members.or(before)));
            }
            DiskJob::Uses(block) => self.batch.uses.push(block),
            DiskJob::Event(event) => self.batch.events.push(*event),
            DiskJob::Audit(AuditWork::Allow(uses_max), done) => {
                self.batch.allowance = Some(uses_max);
                self.done.push(done);
            }
            DiskJob::Audit(AuditWork::Sign(time_ms), done) => {
                self.batch.checkpoint_ms = Some(time_ms);
                self.audited.push(done);
            }
            DiskJob::Audit(AuditWork::Prune(_), _) if self.batch.prune.is_some() => {
                return Some(work);
            }
            DiskJob::Audit(AuditWork::Prune(prune), done) => {
                self.batch.prune = Some(prune);
                self.audited.push(done);
            }
            DiskJob::Purge(to) => self.purge_to = Some(to),
            DiskJob::Flush(done) => {
                self.all_done.push(done);
                return None;
            }
            DiskJob::Snapshot(_) | DiskJob::OptionalSnapshot(_) | DiskJob::Install(..) => {
                if self.written {
                    return Some(work);
                }
                self.alone = Some(work);
                return None;
            }
        }
        self.written = true;
        None
    }

    /// The disk is full: takes out the log, the vote and the allowance, which can't wait for room. Callers that
    /// wait for a signature or a pruning are refused.
    pub(super) fn split_off_essential(&mut self) -> Option<Self> {
        (self.batch.checkpoint_ms, self.batch.prune, self.essential) = (None, None, false);
        self.audited.clear();
        if self.done.is_empty() {
            return None;
        }
        let batch = WriteBatch {
            truncate_from: self.batch.truncate_from.take(),
            append: take(&mut self.batch.append),
            vote: self.batch.vote.take(),
            allowance: self.batch.allowance.take(),
            ..WriteBatch::default()
        };
        let done = take(&mut self.done);
        Some(Self { batch, done, written: true, essential: true, ..Self::default() })
    }

    /// Tells the callers that it is on disk.
    pub(super) fn answer(self) {
        for done in [self.done, self.all_done, self.audited].into_iter().flatten() {
            // A caller that is gone needs no answer.
            let _ = done.send(());
        }
    }
}
