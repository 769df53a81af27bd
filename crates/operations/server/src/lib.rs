//! `strongroom server`: the supervisor of one HSM on a machine of its own.
//!
//! It is that HSM's provisioner. It starts it from this disk, restarts it, resolves the other members' names for it,
//! backs it up and archives its audit log, and needs no other process for any of that. It never calls another
//! supervisor, and never adds or removes a member unasked. The owner's side is the provisioner's `ServerClient`.
//!
//! ```text
//! DIR/server.crt, .key        its identity on port 2226
//! DIR/token                   the token that it has made, until it is claimed
//! DIR/claim.json              its owner, cluster and name
//! DIR/appliance.json          on an appliance: the settings from its owner
//! DIR/provisioner.crt, .key   what its HSM obeys
//! DIR/hsms/hsm-…/             the HSM's data
//! DIR/kms/, DIR/kmip/         the gateways' credentials and events
//! DIR/backups.json            what it has seen at the destination of its backups
//! DIR/backups/                backups and audit logs, unless --backup-to names another place
//! ```
//!
//! The modules in reading order. Each uses only those below it.
//!
//! | module | what it is about |
//! |---|---|
//! | `setup`, `check` | The commands that an administrator runs on the machine. |
//! | `process` | Start, periodic tasks, stop and restart. Start here. |
//! | `listener`, `requests`, `relay`, `authorization` | Port 2226: who calls, what each role may ask, and port 2224 behind it. |
//! | `appliance` | All that differs on an appliance. The others call it where it does. |
//! | `monitoring` | `/live`, `/ready` and `/metrics`. |
//! | `backups`, `audit_archive`, `destination_probe`, `seal_probe`, `gateway`, `hsm_process`, `addresses` | One task each. |
//! | `supervisor` | The state that they share. |
//! | `claim`, `health`, `gateway_health`, `child`, `destination`, `mounts`, `recent_log`, `settings` | Its parts. |

#![forbid(unsafe_code)]

mod addresses;
mod appliance;
mod audit_archive;
mod authorization;
mod backups;
mod check;
mod child;
mod claim;
mod destination;
mod destination_probe;
mod gateway;
mod gateway_health;
mod gateway_key;
mod health;
mod hsm_process;
mod issuer_keys;
mod listener;
mod monitoring;
mod mounts;
mod process;
mod recent_log;
mod relay;
mod requests;
mod seal_probe;
mod settings;
pub mod setup;
mod supervisor;

pub use appliance::{Appliance, VolumeState, stored_settings};
pub use check::{check, check_seal_opens};
#[doc(hidden)]
pub use listener::authenticate_for_fuzzing;
pub use process::run;
pub use recent_log::keep_log_lines;
pub use settings::ServerSettings;
pub use strongroom_aws::storage::StorageLocation;

/// Locks a mutex, even if a former holder has panicked.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
