//! Connections to HSMs. This module sends a request once; `client` decides where, and whether to retry.
//!
//! - `socket`, `stream`: a socket, and TLS on it.
//! - `connection`: one connection: frames, the first request, pings.
//! - `batch`: short requests of several threads, sent together.
//! - `target`: the state for each HSM that its connections share.
//! - `local`: the local HSM, which starts on demand.
//! - `connector`: sockets to a token directory's process, for a program without rights.
//! - `endpoint`: opens a connection to a cluster's HSM or to the local one.
//! - `pool`: idle connections, one for each calling thread.
//! - `greet`: one HSM's greeting, for the configure tools.

pub(crate) mod batch;
pub(crate) mod connection;
#[cfg(unix)]
mod connector;
pub(crate) mod endpoint;
pub(crate) mod greet;
#[cfg_attr(windows, path = "no_local.rs")]
mod local;
pub(crate) mod pool;
pub(crate) mod socket;
pub(crate) mod stream;
pub(crate) mod target;
