//! Replication's errors, grouped by who is at fault.

use openraft::error::{Fatal, RaftError};

use crate::TransportError;

/// Why replication can't start, or must end.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The store or its disk failed.
    #[error(transparent)]
    Store(#[from] strongroom_store::Error),
    /// An attacker's fault, or the disk's: a log entry does not open.
    #[error("invalid Raft log data: {0}")]
    Entry(&'static str),
    /// The operator's fault: the cluster uses a level that only newer software knows.
    #[error(
        "this HSM's software is too old: it supports log level {known}, but the cluster is at level \
         {level}. Install the newer version here"
    )]
    Outdated {
        /// The cluster's level.
        level: u32,
        /// The highest level that this node knows.
        known: u32,
    },
    /// A peer's fault: its message makes no sense.
    #[error("invalid message from another HSM: {0}")]
    Peer(&'static str),
    /// The network's fault, or a peer's.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The caller's fault.
    #[error("invalid node setup: {0}")]
    Options(&'static str),
    /// The cluster's state does not allow it now.
    #[error("the cluster cannot make this change now: {0}")]
    NotNow(String),
    /// The crypto backend's fault.
    #[error("crypto: {0}")]
    Crypto(#[from] strongroom_crypto::Error),
    /// The observer's fault: the cluster's new secrets do not open, or can't be kept.
    #[error("cannot rotate the cluster's secrets: {0}")]
    Secrets(String),
    /// An attacker's fault, or the disk's: a Raft log row fails its check.
    #[error("the log can't be read: {0}")]
    Log(String),
    /// The operating system's fault: no thread.
    #[error("can't start the storage thread: {0}")]
    Thread(std::io::Error),
    /// Nobody's fault: the node has stopped.
    #[error("this HSM's Raft node has stopped")]
    Stopped,
    /// A bug of ours: the storage thread panicked.
    #[error("the storage thread panicked")]
    Panicked,
}

impl Error {
    pub(crate) fn raft(error: RaftError<u64>) -> Self {
        match error {
            RaftError::Fatal(fatal) => Self::fatal(fatal),
            RaftError::APIError(never) => match never {},
        }
    }

    /// openraft ended because we stopped it, or after a storage failure that is already reported.
    pub(crate) fn fatal(_: Fatal<u64>) -> Self {
        Self::Stopped
    }

    /// A change that the cluster cannot make now.
    pub(crate) fn not_now(reason: impl ToString) -> Self {
        Self::NotNow(reason.to_string())
    }
}
