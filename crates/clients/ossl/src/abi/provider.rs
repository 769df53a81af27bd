//! The provider itself: OSSL_provider_init, and what it offers.

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};

use super::core::CoreFunctions;
use super::param::{Param, ParamValue, answer};
use super::types::{GetParams, GettableParamsFn};
use super::{
    DispatchEntry, DispatchSlot, aead, cipher, decoder, exchange, guarded, keymgmt, random,
    signature, store,
};
use crate::error::ErrorReason;
use crate::{hsm, ml_dsa};

type TeardownFn = unsafe extern "C" fn(*mut c_void);
type QueryOperationFn = unsafe extern "C" fn(*mut c_void, c_int, *mut c_int) -> *const Algorithm;
type ReasonStringsFn = unsafe extern "C" fn(*mut c_void) -> *const ReasonItem;

/// OSSL_ALGORITHM: names, properties and functions of one implementation.
#[repr(C)]
pub(super) struct Algorithm {
    names: *const c_char,
    properties: *const c_char,
    functions: *const DispatchEntry,
    description: *const c_char,
}

// SAFETY: it is constant, and points to constants.
unsafe impl Sync for Algorithm {}

impl Algorithm {
    const END: Self = Self {
        names: std::ptr::null(),
        properties: std::ptr::null(),
        functions: std::ptr::null(),
        description: std::ptr::null(),
    };

    const fn new(names: &'static CStr, functions: &'static [DispatchEntry]) -> Self {
        Self::with(names, c"provider=cloudhsm", functions)
    }

    /// A decoder of key references. OpenSSL 3.2 and later ask first the decoders that have most of the properties that
    /// are preferred: `?provider=default`, which keeps everything else away from the HSM, must not skip this decoder.
    const fn decoder(names: &'static CStr) -> Self {
        const PROPERTIES: &CStr = c"provider=default,input=der,structure=PrivateKeyInfo";
        Self::with(names, PROPERTIES, &decoder::REFERENCE)
    }

    const fn with(
        names: &'static CStr,
        properties: &'static CStr,
        functions: &'static [DispatchEntry],
    ) -> Self {
        Self {
            names: names.as_ptr(),
            properties: properties.as_ptr(),
            functions: functions.as_ptr(),
            description: c"a key in the HSM".as_ptr(),
        }
    }
}

/// OSSL_ITEM: a number with its meaning.
#[repr(C)]
struct ReasonItem {
    id: c_uint,
    message: *const c_char,
}

// SAFETY: it is constant, and points to constants.
unsafe impl Sync for ReasonItem {}

const RSA: &CStr = c"RSA:rsaEncryption:1.2.840.113549.1.1.1";
const EC: &CStr = c"EC:id-ecPublicKey:1.2.840.10045.2.1";
const ED25519: &CStr = c"ED25519:1.3.101.112";
const ML_DSA_44: &CStr = c"ML-DSA-44:MLDSA44:2.16.840.1.101.3.4.3.17:id-ml-dsa-44";
const ML_DSA_65: &CStr = c"ML-DSA-65:MLDSA65:2.16.840.1.101.3.4.3.18:id-ml-dsa-65";
const ML_DSA_87: &CStr = c"ML-DSA-87:MLDSA87:2.16.840.1.101.3.4.3.19:id-ml-dsa-87";
/// A name that nobody else has. OpenSSL tries the newest name's decoders first, so we see a reference before OpenSSL's
/// own decoders take it for a key of theirs. From 3.5 on it looks for the algorithm in a PEM file itself, and asks only
/// the decoders of that name, again the last first.
const REFERENCE: &CStr = c"CLOUDHSM-REFERENCE";

static KEYS: [Algorithm; 8] = [
    Algorithm::new(ML_DSA_44, &keymgmt::ML_DSA_44),
    Algorithm::new(ML_DSA_65, &keymgmt::ML_DSA_65),
    Algorithm::new(ML_DSA_87, &keymgmt::ML_DSA_87),
    Algorithm::new(RSA, &keymgmt::RSA),
    Algorithm::new(EC, &keymgmt::EC),
    Algorithm::new(ED25519, &keymgmt::ED25519),
    // Decoders are asked only for names of which there are keys.
    Algorithm::new(REFERENCE, &keymgmt::REFERENCE),
    Algorithm::END,
];

static SIGNATURES: [Algorithm; 7] = [
    Algorithm::new(ML_DSA_44, &signature::ML_DSA),
    Algorithm::new(ML_DSA_65, &signature::ML_DSA),
    Algorithm::new(ML_DSA_87, &signature::ML_DSA),
    Algorithm::new(RSA, &signature::HASHING),
    Algorithm::new(c"ECDSA", &signature::HASHING),
    Algorithm::new(ED25519, &signature::WHOLE),
    Algorithm::END,
];

static AGREEMENTS: [Algorithm; 2] = [Algorithm::new(c"ECDH", &exchange::ECDH), Algorithm::END];

static RANDOM: [Algorithm; 2] = [Algorithm::new(c"CLOUDHSM", &random::HSM), Algorithm::END];

static ASYMMETRIC_CIPHERS: [Algorithm; 2] = [Algorithm::new(RSA, &cipher::RSA), Algorithm::END];

/// Under a name of its own: a caller with raw key bytes, such as TLS, must never get this one.
static CIPHERS: [Algorithm; 2] = [Algorithm::new(c"CLOUDHSM-AES-GCM", &aead::GCM), Algorithm::END];

