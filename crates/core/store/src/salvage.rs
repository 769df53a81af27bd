//! Makes a new store from the intact rows of a damaged one (`docs/manual/operate/recovery.md`).
//!
//! This module finds out which rows check; [`State::salvage`] decides what is safe to keep. The head must open,
//! and every record that it counts must be accounted for. The new store goes on at the same place in the log,
//! with a new audit chain. The damaged store is never deleted.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost::Message;
use rusqlite::{Connection, OpenFlags, Row, ToSql};
use strongroom_crypto::SecretBytes;
use strongroom_files::hex;
use strongroom_vault::{Handle, ObjectId, SalvageLoss, State};

use crate::audit::{self, StartRecord};
use crate::database::{self, unsigned};
use crate::head::StoreHead;
use crate::multiset_hash::{MultisetHash, RowHash};
use crate::open::{self, each};
use crate::sealing::{BootRow, RowAddress, RowOpener, RowSealer, Table};
use crate::signer::AuditSigner;
use crate::write::{TransactionWriter, split_record};
use crate::{
    DataDirectory, Error, LogRow, LogState, RootSecrets, WriteBatch, log, membership, quarantine,
};

/// The new store, until it is complete.
const NEW_FILE: &str = "store.db.salvaging";
/// The first audit record names this many bytes of losses, and counts the rest.
const NAMED_BYTES_MAX: usize = strongroom_audit::BODY_BYTES_MAX - 1024;

/// The intact part of a damaged store.
pub struct SalvagedStore {
    folder: DataDirectory,
    secrets: Arc<RootSecrets>,
    old: DamagedStore,
    state: State,
    membership: Option<Vec<u8>>,
    /// Log entries that may have been acknowledged, and are not in the records yet.
    pending: Vec<LogRow>,
    losses: Vec<SalvageLoss>,
}

impl SalvagedStore {
    /// Whether a folder has a store. Unlike [`DataDirectory::open`], this leaves a wrong folder untouched.
    #[must_use]
    pub fn has_store(folder: &Path) -> bool {
        folder.join(database::FILE).is_file()
    }

    /// Checks every row of a folder's store, and changes none. Returns `None` if all are intact.
    ///
    /// # Errors
    /// [`Error::Unsalvageable`] if nothing is safe to keep; otherwise as [`crate::Store::open`].
    pub fn examine(
        folder: DataDirectory,
        secrets: Arc<RootSecrets>,
    ) -> Result<Option<Self>, Error> {
        let path = folder.path().join(database::FILE);
        let old = essential(DamagedStore::open(&path, &secrets), "the store's head is damaged")?;
        let membership = membership::read(&old.connection, &old.opener, &old.head);
        let membership = essential(membership, "the list of members is damaged")?;
        let pending = essential(old.pending(), "the newest changes in the log are damaged")?;
        let fault = old.first_fault(&path)?;

        let (mut state, damaged) = old.records()?;
        let is_damaged = |key: &[u8]| damaged.contains(&old.head.record_key(key)[..]);
        let mut losses = state
            .salvage(old.head.index, damaged.len(), is_damaged, |id| old.blob(id).is_some())
            .map_err(|why| Error::Unsalvageable(why.0))?;
        if fault.is_none() && losses.is_empty() {
            return Ok(None);
        }
        // On a smaller state they could fail, and so undo a deletion or a restriction.
        if !losses.is_empty() && pending.iter().any(|row| !row.payload.is_empty()) {
            return Err(Error::Unsalvageable(
                "the HSM crashed with changes in its log that may depend on the damaged rows",
            ));
        }
        losses.insert(0, old.audit_chain(fault));
        Ok(Some(Self { folder, secrets, old, state, membership, pending, losses }))
    }

    /// The state that the new store will hold.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The items that the new store will lack.
    #[must_use]
    pub fn losses(&self) -> &[SalvageLoss] {
        &self.losses
    }

    /// Writes the new store, checks it, and puts it in place. Returns where the damaged one is kept.
    ///
    /// # Errors
    /// If the disk fails or is full. The damaged store then stays in place.
    pub fn finish(mut self) -> Result<PathBuf, Error> {
        quarantine::discard(&self.folder.path().join(NEW_FILE))?;
        let path = self.folder.private_file(NEW_FILE)?;
        if let Err(error) = self.write(&path) {
            quarantine::discard(&path)?;
            return Err(error);
        }
        drop(self.old);
        quarantine::replace(&self.folder, &path)
    }

