//! The accept loop: one thread that waits for connections, for the request to stop and, on a local
//! HSM, for the end of idle time; and a thread for each connection.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::thread::Builder;
use std::time::{Duration, Instant, SystemTime};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use strongroom_engine::{Channel, Engine};
use strongroom_vault::{Phase, Replicator as _};
use strongroom_wire::limits::{CONNECTIONS_MAX, HANDSHAKE_MS_MAX};
use strongroom_wire::read_buffer::ReadBuffer;

use crate::Error;
use crate::backup::BackupKeys;
use crate::certificates::client_chain::ClientAnchors;
use crate::hsm::Hsm;
use crate::net::link::{Socket, TlsLink, UnixLink};
use crate::net::local_socket::{LocalSocket, accept_own_user};
use crate::net::registry::ConnectionRegistry;
use crate::net::request_loop::{CloseReason, serve};
use crate::os::stop::StopRequest;
use crate::server::administration::AdminService;
use crate::server::clients::ClientService;
use crate::server::shares::connections::{ConnectionSlot, REFUSED_MAX};
use crate::softhsm2::{TokenRegistry, TokenService, connector};

/// Stack of a connection's thread. The deepest use is aws-lc's RSA-4096 and P-521 arithmetic, some
/// 30 KiB; big buffers are on the heap.
const STACK_BYTES: usize = 512 * 1024;
/// Administration needs one connection; some more for a provisioner that lost one.
const ADMINISTRATORS_MAX: usize = 16;
/// The pause after accept ran out of descriptors, so that connections can end.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The time that running requests get when the HSM stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A listening socket and its service.
pub(crate) enum Listener {
    /// Port 2223.
    Clients { listener: TcpListener, hsm: Arc<Hsm> },
    /// Port 2224.
    Administration { listener: TcpListener, port: AdminPort },
    /// The UNIX socket of a local HSM, which ends after `idle` without a connection.
    Local { socket: LocalSocket, hsm: Arc<Hsm>, idle: Duration },
    /// The abstract socket of a token directory's process, which ends in the same way.
    TokenDirectory { listener: UnixListener, tokens: Arc<TokenRegistry>, idle: Duration },
}

/// What the connections to port 2224 share.
#[derive(Clone)]
pub(crate) struct AdminPort {
    pub(crate) hsm: Arc<Hsm>,
    pub(crate) tls: Arc<rustls::ServerConfig>,
    pub(crate) backup_keys: Arc<BackupKeys>,
}

/// Binds a TCP listener for the accept loop.
///
/// # Errors
/// [`Error::Listen`].
pub(crate) fn bind(address: SocketAddr) -> Result<TcpListener, Error> {
    let failed = |source| Error::Listen { address: address.to_string(), source };
    let listener = TcpListener::bind(address).map_err(failed)?;
    listener.set_nonblocking(true).map_err(failed)?;
    Ok(listener)
}

/// Accepts until the request to stop, or until a local HSM has been idle for long; then calls
/// `ending`, lets requests in progress end, and returns.
///
/// # Errors
/// If the system cannot poll.
pub(crate) fn accept_until_stopped(
    listeners: &mut [Listener],
    clients: &Arc<ConnectionRegistry>,
    stop: &StopRequest,
    ending: impl FnOnce(),
) -> Result<(), Error> {
    let administrators = ConnectionRegistry::new();
    loop {
        let timeout = idle_timeout(listeners, clients);
        if wait(listeners, stop, timeout)? {
            break;
        }
        for listener in &*listeners {
            while listener.accept(clients, &administrators) {}
        }
        if timeout.is_some() && !keep_running(listeners, clients, &administrators)? {
            tracing::info!("exiting: the idle timeout has passed");
            break;
        }
    }
    ending();
    if !(clients.stop(STOP_TIMEOUT) && administrators.stop(STOP_TIMEOUT)) {
        tracing::warn!(
            "stopping with requests that are still running after {} s",
            STOP_TIMEOUT.as_secs()
        );
    }
    Ok(())
}

/// How long to wait at most; `None` if nothing ends by itself.
fn idle_timeout(listeners: &[Listener], clients: &ConnectionRegistry) -> Option<Duration> {
    listeners.iter().find_map(|listener| match listener {
        // With an open connection, the idle time-out is at least `idle` away.
        Listener::Local { idle, .. } | Listener::TokenDirectory { idle, .. } => {
            Some(clients.idle_for().map_or(*idle, |passed| idle.saturating_sub(passed)))
        }
        _ => None,
    })
}

/// Waits for a connection, the timeout or a stop request. Returns whether the process must stop.
fn wait(
    listeners: &[Listener],
    stop: &StopRequest,
    timeout: Option<Duration>,
) -> Result<bool, Error> {
    let mut polled: Vec<PollFd<'_>> = std::iter::once(stop.as_fd())
        .chain(listeners.iter().map(Listener::descriptor))
        .map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN))
        .collect();
    // Rounded up, so that a wait ends after the time, not just before it.
    let timespec =
        timeout.and_then(|timeout| Timespec::try_from(timeout + Duration::from_millis(1)).ok());
    match poll(&mut polled, timespec.as_ref()) {
        Ok(_) | Err(rustix::io::Errno::INTR) => {}
        Err(e) => return Err(Error::io("cannot wait for connections")(e)),
    }
    Ok(polled.first().is_some_and(|fd| !fd.revents().is_empty()))
}

