//! Runs `strongroom server` once, as an unprivileged user.

use std::fs::{self, File};
use std::io::{self, PipeWriter, Read as _, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, chown, fchown};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::OFlags;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, kill_process, kill_process_group, wait,
};
use strongroom_description::seal::tpm::DEFAULT_DEVICE;
use strongroom_protocols::appliance::layout::{ENVIRONMENT_FILE, SERVER_DIR, TOKEN_FILE};
use strongroom_protocols::appliance::server_settings::allowed_variables;
use strongroom_protocols::server::AUDIT_BYTES_MAX_DEFAULT;

use crate::console::ServerConsole;
use crate::power::PowerButton;
use crate::{Result, failed, kernel, log};

/// The server's user and group, as in the image's /etc/passwd.
const SERVER_ID: u32 = 1000;
const STOP_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The value of the server's `--appliance`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServerMode {
    /// On a volume whose key was made for this start.
    New,
    Claimed,
    /// Without its volume.
    Locked,
}

pub(crate) enum ServerEnd {
    PowerButton,
    /// The server has exited with 0, as it does after a claim, a change of its settings, or an erase.
    Restart,
    Failure {
        uptime: Duration,
        /// Its last error message, or else how it has ended.
        reason: String,
    },
}

/// Returns when the server and all of its children have ended.
pub(crate) fn run(
    mode: ServerMode,
    button: &PowerButton,
    console: &ServerConsole,
) -> Result<ServerEnd> {
    // A new one each time, so that nothing of one owner's server reaches the next one's.
    kernel::mount("tmpfs", "/tmp", "tmpfs", "mode=1777,size=64m")?;
    let started = Instant::now();
    let mut copier = None;
    let mut start = || {
        let (output, input) = io::pipe()?;
        let console = console.clone();
        copier = Some(thread::Builder::new().spawn(move || console.copy(output))?);
        spawn(mode, input)
    };
    let end =
        start().map_err(failed("cannot start the server")).and_then(|it| supervise(it, button));
    let uptime = started.elapsed();
    // This is kill(-1): every process but init.
    let _ = kill_process_group(Pid::INIT, Signal::KILL);
    while wait(WaitOptions::empty()).is_ok() {}
    let error = copier.and_then(|it| it.join().ok()?);
    kernel::unmount("/tmp")?;
    Ok(end.unwrap_or_else(|problem| {
        log::print(&problem);
        ServerEnd::Failure { uptime, reason: error.unwrap_or(problem) }
    }))
}

/// The error says how the server has failed.
fn supervise(server: Pid, button: &PowerButton) -> Result<ServerEnd> {
    loop {
        if let Some(status) = reap(server) {
            return match (status.exit_status(), status.terminating_signal()) {
                (Some(0), _) => Ok(ServerEnd::Restart),
                (_, Some(signal)) => Err(format!("the server has ended with signal {signal}")),
                (code, None) => {
                    Err(format!("the server has ended with status {}", code.unwrap_or(-1)))
                }
            };
        }
        if button.wait(POLL_INTERVAL) {
            stop(server);
            return Ok(ServerEnd::PowerButton);
        }
    }
}

/// Replaces a file that the server can read, but not change.
pub(crate) fn share_file(path: &str, contents: &[u8]) -> Result {
    let write = || {
        let temporary = format!("{path}.new");
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(0o640).open(&temporary)?;
        fchown(&file, None, Some(SERVER_ID))?;
        file.write_all(contents)?;
        fs::rename(temporary, path)
    };
    write().map_err(failed(path))
}

/// Reads a file that the unprivileged server writes, and that may so be a link or a pipe.
pub(crate) fn read_servers_file(path: &str) -> io::Result<String> {
    const BYTES_MAX: u64 = 4096;
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut text = String::new();
    File::from(rustix::fs::open(path, flags, rustix::fs::Mode::empty())?)
        .take(BYTES_MAX)
        .read_to_string(&mut text)?;
    Ok(text)
}

/// Makes the server's directory on a new file system.
pub(crate) fn make_directory() -> Result {
    rustix::fs::mkdir(SERVER_DIR, rustix::fs::Mode::RWXU).map_err(failed(SERVER_DIR))?;
    chown(SERVER_DIR, Some(SERVER_ID), Some(SERVER_ID)).map_err(failed(SERVER_DIR))
}

/// Lets the server use the TPM. Only after the cap: before it, the server could unseal the volume's key.
pub(crate) fn grant_tpm() -> Result {
    chown(DEFAULT_DEVICE, Some(SERVER_ID), None).map_err(failed(DEFAULT_DEVICE))
}

fn spawn(mode: ServerMode, output: PipeWriter) -> io::Result<Pid> {
    let mode = match mode {
        ServerMode::New => "new",
        ServerMode::Claimed => "claimed",
        ServerMode::Locked => "locked",
    };
    log::print(format_args!("starting the server: {mode}"));
    let mut command = Command::new("/usr/bin/strongroom");
    command.args(["server", "--dir", SERVER_DIR, "--seal", "tpm", "--token-file", TOKEN_FILE]);
    command.args(["--appliance", mode]);
    command.env_clear().env("PATH", "/usr/bin").env("HOME", SERVER_DIR);
    command.envs(allowed_variables(&read_servers_file(ENVIRONMENT_FILE).unwrap_or_default()));
    command.env("STRONGROOM_AUDIT_BYTES_MAX", audit_bytes_max()?.to_string());
    command.uid(SERVER_ID).gid(SERVER_ID).stdin(Stdio::null());
    command.stdout(output.try_clone()?).stderr(output);
    command.spawn().map(|child| Pid::from_child(&child))
}

/// The server prunes the audit log by its limit, and nobody can free space here. So the limit must fit the volume.
fn audit_bytes_max() -> io::Result<u64> {
    let volume = rustix::fs::statvfs(SERVER_DIR)?;
    Ok((volume.f_blocks.saturating_mul(volume.f_frsize) / 2).min(AUDIT_BYTES_MAX_DEFAULT))
}

/// Collects all processes that have ended, orphans too. Returns the server's status, if it is among them.
fn reap(server: Pid) -> Option<WaitStatus> {
    let mut ended = std::iter::from_fn(|| wait(WaitOptions::NOHANG).ok().flatten());
    ended.find(|(pid, _)| *pid == server).map(|(_, status)| status)
}

fn stop(server: Pid) {
    log::print("the power button was pressed: stopping the server");
    let _ = kill_process(server, Signal::TERM);
    let deadline = Instant::now() + STOP_TIMEOUT;
    while reap(server).is_none() {
        if Instant::now() > deadline {
            return log::print("the server has not stopped in time, and is killed");
        }
        thread::sleep(POLL_INTERVAL);
    }
}
