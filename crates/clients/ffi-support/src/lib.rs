//! Support for a shared library that runs inside another program's process.
//!
//! The PKCS#11, OpenSSL, JCE and CNG libraries share this crate.
//!
//! - [`lock`]: locks that ignore poisoning.
//! - [`fork`]: state that is reset in a child process.
//! - [`log`]: the library's log, separate from the host program's.
//! - [`library`]: the directory of the shared object.
//! - [`shared`]: memory that a server's processes share.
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