    fn write(&mut self, path: &Path) -> Result<(), Error> {
        let mut connection = database::open_writer(path)?;
        let transaction = connection.transaction()?;
        database::prepare(&transaction)?;
        // Starts count on, or the provisioner would take this store for an older copy.
        let row = BootRow::next(self.old.opener.last_boot(), &self.secrets)?;
        open::insert_boot(&transaction, &row)?;
        let opener = RowOpener::new(Arc::clone(&self.secrets), [row]);
        let mut sealer = RowSealer::new(&self.secrets, &row)?;
        let signer = AuditSigner::new(&self.secrets, row.boot)?;
        let old = &self.old.head;
        let mut head = StoreHead::new()?;
        head.index = old.index;
        head.applied = old.applied;
        head.log = LogState { purged: old.applied, last: old.applied };
        let start = self.first_record(row.boot.number, &head);

        let mut writer =
            TransactionWriter::new(&transaction, &opener, &mut sealer, &mut head, &signer);
        writer.audit(audit::RecordKind::Start, &start.encode_to_vec())?;
        for (key, value) in self.state.records() {
            writer.insert_record(&key, &value, old.index)?;
        }
        for object in self.state.stored_objects_after(Handle(0)) {
            let unsteady = || {
                Error::tampered(
                    "blobs",
                    hex(&object.id.0),
                    "the object was readable at first, but failed on a second read",
                )
            };
            let blob = self.old.blob(object.id).ok_or_else(unsteady)?;
            writer.insert(Table::Blobs, &object.id.0, blob.as_bytes(), old.index)?;
        }
        if let Some(membership) = &self.membership {
            writer.membership(membership)?;
        }
        let (append, vote) = (std::mem::take(&mut self.pending), old.vote.clone());
        writer.batch(&WriteBatch {
            append,
            vote,
            committed: old.committed,
            ..WriteBatch::default()
        })?;
        writer.finish()?;
        transaction.commit()?;
        // Only the database file is renamed, so it must hold everything.
        connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()))?;
        open::check(&connection, &opener, path).map(drop)
    }

    fn first_record(&self, boot: u64, head: &StoreHead) -> StartRecord {
        StartRecord {
            boot,
            after_clean_stop: self.old.head.clean,
            applied: head.index.0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uses_lost_max: 0,
            chain: head.audit_chain_id.to_vec(),
            missing: describe_losses(&self.losses),
        }
    }
}

fn describe_losses(losses: &[SalvageLoss]) -> Vec<String> {
    let mut bytes = 0;
    let fitting = losses.iter().take_while(|loss| {
        // With its tag and length.
        bytes += loss.what.len() + 4;
        bytes <= NAMED_BYTES_MAX
    });
    let mut named: Vec<String> = fitting.map(|loss| loss.what.clone()).collect();
    if named.len() < losses.len() {
        named.push(format!("{} more objects", losses.len() - named.len()));
    }
    named
}

/// The damaged store, open for reading.
struct DamagedStore {
    connection: Connection,
    opener: RowOpener,
    head: StoreHead,
    /// SQLite's row numbers of the blobs: a second way to them if their index is damaged.
    blob_rows: HashMap<ObjectId, i64>,
}

impl DamagedStore {
    fn open(path: &Path, secrets: &Arc<RootSecrets>) -> Result<Self, Error> {
        // Not read-only: SQLite must be able to move a killed HSM's write-ahead log into the file.
        let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
        // With writable_schema SQLite also reads a file that has lost its end.
        connection.execute_batch(
            "PRAGMA writable_schema = ON; PRAGMA trusted_schema = OFF; PRAGMA cell_size_check = ON;",
        )?;
        // Roll back: this only checks the format.
        if database::prepare(&*connection.unchecked_transaction()?)?
            == database::DatabasePresence::No
        {
            return Err(Error::Unsalvageable("the store is empty"));
        }
        let opener = RowOpener::new(Arc::clone(secrets), open::boots(&connection)?);
        let head = open::read_head(&connection, &opener)?;
        let mut blob_rows = HashMap::new();
        damage(each(&connection, "SELECT id, rowid FROM blobs NOT INDEXED", |row| {
            if let Ok(id) = row.get(0) {
                blob_rows.insert(ObjectId(id), row.get(1)?);
            }
            Ok(())
        }))?;
        Ok(Self { connection, opener, head, blob_rows })
    }

    /// Checks what a start checks, and the older audit records too.
    fn first_fault(&self, path: &Path) -> Result<Option<Error>, Error> {
        let checked = open::check(&self.connection, &self.opener, path)
            .and_then(|_| audit::check(&self.connection, &self.opener, &self.head, 1));
        damage(checked.and_then(|()| self.check_structure()))
    }

    /// SQLite's own check, for indexes and free pages.
    fn check_structure(&self) -> Result<(), Error> {
        let verdict: String =
            self.connection.query_row("PRAGMA integrity_check(1)", [], |row| row.get(0))?;
        if verdict != "ok" {
            return Err(Error::tampered("database", database::FILE, "the file is corrupt"));
        }
        Ok(())
    }

