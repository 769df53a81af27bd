//! The server of port 2225.
//!
//! Strangers can hold no place for long: a handshake has a deadline, and when too many are under way the oldest is
//! dropped; one between members takes milliseconds. An admitted HSM has one connection for each lane: a new one takes
//! the place of the old, which may be half open. Each HSM's pending requests are bounded, in number and bytes, so that
//! it cannot starve others.

use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::net::{IpAddr, TcpListener};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_cluster::DeviceKeyHash;
use strongroom_wire::frame::FrameError;
use strongroom_wire::greeting::{Greeting, Lane, MemberIntroduction};
use strongroom_wire::limits::PEER_GREETING_BYTES_MAX;
use strongroom_wire::negotiate;
use strongroom_wire::peer::{PeerReply, PeerRequest};
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::frames::{FrameReader, send};
use super::tls::device_key;
use super::{DeviceIdentity, PeerVersions};
use crate::{Error, lock};

/// Handshakes and greetings under way.
const HANDSHAKES_MAX: usize = 64;
/// A handshake with its greeting takes no longer.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection is closed after this idle time, which exceeds the caller's. A running request, such as a large
/// snapshot's installation, keeps it open.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// A caller that takes no reply for this long is gone.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after accept ran out of descriptors, so that connections can end.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The future of [`Responder::answer`].
pub(crate) type ResponseFuture = Pin<Box<dyn Future<Output = PeerReply> + Send>>;

/// Admits callers and answers their requests.
pub(crate) trait Responder: Send + Sync + 'static {
    /// Whether the cluster's security group lets an address in.
    fn lets_in(&self, from: IpAddr) -> bool;

    /// Takes any caller's introduction, before it is admitted.
    fn take_introduction(&self, from: &DeviceKeyHash, introduction: MemberIntroduction);

    /// Whether the HSM of this key may ask anything. Asked for every request.
    fn admits(&self, from: &DeviceKeyHash) -> bool;

    /// Answers an admitted HSM.
    fn answer(&self, from: DeviceKeyHash, request: PeerRequest) -> ResponseFuture;
}

/// Serves port 2225 until dropped.
pub(crate) struct PeerServer(AbortHandle);

impl PeerServer {
    /// Starts serving on `listener`. A connection closes after `idle` without a request.
    ///
    /// # Errors
    /// If TLS or the listener cannot be set up.
    pub(crate) fn start(
        runtime: &Handle,
        listener: TcpListener,
        identity: &DeviceIdentity,
        versions: Arc<PeerVersions>,
        responder: Arc<dyn Responder>,
        idle: Duration,
    ) -> Result<Self, Error> {
        let shared = Arc::new(ServerState {
            acceptor: TlsAcceptor::from(identity.server()?),
            responder,
            versions,
            idle,
            open: Mutex::new(ConnectionTasks::default()),
        });
        let _context = runtime.enter();
        let listener = tokio::net::TcpListener::from_std(listener)
            .map_err(Error::io("cannot listen for other HSMs"))?;
        Ok(Self(runtime.spawn(accept(listener, shared)).abort_handle()))
    }
}

impl Drop for PeerServer {
    fn drop(&mut self) {
        // The task's connections go with it.
        self.0.abort();
    }
}

struct ServerState {
    acceptor: TlsAcceptor,
    responder: Arc<dyn Responder>,
    versions: Arc<PeerVersions>,
    idle: Duration,
    open: Mutex<ConnectionTasks>,
}

/// The connections' tasks, by the number of the connection.
#[derive(Default)]
struct ConnectionTasks {
    handshakes: VecDeque<(u64, AbortHandle)>,
    admitted: HashMap<(DeviceKeyHash, Lane), (u64, AbortHandle)>,
}

impl ConnectionTasks {
    fn insert(&mut self, number: u64, task: AbortHandle) {
        if self.handshakes.len() >= HANDSHAKES_MAX
            && let Some((_, oldest)) = self.handshakes.pop_front()
        {
            oldest.abort();
        }
        self.handshakes.push_back((number, task));
    }
}

impl ServerState {
    /// Makes a stranger the one connection of its HSM for a lane. `false`: it was dropped just now.
    fn admit(&self, number: u64, device: DeviceKeyHash, lane: Lane) -> bool {
        let mut open = lock(&self.open);
        let Some(place) = open.handshakes.iter().position(|(other, _)| *other == number) else {
            return false;
        };
        if let Some(entry) = open.handshakes.remove(place)
            && let Some((_, old)) = open.admitted.insert((device, lane), entry)
        {
            old.abort();
        }
        true
    }

    fn remove_connection(&self, number: u64) {
        let mut open = lock(&self.open);
        open.handshakes.retain(|(other, _)| *other != number);
        open.admitted.retain(|_, (other, _)| *other != number);
    }
}

