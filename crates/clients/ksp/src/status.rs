//! SECURITY_STATUS values (winerror.h), and which of them an error of the HSM is.

use strongroom_client::pkcs11::{
    CKR_ACTION_PROHIBITED, CKR_KEY_FUNCTION_NOT_PERMITTED, CKR_KEY_HANDLE_INVALID,
    CKR_OBJECT_HANDLE_INVALID, CKR_SIGNATURE_INVALID, CKR_SIGNATURE_LEN_RANGE,
};
use strongroom_client::{Error, UnexpectedReply};

/// The return value of the table's functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub(crate) struct Status(u32);

/// A result whose error is a status.
pub(crate) type Result<T = ()> = std::result::Result<T, Status>;

macro_rules! statuses {
    ($($(#[$doc:meta])* $name:ident = $value:literal;)+) => {
        impl Status {
            $($(#[$doc])* pub(crate) const $name: Self = Self($value);)+
        }
    };
}

statuses! {
    /// ERROR_SUCCESS.
    SUCCESS = 0;
    /// NTE_BAD_DATA.
    BAD_DATA = 0x8009_0005;
    /// NTE_BAD_SIGNATURE.
    BAD_SIGNATURE = 0x8009_0006;
    /// NTE_BAD_FLAGS.
    BAD_FLAGS = 0x8009_0009;
    /// NTE_BAD_KEY_STATE: the key is already finalised, or not yet.
    BAD_KEY_STATE = 0x8009_000b;
    /// NTE_NO_KEY: there is only a public key.
    NO_KEY = 0x8009_000d;
    /// NTE_EXISTS.
    EXISTS = 0x8009_000f;
    /// NTE_PERM.
    PERM = 0x8009_0010;
    /// NTE_BAD_KEYSET: no key of this name, or more than one.
    BAD_KEYSET = 0x8009_0016;
    /// NTE_FAIL.
    FAIL = 0x8009_0020;
    /// NTE_INVALID_HANDLE.
    INVALID_HANDLE = 0x8009_0026;
    /// NTE_INVALID_PARAMETER.
    INVALID_PARAMETER = 0x8009_0027;
    /// NTE_BUFFER_TOO_SMALL.
    BUFFER_TOO_SMALL = 0x8009_0028;
    /// NTE_NOT_SUPPORTED.
    NOT_SUPPORTED = 0x8009_0029;
    /// NTE_NO_MORE_ITEMS.
    NO_MORE_ITEMS = 0x8009_002a;
    /// NTE_INTERNAL_ERROR: usually the HSM failed. The log says more.
    INTERNAL_ERROR = 0x8009_002d;
}

impl From<UnexpectedReply> for Status {
    fn from(error: UnexpectedReply) -> Self {
        tracing::error!("{error}");
        Self::INTERNAL_ERROR
    }
}

/// The log has the message, the caller gets the number.
impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let status = match &error {
            Error::Hsm { status, .. } | Error::Caller { status, .. } => match *status {
                CKR_SIGNATURE_INVALID | CKR_SIGNATURE_LEN_RANGE => return Self::BAD_SIGNATURE,
                // Somebody has deleted it meanwhile.
                CKR_KEY_HANDLE_INVALID | CKR_OBJECT_HANDLE_INVALID => Self::BAD_KEYSET,
                CKR_KEY_FUNCTION_NOT_PERMITTED | CKR_ACTION_PROHIBITED => Self::PERM,
                _ => Self::INTERNAL_ERROR,
            },
            _ => Self::INTERNAL_ERROR,
        };
        tracing::error!("{error}");
        status
    }
}
