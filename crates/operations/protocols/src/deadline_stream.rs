//! A socket with one deadline for a whole message. A time-out for each read would let a caller keep a connection for
//! ever, by sending a byte at a time.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// A socket whose reads and writes fail once its time is up.
pub struct DeadlineStream {
    socket: TcpStream,
    timeout: Duration,
    until: Instant,
}

impl DeadlineStream {
    /// Allows `timeout` from now on.
    pub fn new(socket: TcpStream, timeout: Duration) -> Self {
        Self { socket, timeout, until: Instant::now() + timeout }
    }

    /// Allows the whole time-out again.
    pub fn restart_timer(&mut self) {
        self.until = Instant::now() + self.timeout;
    }

    /// The socket. It keeps the time-outs of its last read and write: set your own.
    pub fn into_inner(self) -> TcpStream {
        self.socket
    }

    fn left(&self) -> io::Result<Option<Duration>> {
        let left = self.until.checked_duration_since(Instant::now());
        left.filter(|left| !left.is_zero()).map(Some).ok_or(io::ErrorKind::TimedOut.into())
    }
}

impl Read for DeadlineStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.socket.set_read_timeout(self.left()?)?;
        self.socket.read(into)
    }
}

impl Write for DeadlineStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.set_write_timeout(self.left()?)?;
        self.socket.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.socket.flush()
    }
}
