//! Quorum requests: filed, approved, and run once. `attacks::requests` has the substitutions.

mod approvers;
mod decisions;
mod enforcement;
mod operations;
mod statements;
pub(crate) mod team;
