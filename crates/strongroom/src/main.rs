//! The one binary of Strongroom.
//!
//! In: a command line. Called as `cloudhsm-cli` or `configure-…` (a link to this file, or the first
//! argument), it is that program; else it runs an HSM (`hsm`), a control plane (`control`), HSMs for one on
//! another machine (`host`) or a region
//! of HSMs on this machine (`up`, `down`, `status`, `env`, `upgrade`, `leave`, `zeroise`, `replace`,
//! `recover`, `backup`), or reads audit logs (`audit`), or says what keeps programs from their keys (`doctor`). It must keep no secret
//! but in the region folder's files of mode 0600, and take none from arguments.

#![forbid(unsafe_code)]

#[path = "../../provisioner/src/admin/mod.rs"]
mod administration;
#[path = "../../region/src/api.rs"]
mod api;
#[path = "commands/mod.rs"]
mod arguments;
#[path = "commands/attest.rs"]
mod attest;
#[path = "commands/audit/mod.rs"]
mod audit;
#[path = "commands/backup.rs"]
mod backup;
#[path = "../../provisioner/src/reconcile/client_config.rs"]
mod client_config;
#[path = "../../provisioner/src/directory/clusters.rs"]
mod clusters;
#[path = "../../provisioner/src/operations/confirm_clock.rs"]
mod confirm_clock;
#[path = "commands/console.rs"]
mod console;
#[path = "../../region/src/control.rs"]
mod control;
#[path = "../../diagnosis/src/doctor/mod.rs"]
mod doctor;
#[path = "../../region/src/down.rs"]
mod down;
#[path = "../../region/src/env.rs"]
mod env;
#[path = "../../provisioner/src/error.rs"]
mod error;
#[path = "../../region/src/first_use/mod.rs"]
mod first_use;
#[path = "../../provisioner/src/reconcile/users.rs"]
mod first_users;
#[path = "../../provisioner/src/driver/supervisor.rs"]
mod fleet;
#[path = "../../region/src/foreground.rs"]
mod foreground;
#[path = "../../diagnosis/src/health.rs"]
mod health;
#[path = "commands/host.rs"]
mod host;
#[path = "commands/hsm.rs"]
mod hsm;
#[path = "commands/import.rs"]
mod import;
#[path = "commands/kms/mod.rs"]
mod kms;
#[path = "../../provisioner/src/operations/leave.rs"]
mod leave;
#[path = "../../region/src/libraries.rs"]
mod libraries;
#[path = "commands/log.rs"]
mod log;
#[path = "../../provisioner/src/control_plane/mod.rs"]
mod machine;
#[path = "../../provisioner/src/reconcile/members.rs"]
mod members;
#[path = "../../provisioner/src/directory/relocation.rs"]
mod moving;
#[path = "../../provisioner/src/control_plane/observer.rs"]
mod observing;
#[path = "commands/status.rs"]
mod overview;
#[path = "../../provisioner/src/certificates/mod.rs"]
mod owner;
#[path = "../../provisioner/src/certificates/pinned_tls.rs"]
mod pinned;
#[path = "../../provisioner/src/directory/addresses.rs"]
mod places;
#[path = "../../provisioner/src/directory/files.rs"]
mod private_folder;
#[path = "../../provisioner/src/driver/process.rs"]
mod process;
#[path = "../../provisioner/src/operations/recover.rs"]
mod recover;
#[path = "../../provisioner/src/directory/mod.rs"]
mod region;
#[path = "../../provisioner/src/directory/markers.rs"]
mod remembered;
#[path = "../../region/src/removal.rs"]
mod removal;
#[path = "../../provisioner/src/operations/renew.rs"]
mod renew;
#[path = "../../provisioner/src/operations/replace.rs"]
mod replace;
#[path = "../../audit-tools/src/report/mod.rs"]
mod report;
#[path = "../../provisioner/src/reconcile/mod.rs"]
mod running;
#[path = "commands/salvage.rs"]
mod salvage;
#[path = "../../provisioner/src/seal/mod.rs"]
mod seal;
#[path = "../../region/src/first_use/public_key.rs"]
mod signature;
#[path = "../../diagnosis/src/status.rs"]
mod status;
#[path = "../../provisioner/src/progress.rs"]
mod steps;
#[path = "../../provisioner/src/directory/stored_secret.rs"]
mod stored_secret;
#[path = "../../provisioner/src/admin/status.rs"]
mod trouble;
#[path = "commands/unlock.rs"]
mod unlock;
#[path = "../../region/src/up.rs"]
mod up;
#[path = "../../provisioner/src/operations/upgrade.rs"]
mod upgrade;
#[path = "../../provisioner/src/operations/zeroise.rs"]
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
