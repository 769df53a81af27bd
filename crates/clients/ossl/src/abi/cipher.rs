//! RSA encryption (provider-asym_cipher(7)), over [`crate::decrypt`].

use std::ffi::{c_int, c_void};

use super::keymgmt::KeyData;
use super::param::{InputParams, Param};
use super::types::{ContextParamListFn, FreeFn, GetParams, InitFn, NewContextFn, SetParams};
use super::{DispatchEntry, DispatchSlot, OutputBuffer, bytes};
use crate::decrypt::Cipher;

type CryptFn =
    unsafe extern "C" fn(*mut c_void, *mut u8, *mut usize, usize, *const u8, usize) -> c_int;

type Context = super::context::Context<Cipher>;

pub(super) static RSA: [DispatchEntry; 12] = [
    DispatchSlot::<NewContextFn>::new(1).is(new),
    DispatchSlot::<InitFn>::new(2).is(encrypt_init),
    DispatchSlot::<CryptFn>::new(3).is(encrypt),
    DispatchSlot::<InitFn>::new(4).is(decrypt_init),
    DispatchSlot::<CryptFn>::new(5).is(decrypt),
    DispatchSlot::<FreeFn>::new(6).is(Context::free),
    DispatchSlot::<NewContextFn>::new(7).is(Context::dup),
    DispatchSlot::<GetParams>::new(8).is(get_params),
    DispatchSlot::<ContextParamListFn>::new(9).is(described_params),
    DispatchSlot::<SetParams>::new(10).is(set_params),
    DispatchSlot::<ContextParamListFn>::new(11).is(described_params),
    DispatchEntry::END,
];

unsafe extern "C" fn new(provider: *mut c_void) -> *mut c_void {
    // SAFETY: the context is the provider's.
    unsafe { Context::hand_over(provider, Cipher::new()) }
}

unsafe extern "C" fn encrypt_init(
    context: *mut c_void,
    key: *mut c_void,
    params: *const Param,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        Context::step(context, |it| it.begin(KeyData::key(key), false, InputParams::new(params)))
    }
}

unsafe extern "C" fn decrypt_init(
    context: *mut c_void,
    key: *mut c_void,
    params: *const Param,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        Context::step(context, |it| it.begin(KeyData::key(key), true, InputParams::new(params)))
    }
}

unsafe extern "C" fn encrypt(
    context: *mut c_void,
    output: *mut u8,
    length: *mut usize,
    size: usize,
    data: *const u8,
    data_length: usize,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        let output = OutputBuffer::new(output, length, size);
        Context::step(context, |it| {
            output.fill(it.bytes_max()?, || it.encrypt(bytes(data, data_length)))
        })
    }
}

unsafe extern "C" fn decrypt(
    context: *mut c_void,
    output: *mut u8,
    length: *mut usize,
    size: usize,
    data: *const u8,
    data_length: usize,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        let output = OutputBuffer::new(output, length, size);
        Context::step(context, |it| {
            output.fill(it.bytes_max()?, || it.decrypt(bytes(data, data_length)))
        })
    }
}

unsafe extern "C" fn get_params(context: *mut c_void, params: *mut Param) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::answer(context, params, Cipher::parameter) }
}

unsafe extern "C" fn set_params(context: *mut c_void, params: *const Param) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::step(context, |it| it.set(InputParams::new(params))) }
}

unsafe extern "C" fn described_params(_: *mut c_void, _: *mut c_void) -> *const Param {
    static PARAMS: [Param; 7] = [
        Param::text(c"pad-mode"),
        Param::text(c"digest"),
        Param::text(c"mgf1-digest"),
        Param::octets(c"oaep-label"),
        Param::int(c"tls-client-version"),
        Param::int(c"tls-negotiated-version"),
        Param::END,
    ];
    PARAMS.as_ptr()
}
