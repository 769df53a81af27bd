//! The audit log: recording key uses, and reading and pruning it.

pub(crate) mod inventory;
pub(crate) mod reading;
pub(crate) mod refusals;
pub(crate) mod uses;

pub use uses::{BLOCK_VERSION, KeyOperation, RECORD_BYTES, UseLog};
