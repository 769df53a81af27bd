//! Big numbers, as keys hold them.

use std::ffi::CStr;
use std::ptr;

use super::{BackendError, OwnedPointer, ok, sys};
use crate::SecretBytes;
use crate::constant_time::declassified;

/// An owned number.
pub(crate) type BigNum = OwnedPointer<sys::BIGNUM>;

/// Parses big-endian `bytes`.
pub(crate) fn number(bytes: &[u8]) -> Result<BigNum, BackendError> {
    // SAFETY: the bytes are read by their length; a null result makes a new number, ours.
    unsafe { OwnedPointer::new(sys::BN_bin2bn(bytes.as_ptr(), bytes.len(), ptr::null_mut())) }
}

/// Parses hex digits.
pub(super) fn from_hex(digits: &CStr) -> Result<BigNum, BackendError> {
    let mut number = ptr::null_mut();
    // SAFETY: the string ends with a zero. The result is a new number, ours, or stays null.
    unsafe {
        sys::BN_hex2bn(&mut number, digits.as_ptr());
        OwnedPointer::new(number)
    }
}

/// A new number, 0.
pub(crate) fn zero() -> Result<BigNum, BackendError> {
    // SAFETY: a new number is ours.
    unsafe { OwnedPointer::new(sys::BN_new()) }
}

/// Scratch space for arithmetic.
pub(crate) fn scratch() -> Result<OwnedPointer<sys::BN_CTX>, BackendError> {
    // SAFETY: a new context is ours.
    unsafe { OwnedPointer::new(sys::BN_CTX_new()) }
}

/// Big-endian bytes of a number, without leading zeros. Null is an error: aws-lc's getters return it for a number that
/// a key lacks.
///
/// # Safety
/// `number` is null or valid.
pub(super) unsafe fn to_bytes(number: *const sys::BIGNUM) -> Result<SecretBytes, BackendError> {
    if number.is_null() {
        return Err(BackendError);
    }
    // SAFETY: the number is valid by this function's contract.
    let length = unsafe { sys::BN_num_bytes(number) } as usize;
    // The formats of RSA keys show each number's length.
    let mut out = SecretBytes::zeroed(declassified(length));
    // SAFETY: as above.
    unsafe { to_padded(number, out.as_mut_bytes())? };
    Ok(out)
}

/// Big-endian bytes of a number, filling `out` from the right.
///
/// # Safety
/// `number` is valid.
pub(super) unsafe fn to_padded(
    number: *const sys::BIGNUM,
    out: &mut [u8],
) -> Result<(), BackendError> {
    // SAFETY: the number is valid by this function's contract; `out` is written by its length, and
    // a number that doesn't fit is an error.
    ok(unsafe { sys::BN_bn2bin_padded(out.as_mut_ptr(), out.len(), number) })
}
