//! Each command of the three command lines as a person types it, on a cluster of three HSMs, and its output compared
//! with the shape that AWS's guide documents.
//!
//! - `shape`: an output against its documented form.
//! - `coverage`: that no command of the manual is left out.
//! - `cloudhsm_cli`: keys, signatures, wrapping.
//! - `governing`: users, quorum and the cluster by the same tool.
//! - `approvals`: quorum requests, and the signing of tokens.
//! - `key_mgmt_util`: keys through `key_mgmt_util`.
//! - `mgmt_util`: users, servers and keys through `cloudhsm_mgmt_util`.

mod approvals;
mod cloudhsm_cli;
mod coverage;
mod governing;
mod key_mgmt_util;
mod mgmt_util;
mod shape;
