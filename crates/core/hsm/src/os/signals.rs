//! Signal handlers that wake a thread through a socket.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use nix::sys::signal::{SigSet, SigmaskHow};

/// From now on each of these signals sets its flag, if it has one, and then writes a byte to `waker`.
/// A thread that starts before this call must start within [`with_signals_blocked`].
///
/// # Errors
/// If the system fails.
pub fn catch_signals(
    signals: &[(i32, Option<&Arc<AtomicBool>>)],
    waker: &UnixStream,
) -> io::Result<()> {
    // signal-hook installs its handler before it stores the action, and drops a signal that arrives in between.
    with_signals_blocked(|| {
        for &(signal, flag) in signals {
            if let Some(flag) = flag {
                signal_hook::flag::register(signal, Arc::clone(flag))?;
            }
            signal_hook::low_level::pipe::register(signal, waker.try_clone()?)?;
        }
        Ok(())
    })
}

/// Runs `work` while this thread blocks all signals. Threads that it starts keep them blocked.
///
/// # Errors
/// If `work` or the system fails.
pub fn with_signals_blocked(work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let previous_mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let result = work();
    previous_mask.thread_set_mask()?;
    result
}
