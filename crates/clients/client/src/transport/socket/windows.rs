//! Windows' sockets.
//!
//! Windows leaves a socket undefined after its own time-out (SO_RCVTIMEO). So these sockets never block: we poll them.

use std::{
    cell::Cell,
    io::{self, ErrorKind, Read, Write},
    net::TcpStream,
    os::windows::io::{AsSocket, BorrowedSocket, OwnedSocket},
    time::Duration,
};

use rustix::{
    io::Errno,
    net::{RecvFlags, SendFlags, recv, send, sockopt},
};

use super::{IoDirection, KEEPALIVE_IDLE, KEEPALIVE_INTERVAL, KEEPALIVE_PROBES, Socket};

/// A socket with its time limit.
pub(super) struct Handle {
    socket: OwnedSocket,
    timeout: Cell<Duration>,
}

impl AsSocket for Handle {
    fn as_socket(&self) -> BorrowedSocket<'_> {
        self.socket.as_socket()
    }
}

impl Socket {
    pub(super) fn tuned(stream: TcpStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        let socket = OwnedSocket::from(stream);
        sockopt::set_tcp_nodelay(&socket, true)?;
        sockopt::set_socket_keepalive(&socket, true)?;
        // Windows before 10 has one setting for the whole system instead. Pings find a dead HSM.
        let _ = sockopt::set_tcp_keepidle(&socket, KEEPALIVE_IDLE);
        let _ = sockopt::set_tcp_keepintvl(&socket, KEEPALIVE_INTERVAL);
        let _ = sockopt::set_tcp_keepcnt(&socket, KEEPALIVE_PROBES);
        Ok(Self(Handle { socket, timeout: Cell::new(Duration::MAX) }))
    }

    /// Reads and writes fail with [`ErrorKind::TimedOut`] after this time without progress.
    pub(crate) fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.0.timeout.set(timeout);
        Ok(())
    }

    pub(super) fn read_now(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_readable() { self.read(buffer) } else { Err(ErrorKind::TimedOut.into()) }
    }

    /// Repeats a call until it is done, or nothing has moved for the time limit.
    fn with_retries(
        &self,
        direction: IoDirection,
        mut call: impl FnMut(&Handle) -> Result<usize, Errno>,
    ) -> io::Result<usize> {
        loop {
            match call(&self.0) {
                Ok(bytes) => return Ok(bytes),
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => {
                    if Self::wait_for(&[(self, direction)], self.0.timeout.get())?.is_none() {
                        return Err(ErrorKind::TimedOut.into());
                    }
                }
                Err(e) => return Err(e.into()),
            }
        }
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.with_retries(IoDirection::Read, |socket| {
            recv(socket, &mut *buffer, RecvFlags::empty()).map(|(_, bytes)| bytes)
        })
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.with_retries(IoDirection::Write, |socket| send(socket, bytes, SendFlags::empty()))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
