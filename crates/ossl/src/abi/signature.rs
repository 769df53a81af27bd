//! Signatures (provider-signature(7)), over [`crate::sign`].

use std::ffi::{c_char, c_int, c_void};

use super::keymgmt::Held;
use super::param::{Given, Param};
use super::provider::core;
use super::{Dispatch, Output, Slot, bytes, text};
use crate::error::{Fault, Reason};
use crate::sign::Signing;

type New = unsafe extern "C" fn(*mut c_void, *const c_char) -> *mut c_void;
type Init = unsafe extern "C" fn(*mut c_void, *mut c_void, *const Param) -> c_int;
type DigestInit =
    unsafe extern "C" fn(*mut c_void, *const c_char, *mut c_void, *const Param) -> c_int;
type Sign =
    unsafe extern "C" fn(*mut c_void, *mut u8, *mut usize, usize, *const u8, usize) -> c_int;
type Verify = unsafe extern "C" fn(*mut c_void, *const u8, usize, *const u8, usize) -> c_int;
type Update = unsafe extern "C" fn(*mut c_void, *const u8, usize) -> c_int;
type Final = unsafe extern "C" fn(*mut c_void, *mut u8, *mut usize, usize) -> c_int;
type Free = unsafe extern "C" fn(*mut c_void);
type Dup = unsafe extern "C" fn(*mut c_void) -> *mut c_void;
type GetParams = unsafe extern "C" fn(*mut c_void, *mut Param) -> c_int;
type SetParams = unsafe extern "C" fn(*mut c_void, *const Param) -> c_int;
type Described = unsafe extern "C" fn(*mut c_void, *mut c_void) -> *const Param;

/// For RSA and ECDSA: data is hashed here, piece by piece.
pub(super) static HASHING: [Dispatch; 18] = [
    Slot::<New>::new(1).is(new),
    Slot::<Init>::new(2).is(sign_init),
    Slot::<Sign>::new(3).is(sign),
    Slot::<Init>::new(4).is(verify_init),
    Slot::<Verify>::new(5).is(verify),
    Slot::<DigestInit>::new(8).is(digest_sign_init),
    Slot::<Update>::new(9).is(update),
    Slot::<Final>::new(10).is(digest_sign_final),
    Slot::<DigestInit>::new(12).is(digest_verify_init),
    Slot::<Update>::new(13).is(update),
    Slot::<Update>::new(14).is(digest_verify_final),
    Slot::<Free>::new(16).is(Context::free),
    Slot::<Dup>::new(17).is(Context::dup),
    Slot::<GetParams>::new(18).is(get_params),
    Slot::<Described>::new(19).is(gettable_params),
    Slot::<SetParams>::new(20).is(set_params),
    Slot::<Described>::new(21).is(settable_params),
    Dispatch::END,
];

/// For Ed25519: all data at once.
pub(super) static WHOLE: [Dispatch; 10] = [
    Slot::<New>::new(1).is(new),
    Slot::<DigestInit>::new(8).is(digest_sign_init),
    Slot::<Sign>::new(11).is(sign),
    Slot::<DigestInit>::new(12).is(digest_verify_init),
    Slot::<Verify>::new(15).is(verify),
    Slot::<Free>::new(16).is(Context::free),
    Slot::<Dup>::new(17).is(Context::dup),
    Slot::<GetParams>::new(18).is(get_params),
    Slot::<Described>::new(19).is(gettable_params),
    Dispatch::END,
];

type Context = super::context::Context<Signing>;

fn wrong() -> Fault {
    Fault::new(Reason::WrongSignature, "the signature is wrong")
}

unsafe extern "C" fn new(provider: *mut c_void, _properties: *const c_char) -> *mut c_void {
    // SAFETY: the context is the provider's.
    unsafe { Context::hand_over(provider, Signing::new(core(provider).version)) }
}

unsafe extern "C" fn sign_init(
    context: *mut c_void,
    key: *mut c_void,
    params: *const Param,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        Context::step(context, |signing| signing.begin(Held::key(key), false, Given::new(params)))
    }
}

unsafe extern "C" fn verify_init(
    context: *mut c_void,
    key: *mut c_void,
    params: *const Param,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        Context::step(context, |signing| signing.begin(Held::key(key), true, Given::new(params)))
    }
}

unsafe extern "C" fn digest_sign_init(
    context: *mut c_void,
    digest: *const c_char,
    key: *mut c_void,
    params: *const Param,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        Context::step(context, |signing| {
            signing.begin_data(Held::key(key), false, text(digest), Given::new(params))
        })
    }
}

unsafe extern "C" fn digest_verify_init(
    context: *mut c_void,
    digest: *const c_char,
    key: *mut c_void,
    params: *const Param,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        Context::step(context, |signing| {
            signing.begin_data(Held::key(key), true, text(digest), Given::new(params))
        })
    }
}

unsafe extern "C" fn sign(
    context: *mut c_void,
    signature: *mut u8,
    length: *mut usize,
    size: usize,
    data: *const u8,
    data_length: usize,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        let output = Output::new(signature, length, size);
        Context::step(context, |signing| {
            output.fill(signing.signature_bytes_max()?, || signing.sign(bytes(data, data_length)))
        })
    }
}

unsafe extern "C" fn verify(
    context: *mut c_void,
    signature: *const u8,
    length: usize,
    data: *const u8,
    data_length: usize,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        Context::step(context, |signing| {
            let good = signing.verify(bytes(data, data_length), bytes(signature, length))?;
            good.then_some(()).ok_or_else(wrong)
        })
    }
}

unsafe extern "C" fn update(context: *mut c_void, data: *const u8, length: usize) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::step(context, |signing| signing.update(bytes(data, length))) }
}

unsafe extern "C" fn digest_sign_final(
    context: *mut c_void,
    signature: *mut u8,
    length: *mut usize,
    size: usize,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        let output = Output::new(signature, length, size);
        Context::step(context, |signing| {
            output.fill(signing.signature_bytes_max()?, || signing.finish())
        })
    }
}

unsafe extern "C" fn digest_verify_final(
    context: *mut c_void,
    signature: *const u8,
    length: usize,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        Context::step(context, |signing| {
            let good = signing.finish_verify(bytes(signature, length))?;
            good.then_some(()).ok_or_else(wrong)
        })
    }
}

unsafe extern "C" fn get_params(context: *mut c_void, params: *mut Param) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::answer(context, params, Signing::parameter) }
}

unsafe extern "C" fn gettable_params(_: *mut c_void, _: *mut c_void) -> *const Param {
    static PARAMS: [Param; 7] = [
        Param::octets(c"algorithm-id"),
        Param::text(c"digest"),
        Param::int(c"digest-size"),
        Param::text(c"pad-mode"),
        Param::text(c"saltlen"),
        Param::text(c"mgf1-digest"),
        Param::END,
    ];
    PARAMS.as_ptr()
}

unsafe extern "C" fn set_params(context: *mut c_void, params: *const Param) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::step(context, |signing| signing.set(Given::new(params))) }
}

unsafe extern "C" fn settable_params(_: *mut c_void, _: *mut c_void) -> *const Param {
    static PARAMS: [Param; 5] = [
        Param::text(c"digest"),
        Param::text(c"pad-mode"),
        Param::text(c"saltlen"),
        Param::text(c"mgf1-digest"),
        Param::END,
    ];
    PARAMS.as_ptr()
}
