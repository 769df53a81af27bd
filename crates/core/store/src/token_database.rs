//! One token of personality `softhsm2` on disk (`docs/spec/softhsm2.md`).
//!
//! Unlike a [`crate::Store`], it belongs to no process: it is open only during a call, SQLite's locks order the writers,
//! and reading changes nothing. So it can be shared, copied, given away or mounted read-only at any time. In return
//! only the objects' contents are encrypted, under a key in the same file.
//!
//! Closing any descriptor of a file drops all of a process's locks on it. So use one [`TokenDatabase`] for each token,
//! from one thread at a time.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::{Connection, ErrorCode, OpenFlags};
use strongroom_crypto::SecretBytes;
use strongroom_files::softhsm2::{DATABASE_FILE, TOKEN_OBJECT_FILE, TokenListing};
use strongroom_vault::{ObjectId, StateChange, codec};

const FORMAT: i64 = 1;
const SCHEMA: &str = "
    CREATE TABLE token (format INTEGER NOT NULL, masking_key BLOB NOT NULL);
    CREATE TABLE records (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
    CREATE TABLE blobs (id BLOB PRIMARY KEY, blob BLOB NOT NULL);";
/// The place of `PRAGMA user_version` in SQLite's file header.
pub(crate) const USER_VERSION_OFFSET: u64 = 60;
/// How long to wait for another process's transaction.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);

/// A random number that changes with each commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenRevision(pub(crate) i32);

/// Everything in a token's file.
pub struct TokenContents {
    /// The last commit.
    pub revision: TokenRevision,
    /// The key of the blobs.
    pub masking_key: SecretBytes,
    /// The vault's records.
    pub records: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The objects' encrypted contents.
    pub blobs: HashMap<ObjectId, Vec<u8>>,
}

/// Why a token's file can't be used. The caller adds its path.
#[derive(Debug, thiserror::Error)]
pub enum TokenDatabaseError {
    /// The permissions or the file system forbid changes.
    #[error("it is read-only: make it and its directory writable, or use a copy")]
    ReadOnly,
    /// Its content is not a token.
    #[error("it is damaged ({0}): restore it, or delete its directory")]
    Damaged(String),
    /// A newer version wrote it.
    #[error("it has format {0}, but this version reads format {FORMAT}: upgrade Strongroom")]
    NewerFormat(i64),
    /// The file system failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// SQLite failed.
    #[error(transparent)]
    Database(rusqlite::Error),
    /// The system gave no random bytes.
    #[error(transparent)]
    Crypto(#[from] strongroom_crypto::Error),
}

type Result<T> = std::result::Result<T, TokenDatabaseError>;

/// The place of a token, which may not exist yet.
pub struct TokenDatabase {
    token_dir: PathBuf,
    name: String,
    path: PathBuf,
}

impl TokenDatabase {
    /// The token in the subdirectory `name` of `token_dir`.
    #[must_use]
    pub fn at(token_dir: &Path, name: &str) -> Self {
        let path = token_dir.join(name).join(DATABASE_FILE);
        Self { token_dir: token_dir.to_owned(), name: name.to_owned(), path }
    }

    /// Its file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The file's revision, or `None` if there is no file. It reads the header without SQLite or a lock, because every
    /// request asks.
    ///
    /// # Errors
    /// If the file can't be read.
    pub fn revision(&mut self) -> Result<Option<TokenRevision>> {
        let file = match File::open(&self.path) {
            Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let mut bytes = [0; 4];
        match file.read_exact_at(&mut bytes, USER_VERSION_OFFSET) {
            Err(e) if e.kind() == ErrorKind::UnexpectedEof => {
                Err(TokenDatabaseError::Damaged("the file is too short".to_owned()))
            }
            read => Ok(read.map(|()| Some(TokenRevision(i32::from_be_bytes(bytes))))?),
        }
    }

    /// Reads the whole file.
    ///
    /// # Errors
    /// If it is missing, damaged or newer.
    pub fn read(&mut self) -> Result<TokenContents> {
        TokenTransaction::begin(&self.path, "BEGIN")?.read()
    }

    /// Locks the file against other writers.
    ///
    /// # Errors
    /// [`TokenDatabaseError::ReadOnly`], or if it is missing or stays locked.
    pub fn begin(&mut self) -> Result<TokenTransaction> {
        TokenTransaction::begin(&self.path, "BEGIN IMMEDIATE")
    }

    /// Creates the token's subdirectory with these records, whole or not at all.
    ///
    /// # Errors
    /// [`TokenDatabaseError::ReadOnly`], or if the subdirectory exists and is not empty.
    pub fn create(
        &mut self,
        masking_key: &SecretBytes,
        records: impl Iterator<Item = (Vec<u8>, Vec<u8>)>,
    ) -> Result<TokenRevision> {
        let draft = self.token_dir.join(format!(".new-{}", self.name));
        fs::create_dir(&draft).map_err(|e| match e.kind() {
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
                TokenDatabaseError::ReadOnly
            }
            _ => e.into(),
        })?;
        let write = || {
            let path = draft.join(DATABASE_FILE);
            // SQLite would not give the group write permission, whatever the umask.
            File::create_new(&path)?;
            let transaction = TokenTransaction::begin(&path, "BEGIN IMMEDIATE")?;
            transaction.0.execute_batch(SCHEMA)?;
            transaction
                .0
                .execute("INSERT INTO token VALUES (?, ?)", (FORMAT, masking_key.as_bytes()))?;
            let changes: Vec<_> =
                records.map(|(key, value)| StateChange::Put { key, value }).collect();
            let revision = transaction.commit(&changes)?;
            fs::rename(&draft, self.token_dir.join(&self.name))?;
            File::open(&self.token_dir)?.sync_all()?;
            Ok(revision)
        };
        write().inspect_err(|_| drop(fs::remove_dir_all(&draft)))
    }

    /// Writes the label and the serial number in SoftHSM2's format. Its `softhsm2-util --delete-token` ignores
    /// `--module` and looks for this file.
    ///
    /// Beside SoftHSM2's own tokens the file is left out: SoftHSM2 would list a token that it cannot open, perhaps with
    /// the label of one that it can.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn write_token_object(&self, label: &[u8], serial_number: &str) -> Result<()> {
        const LABEL: u64 = 0x8000_5349;
        const SERIAL_NUMBER: u64 = 0x8000_534a;
        const FLAGS: u64 = 0x8000_534b;
        const NUMBER_VALUE: u64 = 2;
        const BYTES_VALUE: u64 = 3;
        const TOKEN_INITIALIZED: u64 = 0x400;
        const GENERATION: u64 = 1;

        let path = self.path.with_file_name(TOKEN_OBJECT_FILE);
        if !path.exists() && !TokenListing::read(&self.token_dir)?.foreign.is_empty() {
            return Ok(());
        }
        let mut file = GENERATION.to_be_bytes().to_vec();
        for (kind, value) in [(LABEL, label), (SERIAL_NUMBER, serial_number.as_bytes())] {
            file.extend(
                [kind, BYTES_VALUE, value.len() as u64].map(u64::to_be_bytes).as_flattened(),
            );
            file.extend(value);
        }
        file.extend([FLAGS, NUMBER_VALUE, TOKEN_INITIALIZED].map(u64::to_be_bytes).as_flattened());
        Ok(fs::write(path, file)?)
    }
}

/// An open transaction. Dropping it rolls it back.
pub struct TokenTransaction(Connection);

impl TokenTransaction {
    fn begin(path: &Path, statement: &str) -> Result<Self> {
        // SQLite falls back to reading if it may not write.
        let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        // A destroyed key must not stay in a free page.
        connection.pragma_update(None, "secure_delete", true)?;
        connection.execute_batch(statement)?;
        Ok(Self(connection))
    }

    /// The last commit before this transaction.
    ///
    /// # Errors
    /// If the file can't be read.
    pub fn revision(&self) -> Result<TokenRevision> {
        Ok(TokenRevision(self.0.pragma_query_value(None, "user_version", |row| row.get(0))?))
    }

    /// Reads the whole file.
    ///
    /// # Errors
    /// If it is damaged or newer.
    pub fn read(&self) -> Result<TokenContents> {
        let read = || {
            let format: i64 = self.0.query_row("SELECT format FROM token", (), |row| row.get(0))?;
            if format != FORMAT {
                return Err(TokenDatabaseError::NewerFormat(format));
            }
            let key = self.0.query_row("SELECT masking_key FROM token", (), |row| row.get(0))?;
            let mut records = self.0.prepare("SELECT key, value FROM records")?;
            let records = records.query_map((), |row| Ok((row.get(0)?, row.get(1)?)))?;
            let mut blobs = self.0.prepare("SELECT id, blob FROM blobs")?;
            let blobs = blobs.query_map((), |row| Ok((ObjectId(row.get(0)?), row.get(1)?)))?;
            Ok(TokenContents {
                revision: self.revision()?,
                masking_key: SecretBytes::new(key),
                records: records.collect::<rusqlite::Result<_>>()?,
                blobs: blobs.collect::<rusqlite::Result<_>>()?,
            })
        };
        read().map_err(|error| match error {
            // A missing table or row, or a column of another type.
            TokenDatabaseError::Database(e)
                if e.sqlite_error_code().is_none_or(|code| code == ErrorCode::Unknown) =>
            {
                TokenDatabaseError::Damaged(e.to_string())
            }
            other => other,
        })
    }

    /// Writes an entry's changes, except those of logins, and makes them durable.
    ///
    /// # Errors
    /// If nothing was written.
    pub fn commit(self, changes: &[StateChange]) -> Result<TokenRevision> {
        for change in changes {
            match change {
                StateChange::Put { key, .. } if codec::is_session_record(key) => 0,
                StateChange::Put { key, value } => {
                    self.0.execute("REPLACE INTO records VALUES (?, ?)", (key, value))?
                }
                StateChange::Delete { key } => {
                    self.0.execute("DELETE FROM records WHERE key = ?", [key])?
                }
                StateChange::PutBlob { id, blob } => {
                    self.0.execute("REPLACE INTO blobs VALUES (?, ?)", (id.0, blob))?
                }
                StateChange::DeleteBlob { id } => {
                    self.0.execute("DELETE FROM blobs WHERE id = ?", [id.0])?
                }
                StateChange::Clear => {
                    self.0.execute("DELETE FROM records", ())?
                        + self.0.execute("DELETE FROM blobs", ())?
                }
            };
        }
        let mut random = [0; 4];
        strongroom_crypto::random(&mut random)?;
        let revision = i32::from_be_bytes(random);
        self.0.pragma_update(None, "user_version", revision)?;
        self.0.execute_batch("COMMIT")?;
        Ok(TokenRevision(revision))
    }
}

impl From<rusqlite::Error> for TokenDatabaseError {
    fn from(error: rusqlite::Error) -> Self {
        match error.sqlite_error_code() {
            Some(ErrorCode::ReadOnly) => Self::ReadOnly,
            Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => {
                Self::Damaged(error.to_string())
            }
            _ => Self::Database(error),
        }
    }
}
