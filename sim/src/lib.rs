//! The whole cluster under virtual time, network and disk, from a seed.
//!
//! In: a scenario and a seed. Out: a trace, the same for the same seed, and the problems found. It runs the shipped
//! vault, cluster, engine and the client's choice of HSMs. Time, network and disks are virtual. It must never use real
//! time, real randomness or the order of a hash map for anything that a trace shows.
//!
//! - [`scenario`]: the runs; [`faults`], [`disasters`], [`distance`] and [`slow_machines`]: the failures;
//!   [`workload`]: the clients' work; `owner`: the owner's commands.
//! - [`world`], [`hsm`], [`client`], [`cluster`]: the participants.
//! - [`lockstep`], [`network`], [`disk`], [`random`], [`trace`]: the virtual parts.
//! - [`history`], [`check`], `invariants`: the checks.
//! - [`mutant`]: deliberate bugs that the checks must catch.
//! - [`throughput`]: a separate model of how the load is spread over up to 28 HSMs.

#![forbid(unsafe_code)]

mod bindings;
pub mod check;
pub mod client;
pub mod clocks;
pub mod cluster;
mod credentials;
mod deletions;
pub mod departures;
pub mod disasters;
pub mod disk;
pub mod disk_copies;
pub mod distance;
mod divergence;
pub mod faults;
mod faulty_replicator;
pub mod history;
pub mod hsm;
mod invariants;
pub mod lockstep;
pub mod logins;
pub mod mutant;
pub mod network;
mod owner;
pub mod random;
mod requests;
pub mod scenario;
pub mod slow_machines;
pub mod throughput;
pub mod trace;
pub mod workload;
pub mod world;
