//! How a library of ours behaves as a guest in another program's process.
//!
//! The client libraries share this crate. It resets state in a child process ([`fork`]), logs apart from the host
//! ([`log`]), ignores lock poisoning ([`lock`]), finds the library's folder ([`library`]), and lets one server's
//! processes share data ([`shared`]).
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
