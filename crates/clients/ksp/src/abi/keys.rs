//! Functions that make, open, describe and delete keys.

use std::ffi::c_void;

use super::memory::{OutputBuffer, WideString, give, input, required, text};
use super::{MACHINE_KEY, SILENT, guarded, only};
use crate::algorithm::Algorithm;
use crate::handles::{self, Handle};
use crate::key::{Key, NAME_CHARS_MAX};
use crate::property;
use crate::status::{Result, Status};

/// NCRYPT_OVERWRITE_KEY_FLAG.
const OVERWRITE: u32 = 0x80;
/// NCRYPT_NO_KEY_VALIDATION.
const NO_VALIDATION: u32 = 0x08;
/// NCRYPT_PERSIST_FLAG and NCRYPT_PERSIST_ONLY_FLAG: a key's properties stay in the HSM anyway.
const PERSIST: u32 = 0xc000_0000;

/// The type of NCryptExportKey.
pub(super) type ExportKeyFn = unsafe extern "system" fn(
    Handle,
    Handle,
    Handle,
    WideString,
    *const c_void,
    *mut u8,
    u32,
    *mut u32,
    u32,
) -> Status;

/// The type of NCryptImportKey: wrapping key, kind, its parameters, key, data.
pub(super) type ImportKeyFn = unsafe extern "system" fn(
    Handle,
    Handle,
    WideString,
    *const c_void,
    *mut Handle,
    *const u8,
    u32,
    u32,
) -> Status;

/// # Errors
/// NTE_INVALID_PARAMETER for one that no key can have.
fn check_name(name: &str) -> Result {
    if name.is_empty() || name.encode_utf16().count() > NAME_CHARS_MAX {
        return Err(Status::INVALID_PARAMETER);
    }
    Ok(())
}

/// NCryptOpenKey.
///
/// # Safety
/// `name` is null or a text, `key` is null or writable.
pub(super) unsafe extern "system" fn open(
    provider: Handle,
    key: *mut Handle,
    name: WideString,
    _legacy_specification: u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let provider = handles::provider(provider)?;
        only(flags, SILENT | MACHINE_KEY)?;
        if key.is_null() {
            return Err(Status::INVALID_PARAMETER);
        }
        // SAFETY: the caller's promise.
        let name = unsafe { required(name) }?;
        check_name(&name)?;
        let handle = handles::add_key(Key::open(provider.hsm.clone(), &name)?);
        // SAFETY: the caller's promise.
        unsafe { give(key, handle) }
    })
}

/// NCryptCreatePersistedKey.
///
/// # Safety
/// `algorithm` and `name` are null or texts, `key` is null or writable.
pub(super) unsafe extern "system" fn create(
    provider: Handle,
    key: *mut Handle,
    algorithm: WideString,
    name: WideString,
    _legacy_specification: u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let provider = handles::provider(provider)?;
        only(flags, SILENT | MACHINE_KEY | OVERWRITE)?;
        if key.is_null() {
            return Err(Status::INVALID_PARAMETER);
        }
        // SAFETY: the caller's promise.
        let (algorithm, name) = unsafe { (required(algorithm)?, text(name)?) };
        let algorithm = Algorithm::named(&algorithm).ok_or(Status::NOT_SUPPORTED)?;
        name.as_deref().map_or(Ok(()), check_name)?;
        let overwrite = flags & OVERWRITE != 0;
        let made = Key::create(provider.hsm.clone(), algorithm, name, overwrite)?;
        // SAFETY: the caller's promise.
        unsafe { give(key, handles::add_key(made)) }
    })
}

/// NCryptFinalizeKey.
pub(super) extern "system" fn finalize(provider: Handle, key: Handle, flags: u32) -> Status {
    guarded(|| {
        let key = handles::key(provider, key)?;
        only(flags, SILENT | NO_VALIDATION)?;
        key.finalise()
    })
}

