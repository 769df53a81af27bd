//! A data folder's errors, grouped by who is at fault.

use std::path::{Path, PathBuf};

/// Why the store can't be opened, read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The operator's fault: another process runs on this folder.
    #[error("{} is in use by another process", .0.display())]
    InUse(PathBuf),
    /// The operator's fault: the folder or a file of it belongs to another user.
    #[error("{} belongs to another user", .0.display())]
    Foreign(PathBuf),
    /// The operator's fault: written by a newer version.
    #[error(
        "the store has format {found}, but this version reads format {known}: install the \
     version that wrote it"
    )]
    Format {
        /// The store's format.
        found: i64,
        /// The newest that this build knows.
        known: i64,
    },
    /// The operator's fault: a newer version wrote a record, whose form this one does not know.
    #[error("newer software wrote {table}/{id}; upgrade this HSM")]
    Newer {
        /// The table.
        table: &'static str,
        /// The row, as far as its name is not secret.
        id: String,
    },
    /// An attacker's fault, or the disk's: a record fails its check. The HSM refuses service.
    #[error("damaged or tampered: {table}/{id}: {reason}")]
    Tampered {
        /// The table, or the file.
        table: &'static str,
        /// The row, as far as its name is not secret.
        id: String,
        /// The check that failed.
        reason: &'static str,
    },
    /// The damage leaves nothing that is safe to keep. The store is unchanged.
    #[error(
        "nothing can be salvaged safely: {0}. Restore a backup or a copy of the data directory"
    )]
    Unsalvageable(&'static str),
    /// The caller's fault: this HSM has not joined a cluster, or has left it.
    #[error("this HSM has no cluster secrets: it has not joined a cluster, or has left it")]
    NoCluster,
    /// The secrets belong to another cluster.
    #[error("the secrets belong to another cluster")]
    OtherCluster,
    /// A peer sent an invalid snapshot, or it was damaged on the way. The store is unchanged.
    #[error("invalid snapshot: {0}")]
    Snapshot(&'static str),
    /// The file system's fault.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: std::io::Error,
    },
    /// The database's fault, or the disk's under it.
    #[error("database: {0}")]
    Database(#[source] rusqlite::Error),
    /// The machine's fault: no space is left. The store is as it was, and takes the same write later.
    #[error("the disk is full: free some space")]
    Full,
    /// The store failed before; the disk's content is unknown.
    #[error("the store failed earlier and accepts no more changes: restart the HSM")]
    Failed,
    /// The store has been closed.
    #[error("the store is closed")]
    Closed,
    /// The seal's fault, or its holder's.
    #[error("secrets: {0}")]
    Seal(#[from] strongroom_seal::Error),
    /// The crypto backend's fault.
    #[error("crypto: {0}")]
    Crypto(#[from] strongroom_crypto::Error),
    /// The operating system's fault, or that of the limits set for this process.
    #[error(transparent)]
    Memory(std::io::Error),
    /// A bug of ours.
    #[error("internal error: {0}")]
    Bug(&'static str),
}

impl Error {
    /// For `map_err` on an operation on `path`.
    pub(crate) fn io(path: &Path) -> impl FnOnce(std::io::Error) -> Self + '_ {
        move |source| Self::Io { path: path.to_owned(), source }
    }

    /// A row that fails its check.
    pub(crate) fn tampered(
        table: &'static str,
        id: impl std::fmt::Display,
        reason: &'static str,
    ) -> Self {
        Self::Tampered { table, id: id.to_string(), reason }
    }
}

impl From<rusqlite::types::FromSqlError> for Error {
    /// A column of another type than the store writes.
    fn from(_: rusqlite::types::FromSqlError) -> Self {
        Self::tampered("database", crate::database::FILE, "a column has an unexpected type")
    }
}

impl From<rusqlite::Error> for Error {
    /// A file that SQLite finds corrupt is as suspect as a row that does not open.
    fn from(error: rusqlite::Error) -> Self {
        use rusqlite::ErrorCode::{DatabaseCorrupt, NotADatabase};
        use rusqlite::ffi::{SQLITE_FULL, SQLITE_IOERR_SHMSIZE};
        // The second: the index of the write-ahead log could not grow.
        if let Some(SQLITE_FULL | SQLITE_IOERR_SHMSIZE) =
            error.sqlite_error().map(|failure| failure.extended_code.get())
        {
            return Self::Full;
        }
        let corrupt = match &error {
            rusqlite::Error::SqliteFailure(failure, _) => {
                matches!(failure.code, DatabaseCorrupt | NotADatabase)
            }
            rusqlite::Error::InvalidColumnType(..) => true,
            _ => false,
        };
        if corrupt {
            Self::tampered("database", crate::database::FILE, "the file is corrupt")
        } else {
            Self::Database(error)
        }
    }
}
