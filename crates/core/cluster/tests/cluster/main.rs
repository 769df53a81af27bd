//! Nodes of a cluster, alone and together.

mod alone;
#[path = "../../../store/tests/store/common/mod.rs"]
mod common;
mod crash;
mod nodes;
mod one_voter;
mod throughput;
