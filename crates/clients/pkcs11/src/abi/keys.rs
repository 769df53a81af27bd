//! Key management and random number functions (PKCS#11 2.40, sections 5.13 and 5.14).

use cryptoki_sys::*;

use super::mechanism::Mechanism;
use super::raw::{InputBuffer, OutPointer, OutputArray, OutputBuffer};
use super::template::Template;
use super::wallets::Bip32Params;
use super::{with_library, with_session};
use crate::error::Ckr;
use crate::{authenticated_wrap, bip32, key, random};

/// PKCS#11 2.40, section 5.13.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_GenerateKey(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    template: CK_ATTRIBUTE_PTR,
    count: CK_ULONG,
    handle: CK_OBJECT_HANDLE_PTR,
) -> CK_RV {
    with_session("C_GenerateKey", session, |session| {
        // SAFETY: PKCS#11's contract.
        let mechanism = unsafe { Mechanism::required(mechanism)? };
        // SAFETY: PKCS#11's contract.
        let template = unsafe { Template::new(template, count)? };
        // SAFETY: PKCS#11's contract.
        let mut handle = unsafe { OutPointer::new(handle)? };
        handle.set(key::generate(session, &mechanism, template)?);
        Ok(())
    })
}

/// PKCS#11 2.40, section 5.13.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_GenerateKeyPair(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    public: CK_ATTRIBUTE_PTR,
    public_count: CK_ULONG,
    private: CK_ATTRIBUTE_PTR,
    private_count: CK_ULONG,
    public_handle: CK_OBJECT_HANDLE_PTR,
    private_handle: CK_OBJECT_HANDLE_PTR,
) -> CK_RV {
    with_session("C_GenerateKeyPair", session, |session| {
        // SAFETY: PKCS#11's contract.
        let mechanism = unsafe { Mechanism::required(mechanism)? };
        // SAFETY: PKCS#11's contract.
        let public = unsafe { Template::new(public, public_count)? };
        // SAFETY: PKCS#11's contract.
        let private = unsafe { Template::new(private, private_count)? };
        // SAFETY: PKCS#11's contract.
        let mut public_handle = unsafe { OutPointer::new(public_handle)? };
        // SAFETY: PKCS#11's contract.
        let mut private_handle = unsafe { OutPointer::new(private_handle)? };
        let pair = key::generate_pair(session, &mechanism, public, private)?;
        public_handle.set(pair.0);
        private_handle.set(pair.1);
        Ok(())
    })
}

/// PKCS#11 2.40, section 5.13.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_WrapKey(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    wrapping_key: CK_OBJECT_HANDLE,
    key: CK_OBJECT_HANDLE,
    wrapped: CK_BYTE_PTR,
    wrapped_length: CK_ULONG_PTR,
) -> CK_RV {
    with_session("C_WrapKey", session, |session| {
        // SAFETY: PKCS#11's contract.
        let mechanism = unsafe { Mechanism::required(mechanism)? };
        // SAFETY: PKCS#11's contract.
        let mut output = unsafe { OutputBuffer::new(wrapped, wrapped_length)? };
        key::wrap(session, &mechanism, wrapping_key, key, &mut output)
    })
}

/// PKCS#11 2.40, section 5.13.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_UnwrapKey(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    unwrapping_key: CK_OBJECT_HANDLE,
    wrapped: CK_BYTE_PTR,
    wrapped_length: CK_ULONG,
    template: CK_ATTRIBUTE_PTR,
    count: CK_ULONG,
    handle: CK_OBJECT_HANDLE_PTR,
) -> CK_RV {
    with_session("C_UnwrapKey", session, |session| {
        // SAFETY: PKCS#11's contract.
        let mechanism = unsafe { Mechanism::required(mechanism)? };
        // SAFETY: PKCS#11's contract.
        let wrapped = unsafe { InputBuffer::new(wrapped, wrapped_length)? };
        // SAFETY: PKCS#11's contract.
        let template = unsafe { Template::new(template, count)? };
        // SAFETY: PKCS#11's contract.
        let mut handle = unsafe { OutPointer::new(handle)? };
        handle.set(key::unwrap(session, &mechanism, unwrapping_key, wrapped, template)?);
        Ok(())
    })
}

