//! The client's errors, grouped by who is at fault.

use std::{fmt::Display, path::Path};

use crate::pkcs11::{
    CKR_DEVICE_ERROR, CKR_FUNCTION_FAILED, CKR_GENERAL_ERROR, CKR_TOKEN_NOT_PRESENT,
};

/// Why a request has no answer. No text holds a password, a value or a ticket.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The HSM refuses: the caller's fault or the state's. A retry gets the same answer.
    #[error("{message}")]
    Hsm {
        /// CKR_…, never CKR_OK.
        status: u64,
        /// The cause and the cure.
        message: String,
    },
    /// The operation's quorum request lacks approvals.
    #[error("{message}")]
    Pending {
        /// The request's number.
        id: u32,
        /// How many approvals it lacks, in words.
        message: String,
    },
    /// The caller's fault, seen before anything was sent.
    #[error("{message}")]
    Caller {
        /// CKR_…
        status: u64,
        /// The cause and the cure.
        message: String,
    },
    /// The configuration's fault. Names the file and the key.
    #[error("configuration: {0}")]
    Config(String),
    /// The peer is not an HSM of the configured cluster. Names the check that failed. Nothing was sent but a TLS
    /// handshake, and at most a greeting.
    #[error("the HSM is not trusted: {0}")]
    Trust(String),
    /// No HSM answered within the client's retry timeout.
    #[error("no connection to the HSM: {0}")]
    Connection(String),
    /// The HSM answered with something that this version does not understand.
    #[error("protocol error: {0}")]
    Protocol(String),
    /// The local HSM could not be started.
    #[error("cannot start the local HSM: {0}")]
    Start(String),
}

/// The checks of an HSM's certificates that have a cure of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TrustFailure {
    /// The cluster's certificate has expired.
    ClusterExpired,
    /// Another certificate has expired, or one is not valid yet.
    Validity,
    /// The cluster's key is older than one that this client has seen.
    KeySequence,
    /// Any other check.
    Other,
}

impl Error {
    /// The check that has failed, if this is [`Error::Trust`]. That released variant has no field for it, so its text
    /// names the check.
    #[must_use]
    pub fn trust_failure(&self) -> Option<TrustFailure> {
        let Self::Trust(why) = self else { return None };
        let checks = [
            ("validity: the cluster's certificate expired", TrustFailure::ClusterExpired),
            ("validity: ", TrustFailure::Validity),
            ("key sequence: ", TrustFailure::KeySequence),
        ];
        let found = checks.into_iter().find(|(name, _)| why.contains(name));
        Some(found.map_or(TrustFailure::Other, |(_, failure)| failure))
    }

    /// The value that a PKCS#11 function returns for this error.
    #[must_use]
    pub fn ckr(&self) -> u64 {
        match self {
            Self::Hsm { status, .. } | Self::Caller { status, .. } => *status,
            Self::Config(_) | Self::Pending { .. } => CKR_FUNCTION_FAILED,
            // PKCS#11 2.40, section 6.1: "CKR_DEVICE_ERROR: Some problem has occurred with the
            // token and/or slot."
            Self::Trust(_) | Self::Connection(_) => CKR_DEVICE_ERROR,
            Self::Protocol(_) => CKR_GENERAL_ERROR,
            Self::Start(_) => CKR_TOKEN_NOT_PRESENT,
        }
    }

    /// A configuration error that names a file.
    pub(crate) fn in_file(path: &Path, what: impl Display) -> Self {
        Self::Config(format!("{}: {what}", path.display()))
    }

    pub(crate) fn caller(status: u64, message: impl Into<String>) -> Self {
        Self::Caller { status, message: message.into() }
    }
}

/// The reply to the named operation has the wrong type: a bug on one side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the HSM sent an unexpected reply to {0}; check that client and HSM versions match")]
pub struct UnexpectedReply(pub &'static str);

impl From<UnexpectedReply> for Error {
    fn from(error: UnexpectedReply) -> Self {
        Self::Protocol(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_error_maps_to_success() {
        let errors = [
            Error::Config(String::new()),
            Error::Trust(String::new()),
            Error::Connection(String::new()),
            Error::Protocol(String::new()),
            Error::Start(String::new()),
        ];
        assert!(errors.iter().all(|error| error.ckr() != 0));
    }
}
