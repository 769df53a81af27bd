//! Writing one batch into one transaction.

use std::collections::BTreeMap;
use std::ops::Range;

use prost::Message;
use rusqlite::{Connection, ErrorCode, OptionalExtension};
use strongroom_vault::{LogIndex, ObjectId, StateChange};
use zeroize::Zeroizing;

use crate::audit::{
    AllowanceRecord, ChangeRecord, DESTROYED_KEYS_MAX, InstallRecord, PruneRequest, PrunedRecord,
    RecordKind,
};
use crate::database::{signed, unsigned};
use crate::head::{self, StoreHead};
use crate::multiset_hash::{MultisetHash, RowHash};
use crate::overwrite::OverwriteBudget;
use crate::sealing::{RowAddress, RowOpener, RowSealer, Table};
use crate::signer::AuditSigner;
use crate::{
    AppliedEntry, Error, LogPosition, LogRow, LogState, WriteBatch, log, membership,
    retained_snapshot,
};

/// A row's final value in a batch, with the index that wrote it; `None` if deleted.
type FinalValue<'a> = Option<(&'a [u8], LogIndex)>;

/// A batch's net changes, since an entry may undo an earlier one.
#[derive(Default)]
struct NetChanges<'a> {
    /// Whether the batch deletes all earlier rows.
    clear: bool,
    records: BTreeMap<&'a [u8], FinalValue<'a>>,
    blobs: BTreeMap<ObjectId, FinalValue<'a>>,
}

impl<'a> NetChanges<'a> {
    fn of(entries: &'a [AppliedEntry]) -> Self {
        let mut net = Self::default();
        for entry in entries {
            for change in &entry.changes {
                net.fold(entry.index, change);
            }
        }
        net
    }

    fn fold(&mut self, index: LogIndex, change: &'a StateChange) {
        match change {
            StateChange::Put { key, value } => {
                self.records.insert(key, Some((value, index)));
            }
            StateChange::Delete { key } => {
                self.records.insert(key, None);
            }
            StateChange::PutBlob { id, blob } => {
                self.blobs.insert(*id, Some((blob, index)));
            }
            StateChange::DeleteBlob { id } => {
                self.blobs.insert(*id, None);
            }
            StateChange::Clear => *self = Self { clear: true, ..Self::default() },
        }
    }
}

/// Writes into one transaction, and into the head that ends it.
pub(crate) struct TransactionWriter<'a> {
    connection: &'a Connection,
    opener: &'a RowOpener,
    sealer: &'a mut RowSealer,
    pub(crate) head: &'a mut StoreHead,
    signer: &'a AuditSigner,
    overwritten: OverwriteBudget<'a>,
}

impl<'a> TransactionWriter<'a> {
    /// `connection` must be in a transaction.
    pub(crate) fn new(
        connection: &'a Connection,
        opener: &'a RowOpener,
        sealer: &'a mut RowSealer,
        head: &'a mut StoreHead,
        signer: &'a AuditSigner,
    ) -> Self {
        Self {
            connection,
            opener,
            sealer,
            head,
            signer,
            overwritten: OverwriteBudget::new(connection),
        }
    }

    /// Writes a whole batch.
    pub(crate) fn batch(&mut self, batch: &WriteBatch) -> Result<(), Error> {
        if let Some(from) = batch.truncate_from {
            self.truncate(from)?;
        }
        for row in &batch.append {
            self.append(row)?;
        }
        if let Some(vote) = &batch.vote {
            self.head.vote = Some(vote.clone());
        }
        if let Some(committed) = batch.committed {
            self.head.committed = Some(committed);
        }
        if !batch.applied.is_empty() && batch.applied_to.is_none() {
            return Err(Error::Bug("a batch has applied entries but no log position"));
        }
        self.applied(&batch.applied)?;
        if let Some((position, membership)) = &batch.applied_to {
            self.applied_to(*position, membership.as_deref())?;
        }
        for block in &batch.uses {
            if let Some(callers) = &block.callers {
                self.change(RecordKind::Event, callers)?;
            }
            self.audit(RecordKind::Uses, &block.body)?;
        }
        for event in &batch.events {
            self.change(RecordKind::Event, event)?;
        }
        if let Some(uses_max) = batch.allowance {
            self.audit(RecordKind::Allowance, &AllowanceRecord { uses_max }.encode_to_vec())?;
            self.head.audit_allowance = uses_max;
        }
        if let Some(prune) = &batch.prune {
            self.prune(prune)?;
        }
        if let Some(time_ms) = batch.checkpoint_ms {
            self.checkpoint(time_ms)?;
        }
        batch.purge_to.map_or(Ok(()), |position| self.purge(position))
    }

