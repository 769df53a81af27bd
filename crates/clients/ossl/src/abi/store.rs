//! `pkcs11:` URIs in the place of files (provider-storemgmt(7)).

use std::collections::VecDeque;
use std::ffi::{c_char, c_int, c_void};

use zeroize::Zeroizing;

use super::core::CoreFunctions;
use super::param::{InputParams, Param, ParamValue, with_values};
use super::types::SetParams;
use super::{
    Callback, DispatchEntry, DispatchSlot, guarded, keymgmt, provider, report_errors, text,
};
use crate::error::{ErrorReason, ProviderError, Result};
use crate::hsm;
use crate::objects::{self, Object};
use crate::uri::Uri;

type OpenFn = unsafe extern "C" fn(*mut c_void, *const c_char) -> *mut c_void;
type SettableParamsFn = unsafe extern "C" fn(*mut c_void) -> *const Param;
type LoadFn = unsafe extern "C" fn(
    *mut c_void,
    Callback,
    *mut c_void,
    Option<PassphraseCallback>,
    *mut c_void,
) -> c_int;
type LoaderFn = unsafe extern "C" fn(*mut c_void) -> c_int;
/// OSSL_PASSPHRASE_CALLBACK: a buffer with its size, a place for the length, parameters, the callback's argument.
type PassphraseCallback =
    unsafe extern "C" fn(*mut c_char, usize, *mut usize, *const Param, *mut c_void) -> c_int;

/// The longest PIN that is typed, in bytes; the HSM has its own limit.
const PIN_BYTES_MAX: usize = 1024;

pub(super) static PKCS11: [DispatchEntry; 7] = [
    DispatchSlot::<OpenFn>::new(1).is(open),
    DispatchSlot::<SettableParamsFn>::new(3).is(settable_params),
    DispatchSlot::<SetParams>::new(4).is(set_params),
    DispatchSlot::<LoadFn>::new(5).is(load),
    DispatchSlot::<LoaderFn>::new(6).is(eof),
    DispatchSlot::<LoaderFn>::new(7).is(close),
    DispatchEntry::END,
];

/// A URI that OpenSSL has opened.
struct StoreLoader {
    core: CoreFunctions,
    uri: Uri,
    state: SearchState,
    /// The program has not asked for one type of object.
    all_types: bool,
    /// The remaining objects.
    objects: VecDeque<Object>,
}

#[derive(PartialEq, Eq)]
enum SearchState {
    NotStarted,
    /// This is not yet the end, because OpenSSL takes an error at the end for an empty result.
    Failed,
    Finished,
}

unsafe extern "C" fn open(context: *mut c_void, uri: *const c_char) -> *mut c_void {
    // SAFETY: the context is the provider's.
    let core = unsafe { provider::core(context) };
    let mut loader = std::ptr::null_mut();
    report_errors(core, || {
        // SAFETY: OpenSSL's string.
        let uri = Uri::parse(unsafe { text(uri) }.ok_or("the key URI is not valid UTF-8")?)?;
        let (state, objects) = (SearchState::NotStarted, VecDeque::new());
        loader =
            Box::into_raw(Box::new(StoreLoader { core, uri, state, all_types: true, objects }))
                .cast();
        Ok(())
    });
    loader
}

/// OpenSSL filters by its expected type and search criteria itself.
unsafe extern "C" fn settable_params(_context: *mut c_void) -> *const Param {
    static PARAMS: [Param; 2] = [Param::int(c"expect"), Param::END];
    PARAMS.as_ptr()
}

unsafe extern "C" fn set_params(loader: *mut c_void, params: *const Param) -> c_int {
    // SAFETY: a loader of ours, used by this call alone, and OpenSSL's array.
    let (loader, params) =
        unsafe { (loader.cast::<StoreLoader>().as_mut(), InputParams::new(params)) };
    if let (Some(loader), Some(expected)) = (loader, params.int(c"expect")) {
        loader.all_types = expected == 0;
    }
    1
}

