//! Key references in private-key files (provider-decoder(7)).
//!
//! OpenSSL takes the PEM off, and shows each private key in PKCS#8 to this decoder first. One that is not a reference
//! is left to the others, and nothing of it stays here.

use std::ffi::{c_int, c_void};

use strongroom_pki::KeyReference;

use super::provider::core;
use super::types::{FreeFn, NewContextFn};
use super::{Callback, DispatchEntry, DispatchSlot, keymgmt, report_errors};
use crate::hsm;
use crate::key::Key;

type DoesSelectionFn = unsafe extern "C" fn(*mut c_void, c_int) -> c_int;
/// The last two, a passphrase's callback and its argument, are of no use here.
type DecodeFn = unsafe extern "C" fn(
    *mut c_void,
    *mut c_void,
    c_int,
    Callback,
    *mut c_void,
    *mut c_void,
    *mut c_void,
) -> c_int;

pub(super) static REFERENCE: [DispatchEntry; 5] = [
    DispatchSlot::<NewContextFn>::new(1).is(new),
    DispatchSlot::<FreeFn>::new(2).is(free),
    DispatchSlot::<DoesSelectionFn>::new(10).is(does_selection),
    DispatchSlot::<DecodeFn>::new(11).is(decode),
    DispatchEntry::END,
];

/// A decoder has no state: its context is the provider's.
unsafe extern "C" fn new(context: *mut c_void) -> *mut c_void {
    context
}

unsafe extern "C" fn free(_context: *mut c_void) {}

/// OSSL_KEYMGMT_SELECT_PRIVATE_KEY is asked for, or anything.
unsafe extern "C" fn does_selection(_context: *mut c_void, selection: c_int) -> c_int {
    (selection == 0 || selection & 1 != 0).into()
}

unsafe extern "C" fn decode(
    context: *mut c_void,
    source: *mut c_void,
    _selection: c_int,
    callback: Callback,
    argument: *mut c_void,
    _ask: *mut c_void,
    _ask_argument: *mut c_void,
) -> c_int {
    // SAFETY: the context is the provider's.
    let core = unsafe { core(context) };
    report_errors(core, || {
        // SAFETY: the source is OpenSSL's.
        let der = unsafe { core.read_all(source)? };
        let Some(reference) = KeyReference::from_der(&der) else { return Ok(()) };
        let key = Key::referred(&reference).ok_or(
            "the key file refers to an unsupported key type: expected RSA, EC, Ed25519 or ML-DSA",
        )?;
        // Also logged, because OpenSSL's commands discard a decoder's errors.
        let supported = key.family().check_supported(core.version);
        supported.inspect_err(|error| tracing::error!("{}", error.message))?;
        hsm::prepare();
        // SAFETY: OpenSSL's own function, with the argument that it supplied. OpenSSL decides what to do with the key.
        unsafe { keymgmt::pass(key, callback, argument) };
        Ok(())
    })
}