/// Whether a local HSM goes on. At the end of idle time it first takes its socket away; a client
/// that had connected just then is served, and the socket put back.
fn keep_running(
    listeners: &mut [Listener],
    clients: &Arc<ConnectionRegistry>,
    administrators: &Arc<ConnectionRegistry>,
) -> Result<bool, Error> {
    for listener in listeners {
        let (Listener::Local { idle, .. } | Listener::TokenDirectory { idle, .. }) = &*listener
        else {
            continue;
        };
        if let Listener::TokenDirectory { .. } = &*listener {
            // The search for a safe prime can take hours, and can't be cancelled.
            clients.forget_if_all_hung_up();
        }
        if clients.idle_for().is_none_or(|passed| passed < *idle) {
            continue;
        }
        if let Listener::Local { socket, .. } = &*listener {
            socket.remove();
        }
        if !listener.accept(clients, administrators) {
            return Ok(false);
        }
        while listener.accept(clients, administrators) {}
        if let Listener::Local { socket, .. } = listener {
            socket.bind_again()?;
        }
    }
    Ok(true)
}

impl Listener {
    fn descriptor(&self) -> BorrowedFd<'_> {
        match self {
            Self::Clients { listener, .. } | Self::Administration { listener, .. } => {
                listener.as_fd()
            }
            Self::Local { socket, .. } => socket.listener().as_fd(),
            Self::TokenDirectory { listener, .. } => listener.as_fd(),
        }
    }

    /// Accepts one connection. Returns whether more may be waiting.
    fn accept(
        &self,
        clients: &Arc<ConnectionRegistry>,
        administrators: &Arc<ConnectionRegistry>,
    ) -> bool {
        let accepted = match self {
            Self::Clients { listener, hsm } => accept_from(listener, |from| hsm.lets_in(from)),
            Self::Administration { listener, port } => {
                accept_from(listener, |from| port.hsm.allows_provisioner_from(from))
            }
            Self::Local { socket, .. } => accept_own_user(socket.listener()),
            Self::TokenDirectory { listener, .. } => accept_own_user(listener),
        };
        let (socket, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(e) => return retry_accept(&e),
        };
        let socket = Arc::new(socket);
        let (context, connections) = match self {
            Self::Clients { hsm, .. } => {
                let address = peer.parse::<SocketAddr>().ok().map(|it| it.ip());
                let Some(slot) =
                    address.and_then(|it| ConnectionSlot::open(&hsm.shares, &socket, it))
                else {
                    return true;
                };
                (ConnectionContext::Client(Arc::clone(hsm), slot), clients)
            }
            Self::Local { hsm, .. } => (ConnectionContext::Local(Arc::clone(hsm)), clients),
            Self::TokenDirectory { tokens, .. } => {
                (ConnectionContext::TokenDirectory(Arc::clone(tokens)), clients)
            }
            Self::Administration { port, .. } => {
                (ConnectionContext::Administrator(port.clone()), administrators)
            }
        };
        context.spawn(socket, peer, connections);
        true
    }
}

