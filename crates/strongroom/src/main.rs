//! The one binary of Strongroom: arguments and printing. The work is done by the other crates.
//!
//! Called as `cloudhsm-cli` or `configure-…` (by a link to this file, or as the first argument), it is that program.
//! Otherwise it runs one of the [`commands`].

#![forbid(unsafe_code)]

mod commands;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use strongroom_crypto::memory::WipingAllocator;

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
    commands::run(argv).unwrap_or_else(|e| {
        if !commands::log::divert(tracing::Level::ERROR, &e) {
            eprintln!("strongroom: {}", strongroom_files::escape::lines(&e.to_string()));
        }
        ExitCode::from(e.exit_code())
    })
}
