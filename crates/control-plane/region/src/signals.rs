//! The signals that stop a server.

use std::io::Read as _;
use std::os::unix::net::UnixStream;

use signal_hook::consts::{SIGINT, SIGTERM};
use strongroom_hsm::catch_signals;
use strongroom_provisioner::{Error, Result};

/// Catches SIGTERM and SIGINT from now on. Returns a function that waits for one of them.
pub fn catch_stop_signals() -> Result<impl FnOnce() + Send + 'static> {
    let failed = "cannot install the signal handlers";
    let (mut receiver, sender) = UnixStream::pair().map_err(Error::io(failed))?;
    catch_signals(&[(SIGTERM, None), (SIGINT, None)], &sender).map_err(Error::io(failed))?;
    Ok(move || drop(receiver.read_exact(&mut [0])))
}

/// Ends the process with status 0, without the C libraries' destructors. Those are not safe beside threads that still run.
pub fn exit_without_destructors() -> ! {
    signal_hook::low_level::exit(0)
}
