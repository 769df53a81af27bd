//! The blocking client: configuration, trust, connections, login, retry.
//!
//! In: a [`Config`] and operations of `strongroom-wire`. Out: typed replies, or an [`Error`] that says who is at fault
//! and maps to a CKR_ value. The PKCS#11 module, the command line and every other front sit on it.
//!
//! It must never send anything before the HSM's certificate chain has passed every check of
//! [`trust`], never run a change twice, never keep a password after it was sent, never start a
//! thread, and never touch process-wide state (logger, signal handlers, fork handlers).
//!
//! Each module uses only those above it.
//!
//! | module | what it is about |
//! |---|---|
//! | [`pkcs11`], `error` | PKCS#11's constants as 64-bit values, and the errors. |
//! | `system`, `lock` | Platform code for files and processes, and locks that ignore poisoning. |
//! | [`pin`] | A user name and a password in one secret. |
//! | `operations` | The typed interface, [`Call`]: one method for each operation, and searches. |
//! | [`config`] | Where the HSMs are: finding, reading and editing `client.json`. |
//! | [`trust`] | The accepted certificate chain, the pinned keys, and the client's own certificate. |
//! | [`load_balancer`] | The HSMs' health, the choice among them, and retries. It does no I/O. |
//! | `state` | What lets a client continue on any HSM: login, sequences, log indices, session objects. |
//! | `transport` | Sockets, TLS, connections, batches, the pool, and the local HSM. |
//! | `client` | [`Client`], which ties these together: dispatch, failover, login, pipelines. Start here. |
//! | [`softhsm2`] | SoftHSM2's token directory, with a client for each slot. |

#![forbid(unsafe_code)]

mod client;
pub mod config;
mod error;
pub mod load_balancer;
mod lock;
mod operations;
pub mod pin;
pub mod pkcs11;
pub mod softhsm2;
mod state;
#[cfg_attr(unix, path = "system/unix.rs")]
#[cfg_attr(windows, path = "system/windows.rs")]
mod system;
mod transport;
pub mod trust;

pub use client::{
    APPROVAL_LOG_TARGET, CallOptions, Client, ClientOptions, HsmIdentity, KeyActivity,
    LastUseReader, MessageCopy, RememberedLogin, Session, StoredPin, WorkloadUser, key_value,
};
#[cfg(unix)]
pub use client::{Pipeline, PipelineReply};
pub use config::{Config, named_keys};
pub use error::{Error, TrustFailure, UnexpectedReply};
pub use operations::{
    Call, FromOutcome, NewKey, Search, WrappedKey, read_audit_records, read_deleted_keys,
};
pub use state::watermarks::{IndexWatermarks, RequestIndices};
pub use transport::greet::{greet, identify, identify_cluster};
