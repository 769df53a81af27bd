//! The C interface to OpenSSL: dispatch tables, and functions that turn its pointers into the types of the safe
//! modules (provider(7), and a page for each operation: provider-keymgmt(7), provider-signature(7), …).
//!
//! All pointers are taken under OpenSSL's contract: a context is one that our own function returned and has
//! not freed, a buffer is valid for the length given with it until the function returns, and null stands
//! where its page allows it. That is the one promise behind each `unsafe` here. OpenSSL frees nothing that
//! a call still uses, and never calls two functions on one context at once.

mod aead;
mod cipher;
mod context;
mod core;
mod decoder;
mod exchange;
mod keymgmt;
pub(crate) mod param;
mod provider;
mod random;
mod signature;
mod store;
mod types;

use std::ffi::{CStr, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};

use self::core::CoreFunctions;
use crate::error::{ErrorReason, ProviderError, Result};

/// OSSL_DISPATCH: one function of a table.
#[repr(C)]
pub(super) struct DispatchEntry {
    id: c_int,
    function: *const c_void,
}

// SAFETY: it is constant, and points to a function.
unsafe impl Sync for DispatchEntry {}

impl DispatchEntry {
    const END: Self = Self { id: 0, function: std::ptr::null() };
}

/// The number of a function in a table, with the function's type `F`.
struct DispatchSlot<F>(c_int, PhantomData<F>);

impl<F: Copy> DispatchSlot<F> {
    const fn new(id: c_int) -> Self {
        Self(id, PhantomData)
    }

    /// The table's entry for this function.
    const fn is(self, function: F) -> DispatchEntry {
        const { assert!(size_of::<F>() == size_of::<*const c_void>()) };
        // SAFETY: `F` is a function pointer, as each slot says, and has a pointer's size.
        DispatchEntry { id: self.0, function: unsafe { std::mem::transmute_copy(&function) } }
    }

    /// Finds the function in an OpenSSL table.
    ///
    /// # Safety
    /// `table` is a table with an end, whose functions have the types of their numbers.
    unsafe fn find(self, table: *const DispatchEntry) -> Option<F> {
        let mut at = table;
        loop {
            // SAFETY: an entry of the table at or before its end.
            let entry = unsafe { &*at };
            if entry.id == 0 {
                return None;
            }
            if entry.id == self.0 && !entry.function.is_null() {
                // SAFETY: the function has the type of its number.
                return Some(unsafe { std::mem::transmute_copy(&entry.function) });
            }
            // SAFETY: this was not the end, so there is a next one.
            at = unsafe { at.add(1) };
        }
    }
}

/// OSSL_CALLBACK: takes parameters and the callback's argument.
type Callback = unsafe extern "C" fn(*const param::Param, *mut c_void) -> c_int;

/// Runs a function that fails only by a panic, and catches that.
fn guarded<T>(failed: T, body: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(body)).unwrap_or(failed)
}

/// Runs a function and reports its error to OpenSSL's queue. Returns 1 for success, 0 for failure.
fn report_errors(core: CoreFunctions, body: impl FnOnce() -> Result<()>) -> c_int {
    let failure = match catch_unwind(AssertUnwindSafe(body)) {
        Ok(Ok(())) => return 1,
        Ok(Err(error)) => error,
        Err(_) => ProviderError::new(
            ErrorReason::Internal,
            "internal error in the HSM provider: please report it",
        ),
    };
    core.raise(&failure);
    0
}

/// Bytes that OpenSSL passes in.
///
/// # Safety
/// `first` is null, or `length` bytes can be read at it during the call.
unsafe fn bytes<'a>(first: *const u8, length: usize) -> &'a [u8] {
    if first.is_null() || length == 0 {
        return &[];
    }
    // SAFETY: this function's contract.
    unsafe { std::slice::from_raw_parts(first, length) }
}

/// Text that OpenSSL passes in, if it is in UTF-8.
///
/// # Safety
/// `text` is null or a C string that stays as it is during the call.
unsafe fn text<'a>(text: *const c_char) -> Option<&'a str> {
    if text.is_null() {
        return None;
    }
    // SAFETY: this function's contract.
    unsafe { CStr::from_ptr(text) }.to_str().ok()
}

/// An OpenSSL output buffer, with a pointer for the output's length.
struct OutputBuffer {
    buffer: *mut u8,
    size: usize,
    length: *mut usize,
}

impl OutputBuffer {
    /// # Safety
    /// `buffer` is null, or `size` bytes can be written at it during the call, and a length at `length`.
    unsafe fn new(buffer: *mut u8, length: *mut usize, size: usize) -> Self {
        Self { buffer, size, length }
    }

    /// Writes the output of `make`. Without a buffer nothing is made, and the length is `most`.
    fn fill(self, most: usize, make: impl FnOnce() -> Result<Vec<u8>>) -> Result<()> {
        let length = if self.buffer.is_null() {
            most
        } else {
            let answer = zeroize::Zeroizing::new(make()?);
            if answer.len() > self.size {
                return Err(format!(
                    "the output buffer is too small: {} bytes are needed, but it has {}",
                    answer.len(),
                    self.size
                )
                .into());
            }
            // SAFETY: the buffer has this size by the constructor's contract, and is not ours.
            unsafe { std::ptr::copy_nonoverlapping(answer.as_ptr(), self.buffer, answer.len()) };
            answer.len()
        };
        // SAFETY: the constructor's contract.
        unsafe { self.length.write(length) };
        Ok(())
    }
}
