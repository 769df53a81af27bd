//! Random numbers of the HSM's (provider-rand(7)), if openssl.cnf selects them.
//!
//! There is no state here, so any number of threads may ask at once, and a child process is no special
//! case.

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};

use strongroom_client::Call as _;
use strongroom_wire::limits::RANDOM_BYTES_MAX;
use strongroom_wire::message::Random;

use super::param::{Param, ParamValue, answer};
use super::provider::core;
use super::types::{ContextParamListFn, FreeFn, GetParams};
use super::{DispatchEntry, DispatchSlot, OutputBuffer, guarded, report_errors};
use crate::error::unexpected_reply;
use crate::hsm::Hsm;

type NewContextFn =
    unsafe extern "C" fn(*mut c_void, *mut c_void, *const DispatchEntry) -> *mut c_void;
type InstantiateFn =
    unsafe extern "C" fn(*mut c_void, c_uint, c_int, *const c_char, usize, *const Param) -> c_int;
type ContextFn = unsafe extern "C" fn(*mut c_void) -> c_int;
type GenerateFn =
    unsafe extern "C" fn(*mut c_void, *mut u8, usize, c_uint, c_int, *const u8, usize) -> c_int;

pub(super) static HSM: [DispatchEntry; 11] = [
    DispatchSlot::<NewContextFn>::new(1).is(new),
    DispatchSlot::<FreeFn>::new(2).is(nothing),
    DispatchSlot::<InstantiateFn>::new(3).is(instantiate),
    DispatchSlot::<ContextFn>::new(4).is(done),
    DispatchSlot::<GenerateFn>::new(5).is(generate),
    DispatchSlot::<ContextFn>::new(8).is(done),
    DispatchSlot::<ContextFn>::new(9).is(done),
    DispatchSlot::<FreeFn>::new(10).is(nothing),
    DispatchSlot::<ContextParamListFn>::new(12).is(gettable_params),
    DispatchSlot::<GetParams>::new(15).is(get_params),
    DispatchEntry::END,
];

/// The context is the provider's. Unlike OpenSSL's generators, the HSM needs no parent to seed it.
unsafe extern "C" fn new(
    provider: *mut c_void,
    _parent: *mut c_void,
    _calls: *const DispatchEntry,
) -> *mut c_void {
    provider
}

/// A no-op for freeing and unlocking: nothing was allocated or locked.
unsafe extern "C" fn nothing(_context: *mut c_void) {}

unsafe extern "C" fn instantiate(
    _context: *mut c_void,
    _strength: c_uint,
    _prediction_resistance: c_int,
    _personalisation: *const c_char,
    _length: usize,
    _params: *const Param,
) -> c_int {
    1
}

/// Ending, and locking, need nothing to be done.
unsafe extern "C" fn done(_context: *mut c_void) -> c_int {
    1
}

unsafe extern "C" fn generate(
    context: *mut c_void,
    output: *mut u8,
    length: usize,
    _strength: c_uint,
    _prediction_resistance: c_int,
    _more: *const u8,
    _more_length: usize,
) -> c_int {
    let mut written = 0;
    // SAFETY: the context is the provider's; the buffer has this length.
    let (core, output) =
        unsafe { (core(context), OutputBuffer::new(output, &raw mut written, length)) };
    report_errors(core, || {
        output.fill(length, || {
            let bytes = u32::try_from(length).map_err(|_| unexpected_reply())?;
            let mut random = Hsm.random(Random { bytes })?;
            if random.len() == length {
                Ok(std::mem::take(&mut *random))
            } else {
                Err(unexpected_reply())
            }
        })
    })
}

unsafe extern "C" fn gettable_params(_: *mut c_void, _: *mut c_void) -> *const Param {
    static PARAMS: [Param; 4] =
        [Param::int(c"state"), Param::int(c"strength"), Param::int(c"max_request"), Param::END];
    PARAMS.as_ptr()
}

unsafe extern "C" fn get_params(_context: *mut c_void, params: *mut Param) -> c_int {
    let tell = |name: &CStr| match name.to_bytes() {
        // EVP_RAND_STATE_READY.
        b"state" => Some(ParamValue::Int(1)),
        b"strength" => Some(ParamValue::Int(256)),
        b"max_request" => Some(ParamValue::Int(RANDOM_BYTES_MAX as i64)),
        _ => None,
    };
    // SAFETY: OpenSSL's array.
    guarded(0, || unsafe { answer(params, tell) })
}
