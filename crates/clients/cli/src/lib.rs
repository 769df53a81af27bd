//! `cloudhsm-cli` and the configure tools.
//!
//! In: a command line, or lines of an interactive session. Out: one JSON object for each command on standard output, as
//! AWS CloudHSM's CLI prints it, and an exit code of 0 or 1. The HSM decides everything: this crate only asks and
//! shows. It must never show, log or keep a password, and never see private key material.
//!
//! - `grammar`: the commands, in one place: parsing and help follow.
//! - `attributes`: the table of key attributes: JSON, `--attributes` and filters follow.
//! - `filter`, `key`: which keys, and how one is shown.
//! - `commands`: what each command does, over the thin `backend`.
//! - `clusters`: the sessions of one run, one for each cluster.
//! - `program`, `interactive`, `terminal`, `editor`, `completion`, `tokenizer`: the two modes, and where input
//!   comes from.
//! - `times`: times and periods as people write them.
//! - `key_file`: the files of `key generate-file`. `ec_point`: the encoding of CKA_EC_POINT.
//! - `cmu`, `kmu`: `cloudhsm_mgmt_util` and `key_mgmt_util`, the tools before it; `legacy`: what they share.
//! - `configure`: `configure-cli`, `configure-pkcs11`, …

#![forbid(unsafe_code)]

mod attributes;
mod backend;
mod clusters;
mod cmu;
mod commands;
mod completion;
mod configure;
mod ec_point;
mod editor;
mod error;
mod filter;
mod grammar;
mod interactive;
mod key;
mod key_file;
mod kmu;
mod legacy;
mod output;
mod program;
mod terminal;
#[cfg(test)]
mod tests;
mod times;
mod tokenizer;

pub use commands::everyday::{
    KeyAlgorithm, KeyPurpose, NewKeySettings, SessionError, UserSession, WaitingRequest,
    log_in_and_remember,
};
pub use commands::rescue::AdminLogin;
pub use configure::ControlPlane;
pub use program::{EnvironmentLogin, environment_login};
pub use times::{period as parse_period, repeat_period, time as parse_time};

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

/// This program's name in the audit log.
pub(crate) const CLIENT_NAME: &str = concat!("cloudhsm-cli ", env!("CARGO_PKG_VERSION"));

/// The programs of this crate. The binary runs each under that name or as a subcommand.
pub const PROGRAMS: &[&str] = &[
    "cloudhsm-cli",
    "cloudhsm_mgmt_util",
    "key_mgmt_util",
    "configure",
    "configure-cli",
    "configure-pkcs11",
    "configure-jce",
    "configure-dyn",
    "configure-openssl-provider",
];

/// Runs the program that `argv[0]` names, with or without a folder in front.
pub fn main(argv: Vec<OsString>) -> ExitCode {
    let name = argv.first().and_then(|name| Path::new(name).file_name()).unwrap_or_default();
    let Some(program) = PROGRAMS.iter().find(|program| name == **program) else {
        eprintln!(
            "unknown program name {}: expected one of {}",
            name.display(),
            PROGRAMS.join(", ")
        );
        return ExitCode::FAILURE;
    };
    // Passwords pass through: no core dump may keep one. If the system refuses, go on.
    let _ = strongroom_crypto::memory::harden_process();
    match *program {
        "cloudhsm-cli" => program::main(argv),
        "cloudhsm_mgmt_util" => cmu::main(&argv),
        "key_mgmt_util" => kmu::main(&argv),
        configure => configure::main(configure, argv),
    }
}

/// Reads a public key in any form that `cloudhsm-cli` takes. Returns its SubjectPublicKeyInfo.
///
/// # Errors
/// With a message that names the file.
pub fn read_public_key(path: &std::path::Path) -> Result<Vec<u8>, String> {
    commands::files::public_key(path).map_err(|error| error.to_string())
}
