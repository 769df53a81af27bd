//! The errors of a recovery kit.

use std::io;
use std::path::{Path, PathBuf};

/// Why a kit could not be made, opened, stored or used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each message explains its fields")]
pub enum Error {
    /// The caller's fault: invalid holders, or a file in the way.
    #[error("{0}")]
    Usage(String),
    /// A kit's file can't be read or opened.
    #[error("{}: {problem}", file.display())]
    File { file: PathBuf, problem: String },
    /// A kit's file can't be written.
    #[error(transparent)]
    Write(#[from] strongroom_seal::Error),
    /// A certificate could not be made.
    #[error("{what}: {problem}")]
    Certificate { what: &'static str, problem: String },
    /// The process can't be protected from dumps.
    #[error("cannot harden the process: {0}")]
    Hardening(io::Error),
    /// A library has failed.
    #[error(transparent)]
    Other(Box<dyn std::error::Error + Send + Sync>),
}

impl Error {
    /// For `map_err`: a library's error.
    pub(crate) fn other(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Other(Box::new(error))
    }

    /// For `map_err`: a file that can't be read.
    pub(crate) fn file<E: std::fmt::Display>(file: &Path) -> impl FnOnce(E) -> Self {
        let file = file.to_owned();
        move |problem| Self::File { file, problem: problem.to_string() }
    }
}

/// A result with this crate's [`Error`].
pub type Result<T = (), E = Error> = std::result::Result<T, E>;

/// Returns an [`Error::Usage`] with a formatted message.
macro_rules! bail {
    ($($message:tt)*) => { return Err($crate::Error::Usage(format!($($message)*))) };
}
pub(crate) use bail;
