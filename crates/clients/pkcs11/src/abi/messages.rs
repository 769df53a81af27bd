//! Message-based encryption (PKCS#11 3.0, sections 5.9 and 5.11), and the structures of its parameters.

use std::os::raw::c_void;

use cryptoki_sys::*;
use strongroom_crypto::mechanism::MechanismKind;

use super::mechanism::{Mechanism, pointed, poly1305_nonce};
use super::raw::{InputBuffer, IvBuffer, OutputBuffer};
use super::with_session;
use crate::cipher::Direction::{self, Decrypt, Encrypt};
use crate::error::{Ckr, Result};
use crate::message_encrypt;
use crate::session::Session;

/// CK_GCM_MESSAGE_PARAMS and its like, with their pointers checked.
pub(crate) struct MessageParams<'a> {
    /// The caller's nonce.
    pub(crate) nonce: InputBuffer<'a>,
    /// Receives a generated nonce.
    pub(crate) nonce_place: Option<IvBuffer>,
    /// The number of leading bits that a generator keeps.
    pub(crate) fixed_bits: CK_ULONG,
    /// CKG_…
    pub(crate) generator: CK_GENERATOR_FUNCTION,
    /// The caller's tag.
    pub(crate) tag: InputBuffer<'a>,
    /// Receives an encryption's tag.
    pub(crate) tag_place: Option<IvBuffer>,
    /// How long the plaintext is, if the parameter says it.
    pub(crate) data_bytes: Option<CK_ULONG>,
}

impl<'a> MessageParams<'a> {
    /// Reads the parameter of one message of a mechanism.
    ///
    /// # Safety
    /// `pointer` is null, or `length` bytes can be read at it, and what the structure there points to can
    /// be read and written during the call.
    pub(crate) unsafe fn new(
        operation: MechanismKind,
        pointer: *mut c_void,
        length: CK_ULONG,
    ) -> Result<Self> {
        // SAFETY: this function's contract.
        unsafe { Self::read(operation, pointed(pointer.cast_const().cast(), length)?) }
    }

    /// The same, from a checked input.
    ///
    /// # Safety
    /// The memory that it points to can be read and written during the call.
    pub(super) unsafe fn read(operation: MechanismKind, given: InputBuffer<'a>) -> Result<Self> {
        // SAFETY: C structures of integers and pointers.
        let (nonce, nonce_bytes, fixed_bits, generator, tag, tag_bytes, data_bytes) = unsafe {
            match operation {
                MechanismKind::AesGcm => {
                    let raw: CK_GCM_MESSAGE_PARAMS = given.as_structure()?;
                    let tag_bytes = whole_bytes(raw.ulTagBits)?;
                    let (fixed, generator) = (raw.ulIvFixedBits, raw.ivGenerator);
                    (raw.pIv, raw.ulIvLen, fixed, generator, raw.pTag, tag_bytes, None)
                }
                MechanismKind::AesCcm => {
                    let raw: CK_CCM_MESSAGE_PARAMS = given.as_structure()?;
                    let (fixed, generator) = (raw.ulNonceFixedBits, raw.nonceGenerator);
                    let data = Some(raw.ulDataLen);
                    (raw.pNonce, raw.ulNonceLen, fixed, generator, raw.pMAC, raw.ulMACLen, data)
                }
                _ => {
                    let raw: CK_SALSA20_CHACHA20_POLY1305_MSG_PARAMS = given.as_structure()?;
                    let nonce_bytes = poly1305_nonce(raw.ulNonceLen)?;
                    (raw.pNonce, nonce_bytes, 0, CKG_NO_GENERATE, raw.pTag, 16, None)
                }
            }
        };
        // SAFETY: this function's contract.
        let (nonce_input, tag_input) = unsafe {
            (pointed(nonce.cast_const(), nonce_bytes)?, pointed(tag.cast_const(), tag_bytes)?)
        };
        let place = |pointer: *mut u8, input: &InputBuffer<'_>| {
            (input.len() > 0).then(|| {
                // SAFETY: writable during the call by this function's contract.
                unsafe { IvBuffer::new(pointer, input.len()) }
            })
        };
        Ok(Self {
            nonce_place: place(nonce, &nonce_input),
            tag_place: place(tag, &tag_input),
            nonce: nonce_input,
            fixed_bits,
            generator,
            tag: tag_input,
            data_bytes,
        })
    }
}

fn whole_bytes(bits: CK_ULONG) -> Result<CK_ULONG> {
    if bits.is_multiple_of(8) { Ok(bits / 8) } else { Err(Ckr(CKR_MECHANISM_PARAM_INVALID)) }
}

