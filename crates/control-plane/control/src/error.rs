//! Why the control plane does not start or go on, grouped by who is at fault.

use std::io;
use std::path::PathBuf;

use crate::state::DatabaseError;

/// Each says what to do, if that is not plain.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The operator's fault: the region file.
    #[error("{}: {problem}", path.display())]
    RegionFile {
        /// The file.
        path: PathBuf,
        /// The problem.
        problem: String,
    },
    /// The state's database.
    #[error("state database error: {0}")]
    State(#[from] DatabaseError),
    /// The history's database.
    #[error("history database error: {0}")]
    History(#[from] rusqlite::Error),
    /// The state belongs to a newer version or another region.
    #[error("{0}")]
    OtherState(String),
    /// A certificate of the region's identity cannot be made.
    #[error("cannot use the region's keys and certificates: {0}")]
    Identity(String),
    /// A file cannot be written.
    #[error(transparent)]
    Write(#[from] strongroom_seal::Error),
    /// The system gives no random bytes.
    #[error("the system's random number generator failed")]
    Random,
    /// A file or the network.
    #[error("{what}: {source}")]
    Io {
        /// The failed action.
        what: String,
        /// Why it failed.
        source: io::Error,
    },
}

impl Error {
    /// For `map_err`: the system's error with what was tried.
    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }
}

impl From<Error> for crate::api_error::ApiError {
    fn from(error: Error) -> Self {
        tracing::error!("{error}");
        Self::internal("Internal error in the control plane. See its log.")
    }
}

impl From<Error> for strongroom_provisioner::Error {
    fn from(error: Error) -> Self {
        Self::other(error)
    }
}
