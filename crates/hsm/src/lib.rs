//! The HSM as a process: data folder, seal, listeners, trust, hardening, start and stop.
//!
//! In: a [`Config`], and frames from peers. Out: replies of the engine, on
//! - port 2223, clients, TLS 1.3 with a certificate under the owner's `customerCA`;
//! - port 2224, administration, TLS 1.3 with the device's certificate and the provisioner's;
//! - port 2225, other HSMs of the cluster, TLS 1.3 with both devices' certificates;
//! - or a UNIX socket of one user, for the local HSM that a client library starts on demand.
//!
//! It decides who may connect and how the process lives; it must hold no policy about keys or users (the vault and the
//! engine do), keep no secret longer than a request, and log none.
//!
//! Read [`process`] first: it is the life of an HSM from top to bottom.

#![forbid(unsafe_code)]

mod administration;
#[cfg(test)]
mod agreed;
mod audit;
mod backup;
mod certificates;
mod client_certificates;
mod clock;
mod config;
mod confine;
mod connection;
mod connections;
mod custody;
mod detach;
mod device;
mod engine_host;
mod environment;
mod error;
mod failed_logins;
mod folder;
#[doc(hidden)]
pub mod fuzzing;
mod genesis;
mod health;
mod housekeeping;
mod hsm;
mod joining;
mod link;
mod listener;
mod local;
mod membership;
mod meter;
mod notes;
mod observer;
mod ownership;
mod passphrase;
mod peer_requests;
mod peers;
pub mod process;
mod recovery;
mod rejoin;
mod removal;
mod replica;
mod reports;
mod salvage;
mod site;
mod status;
mod stop;
mod tamper;
mod tls;
mod token_seal;
mod trust;
mod unlock;

pub use backup::BACKUP_KEY_FILE;
pub use backup::{BackupDescription, BackupError, DomainDescription, describe_backup};
pub use certificates::{CertificateError, CertificateRole, check_owner_certificates};
pub use config::{Config, Endpoint, FirstJoinPolicy, PassphraseSource, SealKind, mode_name};
pub use detach::{EXIT_SECRET_REFUSED, LogDestination, ParentLink, start_detached};
pub use environment::{ChildEnvironment, child_environment};
pub use error::Error;
pub use folder::{DEVICE_CERTIFICATE_FILE, LOG_FILE, SOCKET_FILE, SOCKET_POINTER_FILE, new_hsm_id};
pub use health::unlocked_memory;
pub use local::start_local;
pub use notes::{RollbackMarker, hold_process_lock};
pub use passphrase::{ask_secret, passphrase_credential};
pub use process::run;
pub use salvage::examine_store;
pub use status::SETUP_WARNINGS;
pub use strongroom_store::DiskReserve;
pub use tamper::{EXIT_ZEROISED, ZEROISED_FILE, is_zeroised_record};
pub use token_seal::SealToken;
