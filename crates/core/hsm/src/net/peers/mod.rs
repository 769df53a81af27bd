//! Port 2225: between the HSMs of one cluster.
//!
//! In: requests of other HSMs, each side known by its device key. Out: requests to them, over
//! connections that are kept, one for each [`strongroom_wire::greeting::Lane`].
//!
//! All of this runs on the process's tokio runtime: nothing here may block a thread. A [`Responder`] checks on every
//! request that the caller is still admitted, so a removed HSM gains nothing from its open connections.

mod alternatives;
mod frames;
mod lane;
mod no_transport;
mod server;
#[cfg(test)]
mod tests;
mod tls;
mod transport;
mod versions;

pub(crate) use no_transport::NoTransport;
pub(crate) use server::{IDLE_TIMEOUT, PeerServer, Responder, ResponseFuture};
pub(crate) use tls::DeviceIdentity;
pub(crate) use transport::PeerTransport;
pub(crate) use versions::PeerVersions;
