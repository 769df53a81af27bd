//! Object management functions (PKCS#11 2.40, section 5.7).

use cryptoki_sys::*;

use super::raw::{OutPointer, OutputArray};
use super::template::{OutputTemplate, Template};
use super::with_session;
use crate::object;

/// PKCS#11 2.40, section 5.7.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_CreateObject(
    session: CK_SESSION_HANDLE,
    template: CK_ATTRIBUTE_PTR,
    count: CK_ULONG,
    handle: CK_OBJECT_HANDLE_PTR,
) -> CK_RV {
    with_session("C_CreateObject", session, |session| {
        // SAFETY: PKCS#11's contract.
        let template = unsafe { Template::new(template, count)? };
        // SAFETY: PKCS#11's contract.
        let mut handle = unsafe { OutPointer::new(handle)? };
        handle.set(object::create(session, template)?);
        Ok(())
    })
}

/// PKCS#11 2.40, section 5.7.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_CopyObject(
    session: CK_SESSION_HANDLE,
    object: CK_OBJECT_HANDLE,
    template: CK_ATTRIBUTE_PTR,
    count: CK_ULONG,
    handle: CK_OBJECT_HANDLE_PTR,
) -> CK_RV {
    with_session("C_CopyObject", session, |session| {
        // SAFETY: PKCS#11's contract.
        let template = unsafe { Template::new(template, count)? };
        // SAFETY: PKCS#11's contract.
        let mut handle = unsafe { OutPointer::new(handle)? };
        handle.set(object::copy(session, object, template)?);
        Ok(())
    })
}

/// PKCS#11 2.40, section 5.7.
///
/// # Safety
/// None is needed; the type is the standard's.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_DestroyObject(
    session: CK_SESSION_HANDLE,
    handle: CK_OBJECT_HANDLE,
) -> CK_RV {
    with_session("C_DestroyObject", session, |session| object::destroy(session, handle))
}

/// PKCS#11 2.40, section 5.7.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_GetObjectSize(
    session: CK_SESSION_HANDLE,
    object: CK_OBJECT_HANDLE,
    size: CK_ULONG_PTR,
) -> CK_RV {
    with_session("C_GetObjectSize", session, |session| {
        // SAFETY: PKCS#11's contract.
        let mut size = unsafe { OutPointer::new(size)? };
        size.set(object::size(session, object)?);
        Ok(())
    })
}

/// PKCS#11 2.40, section 5.7.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_GetAttributeValue(
    session: CK_SESSION_HANDLE,
    handle: CK_OBJECT_HANDLE,
    template: CK_ATTRIBUTE_PTR,
    count: CK_ULONG,
) -> CK_RV {
    with_session("C_GetAttributeValue", session, |session| {
        // SAFETY: PKCS#11's contract.
        let mut wanted = unsafe { OutputTemplate::new(template, count)? };
        object::get_attributes(session, handle, &mut wanted)
    })
}

/// PKCS#11 2.40, section 5.7.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_SetAttributeValue(
    session: CK_SESSION_HANDLE,
    handle: CK_OBJECT_HANDLE,
    template: CK_ATTRIBUTE_PTR,
    count: CK_ULONG,
) -> CK_RV {
    with_session("C_SetAttributeValue", session, |session| {
        // SAFETY: PKCS#11's contract.
        let template = unsafe { Template::new(template, count)? };
        object::set_attributes(session, handle, template)
    })
}

/// PKCS#11 2.40, section 5.7.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_FindObjectsInit(
    session: CK_SESSION_HANDLE,
    template: CK_ATTRIBUTE_PTR,
    count: CK_ULONG,
) -> CK_RV {
    with_session("C_FindObjectsInit", session, |session| {
        // SAFETY: PKCS#11's contract.
        let template = unsafe { Template::new(template, count)? };
        object::find_init(session, template)
    })
}

/// PKCS#11 2.40, section 5.7.
///
/// # Safety
/// PKCS#11's contract; see [`super`].
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_FindObjects(
    session: CK_SESSION_HANDLE,
    handles: CK_OBJECT_HANDLE_PTR,
    max: CK_ULONG,
    count: CK_ULONG_PTR,
) -> CK_RV {
    with_session("C_FindObjects", session, |session| {
        // As in CloudHSM's module, a null array gets no handles.
        let max = if handles.is_null() { 0 } else { max };
        // SAFETY: PKCS#11's contract.
        let mut handles = unsafe { OutputArray::new(handles, max)? };
        // SAFETY: PKCS#11's contract.
        let mut count = unsafe { OutPointer::new(count)? };
        count.set(object::find(session, &mut handles)?);
        Ok(())
    })
}

/// PKCS#11 2.40, section 5.7.
///
/// # Safety
/// None is needed; the type is the standard's.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn C_FindObjectsFinal(session: CK_SESSION_HANDLE) -> CK_RV {
    with_session("C_FindObjectsFinal", session, object::find_final)
}
