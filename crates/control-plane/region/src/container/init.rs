//! A container's first process. The kernel makes it the parent of all orphans, and drops the signals that it has no handler
//! for. So it runs the command as its child, passes signals on, and collects every process that ends.
//! A signal in the moment before this program runs is lost, as with any image.

use std::ffi::OsString;
use std::io::Read as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, wait};
use signal_hook::consts::SIGCHLD;
use strongroom_provisioner::{Error, Result};

const FAILED: &str = "cannot supervise the container's command";
/// A shell's exit code for a signal is this plus the signal's number.
const SIGNAL_EXIT_BASE: i32 = 128;

/// Whether this is the first process of the image's container.
pub fn is_first_process() -> bool {
    getpid().is_init() && strongroom_hsm::is_in_container()
}

/// Runs this program again, and returns its exit code. For a service, a stop on request is a success even if it comes
/// before the service has handlers of its own: it has started nothing by then.
pub fn run(argv: &[OsString], is_service: bool) -> Result<u8> {
    let (mut wake_ups, waker) = UnixStream::pair().map_err(Error::io(FAILED))?;
    let requests = [Signal::TERM, Signal::INT].map(|it| (it, Arc::new(AtomicBool::new(false))));
    let [term, int] = requests.each_ref().map(|(signal, flag)| (signal.as_raw(), Some(flag)));
    strongroom_hsm::catch_signals(&[term, int, (SIGCHLD, None)], &waker)
        .map_err(Error::io(FAILED))?;
    let mut command = Command::new(strongroom_hsm::installed_program()?);
    if let Some((name, arguments)) = argv.split_first() {
        command.arg0(name).args(arguments);
    }
    let child = Pid::from_child(&command.spawn().map_err(Error::io(FAILED))?);
    let mut forwarded = None;
    loop {
        while let Some((ended, status)) = wait(WaitOptions::NOHANG).map_err(Error::io(FAILED))? {
            if ended != child {
                continue;
            }
            let code = match status.terminating_signal() {
                Some(signal) if is_service && forwarded == Some(signal) => 0,
                Some(signal) => SIGNAL_EXIT_BASE + signal,
                None => status.exit_status().unwrap_or(1),
            };
            return Ok(u8::try_from(code).unwrap_or(1));
        }
        for (signal, is_pending) in &requests {
            if is_pending.swap(false, Ordering::SeqCst) {
                forwarded = Some(signal.as_raw());
                kill_process(child, *signal).map_err(Error::io(FAILED))?;
            }
        }
        wake_ups.read_exact(&mut [0]).map_err(Error::io(FAILED))?;
    }
}
