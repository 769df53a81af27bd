//! Errors, with their texts for OpenSSL's error queue.

use std::ffi::CStr;

use cryptoki_sys::*;
use strongroom_client::{Error, UnexpectedReply};

/// OpenSSL's reason code. Many programs print only its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorReason {
    /// The caller asks for something that this provider does not support.
    Call = 1,
    Configuration,
    NoHsm,
    NotTrusted,
    NoPin,
    Login,
    NoKey,
    Refused,
    WrongSignature,
    Internal,
    WorkloadLogin,
    OpensslTooOld,
}

impl ErrorReason {
    /// All reasons, with texts that say what happened and where to look. A colon would cut a text short in OpenSSL's
    /// output.
    pub(crate) const ALL: [(Self, &CStr); 12] = [
        (Self::Call, c"the HSM provider does not support this operation or parameter"),
        (
            Self::Configuration,
            c"the configuration of the HSM's client can't be used, see STRONGROOM_CONFIG",
        ),
        (Self::NoHsm, c"no HSM answers"),
        (Self::NotTrusted, c"the server is not an HSM of the configured cluster"),
        (Self::NoPin, c"nobody is logged in to the HSM, set CLOUDHSM_PIN"),
        (Self::Login, c"the HSM refuses the login, check CLOUDHSM_PIN"),
        (Self::NoKey, c"the HSM has no such key, or it is another user's"),
        (Self::Refused, c"the HSM refuses the request"),
        (Self::WrongSignature, c"the signature is wrong"),
        (Self::Internal, c"internal error in the HSM provider"),
        (Self::WorkloadLogin, c"cannot log in with the token or key, run strongroom doctor"),
        (Self::OpensslTooOld, c"ML-DSA keys need OpenSSL 3.5 or later"),
    ];

    /// The reason for a CKR_ value.
    fn of(status: u64) -> Self {
        match status {
            CKR_USER_NOT_LOGGED_IN | CKR_PIN_INCORRECT if crate::hsm::has_workload_credential() => {
                Self::WorkloadLogin
            }
            CKR_USER_NOT_LOGGED_IN => Self::NoPin,
            CKR_PIN_INCORRECT
            | CKR_PIN_LOCKED
            | CKR_PIN_INVALID
            | CKR_PIN_LEN_RANGE
            | CKR_PIN_EXPIRED
            | CKR_USER_PIN_NOT_INITIALIZED
            | CKR_USER_TYPE_INVALID => Self::Login,
            CKR_KEY_HANDLE_INVALID | CKR_OBJECT_HANDLE_INVALID => Self::NoKey,
            _ => Self::Refused,
        }
    }
}

/// Why a call fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProviderError {
    pub(crate) reason: ErrorReason,
    /// A message for the program's operator.
    pub(crate) message: String,
}

/// The result of the provider's functions.
pub(crate) type Result<T> = std::result::Result<T, ProviderError>;

/// Returns an error with a formatted message and the reason [`ErrorReason::Call`].
macro_rules! bail {
    ($($message:tt)+) => { return Err(format!($($message)+).into()) };
}
pub(crate) use bail;

impl ProviderError {
    pub(crate) fn new(reason: ErrorReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}

impl From<&str> for ProviderError {
    fn from(message: &str) -> Self {
        Self::new(ErrorReason::Call, message)
    }
}

impl From<String> for ProviderError {
    fn from(message: String) -> Self {
        Self::new(ErrorReason::Call, message)
    }
}

impl From<Error> for ProviderError {
    fn from(error: Error) -> Self {
        let reason = match &error {
            Error::Hsm { status, .. } | Error::Caller { status, .. } => ErrorReason::of(*status),
            Error::Config(_) => ErrorReason::Configuration,
            Error::Trust(_) => ErrorReason::NotTrusted,
            Error::Connection(_) | Error::Start(_) => ErrorReason::NoHsm,
            _ => ErrorReason::Internal,
        };
        Self::new(reason, error.to_string())
    }
}

impl From<UnexpectedReply> for ProviderError {
    fn from(error: UnexpectedReply) -> Self {
        Self::new(ErrorReason::Internal, error.to_string())
    }
}

impl From<strongroom_crypto::Error> for ProviderError {
    fn from(error: strongroom_crypto::Error) -> Self {
        error.to_string().into()
    }
}

/// The reply has the wrong type: a bug on one side.
pub(crate) fn unexpected_reply() -> ProviderError {
    ProviderError::new(
        ErrorReason::Internal,
        "the HSM sent an unexpected reply; check that client and HSM versions match",
    )
}

/// There is no PIN.
pub(crate) fn not_logged_in() -> ProviderError {
    ProviderError::new(ErrorReason::NoPin, "nobody is logged in: set CLOUDHSM_PIN to user:password")
}
