//! The CLI's errors. A user reads their text in `data`.

use std::path::{Path, PathBuf};

use cryptoki_sys::{CKR_KEY_HANDLE_INVALID, CKR_OBJECT_HANDLE_INVALID};

/// Why a command failed. Never carries a password or key material.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum Error {
    /// The command line, an attribute, a filter or a file's content: the caller's.
    #[error("{0}")]
    Usage(String),
    /// A filter for one key that does not name exactly one.
    #[error(
        "Key selection criteria matched {matched} keys. Refine selection criteria to select a single key."
    )]
    Selection {
        /// How many keys it names.
        matched: usize,
    },
    /// The HSM refused.
    #[error("{message}")]
    Hsm {
        /// CKR_…
        ckr: u64,
        /// The HSM's message.
        message: String,
    },
    /// The operation's quorum request lacks approvals.
    #[error("{message}: run the same command again once it has them, or add --wait")]
    Pending { id: u32, message: String },
    /// Configuration, trust or network.
    #[error("{0}")]
    Connection(String),
    /// The reply has the wrong type: a bug on one side.
    #[error("The HSM sent an unexpected reply to {0}: check that client and HSM versions match")]
    UnexpectedReply(&'static str),
    /// A file that the command reads or writes.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: std::io::Error },
    /// The terminal, or whatever stands for it.
    #[error("Cannot read from the terminal: {0}")]
    Terminal(#[from] std::io::Error),
}

/// The result of the CLI's functions.
pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// A usage error.
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::Usage(message.into())
    }

    /// For `map_err` on file operations.
    pub(crate) fn file(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::File { path, source }
    }
}

/// `None` for a key that a search found, and that somebody deleted before it was read.
pub(crate) fn unless_deleted<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(Error::Hsm { ckr: CKR_OBJECT_HANDLE_INVALID | CKR_KEY_HANDLE_INVALID, .. }) => Ok(None),
        read => read.map(Some),
    }
}

/// An [`Error::Usage`] with a formatted message.
macro_rules! usage {
    ($($message:tt)+) => { $crate::error::Error::Usage(format!($($message)+)) };
}

/// Returns an [`Error::Usage`] with a formatted message.
macro_rules! bail {
    ($($message:tt)+) => { return Err($crate::error::usage!($($message)+)) };
}

pub(crate) use {bail, usage};
