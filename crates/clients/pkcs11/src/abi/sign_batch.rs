//! The functions of `include/strongroom_pkcs11.h`.

use std::os::raw::c_int;

use cryptoki_sys::*;

use super::mechanism::Mechanism;
use super::raw::{InputBuffer, OutPointer, OutputBuffer, possible};
use super::{code_of, guarded, with_session};
use crate::error::Ckr;
use crate::module::{self, narrow, wide};
use crate::sign_batch::{self, BatchResult, BatchSigner};

/// SR_SIGN_ITEM.
#[repr(C)]
pub(crate) struct SignItem {
    data: CK_BYTE_PTR,
    data_length: CK_ULONG,
    signature: CK_BYTE_PTR,
    signature_length: CK_ULONG,
    result: CK_RV,
}

/// # Safety
/// PKCS#11's contract, for the items' pointers too; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn SR_SignBatch(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    key: CK_OBJECT_HANDLE,
    items: *mut SignItem,
    count: CK_ULONG,
) -> CK_RV {
    guarded("SR_SignBatch", || {
        let count = possible(items.addr(), count, size_of::<SignItem>())?;
        if !items.is_aligned() {
            return Err(Ckr(CKR_ARGUMENTS_BAD));
        }
        let places = (0..count).map(|index| items.wrapping_add(index));
        // SAFETY: PKCS#11's contract; the item is aligned, and one of the caller's.
        let read = |item: *mut SignItem| unsafe {
            let data = InputBuffer::new((*item).data, (*item).data_length)?;
            Ok((data, OutputBuffer::new((*item).signature, &raw mut (*item).signature_length)?))
        };
        let mut checked: Vec<BatchResult<'_>> = places.clone().map(read).collect();
        let whole = module::current().and_then(|library| {
            let session = library.session(session)?;
            // SAFETY: PKCS#11's contract.
            let mechanism = unsafe { Mechanism::new(mechanism)? };
            BatchSigner::new(&session, mechanism, key)?.batch(&mut checked)
        });
        // Even a bad session shows in each item: an untouched result would read as CKR_OK.
        places.zip(checked).fold(whole, |first, (place, item)| {
            let result = whole.and(item.map(drop));
            // SAFETY: as above.
            unsafe { (*place).result = code_of(result) };
            first.and(result)
        })
    })
}

/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn SR_SignSubmit(
    session: CK_SESSION_HANDLE,
    mechanism: CK_MECHANISM_PTR,
    key: CK_OBJECT_HANDLE,
    data: CK_BYTE_PTR,
    data_length: CK_ULONG,
    tag: CK_ULONG,
) -> CK_RV {
    with_session("SR_SignSubmit", session, |session| {
        // SAFETY: PKCS#11's contract.
        let (mechanism, data) =
            unsafe { (Mechanism::new(mechanism)?, InputBuffer::new(data, data_length)?) };
        BatchSigner::new(session, mechanism, key)?.submit(data, wide(tag))
    })
}

/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn SR_SignPoll(
    session: CK_SESSION_HANDLE,
    tag: CK_ULONG_PTR,
    result: *mut CK_RV,
    signature: CK_BYTE_PTR,
    signature_length: CK_ULONG_PTR,
) -> CK_RV {
    with_session("SR_SignPoll", session, |session| {
        // SAFETY: PKCS#11's contract.
        let (mut tag, mut result, mut output) = unsafe {
            (
                OutPointer::new(tag)?,
                OutPointer::new(result)?,
                OutputBuffer::new(signature, signature_length)?,
            )
        };
        let (finished, how) = sign_batch::poll(session, &mut output)?;
        tag.set(narrow(finished));
        result.set(code_of(how));
        Ok(())
    })
}

/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn SR_GetPollDescriptor(
    session: CK_SESSION_HANDLE,
    descriptor: *mut c_int,
) -> CK_RV {
    with_session("SR_GetPollDescriptor", session, |session| {
        // SAFETY: PKCS#11's contract.
        unsafe { OutPointer::new(descriptor)? }.set(sign_batch::descriptor(session)?);
        Ok(())
    })
}