    /// Truncates the log from `from`.
    fn truncate(&mut self, from: u64) -> Result<(), Error> {
        if from < self.head.log.first_index() || self.is_applied(from) {
            return Err(Error::Bug("cannot truncate a log entry that is already applied"));
        }
        if from >= self.head.log.next_index() {
            return Ok(());
        }
        self.forget(from..self.head.log.next_index())?;
        self.head.log.last = match from.checked_sub(1) {
            Some(index) if index >= self.head.log.first_index() => Some(self.position(index)?),
            _ => self.head.log.purged,
        };
        Ok(())
    }

    fn is_applied(&self, index: u64) -> bool {
        self.head.applied.is_some_and(|applied| index <= applied.index)
    }

    /// A log row's position.
    fn position(&self, index: u64) -> Result<LogPosition, Error> {
        let sealed: Vec<u8> = self
            .connection
            .prepare_cached("SELECT sealed FROM log WHERE idx = ?1")?
            .query_row([signed(index)?], |row| row.get(0))
            .optional()?
            .ok_or_else(|| Error::tampered("log", index, "the row is missing"))?;
        Ok(LogRow::open(self.opener, index, &sealed)?.position())
    }

    fn append(&mut self, row: &LogRow) -> Result<(), Error> {
        if row.index != self.head.log.next_index() {
            return Err(Error::Bug("a log entry was appended out of order"));
        }
        let key = row.index.to_be_bytes();
        let place = log::place(&key);
        let sealed = self.sealer.seal(&place, &row.plaintext())?;
        self.head.log_rows.add(&RowHash::of(self.head.tally_key(), &place, &sealed));
        self.connection
            .prepare_cached("INSERT INTO log(idx, sealed) VALUES (?1, ?2)")?
            .execute((signed(row.index)?, sealed))?;
        self.head.log.last = Some(row.position());
        Ok(())
    }

    /// Records, blobs and audit records of applied entries.
    fn applied(&mut self, entries: &[AppliedEntry]) -> Result<(), Error> {
        for entry in entries {
            if entry.index.0 != self.head.index.0 + 1 {
                return Err(Error::Bug("an entry was applied out of order"));
            }
            self.change(RecordKind::Change, &entry.audit)?;
            self.head.index = entry.index;
        }
        self.net(NetChanges::of(entries))
    }

    fn net(&mut self, net: NetChanges<'_>) -> Result<(), Error> {
        if net.clear {
            self.clear()?;
        }
        for (key, latest) in net.records {
            let record = latest.map(|(value, index)| (join_record(key, value), index));
            let latest = record.as_ref().map(|(plaintext, index)| (plaintext.as_slice(), *index));
            self.put(Table::Records, &self.head.record_key(key), latest)?;
        }
        for (id, latest) in net.blobs {
            self.put(Table::Blobs, &id.0, latest)?;
        }
        Ok(())
    }

    /// Deletes all records and blobs.
    pub(crate) fn clear(&mut self) -> Result<(), Error> {
        let sizes = "SELECT (SELECT coalesce(sum(length(sealed)), 0) FROM records)
                          + (SELECT coalesce(sum(length(sealed)), 0) FROM blobs)";
        self.overwritten
            .charge(unsigned(self.connection.query_row(sizes, [], |row| row.get(0))?))?;
        self.connection.execute_batch("DELETE FROM records; DELETE FROM blobs;")?;
        self.head.records = MultisetHash::default();
        self.head.blobs = MultisetHash::default();
        Ok(())
    }

    fn applied_to(
        &mut self,
        position: LogPosition,
        membership: Option<&[u8]>,
    ) -> Result<(), Error> {
        if self.head.applied.is_some_and(|applied| position.index < applied.index) {
            return Err(Error::Bug("the applied log position moved backwards"));
        }
        if position.index >= self.head.log.next_index() {
            return Err(Error::Bug("an applied entry is not in the log"));
        }
        self.head.applied = Some(position);
        membership.map_or(Ok(()), |membership| self.membership(membership))
    }

    pub(crate) fn membership(&mut self, membership: &[u8]) -> Result<(), Error> {
        self.head.memberships += 1;
        self.meta(membership::NAME, self.head.memberships, membership)
    }

    /// Writes the row of a witness's snapshot.
    pub(crate) fn kept(&mut self, row: &[u8]) -> Result<(), Error> {
        self.head.kept += 1;
        self.meta(retained_snapshot::NAME, self.head.kept, row)
    }

