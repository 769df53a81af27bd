//! Keys as OpenSSL manages them (provider-keymgmt(7)).
//!
//! OpenSSL holds a [`KeyData`]. A private part never leaves: another provider that asks for all of a key gets nothing, and
//! OpenSSL then comes back to this one.

use std::ffi::{c_char, c_int, c_void};
use std::sync::Arc;

use super::param::{InputParams, Param, ParamValue, answer, with_values, with_values_and};
use super::types::{FreeFn, GetParams, GettableParamsFn};
use super::{Callback, DispatchEntry, DispatchSlot, guarded};
use crate::key::{Key, KeyFamily};
use crate::ml_dsa::SETS;

type NewKeyFn = unsafe extern "C" fn(*mut c_void) -> *mut c_void;
type LoadKeyFn = unsafe extern "C" fn(*const c_void, usize) -> *mut c_void;
type SetParamsFn = unsafe extern "C" fn(*mut c_void, *const Param) -> c_int;
type OperationName = unsafe extern "C" fn(c_int) -> *const c_char;
type HasComponentsFn = unsafe extern "C" fn(*const c_void, c_int) -> c_int;
type ValidateFn = unsafe extern "C" fn(*const c_void, c_int, c_int) -> c_int;
type MatchKeysFn = unsafe extern "C" fn(*const c_void, *const c_void, c_int) -> c_int;
type ImportFn = unsafe extern "C" fn(*mut c_void, c_int, *const Param) -> c_int;
type ImportTypesFn = unsafe extern "C" fn(c_int) -> *const Param;
type ExportFn = unsafe extern "C" fn(*mut c_void, c_int, Callback, *mut c_void) -> c_int;
type DuplicateFn = unsafe extern "C" fn(*const c_void, c_int) -> *mut c_void;

/// Flags that select a key's parts (OSSL_KEYMGMT_SELECT_…).
const PRIVATE: c_int = 1;
const PUBLIC: c_int = 2;
const DOMAIN_PARAMETERS: c_int = 4;

/// A key that OpenSSL holds; empty before an import.
pub(super) struct KeyData {
    family: KeyFamily,
    key: Option<Arc<Key>>,
}

impl KeyData {
    /// Hands the state to OpenSSL, which holds it until it frees it.
    fn hand_over(key: Key) -> *mut c_void {
        let held = Self { family: key.family(), key: Some(Arc::new(key)) };
        Box::into_raw(Box::new(held)).cast()
    }

    /// The key in OpenSSL's hands.
    ///
    /// # Safety
    /// `held` is null or a key of ours that was not freed.
    pub(super) unsafe fn key(held: *const c_void) -> Option<Arc<Key>> {
        // SAFETY: this function's contract.
        unsafe { held.cast::<Self>().as_ref() }.and_then(|held| held.key.clone())
    }
}

pub(super) static RSA: [DispatchEntry; 17] = table(new_rsa, operation_of_rsa);
pub(super) static EC: [DispatchEntry; 17] = table(new_ec, operation_of_ec);
pub(super) static ED25519: [DispatchEntry; 17] = table(new_ed25519, operation_of_ed25519);
pub(super) static ML_DSA_44: [DispatchEntry; 17] = table(new_ml_dsa::<0>, operation_of_ml_dsa::<0>);
pub(super) static ML_DSA_65: [DispatchEntry; 17] = table(new_ml_dsa::<1>, operation_of_ml_dsa::<1>);
pub(super) static ML_DSA_87: [DispatchEntry; 17] = table(new_ml_dsa::<2>, operation_of_ml_dsa::<2>);

/// The table for the reference key type, which never has a key.
pub(super) static REFERENCE: [DispatchEntry; 4] = [
    DispatchSlot::<NewKeyFn>::new(1).is(new_reference),
    DispatchSlot::<FreeFn>::new(10).is(free),
    DispatchSlot::<HasComponentsFn>::new(21).is(has),
    DispatchEntry::END,
];

const fn table(new: NewKeyFn, operation: OperationName) -> [DispatchEntry; 17] {
    [
        DispatchSlot::<NewKeyFn>::new(1).is(new),
        DispatchSlot::<LoadKeyFn>::new(8).is(load),
        DispatchSlot::<FreeFn>::new(10).is(free),
        DispatchSlot::<GetParams>::new(11).is(get_params),
        DispatchSlot::<GettableParamsFn>::new(12).is(gettable_params),
        DispatchSlot::<SetParamsFn>::new(13).is(set_params),
        DispatchSlot::<GettableParamsFn>::new(14).is(settable_params),
        DispatchSlot::<OperationName>::new(20).is(operation),
        DispatchSlot::<HasComponentsFn>::new(21).is(has),
        DispatchSlot::<ValidateFn>::new(22).is(validate),
        DispatchSlot::<MatchKeysFn>::new(23).is(matches),
        DispatchSlot::<ImportFn>::new(40).is(import),
        DispatchSlot::<ImportTypesFn>::new(41).is(types),
        DispatchSlot::<ExportFn>::new(42).is(export),
        DispatchSlot::<ImportTypesFn>::new(43).is(types),
        DispatchSlot::<DuplicateFn>::new(44).is(dup),
        DispatchEntry::END,
    ]
}

