//! The HSM's refusals under the numbers and messages of the older tools.
//!
//! AWS publishes few of them. The others keep PKCS#11's number and the HSM's message.

use cryptoki_sys::*;

use crate::error::Error;

const INVALID_HANDLE: &str = "HSM Error: Invalid object handle is passed to this operation";

/// Published numbers: (CKR, number, message). A code without a CKR is only explained.
static CODES: &[(Option<u64>, u64, &str)] = &[
    (Some(CKR_OK), 0x00, "HSM Return: SUCCESS"),
    (None, 0x9d, "HSM Error: user isn't initialized or user with this name doesn't exist"),
    (Some(CKR_PIN_INCORRECT), 0xa3, "HSM Error: RET_USER_LOGIN_FAILURE"),
    (Some(CKR_OBJECT_HANDLE_INVALID), 0xa8, INVALID_HANDLE),
    (Some(CKR_KEY_HANDLE_INVALID), 0xa8, INVALID_HANDLE),
    (None, 0xbb, "HSM Error: HSM is already busy"),
];

/// The HSM's message for a missing quorum approval.
const APPROVAL_MISSING: &str = "Quorum approval is required for this operation";

/// The number and the message for an error.
pub(crate) fn code(error: &Error) -> (u64, String) {
    match error {
        Error::Hsm { message, ckr } if message.starts_with(APPROVAL_MISSING) => {
            (*ckr, "HSM Error: RET_MXN_AUTH_FAILED".to_owned())
        }
        Error::Hsm { ckr, message } => {
            match CODES.iter().find(|(known, ..)| *known == Some(*ckr)) {
                Some((_, number, message)) => (*number, (*message).to_owned()),
                None => (*ckr, format!("HSM Error: {message}")),
            }
        }
        other => (CKR_GENERAL_ERROR, format!("Error: {other}")),
    }
}

/// The message for a number.
pub(crate) fn explain(number: u64) -> Option<&'static str> {
    CODES.iter().find(|(_, code, _)| *code == number).map(|(.., message)| *message)
}

/// The message alone, as `cloudhsm_mgmt_util` prints them.
pub(crate) fn message(error: &Error) -> String {
    let (_, message) = code(error);
    message.strip_prefix("HSM Error: ").unwrap_or(&message).to_owned()
}
