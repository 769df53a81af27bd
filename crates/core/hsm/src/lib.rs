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
//! The modules in reading order. Each uses only those below it.
//!
//! | module | what it is about |
//! |---|---|
//! | `process` | The life of an HSM: start, periodic work, stop. Start here. |
//! | `softhsm2` | The much smaller process that serves a directory of tokens in place of SoftHSM2. |
//! | `server` | The ports, and what each one does with a request. |
//! | `backup` | Writing, comparing and restoring backups. |
//! | `cluster` | Creating, joining, leaving and recovering a cluster. |
//! | `hsm` | The state that all ports share: device identity, membership, Raft node. |
//! | `service` | What the engine needs from its process: audit log, keys, certificates. |
//! | `net` | Sockets, TLS and frames, and the transport between HSMs. |
//! | `config` | The start options. |
//! | `data_dir` | The data directory: permissions, seal, membership file, zeroisation. |
//! | `os` | Sandbox, signals, background start, clock. |
//! | `error` | Why an HSM does not start, or stops. |
//! | `certificates` | Issuing and checking X.509 certificates. |

#![forbid(unsafe_code)]

mod backup;
mod certificates;
mod cluster;
mod config;
mod data_dir;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod hsm;
mod net;
mod os;
mod process;
mod server;
mod service;
mod softhsm2;

pub use backup::{
    BACKUP_HEAD_BYTES_MAX, BackupDescription, BackupError, DomainDescription, NO_BACKUP_RECIPIENT,
    describe_backup, is_backup_of_appliances, read_backup_description,
};
pub use backup::{
    BACKUP_KEY_FILE, BACKUP_KEY_SEAL_FILE, ensure_backup_key, open_backup_file_key, open_backup_key,
};
pub use certificates::{CertificateError, CertificateRole, check_owner_certificates};
pub use config::{Config, Endpoint, FirstJoinPolicy, mode_name};
pub use data_dir::rollback_marker::{RollbackMarker, hold_process_lock};
pub use data_dir::seal::config::{ResealRequest, SealConfig, SealSpec};
pub use data_dir::seal::credential::{credential_source, secret_on_disk};
pub use data_dir::seal::passphrase::{ask_secret, passphrase_credential};
pub use data_dir::seal::protection::DiskProtection;
pub use data_dir::seal::reseal::prepare_reseal;
pub use data_dir::seal::{PassphraseSource, check_seal, present_seal, sealed_file};
pub use data_dir::zeroise::{
    EXIT_ZEROISED, ZEROISED_FILE, is_incomplete_zeroisation, is_zeroised_record,
};
pub use data_dir::{
    DEVICE_CERTIFICATE_FILE, LOG_FILE, RESEAL_REQUEST_FILE, SEAL_KEY_FILE, SOCKET_FILE,
    SOCKET_POINTER_FILE, new_hsm_id,
};
pub use error::Error;
pub use os::detach::{
    EXIT_SECRET_REFUSED, LogDestination, ParentLink, installed_program, start_detached,
};
pub use os::environment::{ChildEnvironment, child_environment, is_in_container};
pub use os::log_tail::{LogBuffer, final_errors, log_tail};
pub use os::panics::{PANIC_PREFIX, catch_panic, log_location, record_panics};
pub use os::sandbox::raise_descriptor_limit;
pub use os::signals::{catch_signals, with_signals_blocked};
pub use process::local::start_local;
pub use process::run;
pub use process::salvage::examine_store;
pub use server::health::unlocked_memory;
pub use softhsm2::{TokenDirectoryOptions, serve_token_directory, start_token_directory};
pub use strongroom_store::DiskReserve;

/// Locks a mutex, even if a former holder has panicked.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
