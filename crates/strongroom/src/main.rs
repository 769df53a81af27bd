//! The one binary of Strongroom: arguments and printing. The work is done by the other crates.
//!
//! Called as `cloudhsm-cli`, `configure-…` or `softhsm2-util` (by a link to this file, or as the first argument), it is
//! that program. Otherwise it runs one of the [`commands`].

#![forbid(unsafe_code)]

mod commands;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use strongroom_crypto::memory::WipingAllocator;
use strongroom_provisioner::Error;
use strongroom_region::container::init;

use crate::commands::{container, softhsm2_util};

#[global_allocator]
static ALLOCATOR: WipingAllocator = WipingAllocator;

fn main() -> ExitCode {
    let mut argv: Vec<OsString> = std::env::args_os().collect();
    container::strip_entry_point(&mut argv);
    if init::is_first_process() {
        return init::run(&argv, container::is_service(&argv)).map_or_else(report, ExitCode::from);
    }
    // A tool's name is the program's, or the first argument.
    for place in 0..argv.len().min(2) {
        let name = Path::new(&argv[place]).file_name().unwrap_or_default();
        if strongroom_cli::PROGRAMS.iter().any(|program| name == *program) {
            return strongroom_cli::main(argv.split_off(place));
        }
        if name == softhsm2_util::NAME {
            return softhsm2_util::main(argv.split_off(place));
        }
    }
    commands::run(argv).unwrap_or_else(report)
}

fn report(e: Error) -> ExitCode {
    tracing::debug!(target: "strongroom::exit", kind = e.kind_name(), "the command has failed");
    if !commands::log::divert(tracing::Level::ERROR, &e) {
        eprintln!("strongroom: {}", strongroom_files::escape::lines(&e.to_string()));
    }
    ExitCode::from(e.exit_code())
}
