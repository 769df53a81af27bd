//! How an HSM's membership begins, changes and ends. The crate `strongroom-cluster` replicates the log.
//!
//! [`bootstrap`] creates a cluster, [`joining`] adds an HSM, and [`removal`] removes one. [`rejoin`] rebuilds an HSM
//! whose disk is damaged or outdated, and [`recovery`] a cluster that has lost its majority. [`events`] reacts to what
//! the Raft node reports.

pub(crate) mod bootstrap;
pub(crate) mod events;
pub(crate) mod joining;
pub(crate) mod recovery;
pub(crate) mod rejoin;
pub(crate) mod removal;
