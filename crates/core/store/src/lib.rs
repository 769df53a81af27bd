//! One HSM's data folder: its secrets, and its log, state, blobs and audit records.
//!
//! In: batches of Raft's appends, truncations, votes and applied entries, with the vault's changes. Out: the same state
//! after any crash, or an error that names the record that fails its check. Everything in the folder is sealed; it must
//! never write a key, a name or a label in plaintext, never acknowledge before the disk has, and never go on after a
//! failed commit.
//!
//! - [`DataDirectory`]: the data folder, locked to one process, closed to other users.
//! - [`RootSecrets`]: the keys of the HSM and, once it has joined, of its cluster ([`ClusterSecrets`]), in
//!   `secrets.sealed`.
//! - [`Store`]: the SQLite file `store.db` and its one writer. [`BlobReader`] and [`LogReader`]: its
//!   readers, from any thread.
//! - [`SalvagedStore`]: a new store from the intact rows of a damaged one.
//! - [`sealing`]: how one row is sealed, `docs/spec/log.md`; [`audit`]: the rows of the audit chain,
//!   `docs/spec/audit.md`.
//! - [`TokenDatabase`]: a token of personality `softhsm2`, which keeps none of these promises but durability.

#![forbid(unsafe_code)]

pub mod audit;
mod batch;
mod blobs;
mod cluster_secrets;
mod database;
mod error;
mod folder;
#[doc(hidden)]
pub mod fuzzing;
mod head;
mod keys;
mod log;
mod membership;
mod multiset_hash;
mod open;
mod overwrite;
mod quarantine;
mod readers;
mod reserve;
mod retained_snapshot;
mod salvage;
pub mod sealing;
mod secrets;
mod signer;
mod snapshot;
mod snapshot_inbox;
mod store;
mod token_database;
mod token_summary;
#[cfg(test)]
mod vectors;
mod write;

pub use batch::{AppliedEntry, WriteBatch};
pub use blobs::BlobReader;
pub use cluster_secrets::{ClusterSecrets, RotationReason};
pub use error::Error;
pub use folder::DataDirectory;
pub use keys::{EpochKey, KeyRing};
pub use log::{LogPosition, LogReader, LogRow, LogState};
pub use reserve::DiskReserve;
pub use retained_snapshot::RetainedSnapshot;
pub use salvage::SalvagedStore;
pub use sealing::BootInfo;
pub use secrets::{RootSecrets, random_id};
pub use snapshot::{
    CHUNK_BYTES_MAX, InitialContent, SnapshotHeader, SnapshotReader, content_hash, read_bodies,
    read_state,
};
pub use snapshot_inbox::{
    FileChunks, IncomingSnapshot, ReceivedSnapshot, SEALED_CHUNK_BYTES_MAX, SnapshotInbox,
};
pub use store::Store;
pub use token_database::{
    TokenContents, TokenDatabase, TokenDatabaseError, TokenRevision, TokenTransaction,
};
pub use token_summary::TokenSummary;

use readers::ReaderPool;
