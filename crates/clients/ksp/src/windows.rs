//! Windows-only code: stored credentials, and a library that stays loaded.

use std::ptr::null_mut;
use std::slice;

use windows_sys::Win32::Security::Credentials::{
    CRED_PERSIST_LOCAL_MACHINE, CRED_TYPE_GENERIC, CREDENTIALW, CredFree, CredReadW, CredWriteW,
};
use windows_sys::Win32::System::LibraryLoader::{
    GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS, GET_MODULE_HANDLE_EX_FLAG_PIN, GetModuleHandleExW,
};
use zeroize::{Zeroize, Zeroizing};

use crate::credentials::Credentials;

/// A text with a zero at its end.
#[must_use]
pub fn wide(text: &str) -> Vec<u16> {
    text.encode_utf16().chain([0]).collect()
}

/// Threads end with code of this library, by thread-local destructors: it must not be unloaded before
/// them, so it is not unloaded at all.
pub(crate) fn stay_loaded() {
    let flags = GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS | GET_MODULE_HANDLE_EX_FLAG_PIN;
    let own = stay_loaded as fn() as *const u16;
    let mut module = null_mut();
    // SAFETY: with the first flag the name is an address within the module. A failure changes nothing.
    unsafe { GetModuleHandleExW(flags, own, &raw mut module) };
}

/// This account's generic credential of a name. The password is in UTF-16, as Windows' own tools store it.
pub(crate) fn credentials(name: &str) -> Option<Credentials> {
    let name = wide(name);
    let mut found: *mut CREDENTIALW = null_mut();
    // SAFETY: the name ends with a zero, and there is a place for the result.
    if unsafe { CredReadW(name.as_ptr(), CRED_TYPE_GENERIC, 0, &raw mut found) } == 0 {
        return None;
    }
    // SAFETY: CredReadW has succeeded, so that this is a credential until it is freed.
    let stored = unsafe { &*found };
    let password = if stored.CredentialBlob.is_null() {
        Zeroizing::default()
    } else {
        // SAFETY: the blob is as long as it says; nobody else reads it.
        let blob = unsafe {
            slice::from_raw_parts_mut(stored.CredentialBlob, stored.CredentialBlobSize as usize)
        };
        let units = blob.as_chunks().0.iter().copied().map(u16::from_le_bytes);
        let units = Zeroizing::new(units.collect::<Vec<u16>>());
        blob.zeroize();
        Zeroizing::new(String::from_utf16_lossy(&units))
    };
    let mut user = Vec::new();
    if !stored.UserName.is_null() {
        // SAFETY: the string ends with a zero, and reading stops there.
        while let unit @ 1.. = unsafe { *stored.UserName.add(user.len()) } {
            user.push(unit);
        }
    }
    // SAFETY: it came from CredReadW, and nothing of it is used any more.
    unsafe { CredFree(found.cast()) };
    Some(Credentials { user: String::from_utf16_lossy(&user), password })
}

/// Stores this account's generic credential, over one of the same name.
///
/// # Errors
/// Windows' error.
pub fn store(name: &str, credentials: &Credentials) -> std::io::Result<()> {
    let (mut name, mut user) = (wide(name), wide(&credentials.user));
    let units = credentials.password.encode_utf16().flat_map(u16::to_le_bytes);
    let mut password = Zeroizing::new(units.collect::<Vec<u8>>());
    let credential = CREDENTIALW {
        Type: CRED_TYPE_GENERIC,
        TargetName: name.as_mut_ptr(),
        UserName: user.as_mut_ptr(),
        CredentialBlob: password.as_mut_ptr(),
        CredentialBlobSize: password.len() as u32,
        // Until it is replaced, for this machine alone.
        Persist: CRED_PERSIST_LOCAL_MACHINE,
        ..CREDENTIALW::default()
    };
    // SAFETY: all that it points to lives until it returns.
    if unsafe { CredWriteW(&raw const credential, 0) } == 0 {
        return Err(std::io::Error::last_os_error());
    }
    Ok(())
}