    /// Records an installed snapshot and its members, and moves the store to its position.
    pub(crate) fn installed(
        &mut self,
        record: &InstallRecord,
        membership: &[u8],
        position: LogPosition,
    ) -> Result<(), Error> {
        self.membership(membership)?;
        self.audit(RecordKind::Install, &record.encode_to_vec())?;
        self.stands_at(position)
    }

    /// A snapshot has taken the state's place, and that of the log up to it.
    pub(crate) fn stands_at(&mut self, snapshot: LogPosition) -> Result<(), Error> {
        self.forget_log_up_to(snapshot)?;
        self.head.applied = Some(snapshot);
        if self.head.committed.is_none_or(|committed| committed.index < snapshot.index) {
            self.head.committed = Some(snapshot);
        }
        Ok(())
    }

    /// Appends the record of a change or an event. Destroyed keys that don't fit into it follow in events.
    fn change(&mut self, kind: RecordKind, record: &ChangeRecord) -> Result<(), Error> {
        let mut first = record.clone();
        let rest = first.destroyed.split_off(record.destroyed.len().min(DESTROYED_KEYS_MAX));
        self.numbered(kind, first)?;
        rest.chunks(DESTROYED_KEYS_MAX).try_for_each(|keys| {
            let (handles, destroyed) = (Vec::new(), keys.to_vec());
            let event = ChangeRecord { index: 0, handles, destroyed, ..record.clone() };
            self.numbered(RecordKind::Event, event)
        })
    }

    /// Appends one such record, numbered if it is a management record.
    fn numbered(&mut self, kind: RecordKind, mut record: ChangeRecord) -> Result<(), Error> {
        record.boot = self.signer.boot();
        if strongroom_audit::is_management(&record.command) {
            record.management = Some(self.head.audit_management);
            self.head.audit_management += 1;
        }
        let news = self.head.audit_news;
        self.audit(kind, &record.encode_to_vec())?;
        if record.head.is_some() {
            // Otherwise each agreed head would cause the next one, for ever.
            self.head.audit_news = news;
        }
        Ok(())
    }

