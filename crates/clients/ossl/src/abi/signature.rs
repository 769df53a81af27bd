//! Signatures (provider-signature(7)), over [`crate::sign`].

use std::ffi::{c_char, c_int, c_void};

use super::keymgmt::KeyData;
use super::param::{InputParams, Param};
use super::provider::core;
use super::types::{ContextParamListFn, FinalFn, FreeFn, GetParams, InitFn, SetParams};
use super::{DispatchEntry, DispatchSlot, OutputBuffer, bytes, text};
use crate::error::{ErrorReason, ProviderError};
use crate::sign::SignatureOperation;

type NewContextFn = unsafe extern "C" fn(*mut c_void, *const c_char) -> *mut c_void;
type DigestInit =
    unsafe extern "C" fn(*mut c_void, *const c_char, *mut c_void, *const Param) -> c_int;
type SignFn =
    unsafe extern "C" fn(*mut c_void, *mut u8, *mut usize, usize, *const u8, usize) -> c_int;
type VerifyFn = unsafe extern "C" fn(*mut c_void, *const u8, usize, *const u8, usize) -> c_int;
type UpdateFn = unsafe extern "C" fn(*mut c_void, *const u8, usize) -> c_int;
type VerifyFinalFn = unsafe extern "C" fn(*mut c_void) -> c_int;
type DuplicateFn = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

/// For RSA and ECDSA: data is hashed here, piece by piece.
pub(super) static HASHING: [DispatchEntry; 20] = [
    DispatchSlot::<NewContextFn>::new(1).is(new),
    DispatchSlot::<InitFn>::new(2).is(sign_init),
    DispatchSlot::<SignFn>::new(3).is(sign),
    DispatchSlot::<InitFn>::new(4).is(verify_init),
    DispatchSlot::<VerifyFn>::new(5).is(verify),
    DispatchSlot::<InitFn>::new(6).is(verify_init),
    DispatchSlot::<SignFn>::new(7).is(verify_recover),
    DispatchSlot::<DigestInit>::new(8).is(digest_sign_init),
    DispatchSlot::<UpdateFn>::new(9).is(update),
    DispatchSlot::<FinalFn>::new(10).is(digest_sign_final),
    DispatchSlot::<DigestInit>::new(12).is(digest_verify_init),
    DispatchSlot::<UpdateFn>::new(13).is(update),
    DispatchSlot::<UpdateFn>::new(14).is(digest_verify_final),
    DispatchSlot::<FreeFn>::new(16).is(Context::free),
    DispatchSlot::<DuplicateFn>::new(17).is(Context::dup),
    DispatchSlot::<GetParams>::new(18).is(get_params),
    DispatchSlot::<ContextParamListFn>::new(19).is(gettable_params),
    DispatchSlot::<SetParams>::new(20).is(set_params),
    DispatchSlot::<ContextParamListFn>::new(21).is(settable_params),
    DispatchEntry::END,
];

/// For Ed25519: all data at once.
pub(super) static WHOLE: [DispatchEntry; 10] = [
    DispatchSlot::<NewContextFn>::new(1).is(new),
    DispatchSlot::<DigestInit>::new(8).is(digest_sign_init),
    DispatchSlot::<SignFn>::new(11).is(sign),
    DispatchSlot::<DigestInit>::new(12).is(digest_verify_init),
    DispatchSlot::<VerifyFn>::new(15).is(verify),
    DispatchSlot::<FreeFn>::new(16).is(Context::free),
    DispatchSlot::<DuplicateFn>::new(17).is(Context::dup),
    DispatchSlot::<GetParams>::new(18).is(get_params),
    DispatchSlot::<ContextParamListFn>::new(19).is(gettable_params),
    DispatchEntry::END,
];

