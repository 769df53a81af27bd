//! Encryption, digest and signature functions (PKCS#11 2.40, sections 5.8 to 5.12).
//!
//! They come in four shapes, each written once below: an Init, a whole operation, an Update, a
//! Final.

use cryptoki_sys::*;

use super::mechanism::Mechanism;
use super::raw::{InputBuffer, OutputBuffer};
use super::with_session;
use crate::cipher::Direction::{Decrypt, Encrypt};
use crate::{digest, dual, encrypt, operation_state, recover, sign, verify};

/// A function that begins an operation with a key. A null mechanism ends the active operation.
macro_rules! init {
    ($($name:ident: |$session:ident, $mechanism:ident, $key:ident| $body:expr;)+) => {$(
        /// PKCS#11 2.40, sections 5.8 to 5.12.
        ///
        /// # Safety
        /// PKCS#11's contract; see [`super`].
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $name(
            session: CK_SESSION_HANDLE,
            mechanism: CK_MECHANISM_PTR,
            $key: CK_OBJECT_HANDLE,
        ) -> CK_RV {
            with_session(stringify!($name), session, |$session| {
                // SAFETY: PKCS#11's contract.
                let $mechanism = unsafe { Mechanism::new(mechanism)? };
                $body
            })
        }
    )+};
}

/// Unwraps an argument, or ends the operation: "a call … which results in an error other than CKR_BUFFER_TOO_SMALL
/// terminates the current operation", bad pointers too.
macro_rules! ending {
    ($session:ident, [$($place:ident)+], $given:expr) => {
        match $given {
            Ok(given) => given,
            Err(error) => {
                let mut operations = $session.operations();
                $(operations.$place = None;)+
                return Err(error);
            }
        }
    };
}

/// A function from data to output.
macro_rules! transform {
    ($($name:ident[$($place:ident)+]:
        |$session:ident, $data:ident, $output:ident| $body:expr;)+) => {$(
        /// PKCS#11 2.40, sections 5.8 to 5.12.
        ///
        /// # Safety
        /// PKCS#11's contract; see [`super`].
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $name(
            session: CK_SESSION_HANDLE,
            data: CK_BYTE_PTR,
            data_length: CK_ULONG,
            output: CK_BYTE_PTR,
            output_length: CK_ULONG_PTR,
        ) -> CK_RV {
            with_session(stringify!($name), session, |$session| {
                // SAFETY: PKCS#11's contract.
                let $data = ending!($session, [$($place)+], unsafe { InputBuffer::new(data, data_length) });
                // SAFETY: PKCS#11's contract.
                let given = unsafe { OutputBuffer::new(output, output_length) };
                let $output = &mut ending!($session, [$($place)+], given);
                $body
            })
        }
    )+};
}

/// A function that takes data.
macro_rules! take {
    ($($name:ident[$place:ident]:
        |$session:ident, $data:ident| $body:expr;)+) => {$(
        /// PKCS#11 2.40, sections 5.8 to 5.12.
        ///
        /// # Safety
        /// PKCS#11's contract; see [`super`].
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $name(
            session: CK_SESSION_HANDLE,
            data: CK_BYTE_PTR,
            data_length: CK_ULONG,
        ) -> CK_RV {
            with_session(stringify!($name), session, |$session| {
                // SAFETY: PKCS#11's contract.
                let $data = ending!($session, [$place], unsafe { InputBuffer::new(data, data_length) });
                $body
            })
        }
    )+};
}

/// A function that gives output.
macro_rules! give {
    ($($name:ident[$place:ident]:
        |$session:ident, $output:ident| $body:expr;)+) => {$(
        /// PKCS#11 2.40, sections 5.8 to 5.12.
        ///
        /// # Safety
        /// PKCS#11's contract; see [`super`].
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $name(
            session: CK_SESSION_HANDLE,
            output: CK_BYTE_PTR,
            output_length: CK_ULONG_PTR,
        ) -> CK_RV {
            with_session(stringify!($name), session, |$session| {
                // SAFETY: PKCS#11's contract.
                let given = unsafe { OutputBuffer::new(output, output_length) };
                let $output = &mut ending!($session, [$place], given);
                $body
            })
        }
    )+};
}

init! {
    C_EncryptInit: |session, mechanism, key| encrypt::init(session, Encrypt, mechanism, key);
    C_DecryptInit: |session, mechanism, key| encrypt::init(session, Decrypt, mechanism, key);
    C_SignInit: |session, mechanism, key| sign::init(session, mechanism, key);
    C_VerifyInit: |session, mechanism, key| verify::init(session, mechanism, key);
    C_SignRecoverInit: |session, mechanism, key| {
        recover::init(session, mechanism, key, CKF_SIGN_RECOVER)
    };
    C_VerifyRecoverInit: |session, mechanism, key| {
        recover::init(session, mechanism, key, CKF_VERIFY_RECOVER)
    };
}