    /// Signs the chain if it has grown since the last checkpoint.
    fn checkpoint(&mut self, time_ms: u64) -> Result<(), Error> {
        let signed = self.head.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.sequence);
        if self.head.audit_news <= signed {
            return Ok(());
        }
        let checkpoint = self.signer.sign(self.head.audit_chain_id, &self.head.audit, time_ms)?;
        let news = self.head.audit_news;
        self.audit(RecordKind::Checkpoint, &checkpoint.encode_to_vec())?;
        self.head.audit_news = news;
        self.head.checkpoint = Some(checkpoint);
        Ok(())
    }

    /// Drops the chain's beginning and records that. The caller has checked that the records exist. Does nothing if
    /// they were pruned meanwhile.
    fn prune(&mut self, prune: &PruneRequest) -> Result<(), Error> {
        let PruneRequest { up_to, time_ms, user_name } = prune;
        if up_to.sequence <= self.head.audit_pruned.sequence
            || up_to.sequence >= self.head.audit.sequence
        {
            return Ok(());
        }
        let bounds = [signed(up_to.sequence)?];
        let freed: i64 = self.connection.query_row(
            "SELECT coalesce(sum(length(sealed)), 0) FROM audit WHERE seq <= ?1",
            bounds,
            |row| row.get(0),
        )?;
        self.overwritten.charge(unsigned(freed))?;
        self.connection.execute("DELETE FROM audit WHERE seq <= ?1", bounds)?;
        self.head.audit_bytes = self.head.audit_bytes.saturating_sub(unsigned(freed));
        self.head.audit_pruned = *up_to;
        let record = PrunedRecord {
            sequence: up_to.sequence,
            hash: up_to.hash.to_vec(),
            time_ms: *time_ms,
            user_name: user_name.clone(),
        };
        self.audit(RecordKind::Pruned, &record.encode_to_vec())
    }

    /// Appends an audit record.
    pub(crate) fn audit(&mut self, kind: RecordKind, body: &[u8]) -> Result<(), Error> {
        let plaintext = self.head.audit.append(kind, body);
        let sequence = self.head.audit.sequence;
        let place = RowAddress { table: Table::Audit, key: &sequence.to_be_bytes(), version: 0 };
        let sealed = self.sealer.seal(&place, &plaintext)?;
        self.head.audit_news = sequence;
        self.head.audit_bytes = self.head.audit_bytes.saturating_add(sealed.len() as u64);
        self.connection
            .prepare_cached("INSERT INTO audit(seq, sealed) VALUES (?1, ?2)")?
            .execute((signed(sequence)?, sealed))?;
        Ok(())
    }

    /// The log forgets its beginning, up to `to`.
    fn purge(&mut self, to: LogPosition) -> Result<(), Error> {
        if !self.is_applied(to.index) {
            return Err(Error::Bug("cannot purge a log entry that is not applied yet"));
        }
        let first = self.head.log.first_index();
        if to.index < first {
            return Ok(());
        }
        let end = to.index + 1;
        self.forget(first..end.min(self.head.log.next_index()))?;
        if end >= self.head.log.next_index() {
            self.head.log.last = Some(to);
        }
        self.head.log.purged = Some(to);
        Ok(())
    }

    /// Trims the log after a snapshot. Later entries stay only if the log has the snapshot's entry.
    fn forget_log_up_to(&mut self, snapshot: LogPosition) -> Result<(), Error> {
        let LogState { purged, last } = self.head.log;
        let (first, next) = (self.head.log.first_index(), self.head.log.next_index());
        let has_it = purged == Some(snapshot)
            || ((first..next).contains(&snapshot.index)
                && self.position(snapshot.index)? == snapshot);
        let end = if has_it { first.max(snapshot.index + 1) } else { next };
        self.forget(first..end)?;
        let last = if end < next { last } else { Some(snapshot) };
        self.head.log = LogState { purged: Some(snapshot), last };
        Ok(())
    }

    /// Deletes rows of the log.
    fn forget(&mut self, range: Range<u64>) -> Result<(), Error> {
        let bounds = [signed(range.start)?, signed(range.end)?];
        let mut statement = self
            .connection
            .prepare_cached("SELECT idx, sealed FROM log WHERE idx >= ?1 AND idx < ?2")?;
        let mut rows = statement.query(bounds)?;
        while let Some(row) = rows.next()? {
            let key = unsigned(row.get(0)?).to_be_bytes();
            let sealed = row.get_ref(1)?.as_blob()?;
            let share = RowHash::of(self.head.tally_key(), &log::place(&key), sealed);
            self.head.log_rows.remove(&share);
            self.overwritten.charge(sealed.len() as u64)?;
        }
        self.connection
            .prepare_cached("DELETE FROM log WHERE idx >= ?1 AND idx < ?2")?
            .execute(bounds)?;
        Ok(())
    }

    /// Writes the head: the last thing before the commit.
    pub(crate) fn finish(mut self) -> Result<(), Error> {
        let plaintext = Zeroizing::new(self.head.to_message().encode_to_vec());
        self.meta(head::NAME, 0, &plaintext)
    }

    fn meta(&mut self, name: &str, version: u64, plaintext: &[u8]) -> Result<(), Error> {
        let sealed = self.sealer.seal(&RowAddress::meta(name, version), plaintext)?;
        self.connection
            .prepare_cached("INSERT OR REPLACE INTO meta(name, sealed) VALUES (?1, ?2)")?
            .execute((name, sealed))?;
        Ok(())
    }

    /// Writes a record of a snapshot, which has each once.
    pub(crate) fn insert_record(
        &mut self,
        key: &[u8],
        value: &[u8],
        index: LogIndex,
    ) -> Result<(), Error> {
        let plaintext = join_record(key, value);
        self.insert(Table::Records, &self.head.record_key(key), &plaintext, index)
    }

    /// Writes, replaces or deletes a row that is tallied.
    fn put(&mut self, table: Table, key: &[u8], latest: FinalValue<'_>) -> Result<(), Error> {
        let statements = TableStatements::of(table)?;
        let old: Option<(i64, Vec<u8>)> = self
            .connection
            .prepare_cached(statements.select)?
            .query_row([key], |row| Ok((row.get(0)?, row.get(1)?)))
            .optional()?;
        if let Some((version, sealed)) = &old {
            let place = RowAddress { table, key, version: unsigned(*version) };
            let share = RowHash::of(self.head.tally_key(), &place, sealed);
            self.head.tally(table)?.remove(&share);
            self.overwritten.charge(sealed.len() as u64)?;
        }
        match latest {
            Some((plaintext, index)) => {
                let sealed = self.sealed(table, key, plaintext, index)?;
                let row = (key, signed(index.0)?, sealed);
                self.connection.prepare_cached(statements.put)?.execute(row)?;
            }
            None if old.is_some() => {
                self.connection.prepare_cached(statements.delete)?.execute([key])?;
            }
            None => {}
        }
        Ok(())
    }

    /// Writes a row of a snapshot, which has each once.
    pub(crate) fn insert(
        &mut self,
        table: Table,
        key: &[u8],
        plaintext: &[u8],
        index: LogIndex,
    ) -> Result<(), Error> {
        let sealed = self.sealed(table, key, plaintext, index)?;
        let row = (key, signed(index.0)?, sealed);
        let inserted =
            self.connection.prepare_cached(TableStatements::of(table)?.insert)?.execute(row);
        match inserted {
            Err(error) if error.sqlite_error_code() == Some(ErrorCode::ConstraintViolation) => {
                Err(Error::Snapshot("it contains a duplicate row"))
            }
            inserted => inserted.map(|_| ()).map_err(Error::from),
        }
    }

    /// Seals a row and counts it in.
    fn sealed(
        &mut self,
        table: Table,
        key: &[u8],
        plaintext: &[u8],
        index: LogIndex,
    ) -> Result<Vec<u8>, Error> {
        let place = RowAddress { table, key, version: index.0 };
        let sealed = self.sealer.seal(&place, plaintext)?;
        let share = RowHash::of(self.head.tally_key(), &place, &sealed);
        self.head.tally(table)?.add(&share);
        Ok(sealed)
    }
}

