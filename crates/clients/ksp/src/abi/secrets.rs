//! Functions that agree on secrets.

use std::ffi::c_void;

use super::memory::{OutputBuffer, WideString, give, input, required};
use super::{SILENT, guarded, only};
use crate::derivation;
use crate::handles::{self, Handle};
use crate::status::{Result, Status};

/// KDF_USE_SECRET_AS_HMAC_KEY_FLAG.
const SECRET_IS_KEY: u32 = 1;
/// The most NCryptBuffers in one call, far above any derivation's needs.
const BUFFERS_MAX: u32 = 64;

/// The type of NCryptDeriveKey: secret, derivation and its parameters, output.
pub(super) type DeriveKeyFn = unsafe extern "system" fn(
    Handle,
    Handle,
    WideString,
    *const BufferList,
    *mut u8,
    u32,
    *mut u32,
    u32,
) -> Status;

/// NCryptBufferDesc.
#[repr(C)]
pub(super) struct BufferList {
    version: u32,
    count: u32,
    buffers: *const Buffer,
}

/// NCryptBuffer.
#[repr(C)]
struct Buffer {
    length: u32,
    kind: u32,
    data: *const c_void,
}

/// # Errors
/// NTE_INVALID_PARAMETER if buffers or their data are missing.
///
/// # Safety
/// `enumeration` is null or points to one whose buffers are null or readable, and stay as they are while the result is
/// used.
unsafe fn buffers<'a>(list: *const BufferList) -> Result<Vec<(u32, &'a [u8])>> {
    if list.is_null() {
        return Ok(Vec::new());
    }
    // SAFETY: the caller's promise; it may not be aligned.
    let BufferList { version, count, buffers } = unsafe { list.read_unaligned() };
    if version != 0 || count > BUFFERS_MAX || (buffers.is_null() && count > 0) {
        return Err(Status::INVALID_PARAMETER);
    }
    (0..count as usize)
        .map(|at| {
            // SAFETY: one of the caller's `count` buffers.
            let Buffer { length, kind, data } = unsafe { buffers.add(at).read_unaligned() };
            // SAFETY: the caller's promise.
            Ok((kind, unsafe { input(data.cast(), length) }?))
        })
        .collect()
}

/// NCryptSecretAgreement.
///
/// # Safety
/// `secret` is null or writable.
pub(super) unsafe extern "system" fn agree(
    provider: Handle,
    private: Handle,
    public: Handle,
    secret: *mut Handle,
    flags: u32,
) -> Status {
    guarded(|| {
        let (private, public) = (handles::key(provider, private)?, handles::key(provider, public)?);
        only(flags, SILENT)?;
        if secret.is_null() {
            return Err(Status::INVALID_PARAMETER);
        }
        let handle = handles::add_secret(private.agree(&public)?);
        // SAFETY: the caller's promise.
        unsafe { give(secret, handle) }
    })
}

/// NCryptDeriveKey.
///
/// # Safety
/// `kdf` is null or a text; `parameters` is null or a list whose buffers are readable; `buffer` is null or writable
/// for `size` bytes, `count` null or writable.
pub(super) unsafe extern "system" fn derive(
    provider: Handle,
    secret: Handle,
    kdf: WideString,
    parameters: *const BufferList,
    buffer: *mut u8,
    size: u32,
    count: *mut u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let secret = handles::secret(provider, secret)?;
        only(flags, SILENT | SECRET_IS_KEY)?;
        // SAFETY: the caller's promise.
        let (kdf, given) = unsafe { (required(kdf)?, buffers(parameters)?) };
        // SAFETY: the caller's promise.
        let output = unsafe { OutputBuffer::new(buffer, size, count) }?;
        let derived = derivation::derive(&secret, &kdf, &given, flags & SECRET_IS_KEY != 0)?;
        output.write(&derived)
    })
}

/// NCryptFreeObject on a secret.
pub(super) extern "system" fn free(provider: Handle, secret: Handle) -> Status {
    guarded(|| {
        handles::secret(provider, secret)?;
        handles::remove(secret);
        Ok(())
    })
}
