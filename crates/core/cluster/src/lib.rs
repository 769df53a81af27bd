//! Replicates vault commands: the HSMs agree on an entry, write it to disk, and apply it.
//!
//! In: entries that engines propose, and other members' messages. Out: each entry's result, once a majority's disks
//! have it. It must never answer before that, never decide what a command does (the vault does), never vote or
//! acknowledge before its own disk has it, and never go on after the disk failed.
//!
//! - [`Node`]: one HSM's part, behind [`strongroom_vault::Replicator`]. A cluster of one HSM is a Raft of
//!   one voter.
//! - [`disk`]: the disk interface. [`Transport`]: the network to each [`Peer`]. [`NodeObserver`]: callbacks for events.
//! - [`removal`]: how a member leaves.
//! - [`SecretRotator`]: new secrets for the cluster when a member has gone.
//! - [`sealing`]: the vault's entries as stored in a log, a snapshot or a witness: ciphertext. Specified in
//!   `docs/spec/log.md`.
//!
//! openraft implements Raft. We add the rest: `log`, `storage`, `state_machine` and `snapshot` are its disk; `network`,
//! `handler` and `convert` its network; `elections` its clock; `startup_check` checks a disk before it votes; `proposals`
//! and `proposer` bring entries to the leader; `reads` makes reads current; `voter_selection` says who votes,
//! and `departure` who may leave; `distance` measures round trips and `delays` slow machines; `keepalive` covers a write;
//! `comparison` checks that the members have one state; `runtime` leaves the time-outs to us.

#![forbid(unsafe_code)]

mod appliance_records;
mod applied;
mod audit_records;
mod backup;
mod catch_up;
mod comparison;
mod contacts;
mod convert;
mod delays;
mod departure;
pub mod disk;
mod disk_room;
mod distance;
mod elections;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod handler;
mod keepalive;
mod lag;
mod lifecycle_records;
mod log;
mod log_expiry;
mod name_records;
mod network;
mod node;
mod options;
mod overlay;
mod payload;
mod peer;
mod proposals;
mod proposer;
mod raft;
mod random;
mod reads;
pub mod removal;
mod request_records;
mod runtime;
pub mod sealing;
mod secret_rotation;
mod shared;
mod snapshot;
mod startup_check;
mod state_machine;
mod storage;
mod transport;
mod trust_records;
mod voter_selection;

pub use comparison::ReplicaComparison;
pub use departure::DEPARTURE_TIMEOUT;
pub use disk_room::ClusterRoom;
pub use error::Error;
pub use node::{Node, NodeCounters};
pub use options::{
    Clock, DiskLatency, ExitReason, MemberRole, MemberStatus, NodeObserver, NodeOptions,
    NodeStatus, RaftTiming, StorageExecutor,
};
pub use peer::{DeviceKeyHash, Peer};
pub use random::SplitMix64;
pub use secret_rotation::{SecretRotator, take_rotation};
pub use transport::{CallFuture, Transport, TransportError};

/// Locks a mutex, even if a former holder has panicked.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

fn ms(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
