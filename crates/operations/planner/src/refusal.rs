//! Why a command does not go on.

/// The end of a command that is not done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Its kind.
    pub reason: RefusalReason,
    /// The cause and the cure.
    pub message: String,
    /// The position in the [`History`](crate::History) of the step whose failure has caused it.
    pub failed_step: Option<usize>,
}

/// The kinds of [`Refusal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalReason {
    /// The arguments contradict each other or the cluster.
    InvalidRequest,
    /// The cluster has no server of this name.
    UnknownServer,
    /// A server that the command needs does not respond, or refuses the caller.
    ServerUnavailable,
    /// A server that should be empty has an HSM.
    ServerInUse,
    /// The directory's servers are no longer the cluster's.
    DirectoryOutdated,
    /// No server that responds knows a leader.
    NoLeader,
    /// A member is impaired, or does not catch up.
    NotReady,
    /// A new server has not joined.
    JoinUnfinished,
    /// The cluster can't do without the server. It stays a member, and is no longer marked.
    RemovalRefused,
    /// The cluster has released a server, which is not removed yet.
    RemovalUnfinished,
    /// A server's software, or the log's level, is too old.
    VersionTooOld,
    /// The last rotation of the kit is not finished.
    RotationPending,
    /// No rotation with this kit is under way.
    NoRotation,
    /// A step has succeeded several times without effect.
    Stalled,
    /// A step has failed.
    StepFailed,
}

impl RefusalReason {
    /// Its name in logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::InvalidRequest => "invalid-request",
            Self::UnknownServer => "unknown-server",
            Self::ServerUnavailable => "server-unavailable",
            Self::ServerInUse => "server-in-use",
            Self::DirectoryOutdated => "directory-outdated",
            Self::NoLeader => "no-leader",
            Self::NotReady => "not-ready",
            Self::JoinUnfinished => "join-unfinished",
            Self::RemovalRefused => "removal-refused",
            Self::RemovalUnfinished => "removal-unfinished",
            Self::VersionTooOld => "version-too-old",
            Self::RotationPending => "rotation-pending",
            Self::NoRotation => "no-rotation",
            Self::Stalled => "stalled",
            Self::StepFailed => "step-failed",
        }
    }

    /// A refusal of this kind.
    pub fn with(self, message: impl ToString) -> Refusal {
        Refusal { reason: self, message: message.to_string(), failed_step: None }
    }
}

/// Ends the command with a [`RefusalReason`] and a formatted message.
macro_rules! refuse {
    ($reason:ident, $($message:tt)*) => {
        return Err($crate::RefusalReason::$reason.with(format_args!($($message)*)).into())
    };
}
pub(crate) use refuse;
