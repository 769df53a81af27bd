//! The blocking client: configuration, trust, connections, login, retry.
//!
//! In: a [`Config`] and operations of `strongroom-wire`. Out: outcomes, or an [`Error`] that says who is at fault and
//! maps to a CKR_ value. The PKCS#11 module, the command line and every other front sit on it.
//!
//! It must never send anything before the HSM's certificate chain has passed every check of
//! [`trust`], never run a change twice, never keep a password after it was sent, never start a
//! thread, and never touch process-wide state (logger, signal handlers, fork handlers).
//!
//! - [`config`]: where the HSMs are; reading and editing `client.json`.
//! - [`trust`]: leaf ← cluster ← customerCA, and nothing else.
//! - [`pin`]: a user and a password in one secret.
//! - `pins`: the accepted cluster keys, which follow the file.
//! - [`named_keys`]: files that give keys a name on one machine.
//! - [`pkcs11`]: PKCS#11's numbers, as 64-bit values.
//! - `requests`, `waiting`: sending one request, with failover.
//! - `endpoint`: how a connection is made.
//! - `site`: the state for each HSM.
//! - `kept`: cached configuration files, for a server that has given up its rights.
//! - `connection`, `stream`, `socket`: one connection: frames, TLS, the first request, attaching.
//! - `batch`: short requests of several threads, sent together.
//! - `pipeline`: many requests of one thread, without waiting for each.
//! - `pool`: one connection for each calling thread.
//! - `numbers`: sequences, so that a change that is sent again is not done again.
//! - `login`: the ticket and the key that proves it.
//! - `objects`: session objects, so that they outlive their HSM.
//! - `audit`: the audit logs of the HSMs.
//! - `value`: the value of an extractable key.
//! - `local`: the HSM that is started on demand.
//! - `system`: platform code for files and processes.
//! - [`seen`]: how new a state a request needs.
//! - [`fleet`]: the HSMs' health, and the choice among them.
//! - [`identify`], [`greet()`]: the identity and versions of the HSM at an address, for the configure tools.
//! - [`client`]: [`Client`], which ties these together.

#![forbid(unsafe_code)]

mod audit;
mod batch;
pub mod client;
pub mod config;
mod connection;
mod endpoint;
mod errors;
pub mod fleet;
mod greet;
mod identity;
mod kept;
#[cfg_attr(windows, path = "no_local.rs")]
mod local;
mod login;
pub mod named_keys;
mod numbers;
mod objects;
mod operations;
pub mod pin;
mod pins;
#[cfg(unix)]
mod pipeline;
pub mod pkcs11;
mod pool;
mod requests;
pub mod seen;
mod session;
mod site;
mod socket;
mod stream;
#[cfg_attr(unix, path = "system/unix.rs")]
#[cfg_attr(windows, path = "system/windows.rs")]
mod system;
pub mod trust;
mod value;
mod waiting;

pub use client::{CallOptions, Client, ClientOptions, HsmIdentity};
pub use config::Config;
pub use errors::{Error, UnexpectedReply};
pub use greet::greet;
pub use operations::{Call, FromOutcome, NewKey, Search, WrappedKey};
#[cfg(unix)]
pub use pipeline::{Pipeline, PipelineReply};
pub use session::{Session, StoredPin};
pub use stream::identify;
