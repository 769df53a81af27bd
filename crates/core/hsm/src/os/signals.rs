//! Signal handlers that wake a thread through a socket.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use nix::sys::signal::{SigSet, SigmaskHow};

/// From now on each of these signals sets its flag, if it has one, and then writes a byte to `waker`.
/// Call this before starting threads, because only the calling thread defers a signal that arrives meanwhile.
///
/// # Errors
/// If the system fails.
pub fn catch_signals(
    signals: &[(i32, Option<&Arc<AtomicBool>>)],
    waker: &UnixStream,
) -> io::Result<()> {
    // signal-hook installs its handler before it stores the action, and drops a signal that arrives in between.
    let previous_mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let registered = signals.iter().try_for_each(|&(signal, flag)| {
        if let Some(flag) = flag {
            signal_hook::flag::register(signal, Arc::clone(flag))?;
        }
        signal_hook::low_level::pipe::register(signal, waker.try_clone()?).map(drop)
    });
    previous_mask.thread_set_mask()?;
    registered
}
