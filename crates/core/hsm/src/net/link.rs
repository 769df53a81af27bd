//! One connection as frames see it: plaintext in, plaintext out, over TLS or a UNIX socket.
//!
//! Each round trip costs one read and one write of the system if the kernel allows: a batch is read at once,
//! and its replies leave in one gathered write.

use std::io::{self, BufRead, IoSlice, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{RecvFlags, recv};
use rustls::ServerConnection;
use strongroom_wire::CHANNEL_BINDING_LABEL;
use strongroom_wire::read_buffer::{CiphertextBuffer, ReadBuffer};

use crate::certificates::client_chain::ClientAnchors;

/// A peer that takes no reply for this long is gone.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// A connected stream of either kind, shared with the registry that stops it.
pub(crate) enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Socket {
    /// Sets the common options: no delay of small frames, keep-alive, and a write time-out.
    pub(crate) fn prepare(&self) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => {
                stream.set_nodelay(true)?;
                rustix::net::sockopt::set_socket_keepalive(stream, true)?;
                rustix::net::sockopt::set_tcp_keepidle(stream, Duration::from_secs(60))?;
                stream.set_write_timeout(Some(WRITE_TIMEOUT))
            }
            Self::Unix(stream) => stream.set_write_timeout(Some(WRITE_TIMEOUT)),
        }
    }

    /// Sets the read time-out; `None` waits for ever.
    pub(crate) fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => stream.set_read_timeout(timeout),
            Self::Unix(stream) => stream.set_read_timeout(timeout),
        }
    }

    /// Whether the peer has closed both directions.
    pub(crate) fn has_hung_up(&self) -> bool {
        poll(&mut [PollFd::new(self, PollFlags::HUP)], Some(&Timespec::default())) == Ok(1)
    }

    /// Ends reading: a thread that waits for a request sees the end, one that works can still
    /// answer. The peer may be gone already, which is as good.
    pub(crate) fn stop_reading(&self) {
        let _ = match self {
            Self::Tcp(stream) => stream.shutdown(Shutdown::Read),
            Self::Unix(stream) => stream.shutdown(Shutdown::Read),
        };
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Tcp(stream) => stream.as_fd(),
            Self::Unix(stream) => stream.as_fd(),
        }
    }
}

/// Reads a socket with these flags.
struct SocketReader<'a>(&'a Socket, RecvFlags);

impl Read for SocketReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match retry_on_intr(|| recv(self.0, &mut *buffer, self.1)) {
            // The system reports a read time-out this way.
            Err(Errno::AGAIN) => Err(io::ErrorKind::TimedOut.into()),
            result => Ok(result?.1),
        }
    }
}

