//! Message-based signing and verification (PKCS#11 3.0, sections 5.14 and 5.16).

use std::os::raw::c_void;

use cryptoki_sys::*;

use super::mechanism::{Mechanism, pointed};
use super::raw::{InputBuffer, OutputBuffer};
use super::with_session;
use crate::error::{Ckr, Result};
use crate::message_sign;
use crate::session::Session;

/// The functions of a process, for signing and for verification.
macro_rules! process {
    ($($init:ident, $begin:ident, $finish:ident: $usage:ident;)+) => {$(
        /// PKCS#11 3.0, sections 5.14 and 5.16.
        ///
        /// # Safety
        /// PKCS#11's contract; see [`super`].
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $init(
            session: CK_SESSION_HANDLE,
            mechanism: CK_MECHANISM_PTR,
            key: CK_OBJECT_HANDLE,
        ) -> CK_RV {
            with_session(stringify!($init), session, |session| {
                // SAFETY: PKCS#11's contract.
                let mechanism = unsafe { Mechanism::new(mechanism)? };
                message_sign::init(session, $usage, mechanism, key)
            })
        }

        /// PKCS#11 3.0, sections 5.14 and 5.16.
        ///
        /// # Safety
        /// PKCS#11's contract; see [`super`].
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $begin(
            session: CK_SESSION_HANDLE,
            parameter: *mut c_void,
            parameter_length: CK_ULONG,
        ) -> CK_RV {
            with_session(stringify!($begin), session, |session| {
                // SAFETY: PKCS#11's contract.
                let parameter = unsafe { pointed(parameter.cast_const().cast(), parameter_length)? };
                message_sign::begin(session, $usage, parameter)
            })
        }

        /// PKCS#11 3.0, sections 5.14 and 5.16.
        ///
        /// # Safety
        /// None is needed; the type is the standard's.
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $finish(session: CK_SESSION_HANDLE) -> CK_RV {
            with_session(stringify!($finish), session, |session| message_sign::finish(session, $usage))
        }
    )+};
}

process! {
    C_MessageSignInit, C_SignMessageBegin, C_MessageSignFinal: CKF_SIGN;
    C_MessageVerifyInit, C_VerifyMessageBegin, C_MessageVerifyFinal: CKF_VERIFY;
}

/// As [`with_session`]. Every error but CKR_BUFFER_TOO_SMALL ends the message that has begun, bad pointers too.
fn with_message(
    name: &'static str,
    session: CK_SESSION_HANDLE,
    usage: CK_FLAGS,
    body: impl FnOnce(&Session<'_>) -> Result<()>,
) -> CK_RV {
    with_session(name, session, |session| {
        let result = body(session);
        if !matches!(result, Ok(()) | Err(Ckr(CKR_BUFFER_TOO_SMALL))) {
            message_sign::abandon(session, usage);
        }
        result
    })
}

/// A message's parameter and data.
///
/// # Safety
/// As [`InputBuffer::new`], of each pointer and its length.
unsafe fn message<'a>(
    parameter: (CK_VOID_PTR, CK_ULONG),
    data: (CK_BYTE_PTR, CK_ULONG),
) -> Result<[InputBuffer<'a>; 2]> {
    // SAFETY: this function's contract.
    unsafe {
        let parameter = pointed(parameter.0.cast_const().cast(), parameter.1)?;
        Ok([parameter, InputBuffer::new(data.0, data.1)?])
    }
}

/// PKCS#11 3.0, section 5.14.2.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_SignMessage(
    session: CK_SESSION_HANDLE,
    parameter: CK_VOID_PTR,
    parameter_length: CK_ULONG,
    data: CK_BYTE_PTR,
    data_length: CK_ULONG,
    signature: CK_BYTE_PTR,
    signature_length: CK_ULONG_PTR,
) -> CK_RV {
    with_message("C_SignMessage", session, CKF_SIGN, |session| {
        // SAFETY: PKCS#11's contract.
        let [parameter, data] =
            unsafe { message((parameter, parameter_length), (data, data_length))? };
        // SAFETY: PKCS#11's contract.
        let mut output = unsafe { OutputBuffer::new(signature, signature_length)? };
        message_sign::sign(session, parameter, data, &mut output)
    })
}

/// PKCS#11 3.0, section 5.14.4: "If pulSignatureLen is NULL", this is not the last part.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_SignMessageNext(
    session: CK_SESSION_HANDLE,
    parameter: CK_VOID_PTR,
    parameter_length: CK_ULONG,
    data: CK_BYTE_PTR,
    data_length: CK_ULONG,
    signature: CK_BYTE_PTR,
    signature_length: CK_ULONG_PTR,
) -> CK_RV {
    with_message("C_SignMessageNext", session, CKF_SIGN, |session| {
        // SAFETY: PKCS#11's contract.
        let [parameter, data] =
            unsafe { message((parameter, parameter_length), (data, data_length))? };
        if signature_length.is_null() {
            return message_sign::next_sign(session, parameter, data, None);
        }
        // SAFETY: PKCS#11's contract.
        let mut output = unsafe { OutputBuffer::new(signature, signature_length)? };
        message_sign::next_sign(session, parameter, data, Some(&mut output))
    })
}

/// PKCS#11 3.0, section 5.16.2.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_VerifyMessage(
    session: CK_SESSION_HANDLE,
    parameter: CK_VOID_PTR,
    parameter_length: CK_ULONG,
    data: CK_BYTE_PTR,
    data_length: CK_ULONG,
    signature: CK_BYTE_PTR,
    signature_length: CK_ULONG,
) -> CK_RV {
    with_message("C_VerifyMessage", session, CKF_VERIFY, |session| {
        // SAFETY: PKCS#11's contract.
        let [parameter, data] =
            unsafe { message((parameter, parameter_length), (data, data_length))? };
        // SAFETY: PKCS#11's contract.
        let signature = unsafe { InputBuffer::new(signature, signature_length)? };
        message_sign::verify(session, parameter, data, signature)
    })
}

/// PKCS#11 3.0, section 5.16.4: without a signature, this is not the last part.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_VerifyMessageNext(
    session: CK_SESSION_HANDLE,
    parameter: CK_VOID_PTR,
    parameter_length: CK_ULONG,
    data: CK_BYTE_PTR,
    data_length: CK_ULONG,
    signature: CK_BYTE_PTR,
    signature_length: CK_ULONG,
) -> CK_RV {
    with_message("C_VerifyMessageNext", session, CKF_VERIFY, |session| {
        // SAFETY: PKCS#11's contract.
        let [parameter, data] =
            unsafe { message((parameter, parameter_length), (data, data_length))? };
        // SAFETY: PKCS#11's contract.
        let given = unsafe { InputBuffer::new(signature, signature_length)? };
        let last = (!signature.is_null()).then_some(given);
        message_sign::next_verify(session, parameter, data, last)
    })
}