static DECODERS: [Algorithm; 8] = [
    Algorithm::decoder(ML_DSA_44),
    Algorithm::decoder(ML_DSA_65),
    Algorithm::decoder(ML_DSA_87),
    Algorithm::decoder(REFERENCE),
    Algorithm::decoder(RSA),
    Algorithm::decoder(EC),
    Algorithm::decoder(ED25519),
    Algorithm::END,
];

static STORES: [Algorithm; 2] = [Algorithm::new(c"pkcs11", &store::PKCS11), Algorithm::END];

/// The texts for programs that print only ERR_reason_error_string.
static REASONS: [ReasonItem; ErrorReason::ALL.len() + 1] = {
    const END: ReasonItem = ReasonItem { id: 0, message: std::ptr::null() };
    let mut items = [END; ErrorReason::ALL.len() + 1];
    let mut at = 0;
    while at < ErrorReason::ALL.len() {
        let (reason, message) = ErrorReason::ALL[at];
        items[at] = ReasonItem { id: reason as c_uint, message: message.as_ptr() };
        at += 1;
    }
    items
};

static PROVIDER: [DispatchEntry; 6] = [
    DispatchSlot::<TeardownFn>::new(1024).is(teardown),
    DispatchSlot::<GettableParamsFn>::new(1025).is(gettable_params),
    DispatchSlot::<GetParams>::new(1026).is(get_params),
    DispatchSlot::<QueryOperationFn>::new(1027).is(query_operation),
    DispatchSlot::<ReasonStringsFn>::new(1029).is(reason_strings),
    DispatchEntry::END,
];

/// The one function that OpenSSL looks for.
///
/// # Safety
/// OpenSSL's contract; see [`super`].
#[unsafe(no_mangle)]
pub(super) unsafe extern "C" fn OSSL_provider_init(
    handle: *const c_void,
    from_core: *const DispatchEntry,
    to_core: *mut *const DispatchEntry,
    context: *mut *mut c_void,
) -> c_int {
    guarded(0, || {
        hsm::start();
        // SAFETY: as OpenSSL gives them.
        let core = Box::new(unsafe { CoreFunctions::new(handle, from_core) });
        // SAFETY: both output pointers are valid.
        unsafe {
            context.write(Box::into_raw(core).cast());
            to_core.write(PROVIDER.as_ptr());
        }
        1
    })
}

/// The functions of OpenSSL that a provider's context stands for.
///
/// # Safety
/// `context` came from [`OSSL_provider_init`].
pub(super) unsafe fn core(context: *mut c_void) -> CoreFunctions {
    // SAFETY: this function's contract; the context is freed last of all.
    unsafe { *context.cast::<CoreFunctions>() }
}

unsafe extern "C" fn teardown(context: *mut c_void) {
    guarded((), hsm::end);
    // SAFETY: it came from Box::into_raw in OSSL_provider_init, and nothing uses it any more.
    drop(unsafe { Box::from_raw(context.cast::<CoreFunctions>()) });
}

unsafe extern "C" fn gettable_params(_context: *mut c_void) -> *const Param {
    static PARAMS: [Param; 5] = [
        Param::text_pointer(c"name"),
        Param::text_pointer(c"version"),
        Param::text_pointer(c"buildinfo"),
        Param::int(c"status"),
        Param::END,
    ];
    PARAMS.as_ptr()
}

unsafe extern "C" fn get_params(_context: *mut c_void, params: *mut Param) -> c_int {
    const VERSION: &CStr =
        match CStr::from_bytes_with_nul(concat!(env!("CARGO_PKG_VERSION"), "\0").as_bytes()) {
            Ok(version) => version,
            Err(_) => panic!("a version has no zero in it"),
        };
    let tell = |name: &CStr| match name.to_bytes() {
        b"name" => Some(ParamValue::Text(c"Strongroom CloudHSM Provider")),
        b"version" | b"buildinfo" => Some(ParamValue::Text(VERSION)),
        b"status" => Some(ParamValue::Int(1)),
        _ => None,
    };
    // SAFETY: OpenSSL's array.
    guarded(0, || unsafe { answer(params, tell) })
}

unsafe extern "C" fn query_operation(
    context: *mut c_void,
    operation: c_int,
    no_cache: *mut c_int,
) -> *const Algorithm {
    if !no_cache.is_null() {
        // SAFETY: the pointer is valid for writing a number.
        unsafe { no_cache.write(0) };
    }
    // SAFETY: the context is the provider's.
    let openssl = unsafe { core(context) }.version;
    // ML-DSA's rows come first in their tables. An older OpenSSL does not get them: there, the names may be another
    // provider's.
    let first = if openssl < ml_dsa::OPENSSL_MIN { ml_dsa::SETS.len() } else { 0 };
    let algorithms: &'static [Algorithm] = match operation {
        2 => &CIPHERS,
        5 => &RANDOM,
        10 => &KEYS[first..],
        11 => &AGREEMENTS,
        12 => &SIGNATURES[first..],
        13 => &ASYMMETRIC_CIPHERS,
        21 => &DECODERS[first..],
        22 => &STORES,
        _ => return std::ptr::null(),
    };
    algorithms.as_ptr()
}

unsafe extern "C" fn reason_strings(_context: *mut c_void) -> *const ReasonItem {
    REASONS.as_ptr()
}
