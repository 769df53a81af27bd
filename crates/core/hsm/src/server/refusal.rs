//! A refusal on port 2224, and the code that each of the HSM's errors gets there.

use cryptoki_sys::CKR_ACTION_PROHIBITED;
use strongroom_vault::{Refusal, ReplicationError, State};
use strongroom_wire::admin::AdminReply;
use strongroom_wire::refusal::RefusalKind;

use crate::Error;
use crate::backup::BackupError;

/// Why a request was not carried out.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct AdminRefusal {
    kind: RefusalKind,
    message: String,
}

/// The result of a request on port 2224.
pub(crate) type AdminResult<T = ()> = Result<T, AdminRefusal>;

impl AdminRefusal {
    pub(crate) fn new(kind: RefusalKind, message: impl ToString) -> Self {
        Self { kind, message: message.to_string() }
    }

    /// The request is malformed, or does not fit this HSM.
    pub(crate) fn invalid(message: impl ToString) -> Self {
        Self::new(RefusalKind::InvalidRequest, message)
    }

    /// A failure that no caller handles by itself.
    pub(crate) fn other(message: impl ToString) -> Self {
        Self::new(RefusalKind::Other, message)
    }
}

/// Call it before a command gets into the log: an older HSM would stop at it.
pub(crate) fn require_level(state: &State, level: u32) -> AdminResult {
    state.require_level(level).map_err(|it| AdminRefusal::new(RefusalKind::LevelTooLow, it.message))
}

impl From<AdminRefusal> for AdminReply {
    fn from(AdminRefusal { kind, message }: AdminRefusal) -> Self {
        Self { error: message, error_kind: kind.into(), ..Self::default() }
    }
}

impl From<Error> for AdminRefusal {
    fn from(error: Error) -> Self {
        Self::new(kind_of(&error), error)
    }
}

impl From<ReplicationError> for AdminRefusal {
    fn from(error: ReplicationError) -> Self {
        Self::new(kind_of_replication(&error), error)
    }
}

impl From<Refusal> for AdminRefusal {
    fn from(refusal: Refusal) -> Self {
        Self::new(kind_of_refusal(&refusal), refusal.message)
    }
}

impl From<BackupError> for AdminRefusal {
    fn from(error: BackupError) -> Self {
        let kind = match &error {
            BackupError::NoBackup
            | BackupError::TooNew(_)
            | BackupError::OtherMode { .. }
            | BackupError::Damaged(_)
            | BackupError::NoKey(_) => RefusalKind::InvalidBackup,
            BackupError::NoRecipient => RefusalKind::NoBackupRecipient,
            BackupError::Part(_) => RefusalKind::InvalidRequest,
            BackupError::NotNow(_) => RefusalKind::Other,
            BackupError::Io(_) => RefusalKind::Storage,
            BackupError::Hsm(error) => kind_of(error),
        };
        Self::new(kind, error)
    }
}

fn kind_of(error: &Error) -> RefusalKind {
    match error {
        Error::Replication(error) => kind_of_replication(error),
        Error::Vault(refusal) => kind_of_refusal(refusal),
        Error::Certificate(_) | Error::Configuration(_) => RefusalKind::InvalidRequest,
        Error::Store(_) | Error::Damaged { .. } | Error::Io { .. } => RefusalKind::Storage,
        _ => RefusalKind::Other,
    }
}

fn kind_of_replication(error: &ReplicationError) -> RefusalKind {
    match error {
        ReplicationError::Stopping => RefusalKind::Stopping,
        ReplicationError::NoQuorum | ReplicationError::CutOff => RefusalKind::NoMajority,
        ReplicationError::Storage(_) | ReplicationError::Damaged(_) => RefusalKind::Storage,
        _ => RefusalKind::Other,
    }
}

fn kind_of_refusal(refusal: &Refusal) -> RefusalKind {
    if refusal.ckr == CKR_ACTION_PROHIBITED {
        RefusalKind::Prohibited
    } else {
        RefusalKind::InvalidRequest
    }
}