unsafe extern "C" fn load(
    loader: *mut c_void,
    callback: Callback,
    argument: *mut c_void,
    ask: Option<PassphraseCallback>,
    ask_argument: *mut c_void,
) -> c_int {
    // SAFETY: a loader of ours, used by this call alone.
    let Some(loader) = (unsafe { loader.cast::<StoreLoader>().as_mut() }) else { return 0 };
    if loader.state == SearchState::Failed {
        // OpenSSL keeps asking until the end, and each search would be another PIN attempt.
        loader.state = SearchState::Finished;
        return 0;
    }
    report_errors(loader.core, || {
        let StoreLoader { core, uri, state, all_types, objects } = loader;
        if *state == SearchState::NotStarted {
            *state = SearchState::Failed;
            // SAFETY: OpenSSL's own function, with the argument that it supplied.
            log_in(uri, || unsafe { typed(ask?, ask_argument) })?;
            objects.extend(objects::named(uri, core.version, *all_types)?);
            *state = SearchState::Finished;
        }
        let taken = match objects.pop_front() {
            None => {
                let message = "the HSM has no such object, or it is another user's";
                return Err(ProviderError::new(ErrorReason::NoKey, message));
            }
            // SAFETY: OpenSSL's own function, with the argument that it supplied.
            Some(Object::Key(key)) => unsafe { keymgmt::pass(key, callback, argument) },
            Some(Object::Certificate(der)) => {
                /// OSSL_OBJECT_CERT.
                const CERTIFICATE: i64 = 3;
                let values = [
                    (c"type", ParamValue::Int(CERTIFICATE)),
                    (c"data", ParamValue::Octets(der.into())),
                ];
                // SAFETY: as above.
                with_values(&values, |params| unsafe { callback(params, argument) })
            }
        };
        if taken == 1 { Ok(()) } else { Err("OpenSSL rejected the object".into()) }
    })
}

/// Logs in with the URI's PIN, else CLOUDHSM_PIN, else a remembered login, else a prompt. A configured token or key
/// replaces them all.
fn log_in(uri: &Uri, ask: impl FnOnce() -> Option<Zeroizing<Vec<u8>>>) -> Result<()> {
    match &uri.pin {
        Some(pin) => hsm::log_in_with(pin),
        None if hsm::has_credential() || hsm::resume_remembered_login() => Ok(()),
        None => ask().map_or(Ok(()), |pin| hsm::log_in_with(&pin)),
    }
}

/// Lets OpenSSL prompt for the PIN.
///
/// # Safety
/// Both are as OpenSSL gives them.
unsafe fn typed(ask: PassphraseCallback, argument: *mut c_void) -> Option<Zeroizing<Vec<u8>>> {
    let mut pin = Zeroizing::new(vec![0_u8; PIN_BYTES_MAX]);
    let mut length = 0;
    let what = [(c"info", ParamValue::Text(c"the HSM (user:password)"))];
    let answered = with_values(&what, |params| {
        let buffer = pin.as_mut_ptr().cast();
        // SAFETY: this function's contract; the buffer has the size that is given.
        unsafe { ask(buffer, PIN_BYTES_MAX, &raw mut length, params, argument) }
    });
    pin.truncate(length);
    (answered == 1 && !pin.is_empty()).then_some(pin)
}

unsafe extern "C" fn eof(loader: *mut c_void) -> c_int {
    // SAFETY: a loader of ours.
    let loader = unsafe { loader.cast::<StoreLoader>().as_ref() };
    loader.is_none_or(|it| it.state == SearchState::Finished && it.objects.is_empty()).into()
}

unsafe extern "C" fn close(loader: *mut c_void) -> c_int {
    if !loader.is_null() {
        // SAFETY: it came from Box::into_raw, and OpenSSL closes it once.
        let loader = unsafe { Box::from_raw(loader.cast::<StoreLoader>()) };
        guarded((), || drop(loader));
    }
    1
}
