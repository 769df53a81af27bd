//! Opening a store: every row is checked, and the vault's state is built from them.
//!
//! The audit chain grows for years, so only its last rows are checked here. [`Store::verify_audit`] checks all.

use std::path::Path;
use std::sync::Arc;

use rusqlite::{Connection, OptionalExtension, Row, TransactionBehavior};
use strongroom_crypto::SecretBytes;
use strongroom_vault::{State, codec};

use crate::audit::{self, StartRecord};
use crate::database::{self, DatabasePresence, signed, unsigned};
use crate::head::{self, StoreHead};
use crate::multiset_hash::{BackgroundHasher, MultisetHash, RowHash};
use crate::sealing::{BootInfo, BootRow, RowAddress, RowOpener, RowSealer, Table};
use crate::signer::AuditSigner;
use crate::write::TransactionWriter;
use crate::{
    BlobReader, DataDirectory, Error, LogRow, ReaderPool, RootSecrets, SnapshotInbox, Store, log,
    membership, quarantine, retained_snapshot, snapshot_inbox,
};

/// Audit rows that are checked at each start.
const AUDIT_ROWS_CHECKED: u64 = 10_000;

impl Store {
    /// Opens the store of a folder, makes it if there is none, and checks all of it.
    ///
    /// # Errors
    /// [`Error::Tampered`] with the table and row that fails its check: the HSM must then refuse service.
    /// [`Error::Format`] and [`Error::Newer`] for a newer store, or the database's errors.
    pub fn open(
        folder: DataDirectory,
        secrets: Arc<RootSecrets>,
    ) -> Result<(Self, State, BlobReader), Error> {
        quarantine::finish(&folder)?;
        let path = folder.private_file(database::FILE)?;
        let mut connection = database::open_writer(&path)?;
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let existing = database::prepare(&transaction)?;
        let mut opener = RowOpener::new(secrets.clone(), boots(&transaction)?);
        let (mut head, state) = match existing {
            DatabasePresence::No => (StoreHead::new()?, State::new()),
            DatabasePresence::Yes => check(&transaction, &opener, &path)?,
        };
        let membership = membership::read(&transaction, &opener, &head)?;
        let kept = retained_snapshot::read(&transaction, &opener, &head, folder.path())?;

        let row = BootRow::next(opener.last_boot(), &secrets)?;
        opener.insert(row);
        let mut sealer = RowSealer::new(&secrets, &row)?;
        insert_boot(&transaction, &row)?;
        let start = StartRecord {
            boot: row.boot.number,
            after_clean_stop: head.clean,
            applied: head.index.0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uses_lost_max: if head.clean { 0 } else { head.audit_allowance },
            chain: head.audit_chain_id.to_vec(),
            missing: Vec::new(),
        };
        head.clean = false;
        head.audit_allowance = 0;
        let signer = AuditSigner::new(&secrets, row.boot)?;
        let mut writer =
            TransactionWriter::new(&transaction, &opener, &mut sealer, &mut head, &signer);
        writer.audit(audit::RecordKind::Start, &prost::Message::encode_to_vec(&start))?;
        writer.finish()?;
        transaction.commit()?;
        let kept_file = kept.as_ref().map(|_| retained_snapshot::file_name(head.kept));
        snapshot_inbox::clean(folder.path(), kept_file.as_deref())?;

        let opener = Arc::new(opener);
        let reader = BlobReader { readers: ReaderPool::new(path.clone(), opener.clone()) };
        let store = Self {
            connection,
            inbox: SnapshotInbox::new(folder.path()),
            folder,
            path,
            opener,
            sealer,
            head,
            membership,
            kept,
            boot: row.boot,
            signer,
            failed: false,
        };
        Ok((store, state, reader))
    }
}

pub(crate) fn boots(connection: &Connection) -> Result<Vec<BootRow>, Error> {
    let mut boots = Vec::new();
    each(connection, "SELECT boot, salt, state_epoch, audit_epoch FROM boots", |row| {
        let number = unsigned(row.get(0)?);
        let salt = row.get::<_, Vec<u8>>(1)?;
        let salt = salt
            .try_into()
            .map_err(|_| Error::tampered("boots", number, "its salt is not 16 bytes long"))?;
        boots.push(BootRow {
            boot: BootInfo { number, salt },
            state_epoch: unsigned(row.get(2)?),
            audit_epoch: unsigned(row.get(3)?),
        });
        Ok(())
    })?;
    Ok(boots)
}

pub(crate) fn insert_boot(connection: &Connection, row: &BootRow) -> Result<(), Error> {
    connection.execute(
        "INSERT INTO boots(boot, salt, state_epoch, audit_epoch) VALUES (?1, ?2, ?3, ?4)",
        (
            signed(row.boot.number)?,
            &row.boot.salt[..],
            signed(row.state_epoch)?,
            signed(row.audit_epoch)?,
        ),
    )?;
    Ok(())
}

