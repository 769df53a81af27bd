//! Reads and writes the caller's memory.

use std::ffi::c_void;
use std::slice;

use strongroom_wire::limits::DATA_BYTES_MAX;

use crate::padding::{Hash, Padding};
use crate::status::{Result, Status};

/// A UTF-16 text with a zero at its end: LPCWSTR.
pub(super) type WideString = *const u16;

/// The longest text, in UTF-16 units. The longest useful one is a name.
const TEXT_UNITS_MAX: usize = 1024;

/// BCRYPT_PAD_… flags, which NCRYPT_…_FLAGs are too.
const PAD_NONE: u32 = 1;
const PAD_PKCS1: u32 = 2;
const PAD_OAEP: u32 = 4;
const PAD_PSS: u32 = 8;
pub(super) const PADDINGS: u32 = PAD_NONE | PAD_PKCS1 | PAD_OAEP | PAD_PSS;

/// Reads a text; `None` if the pointer is null.
///
/// # Errors
/// NTE_INVALID_PARAMETER if it is not UTF-16 or has no end.
///
/// # Safety
/// `text` is null or readable up to a zero, or for [`TEXT_UNITS_MAX`] units.
pub(super) unsafe fn text(text: WideString) -> Result<Option<String>> {
    if text.is_null() {
        return Ok(None);
    }
    let mut units = Vec::new();
    while units.len() < TEXT_UNITS_MAX {
        // SAFETY: no zero was met yet, so this unit is the caller's too; it may not be aligned.
        match unsafe { text.add(units.len()).read_unaligned() } {
            0 => return String::from_utf16(&units).map(Some).or(Err(Status::INVALID_PARAMETER)),
            unit => units.push(unit),
        }
    }
    Err(Status::INVALID_PARAMETER)
}

/// Reads a text that must be there.
///
/// # Errors
/// As [`text`], and NTE_INVALID_PARAMETER if the pointer is null.
///
/// # Safety
/// As [`text`].
pub(super) unsafe fn required(given: WideString) -> Result<String> {
    // SAFETY: the caller's promise is the same.
    unsafe { text(given) }?.ok_or(Status::INVALID_PARAMETER)
}

/// Data that a caller gives.
///
/// # Errors
/// NTE_INVALID_PARAMETER if there is a length and no pointer, or more than one operation takes.
///
/// # Safety
/// `data` is null or readable for `length` bytes, while the slice is used.
pub(super) unsafe fn input<'a>(data: *const u8, length: u32) -> Result<&'a [u8]> {
    match (data.is_null(), length as usize) {
        (_, 0) => Ok(&[]),
        (true, _) => Err(Status::INVALID_PARAMETER),
        (false, length) if length > DATA_BYTES_MAX => Err(Status::INVALID_PARAMETER),
        // SAFETY: the caller's promise.
        (false, length) => Ok(unsafe { slice::from_raw_parts(data, length) }),
    }
}

/// Writes a handle, a pointer or a number to where the caller wants it.
///
/// # Errors
/// NTE_INVALID_PARAMETER if that is null.
///
/// # Safety
/// `place` is null or writable.
pub(super) unsafe fn give<T>(place: *mut T, value: T) -> Result {
    if place.is_null() {
        return Err(Status::INVALID_PARAMETER);
    }
    // SAFETY: the caller's promise; it may not be aligned.
    unsafe { place.write_unaligned(value) };
    Ok(())
}

/// The caller's output: a buffer, its size, and a pointer for the byte count.
pub(super) struct OutputBuffer {
    buffer: *mut u8,
    size: usize,
    count: *mut u32,
}

impl OutputBuffer {
    /// # Errors
    /// NTE_INVALID_PARAMETER if there is no place for the count.
    ///
    /// # Safety
    /// `buffer` is null or writable for `size` bytes, `count` is null or writable, until it is dropped.
    pub(super) unsafe fn new(buffer: *mut u8, size: u32, count: *mut u32) -> Result<Self> {
        if count.is_null() {
            return Err(Status::INVALID_PARAMETER);
        }
        Ok(Self { buffer, size: size as usize, count })
    }