/// The statements of a table that is tallied.
struct TableStatements {
    select: &'static str,
    insert: &'static str,
    put: &'static str,
    delete: &'static str,
}

impl TableStatements {
    fn of(table: Table) -> Result<Self, Error> {
        match table {
            Table::Records => Ok(Self {
                select: "SELECT version, sealed FROM records WHERE key = ?1",
                insert: "INSERT INTO records(key, version, sealed) VALUES (?1, ?2, ?3)",
                put: "INSERT OR REPLACE INTO records(key, version, sealed) VALUES (?1, ?2, ?3)",
                delete: "DELETE FROM records WHERE key = ?1",
            }),
            Table::Blobs => Ok(Self {
                select: "SELECT version, sealed FROM blobs WHERE id = ?1",
                insert: "INSERT INTO blobs(id, version, sealed) VALUES (?1, ?2, ?3)",
                put: "INSERT OR REPLACE INTO blobs(id, version, sealed) VALUES (?1, ?2, ?3)",
                delete: "DELETE FROM blobs WHERE id = ?1",
            }),
            Table::Meta | Table::Log | Table::Audit => {
                Err(Error::Bug("this table has no multiset hash"))
            }
        }
    }
}

/// A record's plaintext: the length of its key in 4 bytes, the key, the value. The key in the
/// database is only a hash.
pub(crate) fn join_record(key: &[u8], value: &[u8]) -> Zeroizing<Vec<u8>> {
    Zeroizing::new([&(key.len() as u32).to_be_bytes(), key, value].concat())
}

/// Takes a record's plaintext apart into key and value.
pub(crate) fn split_record(plaintext: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = plaintext.split_first_chunk::<4>()?;
    rest.split_at_checked(u32::from_be_bytes(*length) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(index: u64, changes: Vec<StateChange>) -> AppliedEntry {
        AppliedEntry { index: LogIndex(index), changes, ..AppliedEntry::default() }
    }

    fn put(key: &[u8], value: &[u8]) -> StateChange {
        StateChange::Put { key: key.to_vec(), value: value.to_vec() }
    }

    #[test]
    fn the_last_change_of_a_batch_stands() {
        let entries = [
            applied(1, vec![put(b"a", b"1"), put(b"b", b"1")]),
            applied(2, vec![put(b"a", b"2"), StateChange::Delete { key: b"b".to_vec() }]),
        ];
        let net = NetChanges::of(&entries);
        assert!(!net.clear);
        assert_eq!(net.records[&b"a"[..]], Some((&b"2"[..], LogIndex(2))));
        assert_eq!(net.records[&b"b"[..]], None);
    }

    #[test]
    fn what_follows_a_clear_stays() {
        let id = ObjectId([1; 16]);
        let entries = [
            applied(1, vec![put(b"a", b"1"), StateChange::PutBlob { id, blob: b"x".to_vec() }]),
            applied(2, vec![StateChange::Clear, put(b"b", b"2")]),
        ];
        let net = NetChanges::of(&entries);
        assert!(net.clear);
        assert_eq!(net.records.keys().collect::<Vec<_>>(), [b"b"]);
        assert!(net.blobs.is_empty());
    }

    #[test]
    fn a_record_is_split_where_it_was_joined() {
        let record = join_record(b"key", b"value");
        assert_eq!(split_record(&record), Some((&b"key"[..], &b"value"[..])));
        assert_eq!(split_record(&record[..6]), None);
        assert_eq!(split_record(&[0, 0]), None);
    }
}