/// NCryptDeleteKey: the handle goes with the key.
pub(super) extern "system" fn delete(provider: Handle, key: Handle, flags: u32) -> Status {
    guarded(|| {
        let found = handles::key(provider, key)?;
        only(flags, SILENT)?;
        found.delete()?;
        handles::remove(key);
        Ok(())
    })
}

/// NCryptFreeObject on a key.
pub(super) extern "system" fn free(provider: Handle, key: Handle) -> Status {
    guarded(|| {
        let found = handles::key(provider, key)?;
        handles::remove(key);
        found.free();
        Ok(())
    })
}

/// NCryptGetProperty on a key.
///
/// # Safety
/// `name` is null or a text; `buffer` is null or writable for `size` bytes, `count` null or writable.
pub(super) unsafe extern "system" fn get_property(
    provider: Handle,
    key: Handle,
    name: WideString,
    buffer: *mut u8,
    size: u32,
    count: *mut u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let key = handles::key(provider, key)?;
        // SAFETY: the caller's promise.
        let (name, output) = unsafe { (required(name)?, OutputBuffer::new(buffer, size, count)?) };
        // A security descriptor's flags select a part. The provider ignores them.
        if name != "Security Descr" {
            only(flags, SILENT | PERSIST)?;
        }
        output.write(&property::of_key(&key, &name)?)
    })
}

/// NCryptSetProperty on a key.
///
/// # Safety
/// `name` is null or a text; `value` is null or readable for `length` bytes.
pub(super) unsafe extern "system" fn set_property(
    provider: Handle,
    key: Handle,
    name: WideString,
    value: *const u8,
    length: u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let key = handles::key(provider, key)?;
        only(flags, SILENT | PERSIST)?;
        // SAFETY: the caller's promise.
        let (name, value) = unsafe { (required(name)?, input(value, length)?) };
        property::set_of_key(&key, &name, value)
    })
}

/// NCryptExportKey: the public key.
///
/// # Safety
/// `kind` is null or a text; `buffer` is null or writable for `size` bytes, `count` null or writable.
pub(super) unsafe extern "system" fn export(
    provider: Handle,
    key: Handle,
    wrapping: Handle,
    kind: WideString,
    _parameters: *const c_void,
    buffer: *mut u8,
    size: u32,
    count: *mut u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let key = handles::key(provider, key)?;
        only(flags, SILENT)?;
        // SAFETY: the caller's promise.
        let (kind, output) = unsafe { (required(kind)?, OutputBuffer::new(buffer, size, count)?) };
        let pair = key.made()?;
        let own = if pair.algorithm.is_rsa() { "RSAPUBLICBLOB" } else { "ECCPUBLICBLOB" };
        // BCRYPT_PUBLIC_KEY_BLOB is whichever of them the key has.
        if wrapping != 0 || (kind != own && kind != "PUBLICBLOB") {
            return Err(Status::NOT_SUPPORTED);
        }
        output.write(&pair.public.blob(pair.algorithm))
    })
}

/// NCryptImportKey: somebody's public key, to verify, to encrypt or to agree with. Private ones come in by
/// `cloudhsm-cli key import`.
///
/// # Safety
/// `kind` is null or a text; `key` is null or writable; `data` is null or readable for `length` bytes.
pub(super) unsafe extern "system" fn import(
    provider: Handle,
    wrapping: Handle,
    kind: WideString,
    _parameters: *const c_void,
    key: *mut Handle,
    data: *const u8,
    length: u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let provider = handles::provider(provider)?;
        only(flags, SILENT)?;
        if key.is_null() {
            return Err(Status::INVALID_PARAMETER);
        }
        // SAFETY: the caller's promise.
        let (kind, data) = unsafe { (required(kind)?, input(data, length)?) };
        let public = ["PUBLICBLOB", "RSAPUBLICBLOB", "ECCPUBLICBLOB"].contains(&kind.as_str());
        if wrapping != 0 || !public {
            return Err(Status::NOT_SUPPORTED);
        }
        let handle = handles::add_key(Key::import(provider.hsm.clone(), data)?);
        // SAFETY: the caller's promise.
        unsafe { give(key, handle) }
    })
}