    /// Reports the length. Returns whether the caller wants the bytes too.
    ///
    /// # Errors
    /// NTE_BUFFER_TOO_SMALL.
    pub(super) fn announce(&self, bytes: usize) -> Result<bool> {
        // SAFETY: `new` has found it not to be null, and its caller promised the rest.
        unsafe { self.count.write_unaligned(bytes as u32) };
        if self.buffer.is_null() {
            Ok(false)
        } else if bytes > self.size {
            Err(Status::BUFFER_TOO_SMALL)
        } else {
            Ok(true)
        }
    }

    /// Returns the bytes, or only their length if the caller asks for that.
    ///
    /// # Errors
    /// NTE_BUFFER_TOO_SMALL.
    pub(super) fn write(&self, bytes: &[u8]) -> Result {
        if self.announce(bytes.len())? {
            // SAFETY: the buffer is there and large enough; `bytes` are ours, so they don't overlap.
            unsafe { self.buffer.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len()) };
        }
        Ok(())
    }
}

/// BCRYPT_PKCS1_PADDING_INFO.
#[repr(C)]
struct Pkcs1PaddingInfo {
    hash: WideString,
}

/// BCRYPT_PSS_PADDING_INFO.
#[repr(C)]
struct PssPaddingInfo {
    hash: WideString,
    salt_bytes: u32,
}

/// BCRYPT_OAEP_PADDING_INFO.
#[repr(C)]
struct OaepPaddingInfo {
    hash: WideString,
    label: *const u8,
    label_bytes: u32,
}

/// Reads the structure that the flags name.
///
/// # Errors
/// NTE_INVALID_PARAMETER if it is missing, or there without a flag; NTE_BAD_FLAGS for several flags; NTE_NOT_SUPPORTED
/// for an unknown hash.
///
/// # Safety
/// `info` is null or points to the structure of the padding that `flags` name.
pub(super) unsafe fn padding(info: *const c_void, flags: u32) -> Result<Padding> {
    let flags = flags & PADDINGS;
    if flags == 0 || flags == PAD_NONE {
        return if info.is_null() { Ok(Padding::Absent) } else { Err(Status::INVALID_PARAMETER) };
    }
    if flags.count_ones() > 1 {
        return Err(Status::BAD_FLAGS);
    }
    if info.is_null() {
        // PKCS #1 encryption has no padding structure.
        return if flags == PAD_PKCS1 {
            Ok(Padding::Pkcs1(None))
        } else {
            Err(Status::INVALID_PARAMETER)
        };
    }
    match flags {
        PAD_PKCS1 => {
            // SAFETY: the flag says which structure it is, and the caller promised that it is there.
            let Pkcs1PaddingInfo { hash } =
                unsafe { info.cast::<Pkcs1PaddingInfo>().read_unaligned() };
            // SAFETY: the caller's string.
            let hash = unsafe { text(hash) }?;
            Ok(Padding::Pkcs1(hash.as_deref().map(Hash::named).transpose()?))
        }
        PAD_PSS => {
            // SAFETY: as above.
            let PssPaddingInfo { hash, salt_bytes } =
                unsafe { info.cast::<PssPaddingInfo>().read_unaligned() };
            // SAFETY: the caller's string.
            let hash = Hash::named(&unsafe { required(hash) }?)?;
            Ok(Padding::Pss { hash, salt_bytes })
        }
        _ => {
            // SAFETY: as above.
            let oaep = unsafe { info.cast::<OaepPaddingInfo>().read_unaligned() };
            // SAFETY: the caller's string.
            let hash = Hash::named(&unsafe { required(oaep.hash) }?)?;
            // SAFETY: the caller's bytes.
            let label = unsafe { input(oaep.label, oaep.label_bytes) }?.to_vec();
            Ok(Padding::Oaep { hash, label })
        }
    }
}
