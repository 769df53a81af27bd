//! Functions that use keys.

use std::ffi::c_void;

use super::memory::{OutputBuffer, PADDINGS, input, padding};
use super::{SILENT, guarded, only};
use crate::handles::{self, Handle};
use crate::status::Status;

/// The type of NCryptSignHash: padding, hash, signature.
pub(super) type SignHashFn = unsafe extern "system" fn(
    Handle,
    Handle,
    *const c_void,
    *const u8,
    u32,
    *mut u8,
    u32,
    *mut u32,
    u32,
) -> Status;

/// The type of NCryptVerifySignature.
pub(super) type VerifySignatureFn = unsafe extern "system" fn(
    Handle,
    Handle,
    *const c_void,
    *const u8,
    u32,
    *const u8,
    u32,
    u32,
) -> Status;

/// The type of NCryptEncrypt and NCryptDecrypt: input, padding, output.
pub(super) type CryptFn = unsafe extern "system" fn(
    Handle,
    Handle,
    *const u8,
    u32,
    *const c_void,
    *mut u8,
    u32,
    *mut u32,
    u32,
) -> Status;

/// NCryptSignHash.
///
/// # Safety
/// `info` is null or the structure that the flags name; `hash` is null or readable, `signature` null or
/// writable for their lengths; `count` is null or writable.
pub(super) unsafe extern "system" fn sign_hash(
    provider: Handle,
    key: Handle,
    info: *const c_void,
    hash: *const u8,
    hash_length: u32,
    signature: *mut u8,
    size: u32,
    count: *mut u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let key = handles::key(provider, key)?;
        only(flags, SILENT | PADDINGS)?;
        // SAFETY: the caller's promise.
        let output = unsafe { OutputBuffer::new(signature, size, count) }?;
        let pair = key.made()?;
        let halves = if pair.algorithm.is_rsa() { 1 } else { 2 };
        // A length query makes no signature, so answer it without the HSM.
        if !output.announce(halves * pair.public.size())? {
            return Ok(());
        }
        // SAFETY: the caller's promise.
        let (padding, hash) = unsafe { (padding(info, flags)?, input(hash, hash_length)?) };
        output.write(&key.sign(&padding, hash)?)
    })
}

/// NCryptVerifySignature.
///
/// # Safety
/// `info` is null or the structure that the flags name; `hash` and `signature` are null or readable for their
/// lengths.
pub(super) unsafe extern "system" fn verify_signature(
    provider: Handle,
    key: Handle,
    info: *const c_void,
    hash: *const u8,
    hash_length: u32,
    signature: *const u8,
    signature_length: u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let key = handles::key(provider, key)?;
        only(flags, SILENT | PADDINGS)?;
        // SAFETY: the caller's promise.
        let padding = unsafe { padding(info, flags) }?;
        // SAFETY: the caller's promise.
        let (hash, signature) =
            unsafe { (input(hash, hash_length)?, input(signature, signature_length)?) };
        key.verify(&padding, hash, signature)
    })
}

/// NCryptEncrypt.
///
/// # Safety
/// As [`decrypt`].
pub(super) unsafe extern "system" fn encrypt(
    provider: Handle,
    key: Handle,
    data: *const u8,
    length: u32,
    info: *const c_void,
    buffer: *mut u8,
    size: u32,
    count: *mut u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let key = handles::key(provider, key)?;
        only(flags, SILENT | PADDINGS)?;
        // SAFETY: the caller's promise.
        let output = unsafe { OutputBuffer::new(buffer, size, count) }?;
        if !output.announce(key.made()?.public.size())? {
            return Ok(());
        }
        // SAFETY: the caller's promise.
        let (padding, data) = unsafe { (padding(info, flags)?, input(data, length)?) };
        output.write(&key.encrypt(&padding, data)?)
    })
}

/// NCryptDecrypt.
///
/// # Safety
/// `info` is null or the structure that the flags name; `data` is null or readable, `buffer` null or writable
/// for their lengths; `count` is null or writable.
pub(super) unsafe extern "system" fn decrypt(
    provider: Handle,
    key: Handle,
    data: *const u8,
    length: u32,
    info: *const c_void,
    buffer: *mut u8,
    size: u32,
    count: *mut u32,
    flags: u32,
) -> Status {
    guarded(|| {
        let key = handles::key(provider, key)?;
        only(flags, SILENT | PADDINGS)?;
        // SAFETY: the caller's promise.
        let output = unsafe { OutputBuffer::new(buffer, size, count) }?;
        if buffer.is_null() {
            // Report the maximum. The real length is known only after decryption.
            return output.announce(key.made()?.public.size()).map(drop);
        }
        // SAFETY: the caller's promise.
        let (padding, data) = unsafe { (padding(info, flags)?, input(data, length)?) };
        output.write(&key.decrypt(&padding, data)?)
    })
}
