//! The store's one writer.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use rusqlite::{Connection, TransactionBehavior};
use strongroom_vault::LogIndex;

use crate::audit::{self, AuditReader, Checkpoint, Record, StoredRange};
use crate::head::StoreHead;
use crate::sealing::{BootInfo, RowOpener, RowSealer};
use crate::signer::AuditSigner;
use crate::write::TransactionWriter;
use crate::{
    DataDirectory, Error, LogPosition, LogReader, LogRow, LogState, ReaderPool, RetainedSnapshot,
    SnapshotInbox, WriteBatch, log,
};

/// SQLite begins its write-ahead log anew at 4 MB, after the transaction that has passed that.
const USUAL_WAL_BYTES_MAX: u64 = 8 << 20;

/// The one writer of a data folder, which it keeps locked.
pub struct Store {
    pub(crate) connection: Connection,
    pub(crate) folder: DataDirectory,
    /// The database's file.
    pub(crate) path: PathBuf,
    pub(crate) opener: Arc<RowOpener>,
    pub(crate) sealer: RowSealer,
    pub(crate) head: StoreHead,
    pub(crate) membership: Option<Vec<u8>>,
    pub(crate) kept: Option<RetainedSnapshot>,
    pub(crate) inbox: SnapshotInbox,
    pub(crate) boot: BootInfo,
    pub(crate) signer: AuditSigner,
    pub(crate) failed: bool,
}

impl Store {
    /// This start of the HSM.
    #[must_use]
    pub fn boot(&self) -> BootInfo {
        self.boot
    }

    /// Gives back the space of a write-ahead log that a large transaction has left. It is best effort: a reader may be in the way.
    pub fn shrink_write_ahead_log(&self) {
        let file = self.path.with_extension("db-wal");
        if file.metadata().is_ok_and(|it| it.len() > USUAL_WAL_BYTES_MAX) {
            let _ = self.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()));
        }
    }

    /// The folder.
    #[must_use]
    pub fn folder(&self) -> &DataDirectory {
        &self.folder
    }

    /// How far the rows reflect the log: the last log entry that is applied, the members up to it as
    /// the replication encoded them, and the vault's index. Entries that follow in the log are applied
    /// again when Raft says that they are committed.
    #[must_use]
    pub fn applied(&self) -> (Option<LogPosition>, Option<&[u8]>, LogIndex) {
        (self.head.applied, self.membership.as_deref(), self.head.index)
    }

    /// Where the log begins and ends.
    #[must_use]
    pub fn log_state(&self) -> LogState {
        self.head.log
    }

    /// Raft's vote, as it was given.
    #[must_use]
    pub fn vote(&self) -> Option<&[u8]> {
        self.head.vote.as_deref()
    }

    /// The last entry that Raft knew to be committed.
    #[must_use]
    pub fn committed(&self) -> Option<LogPosition> {
        self.head.committed
    }

    /// Writes a batch in one transaction. When it returns, the batch is on disk.
    ///
    /// # Errors
    /// After [`Error::Full`] nothing has changed. Any other error is final, because the disk's content is unknown
    /// (after a failed fsync the kernel may call dirty pages clean): the store takes nothing more, and the process must
    /// end.
    pub fn commit(&mut self, batch: &WriteBatch) -> Result<(), Error> {
        self.transact(false, |writer| writer.batch(batch))?;
        if let Some((_, Some(membership))) = &batch.applied_to {
            self.membership = Some(membership.clone());
        }
        Ok(())
    }

    /// The log entries of `range` that are there. [`LogReader`] does the same for other threads.
    ///
    /// # Errors
    /// [`Error::Tampered`], or a database error.
    pub fn log(&self, range: Range<u64>) -> Result<Vec<LogRow>, Error> {
        log::read(&self.connection, &self.opener, &range, usize::MAX)
    }

    /// A reader of the log, for other threads.
    #[must_use]
    pub fn log_reader(&self) -> LogReader {
        LogReader { readers: ReaderPool::new(self.path.clone(), self.opener.clone()) }
    }

    /// The inbox for peers' snapshots, for other threads.
    #[must_use]
    pub fn inbox(&self) -> SnapshotInbox {
        self.inbox.clone()
    }

    /// Audit records from `from` on, at most `count`.
    ///
    /// # Errors
    /// [`Error::Tampered`], or a database error.
    pub fn audit(&self, from: u64, count: usize) -> Result<Vec<Record>, Error> {
        audit::records(&self.connection, &self.opener, from, count)
    }

    /// A reader of the audit chain, for other threads.
    #[must_use]
    pub fn audit_reader(&self) -> AuditReader {
        AuditReader { readers: ReaderPool::new(self.path.clone(), self.opener.clone()) }
    }

    /// The audit chain's extent.
    #[must_use]
    pub fn audit_extent(&self) -> StoredRange {
        StoredRange {
            chain_id: self.head.audit_chain_id,
            before: self.head.audit_pruned,
            end: self.head.audit,
            bytes: self.head.audit_bytes,
        }
    }

    /// The newest checkpoint since the start.
    #[must_use]
    pub fn checkpoint(&self) -> Option<&Checkpoint> {
        self.head.checkpoint.as_ref()
    }

    /// Checks the whole audit chain, from its first record that is there to its head.
    ///
    /// # Errors
    /// [`Error::Tampered`] with the first record that fails its check, or a database error.
    pub fn verify_audit(&self) -> Result<(), Error> {
        audit::check(&self.connection, &self.opener, &self.head, 1)
    }

    /// Notes that the HSM stopped cleanly, moves all into the main file and unlocks the folder.
    ///
    /// # Errors
    /// If the disk fails. Committed data is still safe.
    pub fn close(mut self) -> Result<(), Error> {
        self.transact(true, |_| Ok(()))?;
        self.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()))?;
        self.connection.close().map_err(|(_, error)| error)?;
        Ok(())
    }

    /// Runs `write` in one transaction. A full disk, or a malformed or unreadable snapshot, changes nothing;
    /// any other error is final.
    pub(crate) fn transact<T>(
        &mut self,
        clean: bool,
        write: impl FnOnce(&mut TransactionWriter<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if self.failed {
            return Err(Error::Failed);
        }
        // Counts as failed until the commit succeeds.
        self.failed = true;
        let written = self.try_transact(clean, write);
        if matches!(written, Err(Error::Full)) && self.connection.is_autocommit() {
            // SQLite has rolled it back.
            self.failed = false;
        }
        written
    }

    fn try_transact<T>(
        &mut self,
        clean: bool,
        write: impl FnOnce(&mut TransactionWriter<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut head = self.head.clone();
        head.clean = clean;
        let transaction =
            self.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let mut writer = TransactionWriter::new(
            &transaction,
            &self.opener,
            &mut self.sealer,
            &mut head,
            &self.signer,
        );
        let written = match write(&mut writer) {
            Err(error @ (Error::Snapshot(_) | Error::Io { .. })) => {
                drop(writer);
                transaction.rollback()?;
                self.failed = false;
                return Err(error);
            }
            written => written?,
        };
        writer.finish()?;
        transaction.commit()?;
        self.head = head;
        self.failed = false;
        Ok(written)
    }
}
