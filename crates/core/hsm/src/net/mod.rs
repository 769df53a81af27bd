//! Connections and frames. It carries requests, and leaves their meaning to the handlers that `server` supplies.
//!
//! [`request_loop`] serves one client's or provisioner's [`link`], which runs over [`tls`] or a [`local_socket`].
//! [`registry`] tracks the open connections. [`peers`] is the asynchronous transport between HSMs.

pub(crate) mod link;
pub(crate) mod local_socket;
pub(crate) mod peers;
pub(crate) mod registry;
pub(crate) mod request_loop;
pub(crate) mod tls;
