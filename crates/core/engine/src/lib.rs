//! One HSM without a network.
//!
//! In: a decoded request of port 2223, on a [`Connection`] whose channel's binding is known. Out: the reply. Between
//! them: the caller (tickets, logins), whether the vault allows it, the key, the mechanism, and the record of its use.
//! Changes go through a [`strongroom_vault::Replicator`].
//!
//! A connection belongs to one thread and everything runs inline on it; only slow work goes through the process's
//! [`LowPriority`]. Once a key has been used on
//! a connection, using it again takes no lock that another connection holds.
//!
//! Never: I/O, a thread of its own, a clock other than the one it is given, key material outside
//! this process other than masked or wrapped as its owner allowed.
//!
//! | module | what it is about |
//! |---|---|
//! | `engine`, `options` | The state that all connections share, and the engine's options. |
//! | `connection` | One connection, and the dispatch of its requests. Start here. |
//! | `sessions` | Clients, their connections, and session objects that outlive an HSM. |
//! | `auth` | Users, passwords, logins and quorums. |
//! | `keys` | Objects: how they are made, found, restricted, rotated and replicated. |
//! | `mechanisms` | Cryptographic operations with keys. |
//! | `masking` | The contents of objects, sealed for storage and cached in the clear. |
//! | `cluster` | This HSM among the others: topology, policies, and contact with the majority. |
//! | `audit` | The audit log: recording uses of keys, and reading and pruning it. |
//! | `shares` | Keeps one user from taking what the others need: room, and turns at slow work. |
//! | `supervisor` | The few requests that a server makes of its own HSM without a login. |

#![forbid(unsafe_code)]

pub mod audit;
mod auth;
mod cluster;
mod connection;
mod engine;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod keys;
mod masking;
mod mechanisms;
mod options;
mod request;
mod requests;
mod sessions;
mod shares;
mod supervisor;
mod workload;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use audit::reading::AuditLogStatus;
pub use audit::uses::{UseBlock, UseLog};
pub use auth::password::password_verifier;
pub use cluster::access::{access_list, earlier_access, gateway_users, rotated_backup_key};
pub use cluster::host::{EngineEnvironment, LocalCounters, LocalFailures, RaftStatus};
pub use cluster::security_domain::DomainShare;
pub use connection::{Channel, Connection};
pub use engine::{Engine, HsmIdentity};
pub use keys::records::record_message;
pub use masking::backup_check::MaskedObjectChecker;
pub use masking::secrets::{EngineSecrets, EpochSecrets};
pub use options::{Clock, Options, PasswordCost};
pub use shares::disk::DiskSample;
pub use shares::low_priority::{LowPriority, SlowWorkPriority};
pub use shares::{ConnectionHolder, holders};

/// Locks `mutex`, even if a thread panicked while it held it.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// `N` random bytes.
fn random<const N: usize>() -> Result<[u8; N], strongroom_crypto::Error> {
    let mut bytes = [0; N];
    strongroom_crypto::random(&mut bytes)?;
    Ok(bytes)
}
