//! What an operator does with the HSMs' audit logs. Their format and its verifier are the crate `audit`.
//!
//! ```text
//! login     as an admin, over port 2223
//! source    reads the records of a file or an HSM
//! verify    files and the owner's certificate alone; no HSM is asked
//! export    a signed file for each HSM; prunes what a verified file has
//! archive   adds the new records to a directory or a bucket, on a schedule
//! query     finds records in files, on an HSM, or in all logs of a cluster
//! keys      the live inventory, with each key's last use
//! report    what a reviewer asks for, from verified files
//! ```

#![forbid(unsafe_code)]

pub mod archive;
mod archive_index;
pub mod export;
mod export_file;
pub mod keys;
mod log_access;
pub mod login;
pub mod query;
pub mod report;
mod source;
pub mod verify;

pub use log_access::AuditLogAccess;
