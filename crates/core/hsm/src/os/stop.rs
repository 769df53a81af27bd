//! How an HSM is told to stop: SIGTERM, SIGINT, or the provisioner's request. All three become a
//! byte in one socket pair, which the accept loop polls beside its listeners.

use std::io::Write;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use signal_hook::consts::{SIGINT, SIGTERM};

use super::signals::catch_signals;
use crate::Error;

/// Asks the process to stop.
#[derive(Clone)]
pub(crate) struct StopHandle(Arc<UnixStream>);

/// Readable when the process must stop.
pub(crate) struct StopRequest(UnixStream);

impl StopHandle {
    /// Requests a clean stop. If the socket is full, many requests are already waiting.
    pub(crate) fn request(&self) {
        let _ = (&*self.0).write(&[1]);
    }

    /// A handle whose requests nobody receives.
    #[cfg(test)]
    pub(crate) fn disconnected() -> Self {
        Self(Arc::new(UnixStream::pair().unwrap().0))
    }
}

impl AsFd for StopRequest {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Takes over SIGTERM and SIGINT.
///
/// # Errors
/// If the system fails.
pub(crate) fn install() -> Result<(StopHandle, StopRequest), Error> {
    let failed = "cannot install signal handlers";
    let (receiver, sender) = UnixStream::pair().map_err(Error::io(failed))?;
    sender.set_nonblocking(true).map_err(Error::io(failed))?;
    catch_signals(&[(SIGTERM, None), (SIGINT, None)], &sender).map_err(Error::io(failed))?;
    Ok((StopHandle(Arc::new(sender)), StopRequest(receiver)))
}

/// A thread for periodic work. Dropping this stops the thread and waits for it.
pub(crate) struct PeriodicThread(Option<(Sender<()>, JoinHandle<()>)>);

impl PeriodicThread {
    /// Runs `work`. Its argument sleeps for `period`, and returns `false` when the thread must stop.
    pub(crate) fn spawn(
        name: &str,
        period: Duration,
        work: impl FnOnce(&dyn Fn() -> bool) + Send + 'static,
    ) -> Result<Self, Error> {
        let (stop, stopped) = channel();
        let run = move || work(&|| stopped.recv_timeout(period) == Err(RecvTimeoutError::Timeout));
        let thread = Builder::new().name(name.to_owned()).spawn(run);
        Ok(Self(Some((stop, thread.map_err(Error::io("cannot start a thread"))?))))
    }
}

impl Drop for PeriodicThread {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}
