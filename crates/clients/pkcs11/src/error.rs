//! The module's error: a CKR_ value, which is all that PKCS#11 lets a caller see.
//!
//! The code that meets an error logs its message.

use cryptoki_sys::*;
use strongroom_client::{Error, UnexpectedReply};

/// A CKR_ value other than CKR_OK.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ckr(pub(crate) CK_RV);

/// The result of the module's functions.
pub(crate) type Result<T> = std::result::Result<T, Ckr>;

impl Ckr {
    /// The error for too long an input. It logs the limit, which the code does not tell.
    #[cold]
    pub(crate) fn too_long(code: CK_RV, bytes_max: usize) -> Self {
        tracing::debug!(
            "refused with CKR {code:#x}: an input is over its limit of {bytes_max} bytes"
        );
        Self(code)
    }
}

impl std::fmt::Debug for Ckr {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "CKR {:#x}", self.0)
    }
}

/// Logs a client error at a level that depends on who is at fault, and reduces it to its CKR_ value.
impl From<Error> for Ckr {
    fn from(error: Error) -> Self {
        let ckr = CK_RV::try_from(error.ckr()).unwrap_or(CKR_GENERAL_ERROR);
        match error {
            // The HSM's trouble, which the code does not tell: its audit log is full, it is cut off, …
            Error::Hsm { .. } if is_the_hsms(ckr) => {
                tracing::error!("the HSM failed the request with CKR {ckr:#x}: {error}");
            }
            // The caller's fault or choice; the caller gets the code.
            Error::Hsm { .. } => {
                tracing::debug!("the HSM refused the request with CKR {ckr:#x}: {error}")
            }
            _ => tracing::error!("{error}"),
        }
        Self(ckr)
    }
}

fn is_the_hsms(ckr: CK_RV) -> bool {
    matches!(
        ckr,
        CKR_DEVICE_ERROR
            | CKR_DEVICE_MEMORY
            | CKR_DEVICE_REMOVED
            | CKR_FUNCTION_FAILED
            | CKR_GENERAL_ERROR
            | CKR_TOKEN_WRITE_PROTECTED
    )
}

impl From<UnexpectedReply> for Ckr {
    fn from(error: UnexpectedReply) -> Self {
        tracing::error!("{error}");
        Self(CKR_DEVICE_ERROR)
    }
}
