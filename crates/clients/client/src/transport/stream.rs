//! The bytes of one connection: TLS 1.3 with its handshake and checks, or a UNIX socket.

use std::{
    io::{self, BufRead, ErrorKind, IoSlice, Write},
    net::SocketAddr,
    sync::Arc,
    time::Instant,
};

use rustls::{
    ClientConfig, ClientConnection,
    client::Resumption,
    crypto::{
        CryptoProvider,
        aws_lc_rs::{self, cipher_suite, kx_group},
    },
    pki_types::ServerName,
    version::TLS13,
};
use strongroom_wire::{
    CHANNEL_BINDING_LABEL,
    read_buffer::{CiphertextBuffer, ReadBuffer},
};

use super::{
    connection::{RequestFailure, SLICE, broken, unsent},
    socket::{IoDirection, ReadMode, Socket, SocketReader},
};
use crate::{
    Error,
    config::{ClusterConfig, ServerAddress},
    trust::{self, CertificateError, PeerIdentity, TrustAnchor, client_certificate},
};

/// Ciphertext that waits for one write.
const TLS_WRITE_BYTES: usize = 256 * 1024;

pub(crate) enum Stream {
    Tls(Box<TlsStream>),
    Unix(Socket),
}

pub(crate) struct TlsStream {
    tls: ClientConnection,
    socket: Socket,
    ciphertext: CiphertextBuffer,
}

/// TLS settings of a cluster: made once, shared by its connections.
pub(crate) struct TlsSettings {
    config: Arc<ClientConfig>,
    pub(super) anchor: Arc<TrustAnchor>,
}

impl TlsSettings {
    pub(crate) fn new(anchor: TrustAnchor, cluster: &ClusterConfig) -> Result<Self, Error> {
        let (anchor, client) = (Arc::new(anchor), cluster.client_certificate.as_ref());
        let provider = CryptoProvider {
            cipher_suites: vec![
                cipher_suite::TLS13_AES_256_GCM_SHA384,
                cipher_suite::TLS13_AES_128_GCM_SHA256,
            ],
            // The hybrid first: a password that is recorded today stays secret when X25519 falls.
            kx_groups: vec![kx_group::X25519MLKEM768, kx_group::X25519, kx_group::SECP256R1],
            ..aws_lc_rs::default_provider()
        };
        let provider = Arc::new(provider);
        let own = client.map(|client| client_certificate::load(client, &provider)).transpose()?;
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(|e| Error::Config(format!("TLS: {e}")))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust::verifier(Arc::clone(&anchor))));
        let mut config = match own {
            Some(own) => config.with_client_cert_resolver(own),
            None => config.with_no_client_auth(),
        };
        // Every connection proves the HSM's identity again.
        config.resumption = Resumption::disabled();
        // Only a cluster of servers can change its CA.
        config.enable_sni = cluster.cluster_key_sequence.is_some();
        Ok(Self { config: Arc::new(config), anchor })
    }
}

/// Connects and verifies the peer, each before its deadline. Also returns the peer's socket address. Errors name the
/// configured one.
pub(crate) fn handshake(
    server: &ServerAddress,
    tls: &TlsSettings,
    deadlines: (Instant, Instant),
) -> Result<(TlsStream, PeerIdentity, SocketAddr), RequestFailure> {
    let name = tls.anchor.server_name();
    match try_handshake(server, tls, deadlines) {
        // The file has a new CA since this handshake named the former one.
        Err(_) if tls.anchor.server_name() != name => try_handshake(server, tls, deadlines),
        result => result,
    }
}

fn try_handshake(
    server: &ServerAddress,
    tls: &TlsSettings,
    (connect, deadline): (Instant, Instant),
) -> Result<(TlsStream, PeerIdentity, SocketAddr), RequestFailure> {
    let at = |what: String| format!("{server}: {what}");
    let (socket, peer) = Socket::tcp(server, connect).map_err(|e| unsent(at(e.to_string())))?;
    let (stream, identity) =
        TlsStream::handshake(socket, tls, deadline).map_err(|failure| match failure {
            RequestFailure::Lost { kind, sent, reason } => {
                RequestFailure::Lost { kind, sent, reason: at(reason) }
            }
            RequestFailure::Untrusted(Error::Trust(why)) => {
                RequestFailure::Untrusted(Error::Trust(at(why)))
            }
            other => other,
        })?;
    let outdated = |why| RequestFailure::Outdated(Error::Trust(at(format!("key sequence: {why}"))));
    tls.anchor.check_sequence(&identity).map_err(outdated)?;
    Ok((stream, identity, peer))
}