fn empty(family: KeyFamily) -> *mut c_void {
    Box::into_raw(Box::new(KeyData { family, key: None })).cast()
}

unsafe extern "C" fn new_rsa(_context: *mut c_void) -> *mut c_void {
    empty(KeyFamily::Rsa)
}

unsafe extern "C" fn new_ec(_context: *mut c_void) -> *mut c_void {
    empty(KeyFamily::Ec)
}

unsafe extern "C" fn new_ed25519(_context: *mut c_void) -> *mut c_void {
    empty(KeyFamily::Ed25519)
}

unsafe extern "C" fn new_ml_dsa<const SET: usize>(_context: *mut c_void) -> *mut c_void {
    empty(KeyFamily::MlDsa(&SETS[SET]))
}

unsafe extern "C" fn new_reference(_context: *mut c_void) -> *mut c_void {
    std::ptr::null_mut()
}

/// The algorithm name of an operation (OSSL_OP_…) for a key family.
fn operation_name(family: KeyFamily, operation: c_int) -> *const c_char {
    match operation {
        12 => family.signature_name().as_ptr(),
        11 if family == KeyFamily::Ec => c"ECDH".as_ptr(),
        _ => family.name().as_ptr(),
    }
}

unsafe extern "C" fn operation_of_rsa(operation: c_int) -> *const c_char {
    operation_name(KeyFamily::Rsa, operation)
}

unsafe extern "C" fn operation_of_ec(operation: c_int) -> *const c_char {
    operation_name(KeyFamily::Ec, operation)
}

unsafe extern "C" fn operation_of_ed25519(operation: c_int) -> *const c_char {
    operation_name(KeyFamily::Ed25519, operation)
}

unsafe extern "C" fn operation_of_ml_dsa<const SET: usize>(operation: c_int) -> *const c_char {
    operation_name(KeyFamily::MlDsa(&SETS[SET]), operation)
}

/// Passes a key to OpenSSL, whose callback has [`load`] take it over. Returns the callback's result.
///
/// # Safety
/// `callback` is OpenSSL's, and `argument` what came with it.
pub(super) unsafe fn pass(key: Key, callback: Callback, argument: *mut c_void) -> c_int {
    /// OSSL_OBJECT_PKEY.
    const KEY: i64 = 2;
    let what =
        [(c"type", ParamValue::Int(KEY)), (c"data-type", ParamValue::Text(key.family().name()))];
    let mut place = KeyData::hand_over(key);
    let reference = Param::reference(&raw mut place);
    // SAFETY: this function's contract.
    let taken = with_values_and(&what, reference, |params| unsafe { callback(params, argument) });
    // SAFETY: null if it was taken, else still ours.
    unsafe { free(place) };
    taken
}

/// Takes a key over that [`pass`] offers.
unsafe extern "C" fn load(reference: *const c_void, size: usize) -> *mut c_void {
    if reference.is_null() || size != size_of::<*mut c_void>() {
        return std::ptr::null_mut();
    }
    // SAFETY: our reference is the address of one pointer, and `pass` allows taking that pointer.
    unsafe { std::ptr::replace(reference.cast::<*mut c_void>().cast_mut(), std::ptr::null_mut()) }
}

unsafe extern "C" fn free(held: *mut c_void) {
    if !held.is_null() {
        // SAFETY: it came from Box::into_raw, and OpenSSL frees it once.
        let held = unsafe { Box::from_raw(held.cast::<KeyData>()) };
        guarded((), || drop(held));
    }
}

unsafe extern "C" fn get_params(held: *mut c_void, params: *mut Param) -> c_int {
    guarded(0, || {
        // SAFETY: a key of ours.
        let Some(key) = (unsafe { KeyData::key(held) }) else { return 0 };
        // SAFETY: OpenSSL's array.
        unsafe { answer(params, |name| key.parameter(name)) }
    })
}

