//! Why the vault refuses, each with the PKCS#11 code that an application sees.
//!
//! The state remembers the refusals of `apply` for retries, and their text is part of its digest. So once a level is
//! released, its texts are frozen like the rest of `apply`. `legacy` has those of levels 0 and 1.

mod legacy;

use cryptoki_sys::*;

/// A refusal by the caller's fault or the state's. Deterministic: a retry of the same request gets
/// the same one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// CKR_…
    pub ckr: u64,
    /// The cause and the cure, without secrets.
    pub message: String,
}

impl Refusal {
    /// A refusal with PKCS#11's code and a message.
    #[must_use]
    pub fn new(ckr: CK_RV, message: impl Into<String>) -> Self {
        Self { ckr, message: message.into() }
    }

    /// No object of this handle that the caller may see.
    #[must_use]
    pub fn no_such_object() -> Self {
        Self::new(CKR_OBJECT_HANDLE_INVALID, "no object has this handle, or it is not yours to see")
    }

    /// No quorum request of this number that the caller may see.
    pub fn no_such_request(id: u32) -> Self {
        let message = format!(
            "you have no request {id}: it has run, expired or been cancelled, or you are neither its requester nor an approver"
        );
        Self::new(CKR_FUNCTION_FAILED, message)
    }

    /// The request needs a login.
    #[must_use]
    pub fn not_logged_in() -> Self {
        Self::new(CKR_USER_NOT_LOGGED_IN, "log in first")
    }

    /// The login has ended.
    #[must_use]
    pub fn login_ended() -> Self {
        Self::new(
            CKR_USER_NOT_LOGGED_IN,
            "the login has ended: it was closed, or the user or its password has changed; log in \
             again",
        )
    }
}

/// CKR_ARGUMENTS_BAD.
pub(crate) fn bad(message: impl Into<String>) -> Refusal {
    Refusal::new(CKR_ARGUMENTS_BAD, message)
}

/// CKR_ACTION_PROHIBITED.
pub(crate) fn prohibited(message: impl Into<String>) -> Refusal {
    Refusal::new(CKR_ACTION_PROHIBITED, message)
}

/// CKR_FUNCTION_FAILED.
pub(crate) fn failed(message: impl Into<String>) -> Refusal {
    Refusal::new(CKR_FUNCTION_FAILED, message)
}
