//! The owner's commands for a cluster of servers: `init`, `add`, `replace`, `restore`, `renew` and the backups.
//!
//! They run on the owner's laptop, and the cluster needs none of them to keep running. Each writes the desired members
//! into `region.json`, claims new servers, and has the provisioner's reconciler do the rest. So each can be killed at
//! any moment, and repeated.
//!
//! The modules in reading order. Each uses only those before it:
//!
//! 1. [`OwnerPrompts`]: secrets and confirmations. [`kit_files`] opens and saves a kit, and [`OwnerSession`] holds it.
//! 2. `claim`: proves the token both ways, and takes a server.
//! 3. [`directory`]: the laptop's files, which the kit and the servers can rebuild.
//! 4. [`backups`], [`gateways`]: what the servers do beside their HSMs.
//! 5. [`members`]: `add`, `replace`, `recover` and `renew`. [`upgrade`] restarts them, and [`reclaim`] wins back clients.
//!    [`recovery_checks`] come before `recover`.
//! 6. [`init`], [`restore`]: a new cluster, empty or from a backup. [`options`] checks theirs against an existing one.
//! 7. [`credentials`], [`rotation`]: people come and leave.

#![forbid(unsafe_code)]

pub mod backups;
mod claim;
pub mod credentials;
pub mod directory;
mod gateway_keys;
pub mod gateways;
pub mod init;
pub mod kit_files;
pub mod members;
pub mod options;
mod prompts;
pub mod reclaim;
pub mod recovery_checks;
pub mod restore;
pub mod rotation;
mod session;
pub mod upgrade;

pub use prompts::{OwnerPrompts, OwnerSecret, ShareSource};
pub use session::OwnerSession;

/// The name that HSMs record for these commands' connections.
const PROGRAM: &str = concat!("strongroom ", env!("CARGO_PKG_VERSION"));
