//! `strongroom container`: the container image's entry point, its health check, and its help for init containers.

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use strongroom_console::OriginUrl;
use strongroom_protocols::server::PORT_MONITORING;
use strongroom_provisioner::Result;
use strongroom_provisioner::directory::Region;
use strongroom_region::container::{self, health};
use strongroom_region::libraries;

use super::up::{LIBRARIES, UpOptions};
use super::{print, progress, status};

const NAME: &str = "container";

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct ContainerOptions {
    #[command(subcommand)]
    command: Option<ContainerCommand>,
    #[command(flatten)]
    up: UpOptions,
    /// The console's address in the browser, if its port is published as another or on another machine [default:
    /// http://127.0.0.1:8554]
    #[arg(long, env = "STRONGROOM_CONSOLE_URL", value_name = "URL", value_parser = console_url)]
    #[allow(rustdoc::bare_urls, reason = "this is the text of --help")]
    console_url: Option<OriginUrl>,
}

#[derive(Subcommand)]
enum ContainerCommand {
    /// Succeed if the container's region is ready, or its server is live
    ///
    /// For a region it runs `status --ready`. A server is asked for /live, not /ready, because a restart brings no majority
    /// back.
    Health {
        /// The server's --metrics
        #[arg(long, value_name = "IP:PORT", default_value_t = (Ipv4Addr::LOCALHOST, PORT_MONITORING).into())]
        metrics: SocketAddr,
    },
    /// Copy the PKCS#11 module and the OpenSSL provider into a directory
    InstallClient { dir: PathBuf },
}

pub(crate) fn run(options: ContainerOptions) -> Result<ExitCode> {
    match options.command {
        None => {
            let region = options.up.region.local_region()?;
            let url = options.console_url.map(|url| url.to_string());
            container::run_region(&region, options.up.settings(), url, &progress())?;
        }
        Some(ContainerCommand::Health { metrics }) => {
            let region = Region::default();
            if region.find()?.is_some_and(|found| !found.has_servers()) {
                return status::run(&region, false, false, true);
            }
            health::check_server(metrics)?;
        }
        Some(ContainerCommand::InstallClient { dir }) => {
            for file in libraries::install(&dir, LIBRARIES)? {
                print(file.display());
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Turns `strongroom container COMMAND…` into `strongroom COMMAND…`, unless the command is the entry point's own.
pub(crate) fn strip_entry_point(argv: &mut Vec<OsString>) {
    let is_own = |word: &OsString| word.to_str().is_some_and(ContainerCommand::has_subcommand);
    if argv.get(1).is_some_and(|word| word == NAME) && !is_region(argv) && !is_own(&argv[2]) {
        argv.remove(1);
    }
}

/// Whether these arguments, without the entry point before a command, run until they are stopped.
pub(crate) fn is_service(argv: &[OsString]) -> bool {
    match argv.get(1).and_then(|word| word.to_str()) {
        Some(NAME) => is_region(argv),
        Some("up") => argv.iter().any(|word| word == "--foreground"),
        command => command == Some("server"),
    }
}

/// Whether nothing but options follows the entry point.
fn is_region(argv: &[OsString]) -> bool {
    argv.get(2).is_none_or(|word| word.as_encoded_bytes().starts_with(b"-"))
}

pub(crate) fn console_url(text: &str) -> Result<OriginUrl, String> {
    text.to_owned().try_into()
}
