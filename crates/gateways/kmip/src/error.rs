//! KMIP's result reasons, and which of them a refusal of the HSM becomes.

use std::fmt::Display;

use cryptoki_sys::*;
use strongroom_gateway::{ClusterError, Protocol, RefusalKind};

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Why a request or an owner's command fails, or the gateway does not start.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub(crate) reason: ResultReason,
    pub(crate) message: String,
}

impl Error {
    pub(crate) fn new(reason: ResultReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    /// A fault of the gateway or the cluster.
    pub(crate) fn internal(cause: impl Display) -> Self {
        Self::new(ResultReason::GeneralFailure, cause.to_string())
    }
}

macro_rules! reasons {
    ($($name:ident = $number:literal,)*) => {
        /// KMIP 1.4, section 9.1.3.2.29.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum ResultReason {
            $($name = $number,)*
        }

        impl ResultReason {
            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }
        }
    };
}

reasons! {
    ItemNotFound = 1,
    ResponseTooLarge = 2,
    AuthenticationNotSuccessful = 3,
    InvalidMessage = 4,
    OperationNotSupported = 5,
    MissingData = 6,
    InvalidField = 7,
    FeatureNotSupported = 8,
    CryptographicFailure = 0x0A,
    IllegalOperation = 0x0B,
    PermissionDenied = 0x0C,
    KeyFormatTypeNotSupported = 0x10,
    GeneralFailure = 0x100,
}

/// Returns an error with a reason and a formatted message.
macro_rules! bail {
    ($reason:ident, $($message:tt)+) => {
        return Err($crate::error::Error::new($crate::error::ResultReason::$reason, format!($($message)+)))
    };
}
pub(crate) use bail;

#[derive(Default)]
pub(crate) struct KmipProtocol;

impl Protocol for KmipProtocol {
    const NAME: &str = "KMIP";
    type Error = Error;

    fn error(cause: ClusterError) -> Error {
        let error = match cause {
            ClusterError::Hsm(error) => error,
            ClusterError::Contention => {
                return Error::internal("too many concurrent changes to this object: try again");
            }
            ClusterError::Unexpected(problem) => return Error::internal(problem),
        };
        let reason = match error.ckr() {
            CKR_ENCRYPTED_DATA_INVALID | CKR_ENCRYPTED_DATA_LEN_RANGE => {
                return invalid_ciphertext();
            }
            CKR_KEY_UNEXTRACTABLE | CKR_KEY_NOT_WRAPPABLE | CKR_KEY_FUNCTION_NOT_PERMITTED => {
                ResultReason::PermissionDenied
            }
            CKR_MECHANISM_INVALID | CKR_CURVE_NOT_SUPPORTED => ResultReason::FeatureNotSupported,
            CKR_DATA_LEN_RANGE
            | CKR_MECHANISM_PARAM_INVALID
            | CKR_KEY_SIZE_RANGE
            | CKR_KEY_TYPE_INCONSISTENT
            | CKR_WRAPPING_KEY_TYPE_INCONSISTENT
            | CKR_ATTRIBUTE_VALUE_INVALID => ResultReason::InvalidField,
            _ => ResultReason::GeneralFailure,
        };
        Error::new(reason, error.to_string())
    }

    fn message(error: &Error) -> &str {
        &error.message
    }

    fn refusal(Error { reason, .. }: &Error) -> Option<RefusalKind> {
        let is_denial = *reason == ResultReason::PermissionDenied;
        (*reason != ResultReason::GeneralFailure)
            .then_some(RefusalKind { name: reason.name(), is_denial })
    }

    fn is_key_record(name: &str) -> bool {
        name.starts_with("object/")
    }
}

impl From<ClusterError> for Error {
    fn from(cause: ClusterError) -> Self {
        KmipProtocol::error(cause)
    }
}

/// One text for all: the kind of damage must not show.
pub(crate) fn invalid_ciphertext() -> Error {
    Error::new(
        ResultReason::CryptographicFailure,
        "the ciphertext is damaged, or was made with another key or other parameters",
    )
}

/// The start of a client's text, for a message.
pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", strongroom_aws::error::shown(text))
}