/// For ML-DSA: all data at once, or in parts after EVP_PKEY_sign_message_init.
pub(super) static ML_DSA: [DispatchEntry; 20] = [
    DispatchSlot::<NewContextFn>::new(1).is(new),
    DispatchSlot::<SignFn>::new(3).is(sign),
    DispatchSlot::<VerifyFn>::new(5).is(verify),
    DispatchSlot::<DigestInit>::new(8).is(digest_sign_init),
    DispatchSlot::<SignFn>::new(11).is(sign),
    DispatchSlot::<DigestInit>::new(12).is(digest_verify_init),
    DispatchSlot::<VerifyFn>::new(15).is(verify),
    DispatchSlot::<FreeFn>::new(16).is(Context::free),
    DispatchSlot::<DuplicateFn>::new(17).is(Context::dup),
    DispatchSlot::<GetParams>::new(18).is(get_params),
    DispatchSlot::<ContextParamListFn>::new(19).is(gettable_params),
    DispatchSlot::<SetParams>::new(20).is(set_params),
    DispatchSlot::<ContextParamListFn>::new(21).is(settable_ml_dsa_params),
    DispatchSlot::<InitFn>::new(27).is(sign_init),
    DispatchSlot::<UpdateFn>::new(28).is(update),
    DispatchSlot::<FinalFn>::new(29).is(digest_sign_final),
    DispatchSlot::<InitFn>::new(30).is(verify_init),
    DispatchSlot::<UpdateFn>::new(31).is(update),
    DispatchSlot::<VerifyFinalFn>::new(32).is(verify_message_final),
    DispatchEntry::END,
];

type Context = super::context::Context<SignatureOperation>;

fn wrong() -> ProviderError {
    ProviderError::new(ErrorReason::WrongSignature, "the signature is wrong")
}

unsafe extern "C" fn new(provider: *mut c_void, _properties: *const c_char) -> *mut c_void {
    // SAFETY: the context is the provider's.
    unsafe { Context::hand_over(provider, SignatureOperation::new(core(provider).version)) }
}

unsafe extern "C" fn sign_init(
    context: *mut c_void,
    key: *mut c_void,
    params: *const Param,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        Context::step(context, |signing| {
            signing.begin(KeyData::key(key), false, InputParams::new(params))
        })
    }
}

unsafe extern "C" fn verify_init(
    context: *mut c_void,
    key: *mut c_void,
    params: *const Param,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        Context::step(context, |signing| {
            signing.begin(KeyData::key(key), true, InputParams::new(params))
        })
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
            signing.begin_data(KeyData::key(key), false, text(digest), InputParams::new(params))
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
            signing.begin_data(KeyData::key(key), true, text(digest), InputParams::new(params))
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
        let output = OutputBuffer::new(signature, length, size);
        Context::step(context, |signing| {
            output.fill(signing.signature_bytes_max()?, || signing.sign(bytes(data, data_length)))
        })
    }
}

unsafe extern "C" fn verify_recover(
    context: *mut c_void,
    data: *mut u8,
    length: *mut usize,
    size: usize,
    signature: *const u8,
    signature_length: usize,
) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        let output = OutputBuffer::new(data, length, size);
        Context::step(context, |signing| {
            let recover = || signing.recover(bytes(signature, signature_length))?.ok_or_else(wrong);
            output.fill(signing.signature_bytes_max()?, recover)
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
        let output = OutputBuffer::new(signature, length, size);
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

unsafe extern "C" fn verify_message_final(context: *mut c_void) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe {
        Context::step(context, |signing| {
            signing.finish_verify_message()?.then_some(()).ok_or_else(wrong)
        })
    }
}

unsafe extern "C" fn get_params(context: *mut c_void, params: *mut Param) -> c_int {
    // SAFETY: OpenSSL's contract.
    unsafe { Context::answer(context, params, SignatureOperation::parameter) }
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
    unsafe { Context::step(context, |signing| signing.set(InputParams::new(params))) }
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

/// Lists those that are refused too, so that the caller gets our reason.
unsafe extern "C" fn settable_ml_dsa_params(_: *mut c_void, _: *mut c_void) -> *const Param {
    static PARAMS: [Param; 7] = [
        Param::octets(c"context-string"),
        Param::int(c"mu"),
        Param::octets(c"signature"),
        Param::int(c"deterministic"),
        Param::int(c"message-encoding"),
        Param::octets(c"test-entropy"),
        Param::END,
    ];
    PARAMS.as_ptr()
}