    fn pending(&self) -> Result<Vec<LogRow>, Error> {
        let first = self.head.applied.map_or(0, |applied| applied.index + 1);
        let range = first..self.head.log.next_index();
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let rows = log::read(&self.connection, &self.opener, &range, usize::MAX)?;
        let whole = rows.first().is_some_and(|row| row.index == first)
            && rows.last().map(LogRow::position) == self.head.log.last;
        if whole { Ok(rows) } else { Err(Error::tampered("log", first, "entries are missing")) }
    }

    /// Loads the intact records. Returns them with the hashed keys of the damaged ones.
    ///
    /// One checksum covers all records, but not audit records, the log or keys' contents. Once a record is damaged, only the
    /// others' seals and their number can be checked, so somebody with an older copy could have swapped in older ones.
    fn records(&self) -> Result<(State, HashSet<Vec<u8>>), Error> {
        let (mut state, mut tally) = (State::new(), MultisetHash::default());
        let (mut seen, mut damaged) = (HashSet::new(), HashSet::new());
        damage(each(&self.connection, "SELECT version, sealed, key FROM records", |row| {
            let name: Vec<u8> = row.get(2)?;
            if !seen.insert(name.clone()) {
                return Ok(());
            }
            let Some((plaintext, share)) = self.open_row(Table::Records, &name, row) else {
                damaged.insert(name);
                return Ok(());
            };
            tally.add(&share);
            split_record(plaintext.as_bytes())
                .and_then(|(key, value)| state.load(key, value).ok())
                .ok_or_else(|| Error::Newer { table: "records", id: hex(&name) })
        }))?;
        if tally == self.head.records {
            // Any row that did not open was never ours.
            damaged.clear();
        } else if damaged.is_empty() || seen.len() as u64 != self.head.records.rows {
            return Err(Error::Unsalvageable(
                "records are missing or outdated, so any key might lose its restrictions",
            ));
        }
        Ok((state, damaged))
    }

    /// An object's masked content, if it is intact. Content never changes, so any version will do.
    fn blob(&self, id: ObjectId) -> Option<SecretBytes> {
        let read = |query, by: &dyn ToSql| {
            let mut statement = self.connection.prepare_cached(query).ok()?;
            statement.query_row([by], |row| Ok(self.open_row(Table::Blobs, &id.0, row))).ok()?
        };
        read("SELECT version, sealed FROM blobs WHERE id = ?1", &id.0)
            .or_else(|| {
                read("SELECT version, sealed FROM blobs WHERE rowid = ?1", self.blob_rows.get(&id)?)
            })
            .map(|(blob, _)| blob)
    }

    /// Opens a row whose first columns are version and ciphertext.
    fn open_row(&self, table: Table, key: &[u8], row: &Row<'_>) -> Option<(SecretBytes, RowHash)> {
        let place = RowAddress { table, key, version: unsigned(row.get(0).ok()?) };
        let sealed = row.get_ref(1).ok()?.as_blob().ok()?;
        let plaintext = self.opener.open(&place, sealed).ok()?;
        Some((plaintext, RowHash::of(self.head.tally_key(), &place, sealed)))
    }

    fn audit_chain(&self, fault: Option<Error>) -> SalvageLoss {
        SalvageLoss::of(format!(
            "audit chain {}, records {} to {}, last hash {}{}",
            hex(&self.head.audit_chain_id),
            self.head.audit_pruned.sequence + 1,
            self.head.audit.sequence,
            hex(&self.head.audit.hash),
            fault.map(|fault| format!(" ({fault})")).unwrap_or_default(),
        ))
    }
}

/// Separates damage, which salvage expects, from other errors.
fn damage(result: Result<(), Error>) -> Result<Option<Error>, Error> {
    match result {
        Ok(()) => Ok(None),
        Err(fault @ Error::Tampered { .. }) => Ok(Some(fault)),
        Err(other) => Err(other),
    }
}

/// Gives up if a part is damaged that nothing can replace.
fn essential<T>(result: Result<T, Error>, why: &'static str) -> Result<T, Error> {
    match result {
        Err(Error::Tampered { .. }) => Err(Error::Unsalvageable(why)),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn losses_beyond_one_audit_record_are_counted() {
        let losses = vec![SalvageLoss::of("x".repeat(200)); 10_000];
        assert_eq!(describe_losses(&losses[..3]).len(), 3);
        let missing = describe_losses(&losses);
        assert_eq!(missing.last(), Some(&format!("{} more objects", 10_001 - missing.len())));
        let record = StartRecord { missing, ..StartRecord::default() };
        assert!(record.encoded_len() <= strongroom_audit::BODY_BYTES_MAX);
    }
}
