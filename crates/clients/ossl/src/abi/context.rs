//! An operation's context: the state of a safe module, and OpenSSL's functions.

use std::ffi::{c_int, c_void};

use super::core::CoreFunctions;
use super::param::{Param, ParamValue, answer};
use super::{guarded, provider, report_errors};
use crate::error::Result;

/// The context of an operation.
#[derive(Clone)]
pub(super) struct Context<T> {
    core: CoreFunctions,
    state: T,
}

impl<T: Clone> Context<T> {
    /// Hands the state to OpenSSL, which holds it until it frees it.
    ///
    /// # Safety
    /// `provider` is the provider's context.
    pub(super) unsafe fn hand_over(provider: *mut c_void, state: T) -> *mut c_void {
        // SAFETY: this function's contract.
        let core = unsafe { provider::core(provider) };
        Box::into_raw(Box::new(Self { core, state })).cast()
    }

    /// Runs a step of the operation.
    ///
    /// # Safety
    /// `context` is null or one of ours for this `T`, used by this call alone.
    pub(super) unsafe fn step(
        context: *mut c_void,
        body: impl FnOnce(&mut T) -> Result<()>,
    ) -> c_int {
        // SAFETY: this function's contract.
        let Some(context) = (unsafe { context.cast::<Self>().as_mut() }) else { return 0 };
        report_errors(context.core, || body(&mut context.state))
    }

    /// Answers OpenSSL's parameter queries with `tell`.
    ///
    /// # Safety
    /// As [`Context::step`]; `params` is OpenSSL's.
    pub(super) unsafe fn answer(
        context: *mut c_void,
        params: *mut Param,
        tell: impl for<'a> Fn(&'a T, &std::ffi::CStr) -> Option<ParamValue<'a>>,
    ) -> c_int {
        guarded(0, || {
            // SAFETY: this function's contract.
            let Some(context) = (unsafe { context.cast::<Self>().as_ref() }) else { return 0 };
            // SAFETY: as above.
            unsafe { answer(params, |name| tell(&context.state, name)) }
        })
    }

    /// The functions FREECTX of all operations.
    pub(super) unsafe extern "C" fn free(context: *mut c_void) {
        if !context.is_null() {
            // SAFETY: it came from Box::into_raw, and OpenSSL frees it once.
            let context = unsafe { Box::from_raw(context.cast::<Self>()) };
            guarded((), || drop(context));
        }
    }

    /// The functions DUPCTX of all operations.
    pub(super) unsafe extern "C" fn dup(context: *mut c_void) -> *mut c_void {
        guarded(std::ptr::null_mut(), || {
            // SAFETY: a context of ours.
            let copy = unsafe { context.cast::<Self>().as_ref() }.cloned();
            copy.map_or(std::ptr::null_mut(), |copy| Box::into_raw(Box::new(copy)).cast())
        })
    }
}