transform! {
    C_Encrypt[encrypt]: |session, data, output| encrypt::whole(session, Encrypt, data, output);
    C_EncryptUpdate[encrypt]: |session, data, output| encrypt::update(session, Encrypt, data, output);
    C_Decrypt[decrypt]: |session, data, output| encrypt::whole(session, Decrypt, data, output);
    C_DecryptUpdate[decrypt]: |session, data, output| encrypt::update(session, Decrypt, data, output);
    C_DigestEncryptUpdate[digest encrypt]: |session, data, output| {
        dual::digest_encrypt(session, data, output)
    };
    C_DecryptDigestUpdate[decrypt digest]: |session, data, output| {
        dual::decrypt_digest(session, data, output)
    };
    C_SignEncryptUpdate[sign encrypt]: |session, data, output| {
        dual::sign_encrypt(session, data, output)
    };
    C_DecryptVerifyUpdate[decrypt verify]: |session, data, output| {
        dual::decrypt_verify(session, data, output)
    };
    C_Digest[digest]: |session, data, output| digest::digest(session, data, output);
    C_Sign[sign]: |session, data, output| sign::sign(session, data, output);
    C_SignRecover[sign_recover]: |session, data, output| recover::sign(session, data, output);
    C_VerifyRecover[verify_recover]: |session, signature, output| {
        recover::verify(session, signature, output)
    };
}

take! {
    C_DigestUpdate[digest]: |session, data| digest::update(session, data);
    C_SignUpdate[sign]: |session, data| sign::update(session, data);
    C_VerifyUpdate[verify]: |session, data| verify::update(session, data);
    C_VerifySignature[verify_signature]: |session, data| verify::signature(session, data);
    C_VerifySignatureUpdate[verify_signature]: |session, data| {
        verify::update_signature(session, data)
    };
    C_VerifyFinal[verify]: |session, signature| verify::finish(session, signature);
}

give! {
    C_EncryptFinal[encrypt]: |session, output| encrypt::finish(session, Encrypt, output);
    C_DecryptFinal[decrypt]: |session, output| encrypt::finish(session, Decrypt, output);
    C_DigestFinal[digest]: |session, output| digest::finish(session, output);
    C_SignFinal[sign]: |session, output| sign::finish(session, output);
}

/// PKCS#11 2.40, section 5.10.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_DigestInit(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
) -> CK_RV {
    with_session("C_DigestInit", session, |session| {
        // SAFETY: PKCS#11's contract.
        digest::init(session, unsafe { Mechanism::new(mechanism)? })
    })
}

/// PKCS#11 2.40, section 5.10.
///
/// # Safety
/// None is needed; the type is the standard's.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_DigestKey(
    session: CK_SESSION_HANDLE,
    key: CK_OBJECT_HANDLE,
) -> CK_RV {
    with_session("C_DigestKey", session, |session| digest::key(session, key))
}

/// PKCS#11 2.40, section 5.12.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_Verify(
    session: CK_SESSION_HANDLE,
    data: CK_BYTE_PTR,
    data_length: CK_ULONG,
    signature: CK_BYTE_PTR,
    signature_length: CK_ULONG,
) -> CK_RV {
    with_session("C_Verify", session, |session| {
        // SAFETY: PKCS#11's contract.
        let data = ending!(session, [verify], unsafe { InputBuffer::new(data, data_length) });
        // SAFETY: PKCS#11's contract.
        let given = unsafe { InputBuffer::new(signature, signature_length) };
        let signature = ending!(session, [verify], given);
        verify::verify(session, data, signature)
    })
}

/// PKCS#11 3.2, section 5.17.1.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_VerifySignatureInit(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    key: CK_OBJECT_HANDLE,
    signature: CK_BYTE_PTR,
    signature_length: CK_ULONG,
) -> CK_RV {
    with_session("C_VerifySignatureInit", session, |session| {
        // SAFETY: PKCS#11's contract.
        let mechanism = unsafe { Mechanism::new(mechanism)? };
        // SAFETY: PKCS#11's contract.
        let signature = unsafe { InputBuffer::new(signature, signature_length)? };
        verify::init_signature(session, mechanism, key, signature)
    })
}

/// PKCS#11 3.2, section 5.17.4.
///
/// # Safety
/// None is needed; the type is the standard's.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_VerifySignatureFinal(session: CK_SESSION_HANDLE) -> CK_RV {
    with_session("C_VerifySignatureFinal", session, verify::finish_signature)
}

/// PKCS#11 2.40, section 5.6.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_GetOperationState(
    session: CK_SESSION_HANDLE,
    state: CK_BYTE_PTR,
    length: CK_ULONG_PTR,
) -> CK_RV {
    with_session("C_GetOperationState", session, |session| {
        // SAFETY: PKCS#11's contract.
        operation_state::get(session, &mut unsafe { OutputBuffer::new(state, length)? })
    })
}

/// PKCS#11 2.40, section 5.6.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_SetOperationState(
    session: CK_SESSION_HANDLE,
    state: CK_BYTE_PTR,
    length: CK_ULONG,
    encryption_key: CK_OBJECT_HANDLE,
    authentication_key: CK_OBJECT_HANDLE,
) -> CK_RV {
    with_session("C_SetOperationState", session, |session| {
        // SAFETY: PKCS#11's contract.
        let given = unsafe { InputBuffer::new(state, length)? };
        operation_state::set(session, given, [encryption_key, authentication_key])
    })
}