unsafe extern "C" fn gettable_params(_context: *mut c_void) -> *const Param {
    static PARAMS: [Param; 15] = [
        Param::int(c"bits"),
        Param::int(c"security-bits"),
        Param::int(c"security-category"),
        Param::int(c"max-size"),
        Param::text(c"default-digest"),
        Param::text(c"mandatory-digest"),
        Param::number(c"n"),
        Param::number(c"e"),
        Param::text(c"group"),
        Param::text(c"encoding"),
        Param::text(c"point-format"),
        Param::text(c"field-type"),
        Param::octets(c"pub"),
        Param::octets(c"encoded-pub-key"),
        Param::END,
    ];
    PARAMS.as_ptr()
}

/// CMS makes the sender's key by copying the recipient's curve, and setting the point.
unsafe extern "C" fn set_params(held: *mut c_void, params: *const Param) -> c_int {
    guarded(0, || {
        // SAFETY: a key of ours, which OpenSSL does not let others use while it changes.
        let Some(held) = (unsafe { held.cast::<KeyData>().as_mut() }) else { return 0 };
        // SAFETY: OpenSSL's array.
        let given = unsafe { InputParams::new(params) };
        let Some(point) = given.octets(c"encoded-pub-key") else { return 1 };
        let Some(key) = held.key.as_ref().and_then(|key| key.with_point(point)) else { return 0 };
        held.key = Some(Arc::new(key));
        1
    })
}

unsafe extern "C" fn settable_params(_context: *mut c_void) -> *const Param {
    static PARAMS: [Param; 2] = [Param::octets(c"encoded-pub-key"), Param::END];
    PARAMS.as_ptr()
}

unsafe extern "C" fn has(held: *const c_void, selection: c_int) -> c_int {
    // SAFETY: a key of ours.
    let key = unsafe { KeyData::key(held) };
    let has = match key {
        Some(key) => selection & PRIVATE == 0 || key.has_private(),
        None => selection & (PRIVATE | PUBLIC | DOMAIN_PARAMETERS) == 0,
    };
    has.into()
}

/// Public keys were checked when they came in. A private one is asked for at the HSM.
unsafe extern "C" fn validate(held: *const c_void, selection: c_int, _thoroughly: c_int) -> c_int {
    guarded(0, || {
        // SAFETY: a key of ours.
        let key = unsafe { KeyData::key(held) };
        key.is_some_and(|key| selection & PRIVATE == 0 || key.private().is_ok()).into()
    })
}

unsafe extern "C" fn matches(one: *const c_void, other: *const c_void, selection: c_int) -> c_int {
    // SAFETY: keys of ours.
    let keys = unsafe { KeyData::key(one).zip(KeyData::key(other)) };
    keys.is_some_and(|(one, other)| one.matches(&other, selection & (PRIVATE | PUBLIC) != 0)).into()
}

/// Public keys of other providers, to agree with or to compare with.
unsafe extern "C" fn import(held: *mut c_void, _selection: c_int, params: *const Param) -> c_int {
    guarded(0, || {
        // SAFETY: a key of ours, which nobody else uses yet.
        let Some(held) = (unsafe { held.cast::<KeyData>().as_mut() }) else { return 0 };
        // SAFETY: OpenSSL's array.
        let key = Key::import(held.family, unsafe { InputParams::new(params) });
        held.key = key.map(Arc::new);
        held.key.is_some().into()
    })
}

unsafe extern "C" fn types(selection: c_int) -> *const Param {
    static PARAMS: [Param; 5] = [
        Param::number(c"n"),
        Param::number(c"e"),
        Param::text(c"group"),
        Param::octets(c"pub"),
        Param::END,
    ];
    if selection & PUBLIC == 0 { std::ptr::null() } else { PARAMS.as_ptr() }
}

unsafe extern "C" fn export(
    held: *mut c_void,
    selection: c_int,
    callback: Callback,
    argument: *mut c_void,
) -> c_int {
    guarded(0, || {
        // SAFETY: a key of ours.
        match unsafe { KeyData::key(held) } {
            Some(key) if selection & PRIVATE == 0 || !key.has_private() => {
                // SAFETY: OpenSSL's own function, with the argument that it supplied.
                with_values(&key.public_parts(), |params| unsafe { callback(params, argument) })
            }
            _ => 0,
        }
    })
}

unsafe extern "C" fn dup(held: *const c_void, selection: c_int) -> *mut c_void {
    guarded(std::ptr::null_mut(), || {
        // SAFETY: a key of ours.
        let copy = unsafe { KeyData::key(held) }.and_then(|key| key.copy(selection & PRIVATE != 0));
        copy.map_or(std::ptr::null_mut(), KeyData::hand_over)
    })
}
