//! AES-GCM (provider-cipher(7)), over [`crate::gcm`].

use std::ffi::{c_int, c_void};

use super::param::{InputParams, Param, answer};
use super::types::{
    ContextParamListFn, FinalFn, FreeFn, GetParams, GettableParamsFn, NewContextFn, SetParams,
};
use super::{DispatchEntry, DispatchSlot, OutputBuffer, bytes, guarded};
use crate::gcm::Gcm;

type InitFn =
    unsafe extern "C" fn(*mut c_void, *const u8, usize, *const u8, usize, *const Param) -> c_int;
type UpdateFn =
    unsafe extern "C" fn(*mut c_void, *mut u8, *mut usize, usize, *const u8, usize) -> c_int;
type GetConstants = unsafe extern "C" fn(*mut Param) -> c_int;

type Context = super::context::Context<Gcm>;

pub(super) static GCM: [DispatchEntry; 14] = [
    DispatchSlot::<NewContextFn>::new(1).is(new),
    DispatchSlot::<InitFn>::new(2).is(encrypt_init),
    DispatchSlot::<InitFn>::new(3).is(decrypt_init),
    DispatchSlot::<UpdateFn>::new(4).is(update),
    DispatchSlot::<FinalFn>::new(5).is(finish),
    DispatchSlot::<FreeFn>::new(7).is(Context::free),
    DispatchSlot::<NewContextFn>::new(8).is(Context::dup),
    DispatchSlot::<GetConstants>::new(9).is(get_constants),
    DispatchSlot::<GetParams>::new(10).is(get_params),
    DispatchSlot::<SetParams>::new(11).is(set_params),
    DispatchSlot::<GettableParamsFn>::new(12).is(constants),
    DispatchSlot::<ContextParamListFn>::new(13).is(gettable_params),
    DispatchSlot::<ContextParamListFn>::new(14).is(settable_params),
    DispatchEntry::END,
];

unsafe extern "C" fn new(provider: *mut c_void) -> *mut c_void {
    // SAFETY: the context is the provider's.
    unsafe { Context::hand_over(provider, Gcm::default()) }
}

unsafe extern "C" fn encrypt_init(
    context: *mut c_void,
    key: *const u8,
    key_length: usize,
    iv: *const u8,
    iv_length: usize,
    params: *const Param,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        let (key, iv) = (bytes(key, key_length), bytes(iv, iv_length));
        Context::step(context, |it| it.begin(false, key, iv, InputParams::new(params)))
    }
}

unsafe extern "C" fn decrypt_init(
    context: *mut c_void,
    key: *const u8,
    key_length: usize,
    iv: *const u8,
    iv_length: usize,
    params: *const Param,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        let (key, iv) = (bytes(key, key_length), bytes(iv, iv_length));
        Context::step(context, |it| it.begin(true, key, iv, InputParams::new(params)))
    }
}

/// Data without an output buffer is only authenticated.
unsafe extern "C" fn update(
    context: *mut c_void,
    output: *mut u8,
    length: *mut usize,
    size: usize,
    data: *const u8,
    data_length: usize,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        let data = bytes(data, data_length);
        let output_is_there = !output.is_null();
        let output = OutputBuffer::new(output, length, size);
        Context::step(context, |it| {
            if !output_is_there {
                it.authenticate(data);
            }
            output.fill(data.len(), || it.message(data))
        })
    }
}

/// All of the answer was given before.
unsafe extern "C" fn finish(
    context: *mut c_void,
    _output: *mut u8,
    length: *mut usize,
    _size: usize,
) -> c_int {
    // SAFETY: OpenSSL's contract; nothing is written without a buffer but the length.
    unsafe {
        let output = OutputBuffer::new(std::ptr::null_mut(), length, 0);
        Context::step(context, |it| {
            it.finish()?;
            output.fill(0, || Ok(Vec::new()))
        })
    }
}

unsafe extern "C" fn get_constants(params: *mut Param) -> c_int {
    // SAFETY: OpenSSL's array.
    guarded(0, || unsafe { answer(params, Gcm::constant) })
}

unsafe extern "C" fn get_params(context: *mut c_void, params: *mut Param) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::answer(context, params, Gcm::parameter) }
}

unsafe extern "C" fn set_params(context: *mut c_void, params: *const Param) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::step(context, |it| it.set(InputParams::new(params))) }
}

unsafe extern "C" fn constants(_: *mut c_void) -> *const Param {
    static PARAMS: [Param; 7] = [
        Param::number(c"mode"),
        Param::number(c"keylen"),
        Param::number(c"ivlen"),
        Param::number(c"blocksize"),
        Param::int(c"aead"),
        Param::int(c"custom-iv"),
        Param::END,
    ];
    PARAMS.as_ptr()
}

unsafe extern "C" fn gettable_params(_: *mut c_void, _: *mut c_void) -> *const Param {
    static PARAMS: [Param; 7] = [
        Param::number(c"keylen"),
        Param::number(c"ivlen"),
        Param::number(c"taglen"),
        Param::octets(c"iv"),
        Param::octets(c"updated-iv"),
        Param::octets(c"tag"),
        Param::END,
    ];
    PARAMS.as_ptr()
}

unsafe extern "C" fn settable_params(_: *mut c_void, _: *mut c_void) -> *const Param {
    static PARAMS: [Param; 3] = [Param::text(c"cloudhsm-key"), Param::octets(c"tag"), Param::END];
    PARAMS.as_ptr()
}