impl TlsStream {
    fn handshake(
        socket: Socket,
        tls: &TlsSettings,
        deadline: Instant,
    ) -> Result<(Self, PeerIdentity), RequestFailure> {
        socket.set_timeout(SLICE).map_err(unsent)?;
        // The HSM is known by the URI in its certificate; a host name plays no part.
        let name = ServerName::try_from(tls.anchor.server_name()).map_err(unsent)?;
        let config = Arc::clone(&tls.config);
        let mut connection = ClientConnection::new(config, name).map_err(unsent)?;
        connection.set_buffer_limit(Some(TLS_WRITE_BYTES));
        let mut stream = Self { tls: connection, socket, ciphertext: CiphertextBuffer::default() };
        while stream.tls.is_handshaking() {
            match stream.send() {
                Err(e) if e.kind() == ErrorKind::TimedOut && Instant::now() < deadline => continue,
                sent => sent.map_err(unsent)?,
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if Socket::wait_for(&[(&stream.socket, IoDirection::Read)], left)
                .map_err(unsent)?
                .is_none()
            {
                return Err(unsent("the TLS handshake timed out"));
            }
            match stream.tls.read_tls(&mut stream.socket) {
                Ok(0) => {
                    return Err(unsent(
                        "connection closed during the TLS handshake: check that the cluster's security group \
                         allows this address, and that the cluster is initialised",
                    ));
                }
                Ok(_) => {}
                Err(e) if e.kind() == ErrorKind::TimedOut => continue,
                Err(e) => return Err(unsent(e)),
            }
            if let Err(error) = stream.tls.process_new_packets() {
                // The alert tells the peer why. It need not arrive.
                let _ = stream.send();
                return Err(handshake_failure(error));
            }
        }
        let chain = stream.tls.peer_certificates().unwrap_or_default();
        let identity = trust::identity(&tls.anchor, chain).map_err(RequestFailure::Untrusted)?;
        Ok((stream, identity))
    }

    /// The channel binding that a ticket's proof signs.
    pub(crate) fn binding(&self) -> Result<[u8; 32], RequestFailure> {
        self.tls.export_keying_material([0; 32], CHANNEL_BINDING_LABEL, None).map_err(unsent)
    }

    fn read(&mut self, into: &mut ReadBuffer, mode: ReadMode) -> io::Result<bool> {
        let mut ciphertext = self.ciphertext.read_from(SocketReader(&mut self.socket, mode))?;
        if ciphertext.is_empty() {
            return Ok(false);
        }
        while !ciphertext.is_empty() {
            if self.tls.read_tls(&mut ciphertext)? == 0 {
                return Ok(false);
            }
            self.tls.process_new_packets().map_err(io::Error::other)?;
            let mut reader = self.tls.reader();
            while let Ok(plaintext @ [_, ..]) = reader.fill_buf() {
                let length = plaintext.len();
                into.extend(plaintext);
                reader.consume(length);
            }
        }
        // The peer may have asked for new keys.
        self.send()?;
        Ok(true)
    }

    fn send(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            self.tls.write_tls(&mut self.socket)?;
        }
        Ok(())
    }
}

/// Picks out the handshake errors that mean an untrusted peer.
fn handshake_failure(error: rustls::Error) -> RequestFailure {
    use rustls::{Error as TlsError, OtherError};
    let why = match &error {
        TlsError::InvalidCertificate(rustls::CertificateError::Other(OtherError(inner)))
            if inner.downcast_ref::<CertificateError>().is_some() =>
        {
            inner.to_string()
        }
        TlsError::InvalidMessage(_) => {
            "TLS: the peer does not speak TLS: check address and port".into()
        }
        TlsError::PeerIncompatible(_) => {
            format!("TLS: the peer does not support TLS 1.3, which is required: {error}")
        }
        TlsError::AlertReceived(rustls::AlertDescription::ProtocolVersion) => {
            "TLS: the peer does not support TLS 1.3, which is required".into()
        }
        TlsError::AlertReceived(_) => return unsent(error),
        _ => format!("TLS: {error}"),
    };
    RequestFailure::Untrusted(Error::Trust(why))
}

impl Stream {
    pub(crate) fn socket(&self) -> &Socket {
        match self {
            Self::Unix(socket) => socket,
            Self::Tls(stream) => &stream.socket,
        }
    }

    /// If nothing goes out for a [`SLICE`], `wait` decides whether to go on.
    pub(crate) fn write(
        &mut self,
        mut frames: &mut [IoSlice<'_>],
        wait: &mut dyn FnMut(&Socket) -> Result<(), RequestFailure>,
    ) -> Result<(), RequestFailure> {
        while !frames.is_empty() {
            let written = match self {
                Self::Unix(socket) => socket.write_vectored(frames),
                Self::Tls(stream) => stream.tls.writer().write_vectored(frames),
            };
            match written {
                // TLS accepts no more until its buffer is sent.
                Ok(taken) => IoSlice::advance_slices(&mut frames, taken),
                Err(e) if e.kind() == ErrorKind::TimedOut => wait(self.socket())?,
                Err(e) => return Err(broken(e)),
            }
            while let Self::Tls(stream) = self {
                match stream.send() {
                    Ok(()) => break,
                    Err(e) if e.kind() == ErrorKind::TimedOut => wait(&stream.socket)?,
                    Err(e) => return Err(broken(e)),
                }
            }
        }
        Ok(())
    }

    /// Reads from the socket once, and appends the plaintext, which may be none. `false`: the HSM has closed.
    pub(crate) fn read(&mut self, into: &mut ReadBuffer, mode: ReadMode) -> io::Result<bool> {
        match self {
            Self::Tls(stream) => stream.read(into, mode),
            Self::Unix(socket) => Ok(into.read_from(SocketReader(socket, mode))? > 0),
        }
    }

    /// Closes cleanly, as far as possible without waiting.
    pub(crate) fn close(&mut self) {
        if let Self::Tls(stream) = self {
            stream.tls.send_close_notify();
            let _ = stream.tls.write_tls(&mut stream.socket);
        }
    }
}
