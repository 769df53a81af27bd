//! The codes of refusals on ports 2224 and 2226. Programs decide by the code; the text beside it is for people.

use prost::Enumeration;

/// Why an HSM or a server has not carried out a request. The numbers have no gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum RefusalKind {
    /// The sender has no codes: it is of version 0.4.0 or older.
    Unspecified = 0,
    /// None of the others.
    Other = 1,
    /// The request is malformed, unknown, or for another HSM.
    InvalidRequest = 2,
    /// A thread has panicked. The request may have taken effect.
    Panic = 3,
    /// The caller's role does not allow the request.
    Forbidden = 4,
    /// The caller's certificate is not valid under the server's kit.
    CallerInvalid = 5,
    /// The caller's credential is revoked.
    CallerRevoked = 6,
    /// The server is of the caller's cluster, but under another recovery kit.
    OtherKit = 7,
    /// The request lacks the signature of the present owner.
    NotOwner = 8,
    /// A policy of the cluster forbids it.
    Prohibited = 9,
    /// Another command has just changed what the request depends on.
    Conflict = 10,
    /// It needs a higher level of the log.
    LevelTooLow = 11,
    /// The HSM is not a member, or no longer.
    NotMember = 12,
    /// The HSM does not reach a majority. A change may still take effect.
    NoMajority = 13,
    /// The server or its HSM is stopping.
    Stopping = 14,
    /// The server's HSM does not start.
    HsmStart = 15,
    /// Another upgrade has the server's lock.
    Busy = 16,
    /// No key could open the requested backup.
    NoBackupRecipient = 17,
    /// The given backup is damaged, or no key opens it.
    InvalidBackup = 18,
    /// A disk or a destination has failed.
    Storage = 19,
    /// The seal of the server's HSM does not open.
    Seal = 20,
}

impl RefusalKind {
    /// Every kind.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..).map_while(|number| Self::try_from(number).ok())
    }

    /// Its code on port 2226, and in logs.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Unspecified => "unspecified",
            Self::Other => "other",
            Self::InvalidRequest => "invalid-request",
            Self::Panic => "panic",
            Self::Forbidden => "forbidden",
            Self::CallerInvalid => "caller-invalid",
            Self::CallerRevoked => "caller-revoked",
            Self::OtherKit => "other-kit",
            Self::NotOwner => "not-owner",
            Self::Prohibited => "prohibited",
            Self::Conflict => "conflict",
            Self::LevelTooLow => "level-too-low",
            Self::NotMember => "not-member",
            Self::NoMajority => "no-majority",
            Self::Stopping => "stopping",
            Self::HsmStart => "hsm-start",
            Self::Busy => "busy",
            Self::NoBackupRecipient => "no-backup-recipient",
            Self::InvalidBackup => "invalid-backup",
            Self::Storage => "storage",
            Self::Seal => "seal",
        }
    }
}
