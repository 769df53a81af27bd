//! Starts an HSM that outlives its starter. The starter returns once the HSM is ready.
//!
//! The new process prints one line: `ready`, or an error. It then releases everything inherited except standard error,
//! which is its log.

use std::ffi::OsStr;
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use strongroom_crypto::descriptors;

use super::{log_tail, panics};
use crate::{ChildEnvironment, Error};

/// The option that the new process is started with.
const DETACHED_OPTION: &str = "--detached";

/// The exit code after a stored password or PIN was refused (EX_NOPERM). A service manager must not try it again.
pub const EXIT_SECRET_REFUSED: u8 = 77;

const READY: &str = "ready";
const FAILED: &str = "failed ";
const LOST: &str = "lost ";

/// A detached HSM's log destination.
#[derive(Clone, Copy, Debug)]
pub enum LogDestination<'a> {
    /// Appended to a file, which is made with mode 0600.
    File(&'a Path),
    /// To this process's standard error.
    Inherited,
    /// The same, through a buffer that keeps the last lines.
    Buffered(&'a log_tail::LogBuffer),
    /// Nowhere.
    Discarded,
}

impl LogDestination<'_> {
    /// "its log is …", for a message about the process.
    #[must_use]
    pub fn location(self) -> String {
        match self {
            Self::File(path) => format!("its log is {}", path.display()),
            Self::Inherited | Self::Buffered(_) => panics::log_location().to_owned(),
            Self::Discarded => "it keeps no log".to_owned(),
        }
    }

    fn length(self) -> u64 {
        let Self::File(path) = self else { return 0 };
        path.metadata().map_or(0, |file| file.len())
    }

    /// The last line after an offset.
    fn last_line(self, offset: u64) -> Option<String> {
        let Self::File(path) = self else { return None };
        log_tail::tail_from(path, offset).ok()?.lines().next_back().map(str::to_owned)
    }
}

/// The path of this program. After an upgrade has replaced the file, it leads to the new version.
///
/// # Errors
/// If `/proc` is missing.
pub fn installed_program() -> Result<PathBuf, Error> {
    let program =
        std::env::current_exe().map_err(Error::io("cannot find the path of this executable"))?;
    // proc_pid_exe(5): the kernel appends this once the file is gone.
    let replaced = program.to_str().and_then(|path| path.strip_suffix(" (deleted)"));
    Ok(replaced.map_or_else(|| program.clone(), PathBuf::from))
}

/// Runs this program again with `arguments` and `--detached`, with standard error to `log`, and waits until it is
/// ready. Relative paths in `arguments` count from this process's folder. `inherited`: a descriptor that the new
/// process shares until it is ready, for a passphrase. It gets only the variables of `environment`.
///
/// # Errors
/// [`Error::Start`] with the new process's message or panic, and its log's location.
pub fn start_detached(
    arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
    inherited: Option<u32>,
    log: LogDestination<'_>,
    mut environment: ChildEnvironment,
) -> Result<Child, Error> {
    let program = installed_program()?;
    // The HSM must not hold the host program's descriptors open. If that can't be prevented, it still works.
    let _ = descriptors::keep_from_children(inherited);
    let logged_before = log.length();
    let stderr: Stdio = match log {
        LogDestination::File(path) => OpenOptions::new()
            .create(true)
            .append(true)
            .mode(0o600)
            .open(path)
            .map_err(Error::io(path.display().to_string()))?
            .into(),
        LogDestination::Inherited => Stdio::inherit(),
        LogDestination::Buffered(buffer) => {
            environment.push((panics::PARENT_LOG_VARIABLE.into(), log.location().into()));
            buffer.pipe().map_err(Error::io("cannot make a pipe for the log"))?
        }
        LogDestination::Discarded => Stdio::null(),
    };
    let mut child = Command::new(&program)
        .arg0("strongroom")
        .args(arguments)
        .arg(DETACHED_OPTION)
        .env_clear()
        .envs(environment)
        .stdin(if inherited == Some(0) { Stdio::inherit() } else { Stdio::null() })
        .stdout(Stdio::piped())
        .stderr(stderr)
        .spawn()
        .map_err(Error::io(program.display().to_string()))?;
    let mut line = String::new();
    if let Some(output) = child.stdout.take() {
        BufReader::new(output)
            .read_line(&mut line)
            .map_err(Error::io("cannot read the HSM's startup status"))?;
    }
    match line.trim_end() {
        READY => Ok(child),
        output => {
            let status = child.wait().map_err(Error::io("cannot wait for the HSM process"))?;
            if let LogDestination::Buffered(buffer) = log {
                buffer.finish();
            }
            let with_log = |why: &str| format!("{why}; {}", log.location());
            if let Some(why) = output.strip_prefix(LOST) {
                return Err(Error::Lost(with_log(why)));
            }
            let crash = || {
                let last =
                    log.last_line(logged_before).map(|line| format!(" after logging `{line}`"));
                format!("its process ended ({status}){}", last.unwrap_or_default())
            };
            let why = output.strip_prefix(FAILED).map_or_else(crash, str::to_owned);
            if status.code() == Some(EXIT_SECRET_REFUSED.into()) {
                return Err(Error::PinRefused(why));
            }
            Err(Error::Start(with_log(&why)))
        }
    }
}

/// This process's link to its starter. If a panic drops it, the starter learns of that panic.
#[derive(Debug)]
pub struct ParentLink {
    /// Takes the place of the standard streams. Opened early: a confined process cannot.
    null: Option<File>,
}

impl ParentLink {
    /// Leaves the starter's session, so that neither its terminal nor its end reaches this process.
    #[must_use]
    pub fn leave_session() -> Self {
        panics::record_panics();
        // It fails only if this process leads a group already, which is as good.
        let _ = rustix::process::setsid();
        Self { null: OpenOptions::new().read(true).write(true).open("/dev/null").ok() }
    }

    /// Tells the starter that this process is ready, or why it is not, and releases its working directory and standard
    /// streams, except the log.
    pub fn announce(self, result: Result<(), &dyn std::fmt::Display>) {
        match result {
            Ok(()) => self.write_line(READY),
            Err(e) => self.write_line(&format!("{FAILED}{e}")),
        }
    }

    /// As [`ParentLink::announce`], for an HSM whose data is damaged or destroyed.
    pub(crate) fn announce_loss(self, error: &Error) {
        self.write_line(&format!("{LOST}{error}"));
    }

    fn write_line(&self, line: &str) {
        let line = line.replace('\n', " ");
        // The starter may be gone: that is no reason to stop.
        let mut output = std::io::stdout().lock();
        let _ = writeln!(output, "{line}").and_then(|()| output.flush());
        drop(output);
        if let Some(null) = &self.null {
            let _ = rustix::stdio::dup2_stdin(null);
            let _ = rustix::stdio::dup2_stdout(null);
        }
        // Every path that is used from here on is absolute.
        let _ = std::env::set_current_dir("/");
    }
}

impl Drop for ParentLink {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.write_line(&format!("{FAILED}{}", panics::of_this_thread()));
        }
    }
}