async fn accept(listener: tokio::net::TcpListener, shared: Arc<ServerState>) {
    let mut connections = JoinSet::new();
    let mut number = 0;
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((_, peer)) if !shared.responder.lets_in(peer.ip().to_canonical()) => {
                    tracing::debug!(%peer, "refused a peer: the security group blocks its address");
                }
                Ok((stream, peer)) => {
                    number += 1;
                    let connection = Connection { shared: Arc::clone(&shared), number };
                    // The task begins only once its place is noted, so that it finds itself there.
                    let mut open = lock(&shared.open);
                    let task = connections.spawn(async move {
                        if let Err(e) = connection.run(stream).await {
                            tracing::debug!(%peer, "closed a peer connection: {e}");
                        }
                    });
                    open.insert(number, task);
                }
                Err(e) => {
                    tracing::warn!("cannot accept a peer connection: {e}");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
        }
    }
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum CloseReason {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("timed out waiting for the peer's handshake, greeting or request")]
    TooSlow(#[from] tokio::time::error::Elapsed),
    #[error("the caller is not a member of the cluster")]
    NotAdmitted,
    #[error("the two HSMs have no protocol version in common; upgrade the older one")]
    Version,
    #[error("dropped because too many handshakes are pending")]
    Dropped,
    #[error("internal error: a request was not answered")]
    Bug,
}

impl From<std::io::Error> for CloseReason {
    fn from(error: std::io::Error) -> Self {
        Self::Frame(error.into())
    }
}

struct Connection {
    shared: Arc<ServerState>,
    number: u64,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.remove_connection(self.number);
    }
}

impl Connection {
    async fn run(self, stream: TcpStream) -> Result<(), CloseReason> {
        stream.set_nodelay(true)?;
        let (mut reader, mut writer, device, lane) =
            timeout(HANDSHAKE_TIMEOUT, self.greet(stream)).await??;
        if !self.shared.admit(self.number, device, lane) {
            return Err(CloseReason::Dropped);
        }
        let (queue, queued) = mpsc::channel(lane.requests_max());
        let under_way = AtomicUsize::new(0);
        tokio::select! {
            ended = self.read(&mut reader, device, lane, queue, &under_way) => ended,
            ended = reply(&mut writer, lane, queued, &under_way) => ended,
        }
    }

    async fn greet(&self, stream: TcpStream) -> Result<AcceptedPeer, CloseReason> {
        let stream = self.shared.acceptor.accept(stream).await?;
        let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let device = certificates.first().and_then(|certificate| device_key(certificate).ok());
        let device = device.ok_or(CloseReason::NotAdmitted)?;
        let (reader, mut writer) = tokio::io::split(stream);
        let mut reader = FrameReader::new(reader);
        let greeting = reader.next(PEER_GREETING_BYTES_MAX, Greeting::parse).await?;
        if let Some(introduction) = greeting.introduction {
            self.shared.responder.take_introduction(&device, introduction);
        }
        if !self.shared.responder.admits(&device) {
            return Err(CloseReason::NotAdmitted);
        }
        let lane = Lane::try_from(greeting.lane).map_err(|_| CloseReason::Version)?;
        let answer = Greeting::new(env!("CARGO_PKG_VERSION"), lane);
        send(&mut writer, &answer, PEER_GREETING_BYTES_MAX).await?;
        negotiate(greeting.api_level_min, greeting.api_level_max).ok_or(CloseReason::Version)?;
        self.shared.versions.note(device, greeting.version);
        Ok((reader, writer, device, lane))
    }

    /// Takes requests and starts them in their order; they may end in another.
    async fn read(
        &self,
        reader: &mut FrameReader<Reader>,
        device: DeviceKeyHash,
        lane: Lane,
        queue: mpsc::Sender<JoinHandle<PeerReply>>,
        under_way: &AtomicUsize,
    ) -> Result<(), CloseReason> {
        loop {
            let Ok(place) = queue.reserve().await else { return Err(CloseReason::Bug) };
            let request = loop {
                let next = reader.next(lane.frame_bytes_max(), PeerRequest::parse);
                match timeout(self.shared.idle, next).await {
                    Ok(Err(FrameError::Closed)) => return Ok(()),
                    Ok(request) => break request?,
                    Err(_) if under_way.load(Ordering::Relaxed) > 0 => {}
                    Err(elapsed) => return Err(elapsed.into()),
                }
            };
            if !self.shared.responder.admits(&device) {
                return Err(CloseReason::NotAdmitted);
            }
            under_way.fetch_add(1, Ordering::Relaxed);
            place.send(tokio::spawn(self.shared.responder.answer(device, request)));
        }
    }
}

type Reader = tokio::io::ReadHalf<TlsStream<TcpStream>>;
type AcceptedPeer =
    (FrameReader<Reader>, tokio::io::WriteHalf<TlsStream<TcpStream>>, DeviceKeyHash, Lane);

/// Sends replies in the order of their requests.
async fn reply(
    writer: &mut (impl AsyncWrite + Unpin),
    lane: Lane,
    mut queued: mpsc::Receiver<JoinHandle<PeerReply>>,
    under_way: &AtomicUsize,
) -> Result<(), CloseReason> {
    while let Some(answer) = queued.recv().await {
        let reply = answer.await.map_err(|_| CloseReason::Bug)?;
        timeout(WRITE_TIMEOUT, send(writer, &reply, lane.frame_bytes_max())).await??;
        under_way.fetch_sub(1, Ordering::Relaxed);
    }
    Ok(())
}
