//! Logging to standard error, which is the log file of a detached HSM.

use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::Command;
use crate::commands::host::HostCommand;

/// Begins to log. `STRONGROOM_LOG` says how much: a level, or several `target=level` with commas between them. An HSM
/// logs more by default than a command, whose output is for people.
pub(crate) fn start(command: &Command) {
    let default = match command {
        // openraft logs every lost message as an error. The cluster crate reports the ones that matter.
        Command::Hsm(_) | Command::Control(_) => "info,openraft=off",
        Command::Kms(options) if options.command.is_none() => "info",
        Command::Host(HostCommand::Run(_)) => "info",
        // Its report has the warnings of its client.
        Command::Doctor(_) => "warn,strongroom_client=error",
        _ => "warn",
    };
    let wanted = std::env::var("STRONGROOM_LOG").ok().and_then(|message| message.parse().ok());
    let filter: Targets = wanted.unwrap_or_else(|| default.parse().unwrap_or_default());
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(std::io::stderr)
        .with_ansi(false)
        // It would panic on a full disk.
        .log_internal_errors(false)
        .with_target(false);
    tracing_subscriber::registry().with(filter).with(lines).init();
}
