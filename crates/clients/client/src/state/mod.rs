//! What a client remembers so that it can continue on any HSM. These are plain data structures, without I/O.
//!
//! - `login`: the ticket, and the key that proves it.
//! - `sequences`: request numbers, so that a resent change runs only once.
//! - `watermarks`: the log index that each request needs, so that a process sees its own changes.
//! - `session_objects`: masked copies of session objects, so that they outlive their HSM.

pub(crate) mod login;
pub(crate) mod sequences;
pub(crate) mod session_objects;
pub(crate) mod watermarks;