/// As [`with_session`]. Every error but CKR_BUFFER_TOO_SMALL ends the message that has begun, bad pointers too.
fn with_message(
    name: &'static str,
    session: CK_SESSION_HANDLE,
    direction: Direction,
    body: impl FnOnce(&Session<'_>) -> Result<()>,
) -> CK_RV {
    with_session(name, session, |session| {
        let result = body(session);
        if !matches!(result, Ok(()) | Err(Ckr(CKR_BUFFER_TOO_SMALL))) {
            message_encrypt::abandon(session, direction);
        }
        result
    })
}

/// C_MessageEncryptInit and C_MessageDecryptInit; a null mechanism ends the process.
macro_rules! init {
    ($($name:ident: $direction:expr;)+) => {$(
        /// PKCS#11 3.0, sections 5.9 and 5.11.
        ///
        /// # Safety
        /// PKCS#11's contract; see [`super`].
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $name(
            session: CK_SESSION_HANDLE,
            mechanism: CK_MECHANISM_PTR,
            key: CK_OBJECT_HANDLE,
        ) -> CK_RV {
            with_session(stringify!($name), session, |session| {
                // SAFETY: PKCS#11's contract.
                let given = unsafe { Mechanism::new(mechanism)? };
                message_encrypt::init(session, $direction, given, key)
            })
        }
    )+};
}

init! {
    C_MessageEncryptInit: Encrypt;
    C_MessageDecryptInit: Decrypt;
}

/// C_EncryptMessage and C_DecryptMessage.
macro_rules! whole {
    ($($name:ident: $direction:expr;)+) => {$(
        /// PKCS#11 3.0, sections 5.9 and 5.11.
        ///
        /// # Safety
        /// PKCS#11's contract; see [`super`].
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $name(
            session: CK_SESSION_HANDLE,
            parameter: CK_VOID_PTR,
            parameter_length: CK_ULONG,
            aad: CK_BYTE_PTR,
            aad_length: CK_ULONG,
            data: CK_BYTE_PTR,
            data_length: CK_ULONG,
            output: CK_BYTE_PTR,
            output_length: CK_ULONG_PTR,
        ) -> CK_RV {
            with_message(stringify!($name), session, $direction, |session| {
                let operation = message_encrypt::operation(session, $direction)?;
                let at = (parameter, parameter_length);
                // SAFETY: PKCS#11's contract.
                let params = unsafe { MessageParams::new(operation, at.0, at.1)? };
                // SAFETY: PKCS#11's contract.
                let aad = unsafe { InputBuffer::new(aad, aad_length)? };
                // SAFETY: PKCS#11's contract.
                let data = unsafe { InputBuffer::new(data, data_length)? };
                // SAFETY: PKCS#11's contract.
                let output = &mut unsafe { OutputBuffer::new(output, output_length)? };
                message_encrypt::whole(session, $direction, &params, aad, data, output)
            })
        }
    )+};
}

whole! {
    C_EncryptMessage: Encrypt;
    C_DecryptMessage: Decrypt;
}

/// C_EncryptMessageBegin and C_DecryptMessageBegin.
macro_rules! begin {
    ($($name:ident: $direction:expr;)+) => {$(
        /// PKCS#11 3.0, sections 5.9 and 5.11.
        ///
        /// # Safety
        /// PKCS#11's contract; see [`super`].
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $name(
            session: CK_SESSION_HANDLE,
            parameter: CK_VOID_PTR,
            parameter_length: CK_ULONG,
            aad: CK_BYTE_PTR,
            aad_length: CK_ULONG,
        ) -> CK_RV {
            with_session(stringify!($name), session, |session| {
                let operation = message_encrypt::operation(session, $direction)?;
                let at = (parameter, parameter_length);
                // SAFETY: PKCS#11's contract.
                let params = unsafe { MessageParams::new(operation, at.0, at.1)? };
                // SAFETY: PKCS#11's contract.
                let aad = unsafe { InputBuffer::new(aad, aad_length)? };
                message_encrypt::begin(session, $direction, &params, aad)
            })
        }
    )+};
}

begin! {
    C_EncryptMessageBegin: Encrypt;
    C_DecryptMessageBegin: Decrypt;
}

/// C_EncryptMessageNext and C_DecryptMessageNext.
macro_rules! next {
    ($($name:ident: $direction:expr;)+) => {$(
        /// PKCS#11 3.0, sections 5.9 and 5.11.
        ///
        /// # Safety
        /// PKCS#11's contract; see [`super`].
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $name(
            session: CK_SESSION_HANDLE,
            parameter: CK_VOID_PTR,
            parameter_length: CK_ULONG,
            data: CK_BYTE_PTR,
            data_length: CK_ULONG,
            output: CK_BYTE_PTR,
            output_length: CK_ULONG_PTR,
            flags: CK_FLAGS,
        ) -> CK_RV {
            with_message(stringify!($name), session, $direction, |session| {
                let operation = message_encrypt::operation(session, $direction)?;
                let at = (parameter, parameter_length);
                // SAFETY: PKCS#11's contract.
                let params = unsafe { MessageParams::new(operation, at.0, at.1)? };
                // SAFETY: PKCS#11's contract.
                let data = unsafe { InputBuffer::new(data, data_length)? };
                // SAFETY: PKCS#11's contract.
                let output = &mut unsafe { OutputBuffer::new(output, output_length)? };
                let last = flags & CKF_END_OF_MESSAGE != 0;
                message_encrypt::next(session, $direction, &params, data, last, output)
            })
        }
    )+};
}

next! {
    C_EncryptMessageNext: Encrypt;
    C_DecryptMessageNext: Decrypt;
}

/// C_MessageEncryptFinal and C_MessageDecryptFinal.
macro_rules! finish {
    ($($name:ident: $direction:expr;)+) => {$(
        /// PKCS#11 3.0, sections 5.9 and 5.11.
        ///
        /// # Safety
        /// None is needed; the type is the standard's.
        #[unsafe(no_mangle)]
        pub(crate) unsafe extern "C" fn $name(session: CK_SESSION_HANDLE) -> CK_RV {
            let direction: Direction = $direction;
            with_session(stringify!($name), session, |session| {
                message_encrypt::finish(session, direction)
            })
        }
    )+};
}

finish! {
    C_MessageEncryptFinal: Encrypt;
    C_MessageDecryptFinal: Decrypt;
}
