//! The C interface: the table of functions, and the caller's memory.
//!
//! - `table`: NCRYPT_KEY_STORAGE_FUNCTION_TABLE, and the one function that the library exports.
//! - `providers`, `keys`, `operations`, `secrets`: its functions. Each checks its pointers, finds its objects, and calls
//!   safe code.
//! - `memory`: reading and writing callers' memory. `buffers`: memory that callers free.

mod buffers;
mod keys;
mod memory;
mod operations;
mod providers;
mod secrets;
mod table;

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::status::{Result, Status};

/// Nothing unwinds into the caller.
fn guarded(call: impl FnOnce() -> Result) -> Status {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(Ok(())) => Status::SUCCESS,
        Ok(Err(status)) => status,
        Err(_) => Status::INTERNAL_ERROR,
    }
}

/// NCRYPT_MACHINE_KEY_FLAG: all keys here are such.
const MACHINE_KEY: u32 = 0x20;
/// NCRYPT_SILENT_FLAG: nobody is ever asked anything.
const SILENT: u32 = 0x40;

/// # Errors
/// NTE_BAD_FLAGS if there are others.
fn only(flags: u32, allowed: u32) -> Result {
    if flags & !allowed == 0 { Ok(()) } else { Err(Status::BAD_FLAGS) }
}
