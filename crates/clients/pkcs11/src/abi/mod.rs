//! The C interface: the entry points, without any logic.
//!
//! Each function turns the caller's pointers into the types of [`raw`], [`template`] and
//! [`mechanism`], which check them, and hands over to the safe module of its chapter. No panic leaves
//! a function, and none runs before C_Initialize or on a forked parent's state.
//!
//! All pointers are taken under PKCS#11's contract: null where the standard allows it, else valid
//! for the length given with them until the function returns. That is the one promise behind each
//! `unsafe` here.

#![allow(non_snake_case)] // PKCS#11's names.

pub(crate) mod crypto;
pub(crate) mod general;
pub(crate) mod interfaces;
pub(crate) mod kdf;
mod keys;
pub(crate) mod mechanism;
mod message_signing;
pub(crate) mod messages;
pub(crate) mod objects;
pub(crate) mod raw;
mod sign_batch;
pub(crate) mod template;
pub(crate) mod unsupported;
pub(crate) mod wallets;

use std::panic::{AssertUnwindSafe, catch_unwind};

use cryptoki_sys::*;

use crate::error::{Ckr, Result};
use crate::module::{self, Library, Module};
use crate::return_codes;
use crate::session::Session;

/// Runs one function of the interface: no panic gets out, and the log tells how it ended.
fn guarded(name: &'static str, body: impl FnOnce() -> Result<()>) -> CK_RV {
    let result = catch_unwind(AssertUnwindSafe(body)).unwrap_or(Err(Ckr(CKR_GENERAL_ERROR)));
    let code = code_of(result);
    tracing::trace!("{name} = {code:#x}");
    code
}

fn code_of(result: Result<()>) -> CK_RV {
    result.err().map_or(CKR_OK, |Ckr(code)| code)
}

/// As [`guarded`], with the initialised library.
fn with_library(name: &'static str, body: impl FnOnce(&Library) -> Result<()>) -> CK_RV {
    guarded(name, || {
        let library = module::current()?;
        body(&library).map_err(|error| library.failure(error))
    })
}

/// As [`with_library`], with the module of a slot.
fn with_slot(
    name: &'static str,
    slot: CK_SLOT_ID,
    body: impl FnOnce(&Module) -> Result<()>,
) -> CK_RV {
    with_library(name, |library| body(library.slot(slot)?))
}

/// As [`with_library`], with a session.
fn with_session(
    name: &'static str,
    handle: CK_SESSION_HANDLE,
    body: impl FnOnce(&Session<'_>) -> Result<()>,
) -> CK_RV {
    with_library(name, |library| {
        let session = library.session(handle)?;
        match body(&session) {
            Err(Ckr(code)) if session.module.is_softhsm2() => {
                match return_codes::as_softhsm2(name, code) {
                    CKR_OK => Ok(()),
                    code => Err(Ckr(code)),
                }
            }
            result => result,
        }
    })
}
