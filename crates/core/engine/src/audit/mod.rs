//! The audit log: recording key uses, reading and pruning it, and what follows from it about each key.

mod access_records;
mod coverage;
pub(crate) mod inventory;
mod key_list;
pub(crate) mod last_use;
mod log_scan;
mod pending_uses;
pub(crate) mod reading;
pub(crate) mod recording;
pub(crate) mod refusals;
mod strength;
pub(crate) mod uses;

pub use uses::{BLOCK_VERSION, KeyOperation, RECORD_BYTES, UseLog};
