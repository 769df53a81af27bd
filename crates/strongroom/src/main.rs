//! The one binary of Strongroom.
//!
//! In: a command line. Called as `cloudhsm-cli` or `configure-…` (a link to this file, or the first
//! argument), it is that program; else it runs an HSM (`hsm`), a control plane (`control`), HSMs for one on
//! another machine (`host`) or a region
//! of HSMs on this machine (`up`, `down`, `status`, `env`, `upgrade`, `leave`, `zeroise`, `replace`,
//! `recover`, `backup`), or reads audit logs (`audit`), or says what keeps programs from their keys (`doctor`). It must keep no secret
//! but in the region folder's files of mode 0600, and take none from arguments.

#![forbid(unsafe_code)]

mod administration;
mod api;
mod arguments;
mod attest;
mod audit;
mod backup;
mod client_config;
mod clusters;
mod confirm_clock;
mod console;
mod control;
mod doctor;
mod down;
mod env;
mod error;
mod first_use;
mod first_users;
mod fleet;
mod foreground;
mod health;
mod host;
mod hsm;
mod import;
mod kms;
mod leave;
mod libraries;
mod log;
mod machine;
mod members;
mod moving;
mod observing;
mod overview;
mod owner;
mod pinned;
mod places;
mod private_folder;
mod process;
mod recover;
mod region;
mod remembered;
mod removal;
mod renew;
mod replace;
mod report;
mod running;
mod salvage;
mod seal;
mod signature;
mod status;
mod steps;
mod stored_secret;
mod trouble;
mod unlock;
mod up;
mod upgrade;
mod zeroise;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use strongroom_crypto::memory::WipingAllocator;

use crate::arguments::{Arguments, Command};
use crate::removal::Removal;

#[global_allocator]
static ALLOCATOR: WipingAllocator = WipingAllocator;

fn main() -> ExitCode {
    let mut argv: Vec<OsString> = std::env::args_os().collect();
    let is_tool = |name: &OsString| {
        let name = Path::new(name).file_name().unwrap_or_default();
        strongroom_cli::PROGRAMS.iter().any(|program| name == *program)
    };
    if argv.first().is_some_and(is_tool) {
        return strongroom_cli::main(argv);
    }
    if argv.get(1).is_some_and(is_tool) {
        argv.remove(0);
        return strongroom_cli::main(argv);
    }
    let command = Arguments::parse_from(argv).command;
    log::start(&command);
    let result = match command {
        Command::Up(options) => up::run(&options),
        Command::Down(options) => down::run(&options.region()),
        Command::Status { region, json, digest, ready } => {
            match overview::run(&region.region(), json, digest, ready) {
                Ok(code) => return code,
                Err(e) => Err(e),
            }
        }
        Command::Upgrade { region, raise } => upgrade::run(&region.region(), raise),
        Command::Replace { hsm_id, region } => {
            removal::run(&region.region(), &hsm_id, Removal::Replace)
        }
        Command::Leave { hsm_id, region } => {
            removal::run(&region.region(), &hsm_id, Removal::Leave)
        }
        Command::Zeroise { hsm_id, region, force } => clusters::of_hsm(&region.region(), &hsm_id)
            .and_then(|cluster| zeroise::run(&cluster, &hsm_id, force)),
        Command::AcceptLoss { hsm_ids, region } => {
            remembered::accept_loss(&region.region(), &hsm_ids)
        }
        Command::Recover(options) => recover::run(&options),
        Command::Unlock(options) => unlock::run(&options),
        Command::ConfirmClock(options) => confirm_clock::run(&options.region()),
        Command::Salvage(options) => salvage::run(&options),
        Command::Renew(options) => renew::run(&options),
        Command::Console(options) => console::run(&options),
        Command::Doctor(options) => doctor::run(&options),
        Command::Env { region, json } => env::run(&region.region(), json),
        Command::Audit(command) => audit::run(&command),
        Command::Report(options) => report::run(&options),
        Command::Attest(command) => attest::run(&command),
        Command::Import(options) => import::run(&options),
        Command::Backup(command) => backup::run(&command),
        Command::Hsm(options) => hsm::run(&options),
        Command::Control(options) => control::run(&options),
        Command::Kms(options) => kms::run(&options),
        Command::Host(command) => host::run(&command),
        Command::SealHelper { uri, cluster_id } => seal::helper::run(&uri, &cluster_id),
        Command::FirstUse { dir } => first_use::run(&region::Region::at(&dir)),
        Command::Version => {
            steps::say(concat!(
                "strongroom ",
                env!("CARGO_PKG_VERSION"),
                " (software; not FIPS-validated)"
            ));
            Ok(())
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("strongroom: {}", strongroom_files::escape::lines(&e.to_string()));
            ExitCode::from(e.exit_code())
        }
    }
}
