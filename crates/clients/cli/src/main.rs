//! The client's tools without the servers: the program of the package `strongroom-client`, where it has each name in
//! [`strongroom_cli::PROGRAMS`].

#![forbid(unsafe_code)]

use std::process::ExitCode;

use strongroom_crypto::memory::WipingAllocator;

#[global_allocator]
static ALLOCATOR: WipingAllocator = WipingAllocator;

fn main() -> ExitCode {
    strongroom_cli::main(std::env::args_os().collect())
}
