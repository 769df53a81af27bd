//! KMS's errors, and which of them a refusal of the HSM becomes.

use std::fmt::Display;

use cryptoki_sys::*;
pub(crate) use strongroom_aws::error::{ApiError, ErrorCode};

pub(crate) type Result<T> = std::result::Result<T, ApiError>;

/// Why the gateway does not start, or an owner's command fails.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub(crate) String);

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Self {
        Self(error.message)
    }
}

pub(crate) const ALREADY_EXISTS: ErrorCode = ErrorCode::Other("AlreadyExistsException", 400);
pub(crate) const CONFLICT: ErrorCode = ErrorCode::Other("ConflictException", 400);
pub(crate) const DEPENDENCY_TIMEOUT: ErrorCode =
    ErrorCode::Other("DependencyTimeoutException", 500);
pub(crate) const DISABLED: ErrorCode = ErrorCode::Other("DisabledException", 400);
pub(crate) const DRY_RUN: ErrorCode = ErrorCode::Other("DryRunOperationException", 400);
pub(crate) const EXPIRED_IMPORT_TOKEN: ErrorCode =
    ErrorCode::Other("ExpiredImportTokenException", 400);
pub(crate) const EXPIRED_TOKEN: ErrorCode = ErrorCode::Other("ExpiredTokenException", 400);
pub(crate) const INCORRECT_KEY: ErrorCode = ErrorCode::Other("IncorrectKeyException", 400);
pub(crate) const INCORRECT_MATERIAL: ErrorCode =
    ErrorCode::Other("IncorrectKeyMaterialException", 400);
pub(crate) const INTERNAL: ErrorCode = ErrorCode::Other("KMSInternalException", 500);
pub(crate) const INVALID_ALIAS_NAME: ErrorCode = ErrorCode::Other("InvalidAliasNameException", 400);
pub(crate) const INVALID_ARN: ErrorCode = ErrorCode::Other("InvalidArnException", 400);
pub(crate) const INVALID_CIPHERTEXT: ErrorCode =
    ErrorCode::Other("InvalidCiphertextException", 400);
pub(crate) const INVALID_GRANT_ID: ErrorCode = ErrorCode::Other("InvalidGrantIdException", 400);
pub(crate) const INVALID_GRANT_TOKEN: ErrorCode =
    ErrorCode::Other("InvalidGrantTokenException", 400);
pub(crate) const INVALID_IMPORT_TOKEN: ErrorCode =
    ErrorCode::Other("InvalidImportTokenException", 400);
pub(crate) const INVALID_KEY_USAGE: ErrorCode = ErrorCode::Other("InvalidKeyUsageException", 400);
pub(crate) const INVALID_MAC: ErrorCode = ErrorCode::Other("KMSInvalidMacException", 400);
pub(crate) const INVALID_MARKER: ErrorCode = ErrorCode::Other("InvalidMarkerException", 400);
pub(crate) const INVALID_SIGNATURE: ErrorCode =
    ErrorCode::Other("KMSInvalidSignatureException", 400);
pub(crate) const INVALID_STATE: ErrorCode = ErrorCode::Other("KMSInvalidStateException", 400);
pub(crate) const KEY_UNAVAILABLE: ErrorCode = ErrorCode::Other("KeyUnavailableException", 500);
pub(crate) const MALFORMED_POLICY: ErrorCode =
    ErrorCode::Other("MalformedPolicyDocumentException", 400);
pub(crate) const UNSUPPORTED: ErrorCode = ErrorCode::Other("UnsupportedOperationException", 400);

/// Fails with this error.
pub(crate) fn refuse<T>(code: ErrorCode, message: impl Into<String>) -> Result<T> {
    Err(ApiError::new(code, message))
}

/// Returns an error with a formatted message: `bail!(CODE, "…")`, or `bail!("…")` for an invalid request.
macro_rules! bail {
    ($message:literal $($arguments:tt)*) => {
        return Err($crate::error::ApiError::invalid(format!($message $($arguments)*)))
    };
    ($code:expr, $($message:tt)+) => {
        return Err($crate::error::ApiError::new($code, format!($($message)+)))
    };
}
pub(crate) use bail;

/// A fault of the gateway or the cluster.
pub(crate) fn internal(cause: impl Display) -> ApiError {
    ApiError::new(INTERNAL, cause.to_string())
}

pub(crate) fn invalid_ciphertext() -> ApiError {
    ApiError::new(
        INVALID_CIPHERTEXT,
        "The ciphertext is damaged, or was made with another key or encryption context.",
    )
}

pub(crate) fn of_hsm(error: &strongroom_client::Error) -> ApiError {
    let code = match error.ckr() {
        // One text for all: the kind of damage must not show.
        CKR_ENCRYPTED_DATA_INVALID
        | CKR_ENCRYPTED_DATA_LEN_RANGE
        | CKR_WRAPPED_KEY_INVALID
        | CKR_WRAPPED_KEY_LEN_RANGE => return invalid_ciphertext(),
        CKR_SIGNATURE_INVALID | CKR_SIGNATURE_LEN_RANGE => INVALID_SIGNATURE,
        CKR_DATA_LEN_RANGE | CKR_MECHANISM_PARAM_INVALID => ErrorCode::InvalidRequest,
        CKR_KEY_FUNCTION_NOT_PERMITTED | CKR_KEY_SIZE_RANGE => INVALID_KEY_USAGE,
        CKR_MECHANISM_INVALID | CKR_CURVE_NOT_SUPPORTED => UNSUPPORTED,
        CKR_DEVICE_MEMORY => ErrorCode::ResourceLimitExceeded,
        CKR_KEY_HANDLE_INVALID | CKR_OBJECT_HANDLE_INVALID => KEY_UNAVAILABLE,
        CKR_DEVICE_ERROR => DEPENDENCY_TIMEOUT,
        CKR_USER_NOT_LOGGED_IN => {
            let message = "The gateway's login has ended. If its password has changed, restart it with the new one. \
                           On servers, run `strongroom renew`.";
            return ApiError::new(DEPENDENCY_TIMEOUT, message);
        }
        // The gateway's own requests are well-formed, so this is an HSM that does not know them.
        CKR_ARGUMENTS_BAD => {
            return internal(format!(
                "{error}. If an HSM has version 0.1.0, run `strongroom upgrade --raise`."
            ));
        }
        _ => INTERNAL,
    };
    ApiError::new(code, error.to_string())
}