/// PKCS#11 2.40, section 5.13.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_DeriveKey(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    base_key: CK_OBJECT_HANDLE,
    template: CK_ATTRIBUTE_PTR,
    count: CK_ULONG,
    handle: CK_OBJECT_HANDLE_PTR,
) -> CK_RV {
    with_session("C_DeriveKey", session, |session| {
        // SAFETY: PKCS#11's contract, and Luna's for its mechanisms.
        if let Some(params) = unsafe { Bip32Params::read(mechanism)? } {
            let key = bip32::derive(session, params, base_key)?;
            // SAFETY: PKCS#11's contract. Programs that were written for Luna pass null.
            if let Ok(mut handle) = unsafe { OutPointer::new(handle) } {
                handle.set(key);
            }
            return Ok(());
        }
        // SAFETY: PKCS#11's contract.
        let mechanism = unsafe { Mechanism::required(mechanism)? };
        // SAFETY: PKCS#11's contract.
        let template = unsafe { Template::new(template, count)? };
        // SAFETY: PKCS#11's contract.
        let mut handle = unsafe { OutPointer::new(handle)? };
        handle.set(key::derive(session, &mechanism, base_key, template)?);
        Ok(())
    })
}

/// PKCS#11 3.2: C_WrapKey with associated data.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_WrapKeyAuthenticated(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    wrapping_key: CK_OBJECT_HANDLE,
    key: CK_OBJECT_HANDLE,
    associated: CK_BYTE_PTR,
    associated_length: CK_ULONG,
    wrapped: CK_BYTE_PTR,
    wrapped_length: CK_ULONG_PTR,
) -> CK_RV {
    with_session("C_WrapKeyAuthenticated", session, |session| {
        // SAFETY: PKCS#11's contract.
        let mechanism = unsafe { Mechanism::required(mechanism)? };
        // SAFETY: PKCS#11's contract.
        let associated = unsafe { InputBuffer::new(associated, associated_length)? };
        // SAFETY: PKCS#11's contract.
        let output = &mut unsafe { OutputBuffer::new(wrapped, wrapped_length)? };
        authenticated_wrap::wrap(session, &mechanism, wrapping_key, key, associated, output)
    })
}

/// PKCS#11 3.2: C_UnwrapKey with associated data.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_UnwrapKeyAuthenticated(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    unwrapping_key: CK_OBJECT_HANDLE,
    wrapped: CK_BYTE_PTR,
    wrapped_length: CK_ULONG,
    template: CK_ATTRIBUTE_PTR,
    count: CK_ULONG,
    associated: CK_BYTE_PTR,
    associated_length: CK_ULONG,
    handle: CK_OBJECT_HANDLE_PTR,
) -> CK_RV {
    with_session("C_UnwrapKeyAuthenticated", session, |session| {
        // SAFETY: PKCS#11's contract.
        let mechanism = unsafe { Mechanism::required(mechanism)? };
        // SAFETY: PKCS#11's contract.
        let wrapped = unsafe { InputBuffer::new(wrapped, wrapped_length)? };
        // SAFETY: PKCS#11's contract.
        let template = unsafe { Template::new(template, count)? };
        // SAFETY: PKCS#11's contract.
        let associated = unsafe { InputBuffer::new(associated, associated_length)? };
        // SAFETY: PKCS#11's contract.
        let mut handle = unsafe { OutPointer::new(handle)? };
        handle.set(authenticated_wrap::unwrap(
            session,
            &mechanism,
            unwrapping_key,
            wrapped,
            template,
            associated,
        )?);
        Ok(())
    })
}

