//! How a library of ours behaves as a guest in another program's process.
//!
//! What the client libraries have in common, and no program of our own needs:
//! a child process does not go on with its parent's state ([`fork`]), messages go out without a word
//! to the host's logging ([`log`]), no lock stays poisoned ([`lock`]), the library knows where it
//! was loaded from ([`library`]), and processes of one server tell one another what they must not each find out
//! for themselves ([`shared`]).
//!
//! It must never start a thread, and never hold a lock over a fork.

#[cfg_attr(windows, path = "no_fork.rs")]
pub mod fork;
#[cfg(unix)]
pub mod library;
pub mod lock;
pub mod log;
#[cfg(unix)]
pub mod shared;
