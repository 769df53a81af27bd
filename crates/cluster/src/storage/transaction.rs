//! Work for the disk, and how several pieces of it become one transaction.

use std::mem::take;

use openraft::storage::LogFlushed;
use strongroom_store::audit::ChangeRecord;
use strongroom_store::{Applied, LogRow, Position};
use tokio::sync::oneshot;

use super::{AuditWork, Incoming, Installed};
use crate::disk::{Batch, SnapshotSource};
use crate::raft::TypeConfig;

/// A piece of disk work.
pub(super) enum Work {
    Truncate(u64, oneshot::Sender<()>),
    Append(Vec<LogRow>, LogFlushed<TypeConfig>),
    Vote(Vec<u8>, oneshot::Sender<()>),
    Committed(Position),
    Applied {
        entries: Vec<Applied>,
        to: Position,
        members: Option<Vec<u8>>,
        bytes: usize,
    },
    Uses(Vec<u8>),
    Event(Box<ChangeRecord>),
    /// An audit command, and its waiting caller.
    Audit(AuditWork, oneshot::Sender<()>),
    Purge(Position),
    /// Waits until all earlier work is on disk.
    Flush(oneshot::Sender<()>),
    Snapshot(oneshot::Sender<Option<SnapshotSource>>),
    Install(Position, Incoming, oneshot::Sender<Installed>),
}

impl Work {
    /// Whether it writes the log or the vote, which a caller waits for.
    pub(super) fn is_of_log(&self) -> bool {
        matches!(self, Self::Truncate(..) | Self::Append(..) | Self::Vote(..))
    }

    /// Whether all earlier work must be written first.
    pub(super) fn needs_all(&self) -> bool {
        matches!(self, Self::Audit(..) | Self::Flush(_) | Self::Snapshot(_) | Self::Install(..))
    }
}

/// One transaction, and the callers that wait for it.
#[derive(Default)]
pub(super) struct Transaction {
    pub(super) batch: Batch,
    /// The log may forget up to here when that is applied on disk.
    pub(super) purge_to: Option<Position>,
    /// Whether the batch has anything.
    pub(super) written: bool,
    /// It may use the reserve of a full disk.
    pub(super) essential: bool,
    /// Work that needs the disk for itself.
    pub(super) alone: Option<Work>,
    flushed: Vec<LogFlushed<TypeConfig>>,
    /// These wait for the log, the vote or the allowance.
    done: Vec<oneshot::Sender<()>>,
    /// These wait for all of it.
    all_done: Vec<oneshot::Sender<()>>,
    /// These wait for a signature or a pruning of the audit chain.
    audited: Vec<oneshot::Sender<()>>,
}

impl Transaction {
    /// Gives the work back if it has to wait for the next transaction.
    pub(super) fn add(&mut self, work: Work) -> Option<Work> {
        match work {
            // A transaction truncates before it appends.
            Work::Truncate(from, done) => {
                if self.written {
                    return Some(Work::Truncate(from, done));
                }
                self.batch.truncate_from = Some(from);
                self.done.push(done);
            }
            Work::Append(rows, flushed) => {
                self.batch.append.extend(rows);
                self.flushed.push(flushed);
            }
            Work::Vote(vote, done) => {
                self.batch.vote = Some(vote);
                self.done.push(done);
            }
            Work::Committed(position) => self.batch.committed = Some(position),
            Work::Applied { entries, to, members, bytes: _ } => {
                self.batch.applied.extend(entries);
                let before = self.batch.applied_to.take().and_then(|(_, members)| members);
                self.batch.applied_to = Some((to, members.or(before)));
            }
            Work::Uses(block) => self.batch.uses.push(block),
            Work::Event(event) => self.batch.events.push(*event),
            Work::Audit(AuditWork::Allow(uses_max), done) => {
                self.batch.allowance = Some(uses_max);
                self.done.push(done);
            }
            Work::Audit(AuditWork::Sign(time_ms), done) => {
                self.batch.checkpoint_ms = Some(time_ms);
                self.audited.push(done);
            }
            Work::Audit(AuditWork::Prune(_), _) if self.batch.prune.is_some() => return Some(work),
            Work::Audit(AuditWork::Prune(prune), done) => {
                self.batch.prune = Some(prune);
                self.audited.push(done);
            }
            Work::Purge(to) => self.purge_to = Some(to),
            Work::Flush(done) => {
                self.all_done.push(done);
                return None;
            }
            Work::Snapshot(_) | Work::Install(..) => {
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
        if self.flushed.is_empty() && self.done.is_empty() {
            return None;
        }
        let batch = Batch {
            truncate_from: self.batch.truncate_from.take(),
            append: take(&mut self.batch.append),
            vote: self.batch.vote.take(),
            allowance: self.batch.allowance.take(),
            ..Batch::default()
        };
        let (flushed, done) = (take(&mut self.flushed), take(&mut self.done));
        Some(Self { batch, flushed, done, written: true, essential: true, ..Self::default() })
    }

    /// Tells the callers that it is on disk.
    pub(super) fn answer(self) {
        for flushed in self.flushed {
            flushed.log_io_completed(Ok(()));
        }
        for done in [self.done, self.all_done, self.audited].into_iter().flatten() {
            // A caller that is gone needs no answer.
            let _ = done.send(());
        }
    }
}