/// PKCS#11 3.2, section 5.18.8.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_EncapsulateKey(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    public_key: CK_OBJECT_HANDLE,
    template: CK_ATTRIBUTE_PTR,
    count: CK_ULONG,
    ciphertext: CK_BYTE_PTR,
    ciphertext_length: CK_ULONG_PTR,
    handle: CK_OBJECT_HANDLE_PTR,
) -> CK_RV {
    with_session("C_EncapsulateKey", session, |session| {
        // SAFETY: PKCS#11's contract.
        let mechanism = unsafe { Mechanism::required(mechanism)? };
        // SAFETY: PKCS#11's contract.
        let template = unsafe { Template::new(template, count)? };
        // SAFETY: PKCS#11's contract.
        let mut output = unsafe { OutputBuffer::new(ciphertext, ciphertext_length)? };
        // A length query makes no key, so the handle's pointer may be null.
        if ciphertext.is_null() {
            return key::encapsulate(session, &mechanism, public_key, template, &mut output)
                .map(drop);
        }
        // SAFETY: PKCS#11's contract.
        let mut handle = unsafe { OutPointer::new(handle)? };
        let made = key::encapsulate(session, &mechanism, public_key, template, &mut output)?;
        if let Some(made) = made {
            handle.set(made);
        }
        Ok(())
    })
}

/// PKCS#11 3.2, section 5.18.9.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_DecapsulateKey(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    private_key: CK_OBJECT_HANDLE,
    template: CK_ATTRIBUTE_PTR,
    count: CK_ULONG,
    ciphertext: CK_BYTE_PTR,
    ciphertext_length: CK_ULONG,
    handle: CK_OBJECT_HANDLE_PTR,
) -> CK_RV {
    with_session("C_DecapsulateKey", session, |session| {
        // SAFETY: PKCS#11's contract.
        let mechanism = unsafe { Mechanism::required(mechanism)? };
        // SAFETY: PKCS#11's contract.
        let template = unsafe { Template::new(template, count)? };
        // SAFETY: PKCS#11's contract.
        let ciphertext = unsafe { InputBuffer::new(ciphertext, ciphertext_length)? };
        // SAFETY: PKCS#11's contract.
        let mut handle = unsafe { OutPointer::new(handle)? };
        handle.set(key::decapsulate(session, &mechanism, private_key, template, ciphertext)?);
        Ok(())
    })
}

/// PKCS#11 2.40, section 5.14. The HSM's generator takes no seed.
///
/// # Safety
/// None is needed; the type is the standard's.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_SeedRandom(
    session: CK_SESSION_HANDLE,
    seed: CK_BYTE_PTR,
    length: CK_ULONG,
) -> CK_RV {
    with_session("C_SeedRandom", session, |_| {
        // SAFETY: PKCS#11's contract.
        unsafe { InputBuffer::new(seed, length)? };
        // The HSM seeds its own generator. Drop the seed and succeed, since some programs offer one to every token.
        Ok(())
    })
}

/// PKCS#11 2.40, section 5.14.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_GenerateRandom(
    session: CK_SESSION_HANDLE,
    data: CK_BYTE_PTR,
    length: CK_ULONG,
) -> CK_RV {
    with_session("C_GenerateRandom", session, |session| {
        // SAFETY: PKCS#11's contract.
        random::generate(session, &mut unsafe { OutputArray::new(data, length)? })
    })
}

/// PKCS#11 2.40, section 5.15: "a legacy function which should simply return the value
/// CKR_FUNCTION_NOT_PARALLEL".
///
/// # Safety
/// None is needed; the type is the standard's.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_GetFunctionStatus(_session: CK_SESSION_HANDLE) -> CK_RV {
    with_library("C_GetFunctionStatus", |_| Err(Ckr(CKR_FUNCTION_NOT_PARALLEL)))
}

/// PKCS#11 2.40, section 5.15; as [`C_GetFunctionStatus`].
///
/// # Safety
/// None is needed; the type is the standard's.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_CancelFunction(_session: CK_SESSION_HANDLE) -> CK_RV {
    with_library("C_CancelFunction", |_| Err(Ckr(CKR_FUNCTION_NOT_PARALLEL)))
}
