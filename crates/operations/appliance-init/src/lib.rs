//! The first process of an appliance, and the only one that stays root.
//!
//! It locks the kernel down, brings the network up, opens the volume, and keeps `strongroom server` running until the power
//! button is pressed. It never reads the console, runs nothing from the disk, and erases nothing that it can't open.
//! `strongroom_protocols::appliance::layout` has the disk's layout, and the files that it shares with the server.

#![forbid(unsafe_code)]

mod clock;
mod console;
mod disk;
mod disk_watch;
#[doc(hidden)]
pub mod fuzzing;
mod kernel;
mod log;
mod modules;
mod network;
mod power;
mod server;
mod storage;
mod volume;

use std::fmt::Display;
use std::time::Duration;

use strongroom_files::hex;
use strongroom_protocols::appliance::layout::{ApplianceConfiguration, TOKEN_FILE};
use strongroom_protocols::appliance::system::{describe_system, running_system};
use zeroize::Zeroizing;

use self::console::ServerConsole;
use self::disk::BootDisk;
#[doc(hidden)]
pub use self::network::dhcp::parse_for_fuzzing as parse_dhcp_for_fuzzing;
use self::power::PowerButton;
use self::server::{ServerEnd, ServerMode};
use self::storage::ServerStorage;

/// An error is a sentence for the console.
type Result<T = ()> = std::result::Result<T, String>;

/// A server that fails within this time has failed to start.
const START_TIME: Duration = Duration::from_secs(60);
/// After so many failed starts in a row, only a locked server can tell the owner why.
const FAILED_STARTS_MAX: u32 = 5;

/// Runs the machine until it powers off.
pub fn run() -> ! {
    let started = kernel::start();
    let button = PowerButton::watch();
    if let Err(problem) = started.and_then(|()| serve(&button)) {
        log::print(format_args!("the appliance has stopped: {problem}. Restart the machine"));
        while !button.wait(Duration::MAX) {}
    }
    power::turn_off()
}

fn serve(button: &PowerButton) -> Result {
    log::start_copying();
    let system = running_system().map(|it| format!(", {}", describe_system(&it)));
    let version = env!("CARGO_PKG_VERSION");
    log::print(format_args!("Strongroom appliance {version}{}", system.unwrap_or_default()));
    let disk = BootDisk::find();
    let configuration = disk.as_ref().map_err(String::clone).and_then(BootDisk::configuration);
    let configuration = configuration.unwrap_or_else(|problem| {
        log::print(format_args!("using DHCP and no configured token: {problem}"));
        ApplianceConfiguration::default()
    });
    network::start(&configuration)?;
    clock::start();

    let mut storage = ServerStorage::open(disk);
    let (console, mut failures) = (ServerConsole::start(), 0);
    loop {
        let mode = storage.prepare()?;
        provide_token(&configuration, mode)?;
        let pause = match server::run(mode, button, &console)? {
            ServerEnd::PowerButton => break,
            ServerEnd::Restart => {
                failures = 0;
                Duration::ZERO
            }
            ServerEnd::Failure { uptime, reason } => {
                failures =
                    if uptime > START_TIME { 0 } else { (failures + 1).min(FAILED_STARTS_MAX) };
                if failures == FAILED_STARTS_MAX && mode == ServerMode::Claimed {
                    storage.give_up(format!(
                        "the server has failed to start {failures} times: {reason}"
                    ));
                    continue;
                }
                // An unclaimed server's restart formats the volume, so a failing one must not loop fast.
                Duration::from_secs(1 << failures)
            }
        };
        if button.wait(pause) {
            break;
        }
    }
    storage.close();
    Ok(())
}

/// Without a configured token, each start has a new one.
fn provide_token(configuration: &ApplianceConfiguration, mode: ServerMode) -> Result {
    if let Some(token) = &configuration.token {
        return server::share_file(TOKEN_FILE, token.text().as_bytes());
    }
    let mut secret = Zeroizing::new([0; 16]);
    strongroom_crypto::random(&mut *secret).map_err(failed("cannot make a token"))?;
    let token = Zeroizing::new(hex(&*secret));
    if mode == ServerMode::New {
        log::print_secret(format_args!("token {}", *token));
    }
    server::share_file(TOKEN_FILE, token.as_bytes())
}

fn failed<E: Display>(what: impl Display) -> impl FnOnce(E) -> String {
    move |error| format!("{what}: {error}")
}
