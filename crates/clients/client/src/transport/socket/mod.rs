//! A connected socket that is read and written with single system calls.
//!
//! `unix` and `windows` hold the platform code: reading, writing and TCP options.

use std::{
    io::{self, ErrorKind, Read},
    net::{SocketAddr, TcpStream, ToSocketAddrs},
    time::{Duration, Instant},
};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::config::{ServerAddress, file_cache};

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
use unix::Handle;
#[cfg(windows)]
use windows::Handle;

/// TCP probes a silent peer after this time …
const KEEPALIVE_IDLE: Duration = Duration::from_secs(15);
/// … again at this interval …
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// … and gives up after this many probes.
const KEEPALIVE_PROBES: u32 = 3;

/// Whether to wait for reading or writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IoDirection {
    Read,
    Write,
}

/// What a read does if nothing has come.
#[derive(Clone, Copy)]
pub(crate) enum ReadMode {
    /// It waits for the socket's timeout.
    Blocking,
    /// It times out at once.
    NonBlocking,
}

/// Reads a socket in one mode.
pub(crate) struct SocketReader<'a>(pub(crate) &'a mut Socket, pub(crate) ReadMode);

impl Read for SocketReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.1 {
            ReadMode::Blocking => self.0.read(buffer),
            ReadMode::NonBlocking => self.0.read_now(buffer),
        }
    }
}

/// A connected stream socket, closed on exec and when dropped; nothing else happens then.
pub(crate) struct Socket(Handle);

impl Socket {
    /// Connects over TCP, to the first address that answers before the deadline, and returns that too. A name is
    /// resolved anew each time.
    pub(crate) fn tcp(server: &ServerAddress, deadline: Instant) -> io::Result<(Self, SocketAddr)> {
        let mut last =
            io::Error::new(ErrorKind::NotFound, "the host name does not resolve to any address");
        for address in file_cache::ADDRESSES.of(server, look_up)? {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(io::Error::new(ErrorKind::TimedOut, "connection timed out"));
            }
            match TcpStream::connect_timeout(&address, left) {
                Ok(stream) => return Ok((Self::tuned(stream)?, address)),
                Err(e) => last = e,
            }
        }
        Err(last)
    }

    /// Whether the peer has sent something, or has closed. Does not wait.
    pub(crate) fn is_readable(&self) -> bool {
        match poll(&mut [PollFd::new(&self.0, PollFlags::IN)], Some(&Timespec::default())) {
            Ok(0) | Err(rustix::io::Errno::INTR) => false,
            #[cfg(unix)]
            Err(rustix::io::Errno::INVAL) => !self.is_quiet(),
            _ => true,
        }
    }

    /// Waits until one of `sockets` has something to read (or room to write), and says which; `None` if the time is
    /// over first.
    pub(crate) fn wait_for(
        sockets: &[(&Self, IoDirection)],
        timeout: Duration,
    ) -> io::Result<Option<usize>> {
        let deadline = Instant::now() + timeout;
        let mut polled: Vec<PollFd<'_>> = sockets
            .iter()
            .map(|(socket, direction)| {
                let flags = match direction {
                    IoDirection::Read => PollFlags::IN,
                    IoDirection::Write => PollFlags::OUT,
                };
                PollFd::new(&socket.0, flags)
            })
            .collect();
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let timeout = Timespec::try_from(left).map_err(io::Error::other)?;
            match poll(&mut polled, Some(&timeout)) {
                Ok(0) => return Ok(None),
                Ok(_) => return Ok(polled.iter().position(|fd| !fd.revents().is_empty())),
                Err(rustix::io::Errno::INTR) => {}
                // `poll` takes no more descriptors than `RLIMIT_NOFILE`, which sandboxes set to 0.
                #[cfg(unix)]
                Err(rustix::io::Errno::INVAL) => match Self::select(sockets, left) {
                    Err(e) if e.kind() == ErrorKind::Interrupted => {}
                    selected => return selected,
                },
                Err(e) => return Err(e.into()),
            }
        }
    }
}

fn look_up(server: &ServerAddress) -> io::Result<Vec<SocketAddr>> {
    Ok((server.hostname.as_str(), server.port).to_socket_addrs()?.collect())
}