/// Checks all rows, and returns the head and the state. A second thread and connection check the blobs, which are as
/// many as the records. The caller's transaction blocks writers, so both see the same data.
pub(crate) fn check(
    connection: &Connection,
    opener: &RowOpener,
    path: &Path,
) -> Result<(StoreHead, State), Error> {
    let head = read_head(connection, opener)?;
    let mut state = State::new();
    std::thread::scope(|scope| {
        let check_blobs = || blobs(&database::open_reader(path)?, opener, &head);
        let beside = std::thread::Builder::new().name("check".to_owned());
        let beside = beside.spawn_scoped(scope, check_blobs);
        check_log(connection, opener, &head)?;
        check_records(connection, opener, &head, |key, value| state.load(key, value))?;
        state
            .finish_load()
            .map_err(|_| Error::tampered("records", "all", "the records contradict one another"))?;
        match beside.map(std::thread::ScopedJoinHandle::join) {
            Ok(Ok(checked)) => checked,
            Ok(Err(panic)) => std::panic::resume_unwind(panic),
            // No thread could be started.
            Err(_) => blobs(connection, opener, &head),
        }
    })?;
    let checked_from = head.audit.sequence.saturating_sub(AUDIT_ROWS_CHECKED) + 1;
    audit::check(connection, opener, &head, checked_from)?;
    if state.applied() != head.index {
        return Err(StoreHead::tampered("the records do not match the recorded log index"));
    }
    Ok((head, state))
}

/// Reads and decodes the head.
pub(crate) fn read_head(connection: &Connection, opener: &RowOpener) -> Result<StoreHead, Error> {
    StoreHead::from_bytes(meta_row(connection, opener, head::NAME, 0)?.as_bytes())
}

/// Reads and decrypts a row of the table `meta`, which must have this version.
pub(crate) fn meta_row(
    connection: &Connection,
    opener: &RowOpener,
    name: &str,
    version: u64,
) -> Result<SecretBytes, Error> {
    let sealed: Vec<u8> = connection
        .query_row("SELECT sealed FROM meta WHERE name = ?1", [name], |row| row.get(0))
        .optional()?
        .ok_or_else(|| Error::tampered("meta", name, "the row is missing"))?;
    opener.open(&RowAddress::meta(name, version), &sealed)
}

/// Checks the vault's records, and hands each to `load`.
fn check_records(
    connection: &Connection,
    opener: &RowOpener,
    head: &StoreHead,
    mut load: impl FnMut(&[u8], &[u8]) -> Result<(), codec::Error>,
) -> Result<(), Error> {
    let tally = std::thread::scope(|scope| {
        let mut counting = BackgroundHasher::begin(scope, head.tally_key());
        each(connection, "SELECT key, version, sealed FROM records", |row| {
            let (key, version) = (row.get_ref(0)?.as_blob()?, unsigned(row.get(1)?));
            let sealed = row.get_ref(2)?.as_blob()?;
            let place = RowAddress { table: Table::Records, key, version };
            let plaintext = opener.open(&place, sealed)?;
            counting.add(&place, sealed);
            let id = || format!("version {version}");
            let (key, value) = crate::write::split_record(plaintext.as_bytes())
                .ok_or_else(|| Error::tampered("records", id(), "the row is malformed"))?;
            // It has opened, so an HSM of this cluster has written it.
            load(key, value).map_err(|_| Error::Newer { table: "records", id: id() })
        })?;
        Ok::<_, Error>(counting.sum())
    })?;
    same(tally, head.records, "records")
}

fn blobs(connection: &Connection, opener: &RowOpener, head: &StoreHead) -> Result<(), Error> {
    let mut tally = MultisetHash::default();
    each(connection, "SELECT id, version, sealed FROM blobs", |row| {
        let (key, version) = (row.get_ref(0)?.as_blob()?, unsigned(row.get(1)?));
        let sealed = row.get_ref(2)?.as_blob()?;
        let place = RowAddress { table: Table::Blobs, key, version };
        opener.open(&place, sealed)?;
        tally.add(&RowHash::of(head.tally_key(), &place, sealed));
        Ok(())
    })?;
    same(tally, head.blobs, "blobs")
}

/// The log is without gaps between the head's two ends, and the applied position is within it.
fn check_log(connection: &Connection, opener: &RowOpener, head: &StoreHead) -> Result<(), Error> {
    let mut tally = MultisetHash::default();
    let mut expected = head.log.first_index();
    let mut last = head.log.purged;
    each(connection, "SELECT idx, sealed FROM log ORDER BY idx", |row| {
        let (index, sealed) = (unsigned(row.get(0)?), row.get_ref(1)?.as_blob()?);
        if index != expected {
            return Err(Error::tampered("log", expected, "the row is missing"));
        }
        let position = LogRow::open(opener, index, sealed)?.position();
        tally.add(&RowHash::of(head.tally_key(), &log::place(&index.to_be_bytes()), sealed));
        last = Some(position);
        expected += 1;
        Ok(())
    })?;
    if last != head.log.last {
        return Err(Error::tampered(
            "log",
            expected,
            "the log does not end at the position recorded in the store's head",
        ));
    }
    same(tally, head.log_rows, "log")?;
    let applied = head.applied.map(|position| position.index);
    let within = applied.is_none_or(|applied| applied < head.log.next_index())
        && head.log.purged.is_none_or(|purged| applied >= Some(purged.index));
    if !within {
        return Err(StoreHead::tampered("the applied position is outside the log"));
    }
    Ok(())
}

pub(crate) fn same(
    found: MultisetHash,
    head: MultisetHash,
    table: &'static str,
) -> Result<(), Error> {
    if found == head {
        return Ok(());
    }
    Err(Error::tampered(table, "all", "a row is missing, outdated or from another store"))
}

/// Calls `with` for each row.
pub(crate) fn each(
    connection: &Connection,
    query: &str,
    mut with: impl FnMut(&Row<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut statement = connection.prepare(query)?;
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        with(row)?;
    }
    Ok(())
}
