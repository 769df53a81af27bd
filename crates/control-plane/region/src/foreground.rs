//! `strongroom up --foreground`: stays until all HSMs have ended, and ends them when it is told to.

use std::io::{ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use signal_hook::consts::{SIGCHLD, SIGINT, SIGTERM};
use strongroom_description::HsmDescription;
use strongroom_provisioner::directory::{Region, RestartMarker};
use strongroom_provisioner::driver::Supervisor;
use strongroom_provisioner::{Error, Progress, Result, driver};

use crate::{down, upgrade};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

const FAILED: &str = "cannot wait for the HSMs";

/// The signals that this process receives.
pub(crate) struct SignalListener {
    /// Has a byte for each signal.
    wake_ups: UnixStream,
    /// Whether a signal asked it to end.
    stop_requested: Arc<AtomicBool>,
}

impl SignalListener {
    /// From now on no signal ends this process by itself.
    pub(crate) fn listen() -> Result<Self> {
        let stop_requested = Arc::new(AtomicBool::new(false));
        let (wake_ups, waker) = UnixStream::pair().map_err(Error::io(FAILED))?;
        let flag = Some(&stop_requested);
        strongroom_hsm::catch_signals(&[(SIGTERM, flag), (SIGINT, flag), (SIGCHLD, None)], &waker)
            .map_err(Error::io(FAILED))?;
        Ok(Self { wake_ups, stop_requested })
    }
}

/// Waits until the HSMs have ended. One that ends by itself is reported; the others go on.
///
/// # Errors
/// If an HSM failed.
pub(crate) fn supervise(
    region: &Region,
    mut children: Vec<(HsmDescription, Child)>,
    mut signals: SignalListener,
    progress: &Progress,
) -> Result {
    let mut problems = Vec::new();
    let mut is_stopping = false;
    // Reported after the ends of the HSMs that did stop.
    let mut not_stopped: Vec<String> = Vec::new();
    loop {
        let mut left = Vec::new();
        for (hsm, mut child) in children {
            match child.try_wait().map_err(Error::io(FAILED))? {
                None => left.push((hsm, child)),
                Some(status) => {
                    progress.line(format_args!("{} exited: {status}", hsm.hsm_id));
                    if !status.success() {
                        problems.push(format!("{} exited: {status}", hsm.hsm_id));
                    }
                }
            }
        }
        children = left;
        let hsms = region.description()?.hsms;
        if children.is_empty() && !has_other_processes(region, &hsms) {
            // For an HSM that `upgrade` started, only a leftover pid file shows a crash. The service manager must see a
            // failure then, and also if `upgrade` has left an HSM stopped.
            let should_run = |hsm: &HsmDescription| {
                region.pid_file(hsm).exists() || RestartMarker::of(region, &hsm.hsm_id).exists()
            };
            let failed = hsms.iter().filter(|hsm| !is_stopping && should_run(hsm));
            problems.extend(
                failed.map(|hsm| format!("{} exited without `strongroom down`", hsm.hsm_id)),
            );
            break;
        }
        if signals.stop_requested.load(Ordering::Relaxed) && !is_stopping {
            is_stopping = true;
            let others = down::stop_services_and_api_clusters(region);
            let own = driver::stop_all(region, &hsms).into_iter().filter_map(Result::err);
            not_stopped = own.chain(others.err()).map(|e| e.to_string()).collect();
            continue;
        }
        if !not_stopped.is_empty() {
            break;
        }
        // The end of a process that another one has started is not signalled.
        let timeout = (children.len() < hsms.len()).then_some(POLL_INTERVAL);
        signals.wake_ups.set_read_timeout(timeout).map_err(Error::io(FAILED))?;
        match signals.wake_ups.read_exact(&mut [0]) {
            Err(e) if e.kind() != ErrorKind::WouldBlock => return Err(Error::io(FAILED)(e)),
            _ => {}
        }
    }
    problems.extend(not_stopped);
    Error::if_any(problems)
}

/// Whether HSMs run that others have started, as `strongroom upgrade` does.
fn has_other_processes(region: &Region, hsms: &[HsmDescription]) -> bool {
    hsms.iter().any(|hsm| Supervisor::new(region, hsm).process().is_some())
        || upgrade::is_in_progress(region)
}
