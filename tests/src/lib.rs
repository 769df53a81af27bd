//! Support for whole-process tests: regions and local tokens that clean up after themselves, and foreign programs whose
//! output is kept for the failure message.
//!
//! The tests take the built files of `target/release`, as a user would; `cargo xtask test` builds
//! them first. Nothing here links the product.

mod acknowledged;
mod any_token;
mod c_program;
mod cache;
mod calls;
mod clock;
mod cluster;
mod cpu_quota;
mod debian;
mod java;
mod load;
mod messages;
mod module;
mod mounts;
mod network;
mod openssl;
mod process;
mod program;
mod region;
mod relay;
mod scenario;
mod scratch;
mod site;
mod suites;
mod tls;
mod token;
mod wait;
mod wallets;

pub use acknowledged::AcknowledgedKeys;
pub use any_token::Token;
pub use c_program::{clock_library, compile, compile_for_windows, compile_module, compile_with};
pub use cache::{CacheLock, alone_in, kept};
pub use calls::{code, with_parameter};
pub use clock::AdjustableClock;
pub use cluster::wait_for_slow_hsms;
pub use cpu_quota::CpuQuota;
pub use debian::{debian_file, pkcs11_engine};
pub use java::{Java, jars};
pub use load::{Load, Report, StopAtEnd, logged_in};
pub use messages::message;
pub use module::{Called, Failed, Module, attribute, bytes, plain};
pub use mounts::{MountNamespace, SmallDisk};
pub use network::Network;
pub use openssl::{P256, RSA_2048, manual_blocks, provider_configuration};
pub use process::{ByHand, command_line, hsm_process, kill_hard, signal, spawn, stop};
pub use program::{Program, program, program_at, release, run_tests_under};
pub use region::{Region, unused_address, unused_networks};
pub use relay::CountingRelay;
pub use scenario::{client, path_with, scenario, servers_python, servers_scenario};
pub use scratch::Scratch;
pub use site::Site;
pub use suites::{
    GoSuite, PythonSuite, conda, moto_server, node_with, python_with, shared_pip, skipped,
};
pub use tls::{TlsServer, free_port};
pub use token::{LocalToken, SO_PIN, USER_PIN};
pub use wait::wait_until;
pub use wallets::{CKM_STRONGROOM_SCHNORR, HARDENED, SECP256K1};

/// Reports that the running test can't run here. Return from it afterwards: `cargo xtask test` counts it as skipped.
pub fn skip(reason: &str) {
    println!("SKIPPED: {reason}");
}

/// Whether the extended tests run, as they do everywhere but in the gate.
#[must_use]
pub fn extended() -> bool {
    std::env::var("STRONGROOM_EXTENDED").map_or(true, |v| v == "1")
}

/// Whether the long forms of the tests were asked for (`cargo xtask test --full`).
#[must_use]
pub fn full() -> bool {
    std::env::var("STRONGROOM_FULL").is_ok_and(|v| v == "1")
}