impl Write for &Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Socket::Tcp(stream) => (&mut &*stream).write(bytes),
            Socket::Unix(stream) => (&mut &*stream).write(bytes),
        }
    }

    fn write_vectored(&mut self, bytes: &[IoSlice<'_>]) -> io::Result<usize> {
        // `send` is cheaper than `writev`.
        if let [only] = bytes {
            return self.write(only);
        }
        match self {
            Socket::Tcp(stream) => (&mut &*stream).write_vectored(bytes),
            Socket::Unix(stream) => (&mut &*stream).write_vectored(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Plaintext over a connection.
pub(crate) trait Link {
    /// Waits for something to come, until `deadline` if there is one, and appends its plaintext, which may be none.
    /// `false`: the peer has closed.
    fn receive(&mut self, into: &mut ReadBuffer, deadline: Option<Instant>) -> io::Result<bool>;

    /// As [`Link::receive`], with these flags and the socket's present timeout.
    fn read(&mut self, into: &mut ReadBuffer, flags: RecvFlags) -> io::Result<bool>;

    /// As [`Link::receive`], without waiting. `None` if nothing has come.
    fn try_receive(&mut self, into: &mut ReadBuffer) -> Option<io::Result<bool>> {
        match self.read(into, RecvFlags::DONTWAIT) {
            Err(e) if e.kind() == io::ErrorKind::TimedOut => None,
            result => Some(result),
        }
    }

    /// Sends all of `slices`.
    fn send(&mut self, slices: &mut [IoSlice<'_>]) -> io::Result<()>;

    /// Closes cleanly. Best effort.
    fn close(&mut self);
}

/// TLS 1.3 over TCP, as the server.
pub(crate) struct TlsLink {
    socket: Arc<Socket>,
    tls: ServerConnection,
    ciphertext: CiphertextBuffer,
    timed: bool,
}

impl TlsLink {
    /// Completes the handshake before `deadline`.
    ///
    /// # Errors
    /// If the peer or the connection fails. The peer gets a TLS alert if one applies.
    pub(crate) fn accept(
        socket: Arc<Socket>,
        config: Arc<rustls::ServerConfig>,
        received: &mut ReadBuffer,
        deadline: Instant,
    ) -> io::Result<Self> {
        let mut tls = ServerConnection::new(config).map_err(io::Error::other)?;
        // A reply is bounded by the frame limit, and encrypted whole.
        tls.set_buffer_limit(None);
        let mut link = Self { socket, tls, ciphertext: CiphertextBuffer::default(), timed: false };
        // The first request may come in one piece with the peer's last handshake message.
        while link.tls.is_handshaking() {
            if !link.receive(received, Some(deadline))? {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(link)
    }

    /// The 32 bytes that bind a login to this connection (RFC 8446, section 7.5).
    ///
    /// # Errors
    /// Only before the handshake is complete.
    pub(crate) fn channel_binding(&self) -> Result<[u8; 32], rustls::Error> {
        self.tls.export_keying_material([0; 32], CHANNEL_BINDING_LABEL, None)
    }

    /// The trust anchor of the client's certificate; `None` if it gave none.
    ///
    /// # Errors
    /// If no anchor fits. That happens only if the anchors changed after the handshake.
    pub(crate) fn anchor(&self, anchors: &ClientAnchors) -> io::Result<Option<u32>> {
        let now = strongroom_pki::calendar::now();
        let chain = self.tls.peer_certificates();
        let anchor = chain.map(|chain| anchors.anchor_of(chain, now));
        anchor.transpose().map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            self.tls.write_tls(&mut &*self.socket)?;
        }
        Ok(())
    }
}

impl Link for TlsLink {
    fn receive(&mut self, into: &mut ReadBuffer, deadline: Option<Instant>) -> io::Result<bool> {
        set_deadline(&self.socket, deadline, &mut self.timed)?;
        self.read(into, RecvFlags::empty())
    }

    fn read(&mut self, into: &mut ReadBuffer, flags: RecvFlags) -> io::Result<bool> {
        let mut ciphertext = self.ciphertext.read_from(SocketReader(&self.socket, flags))?;
        let mut open = !ciphertext.is_empty();
        while !ciphertext.is_empty() {
            self.tls.read_tls(&mut ciphertext)?;
            let state = match self.tls.process_new_packets() {
                Ok(state) => state,
                Err(e) => {
                    // The alert that tells the peer why.
                    let _ = self.flush();
                    return Err(io::Error::new(io::ErrorKind::InvalidData, e));
                }
            };
            let mut waiting = state.plaintext_bytes_to_read();
            let mut reader = self.tls.reader();
            while waiting > 0 {
                let plaintext = reader.fill_buf()?;
                let length = plaintext.len();
                into.extend(plaintext);
                reader.consume(length);
                waiting = waiting.saturating_sub(length.max(1));
            }
            if state.peer_has_closed() {
                open = false;
                break;
            }
        }
        self.flush()?;
        Ok(open)
    }

    fn send(&mut self, slices: &mut [IoSlice<'_>]) -> io::Result<()> {
        write_all(self.tls.writer(), slices)?;
        self.flush()
    }

    fn close(&mut self) {
        self.tls.send_close_notify();
        let _ = self.flush();
    }
}

/// A UNIX socket, whose peer's user has been checked.
pub(crate) struct UnixLink {
    socket: Arc<Socket>,
    timed: bool,
}

impl UnixLink {
    pub(crate) fn new(socket: Arc<Socket>) -> Self {
        Self { socket, timed: false }
    }
}

impl Link for UnixLink {
    fn receive(&mut self, into: &mut ReadBuffer, deadline: Option<Instant>) -> io::Result<bool> {
        set_deadline(&self.socket, deadline, &mut self.timed)?;
        self.read(into, RecvFlags::empty())
    }

    fn read(&mut self, into: &mut ReadBuffer, flags: RecvFlags) -> io::Result<bool> {
        Ok(into.read_from(SocketReader(&self.socket, flags))? > 0)
    }

    fn send(&mut self, slices: &mut [IoSlice<'_>]) -> io::Result<()> {
        write_all(&*self.socket, slices)
    }

    fn close(&mut self) {}
}

/// `Write::write_all_vectored` is not stable.
fn write_all(mut writer: impl Write, mut slices: &mut [IoSlice<'_>]) -> io::Result<()> {
    while !slices.is_empty() {
        match writer.write_vectored(slices) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => IoSlice::advance_slices(&mut slices, written),
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Bounds the next read by the time left until `deadline`. Without one the socket is left alone, so that a round trip
/// costs no further system call.
fn set_deadline(socket: &Socket, deadline: Option<Instant>, timed: &mut bool) -> io::Result<()> {
    match deadline {
        Some(deadline) => {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            *timed = true;
            socket.set_read_timeout(Some(left))
        }
        None if *timed => {
            *timed = false;
            socket.set_read_timeout(None)
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use crate::certificates::client_chain::verifier;
    use std::net::TcpListener;
    use std::time::SystemTime;

    use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

    use super::*;
    use crate::certificates::{LeafContent, P256Key, local_owner};
    use crate::net::tls;

    const CLUSTER: &str = "cluster-abcdefghijk";

    /// A server's configuration, and a client's that trusts its owner as any TLS client would.
    fn configs() -> (Arc<rustls::ServerConfig>, Arc<ClientConfig>) {
        let key = P256Key::generate("test key").unwrap();
        let owner = local_owner(&key, CLUSTER).unwrap();
        let leaf = LeafContent {
            cluster_id: CLUSTER.to_owned(),
            hsm_id: "hsm-abcdefghijk".to_owned(),
            addresses: vec!["127.0.0.1".parse().unwrap()],
        };
        let leaf = leaf.issue(&key, &owner.cluster_certificate, SystemTime::now()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(owner.trust_anchor.into()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let anyone = ClientAnchors::of(&strongroom_vault::State::new());
        let anyone = Arc::new(verifier(Arc::new(anyone)));
        (tls::server(anyone, Arc::new(leaf)).unwrap(), Arc::new(client))
    }

    fn pair() -> (Arc<Socket>, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let theirs = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (Arc::new(Socket::Tcp(listener.accept().unwrap().0)), theirs)
    }

    #[test]
    fn data_of_many_records_arrives_whole_both_ways() {
        let (server, client) = configs();
        let (ours, theirs) = pair();
        let sent: Vec<u8> = (0..100_000_u32).map(|i| i.to_le_bytes()[0]).collect();
        let framed = [&100_000_u32.to_be_bytes()[..], &sent].concat();
        let peer = std::thread::spawn(move || {
            let name = std::net::IpAddr::from([127, 0, 0, 1]).into();
            let connection = ClientConnection::new(client, name).unwrap();
            let mut stream = StreamOwned::new(connection, theirs);
            stream.write_all(&framed).unwrap();
            let mut back = vec![0; framed.len()];
            stream.read_exact(&mut back).unwrap();
            assert!(back == framed);
            stream.conn.export_keying_material([0; 32], CHANNEL_BINDING_LABEL, None).unwrap()
        });
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut received = ReadBuffer::default();
        let mut link = TlsLink::accept(ours, server, &mut received, deadline).unwrap();
        while received.payload(200_000).unwrap().is_none() {
            assert!(link.receive(&mut received, None).unwrap());
        }
        let payload = received.payload(200_000).unwrap().unwrap();
        assert!(payload == sent);
        let reply = [&100_000_u32.to_be_bytes()[..], payload].concat();
        link.send(&mut [IoSlice::new(&reply)]).unwrap();
        assert_eq!(link.channel_binding().unwrap(), peer.join().unwrap());
    }

    #[test]
    fn a_peer_that_never_shakes_hands_is_dropped() {
        let (server, _) = configs();
        let (ours, _theirs) = pair();
        let soon = Instant::now() + Duration::from_millis(20);
        let error = TlsLink::accept(ours, server, &mut ReadBuffer::default(), soon).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
