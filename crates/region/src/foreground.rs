//! `strongroom up --foreground`: stays until all HSMs have ended, and ends them when it is told to.

use std::io::{ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use signal_hook::consts::{SIGCHLD, SIGINT, SIGTERM};

use crate::error::Error;
use crate::process::Process;
use crate::region::{HsmDescription, Region};
use crate::steps::say;
use crate::{fleet, upgrade};

const LOOK_AGAIN: Duration = Duration::from_secs(1);

const FAILED: &str = "waiting for the HSMs";

/// The signals that this process receives.
pub(crate) struct Signals {
    /// Has a byte for each signal.
    woken: UnixStream,
    /// Whether a signal asked it to end.
    told: Arc<AtomicBool>,
}

impl Signals {
    /// From now on no signal ends this process by itself.
    ///
    /// # Errors
    /// If the system does not allow it.
    pub(crate) fn listen() -> Result<Self, Error> {
        let told = Arc::new(AtomicBool::new(false));
        // Before the wake-up, because the woken thread reads this.
        for signal in [SIGTERM, SIGINT] {
            signal_hook::flag::register(signal, Arc::clone(&told)).map_err(Error::io(FAILED))?;
        }
        let (woken, waker) = UnixStream::pair().map_err(Error::io(FAILED))?;
        for signal in [SIGTERM, SIGINT, SIGCHLD] {
            let waker = waker.try_clone().map_err(Error::io(FAILED))?;
            signal_hook::low_level::pipe::register(signal, waker).map_err(Error::io(FAILED))?;
        }
        Ok(Self { woken, told })
    }
}

/// A stream that has a byte when this process is told to stop.
pub(crate) fn stop_signals() -> Result<UnixStream, Error> {
    let failed = "waiting for signals";
    let (told, teller) = UnixStream::pair().map_err(Error::io(failed))?;
    for signal in [SIGTERM, SIGINT] {
        let teller = teller.try_clone().map_err(Error::io(failed))?;
        signal_hook::low_level::pipe::register(signal, teller).map_err(Error::io(failed))?;
    }
    Ok(told)
}

/// Waits until the HSMs have ended. One that ends by itself is reported; the others go on.
///
/// # Errors
/// If an HSM failed.
pub(crate) fn stay(
    region: &Region,
    mut children: Vec<(HsmDescription, Child)>,
    mut signals: Signals,
) -> Result<(), Error> {
    let mut problems = Vec::new();
    let mut asked = false;
    // Reported after the ends of the HSMs that did stop.
    let mut not_stopped: Vec<String> = Vec::new();
    loop {
        let mut left = Vec::new();
        for (hsm, mut child) in children {
            match child.try_wait().map_err(Error::io(FAILED))? {
                None => left.push((hsm, child)),
                Some(status) => {
                    say(format_args!("{} has ended: {status}", hsm.hsm_id));
                    if !status.success() {
                        problems.push(format!("{} has ended: {status}", hsm.hsm_id));
                    }
                }
            }
        }
        children = left;
        let hsms = region.description()?.hsms;
        if children.is_empty() && !goes_on(region, &hsms) {
            // For an HSM that `upgrade` started, only a leftover pid file shows a crash. The service manager must see a
            // failure then.
            let failed = hsms.iter().filter(|hsm| !asked && region.pid_file(hsm).exists());
            problems.extend(
                failed.map(|hsm| format!("{} has ended without `strongroom down`", hsm.hsm_id)),
            );
            break;
        }
        if signals.told.load(Ordering::Relaxed) && !asked {
            asked = true;
            let others = crate::down::stop_api_here(region);
            let own = fleet::stop(region, &hsms).into_iter().filter_map(Result::err);
            not_stopped = own.chain(others.err()).map(|e| e.to_string()).collect();
            continue;
        }
        if !not_stopped.is_empty() {
            break;
        }
        // The end of a process that another one has started is not signalled.
        let patience = (children.len() < hsms.len()).then_some(LOOK_AGAIN);
        signals.woken.set_read_timeout(patience).map_err(Error::io(FAILED))?;
        match signals.woken.read_exact(&mut [0]) {
            Err(e) if e.kind() != ErrorKind::WouldBlock => return Err(Error::io(FAILED)(e)),
            _ => {}
        }
    }
    problems.extend(not_stopped);
    if problems.is_empty() { Ok(()) } else { Err(Error::Broken(problems)) }
}

/// Whether HSMs run that others have started, as `strongroom upgrade` does.
fn goes_on(region: &Region, hsms: &[HsmDescription]) -> bool {
    hsms.iter().any(|hsm| Process::of(region, hsm).is_some()) || upgrade::is_under_way(region)
}
