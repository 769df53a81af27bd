//! ECDH (provider-keyexch(7)), over [`crate::ecdh`].

use std::ffi::{c_int, c_void};

use super::keymgmt::KeyData;
use super::param::{InputParams, Param};
use super::types::{ContextParamListFn, FreeFn, GetParams, InitFn, NewContextFn, SetParams};
use super::{DispatchEntry, DispatchSlot, OutputBuffer};
use crate::ecdh::KeyAgreement;

type DeriveFn = unsafe extern "C" fn(*mut c_void, *mut u8, *mut usize, usize) -> c_int;
type SetPeer = unsafe extern "C" fn(*mut c_void, *mut c_void) -> c_int;

type Context = super::context::Context<KeyAgreement>;

pub(super) static ECDH: [DispatchEntry; 11] = [
    DispatchSlot::<NewContextFn>::new(1).is(new),
    DispatchSlot::<InitFn>::new(2).is(init),
    DispatchSlot::<DeriveFn>::new(3).is(derive),
    DispatchSlot::<SetPeer>::new(4).is(set_peer),
    DispatchSlot::<FreeFn>::new(5).is(Context::free),
    DispatchSlot::<NewContextFn>::new(6).is(Context::dup),
    DispatchSlot::<SetParams>::new(7).is(set_params),
    DispatchSlot::<ContextParamListFn>::new(8).is(described_params),
    DispatchSlot::<GetParams>::new(9).is(get_params),
    DispatchSlot::<ContextParamListFn>::new(10).is(described_params),
    DispatchEntry::END,
];

unsafe extern "C" fn new(provider: *mut c_void) -> *mut c_void {
    // SAFETY: the context is the provider's.
    unsafe { Context::hand_over(provider, KeyAgreement::default()) }
}

unsafe extern "C" fn init(context: *mut c_void, key: *mut c_void, params: *const Param) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::step(context, |it| it.begin(KeyData::key(key), InputParams::new(params))) }
}

unsafe extern "C" fn set_peer(context: *mut c_void, key: *mut c_void) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::step(context, |it| it.set_peer(KeyData::key(key))) }
}

unsafe extern "C" fn derive(
    context: *mut c_void,
    secret: *mut u8,
    length: *mut usize,
    size: usize,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        let output = OutputBuffer::new(secret, length, size);
        Context::step(context, |it| output.fill(it.bytes()?, || it.derive()))
    }
}

unsafe extern "C" fn get_params(context: *mut c_void, params: *mut Param) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::answer(context, params, KeyAgreement::parameter) }
}

unsafe extern "C" fn set_params(context: *mut c_void, params: *const Param) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::step(context, |it| it.set(InputParams::new(params))) }
}

unsafe extern "C" fn described_params(_: *mut c_void, _: *mut c_void) -> *const Param {
    static PARAMS: [Param; 7] = [
        Param::int(c"ecdh-cofactor-mode"),
        Param::text(c"kdf-type"),
        Param::text(c"kdf-digest"),
        Param::text(c"kdf-digest-props"),
        Param::int(c"kdf-outlen"),
        Param::octets(c"kdf-ukm"),
        Param::END,
    ];
    PARAMS.as_ptr()
}