/// Accepts a connection if the security group allows its source.
fn accept_from(
    listener: &TcpListener,
    lets_in: impl FnOnce(IpAddr) -> bool,
) -> io::Result<(Socket, String)> {
    let (stream, peer) = listener.accept()?;
    // A listener on `::` gives IPv4 callers an IPv6 form.
    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
    if !lets_in(peer.ip()) {
        tracing::info!(%peer, "refused a connection: the cluster's security group does not allow its address");
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    Ok((Socket::Tcp(stream), peer.to_string()))
}

/// Whether to accept again at once after a failure.
fn retry_accept(error: &io::Error) -> bool {
    match error.kind() {
        io::ErrorKind::WouldBlock => false,
        // The peer went away between its connect and our accept; or it is not ours to serve.
        io::ErrorKind::ConnectionAborted
        | io::ErrorKind::Interrupted
        | io::ErrorKind::PermissionDenied => true,
        _ => {
            tracing::warn!("cannot accept a connection: {error}");
            std::thread::sleep(ACCEPT_PAUSE);
            false
        }
    }
}

/// The state for a connection's thread.
enum ConnectionContext {
    Client(Arc<Hsm>, ConnectionSlot),
    Administrator(AdminPort),
    Local(Arc<Hsm>),
    TokenDirectory(Arc<TokenRegistry>),
}

impl ConnectionContext {
    /// Starts the connection's thread, unless there are too many.
    fn spawn(self, socket: Arc<Socket>, peer: String, connections: &Arc<ConnectionRegistry>) {
        let (name, max) = match self {
            Self::Administrator(_) => ("administrator", ADMINISTRATORS_MAX),
            // Its slot is what counts. Those that were closed for others may still be ending.
            Self::Client(..) => ("client", CONNECTIONS_MAX + 4 * REFUSED_MAX),
            _ => ("client", CONNECTIONS_MAX),
        };
        let connections = Arc::clone(connections);
        let Some(guard) = connections.enter(&socket, max) else {
            return tracing::warn!(
                peer,
                "refused a connection: the limit of {max} open connections is reached"
            );
        };
        let spawned =
            Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(move || {
                let _guard = guard;
                match self.run(socket, &peer, &connections) {
                    Ok(CloseReason::Closed) => tracing::debug!(peer, "closed"),
                    Ok(CloseReason::Bug) => tracing::error!(peer, "{}", CloseReason::Bug),
                    Ok(ending) => tracing::info!(peer, "closed a connection: {ending}"),
                    Err(e) => tracing::info!(peer, "refused a connection: {e}"),
                }
            });
        if let Err(e) = spawned {
            tracing::warn!("refused a connection: cannot start its thread: {e}");
        }
    }

    /// Serves one connection to its end.
    ///
    /// # Errors
    /// If the connection failed before its first request.
    fn run(
        self,
        socket: Arc<Socket>,
        peer: &str,
        connections: &Arc<ConnectionRegistry>,
    ) -> io::Result<CloseReason> {
        let deadline = Instant::now() + Duration::from_millis(HANDSHAKE_MS_MAX);
        socket.prepare()?;
        let mut received = ReadBuffer::default();
        match self {
            Self::Client(hsm, slot) => {
                let (engine, tls, anchors) = client_service(&hsm)?;
                let mut link = TlsLink::accept(socket, tls, &mut received, deadline)?;
                let binding = link.channel_binding().map_err(io::Error::other)?;
                let anchor = link.anchor(&anchors)?;
                let channel = Channel { binding, local: false, peer: peer.to_owned(), anchor };
                let mut service = ClientService::new(&engine, channel)
                    .with_api_cluster_id(&hsm.api_cluster_id)
                    .with_slot(slot, engine);
                Ok(serve(&mut link, &mut service, received, Some(deadline)))
            }
            Self::Local(hsm) => {
                let member = hsm.member();
                let service = member.as_ref().and_then(|member| member.service.as_ref());
                let engine = &service.ok_or_else(not_served)?.engine;
                let mut service = ClientService::new(engine, local_channel(peer)?);
                Ok(serve(&mut UnixLink::new(socket), &mut service, received, Some(deadline)))
            }
            Self::TokenDirectory(tokens) if connector::is_connector(&socket)? => {
                connector::receive_sockets(&socket, |passed| {
                    Self::TokenDirectory(Arc::clone(&tokens)).spawn(
                        Arc::new(passed),
                        peer.to_owned(),
                        connections,
                    );
                })?;
                Ok(CloseReason::Closed)
            }
            Self::TokenDirectory(tokens) => {
                let mut service = TokenService::new(tokens, local_channel(peer)?);
                Ok(serve(&mut UnixLink::new(socket), &mut service, received, Some(deadline)))
            }
            Self::Administrator(AdminPort { hsm, tls, backup_keys }) => {
                let mut link = TlsLink::accept(socket, tls, &mut received, deadline)?;
                let mut service = AdminService::new(hsm, backup_keys);
                Ok(serve(&mut link, &mut service, received, Some(deadline)))
            }
        }
    }
}

fn local_channel(peer: &str) -> io::Result<Channel> {
    let mut binding = [0; 32];
    strongroom_crypto::random(&mut binding).map_err(io::Error::other)?;
    Ok(Channel { binding, local: true, peer: peer.to_owned(), anchor: None })
}

/// The current service for a network client.
///
/// # Errors
/// If the HSM is not a member, or its cluster has no owner.
fn client_service(
    hsm: &Hsm,
) -> io::Result<(Arc<Engine>, Arc<rustls::ServerConfig>, Arc<ClientAnchors>)> {
    let member = hsm.member().filter(|member| member.node.may_serve()).ok_or_else(not_served)?;
    let service = member.service.as_ref().ok_or_else(not_served)?;
    if hsm.is_supervised() && member.node.state().read().phase() != Phase::Active {
        return Err(io::Error::other(
            "a server accepts no clients before `strongroom init` has set the admin's password",
        ));
    }
    let trust = service.trust.as_ref().ok_or_else(not_served)?;
    trust.follow(&member.node.state().read(), SystemTime::now()).map_err(io::Error::other)?;
    let (tls, anchors) = trust.config().ok_or_else(|| {
        io::Error::other("the cluster is not initialised yet, so it accepts no clients")
    })?;
    Ok((Arc::clone(&service.engine), tls, anchors))
}

fn not_served() -> io::Error {
    io::Error::other("this HSM does not accept clients now; run `strongroom status` to see why")
}
