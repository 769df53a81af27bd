//! One lane to one HSM: a task that holds a connection while it is used, and reconnects when it breaks.
//!
//! Requests leave in the order in which they were put in, without waiting for replies; replies come
//! in the same order. An HSM that is stopped or cut off fails its own callers only: each of them has
//! its own timeout, and a connection whose replies are overdue is given up, because after a
//! partition TCP would go on waiting long after the network is whole again.

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use strongroom_cluster::{DeviceKeyHash, Node, TransportError};
use strongroom_wire::frame::FrameError;
use strongroom_wire::greeting::{Greeting, Lane};
use strongroom_wire::limits::PEER_GREETING_BYTES_MAX;
use strongroom_wire::negotiate;
use strongroom_wire::peer::PeerReply;
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::PeerVersions;
use super::alternatives::AlternativeAddresses;
use super::frames::{FrameReader, send};
use crate::lock;

/// The time-out of TCP's round trip. TCP repeats its SYN only after a second.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(800);
/// The time-out of TLS's round trip, and of the greeting's. They need the peer's processor, which may be starved.
const HANDSHAKE_STEP_TIMEOUT: Duration = Duration::from_millis(2_400);
/// The pause after a failed connect. It doubles up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(320);
/// An address that failed is tried again this often while the peer's other address stays silent.
const REDIAL_PAUSE: Duration = Duration::from_millis(100);
/// Replies that are overdue by this much end the connection, even if their request is still being written.
const OVERDUE: Duration = Duration::from_secs(1);
/// The interval of checks for that.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Without a request for this long the connection is closed, and the task ends.
const IDLE: Duration = Duration::from_secs(30);

/// A request's result.
pub(super) type PeerCallResult = Result<PeerReply, TransportError>;

/// One request.
pub(super) struct PeerCall {
    /// Encoded.
    pub(super) frame: Vec<u8>,
    /// When its caller stops waiting.
    pub(super) deadline: Instant,
    pub(super) answer: oneshot::Sender<PeerCallResult>,
}

impl PeerCall {
    fn fail(self, error: TransportError) {
        // The caller may have gone.
        let _ = self.answer.send(Err(error));
    }
}

/// A lane's destination.
pub(super) struct Destination {
    pub(super) device: DeviceKeyHash,
    /// The preferred source address.
    pub(super) source: IpAddr,
    pub(super) addresses: Arc<Mutex<LaneAddresses>>,
    pub(super) alternatives: Arc<AlternativeAddresses>,
    pub(super) lane: Lane,
    pub(super) tls: Arc<ClientConfig>,
    pub(super) versions: Arc<PeerVersions>,
    /// The node that calls.
    pub(super) caller: Arc<Mutex<Weak<Node>>>,
}

/// Where a lane leads.
pub(super) struct LaneAddresses {
    /// The peer's address in the membership.
    pub(super) listed: SocketAddr,
    /// The address of the lane's newest connection.
    pub(super) connected: Option<SocketAddr>,
}

impl LaneAddresses {
    /// Takes the address that the membership lists now. Returns whether the lane can go on.
    pub(super) fn follow(&mut self, listed: SocketAddr) -> bool {
        if self.connected == Some(listed) {
            self.listed = listed;
        }
        self.listed == listed
    }
}

type Stream = TlsStream<TcpStream>;

struct PeerConnection {
    reader: FrameReader<ReadHalf<Stream>>,
    writer: WriteHalf<Stream>,
}

/// The callers that wait for a reply, in the order of the requests.
type PendingCalls = Mutex<VecDeque<(Instant, oneshot::Sender<PeerCallResult>)>>;

/// Carries requests until the queue closes or has long been idle.
pub(super) async fn run(destination: Destination, mut queue: mpsc::Receiver<PeerCall>) {
    let mut pause = PAUSE_MIN;
    loop {
        let Ok(Some(first)) = timeout(IDLE, queue.recv()).await else { return };
        if first.deadline <= Instant::now() {
            first.fail(TransportError::TimedOut);
            continue;
        }
        match destination.dial().await {
            Ok((address, dialled)) => {
                pause = PAUSE_MIN;
                let ended = destination.carry(dialled, first, &mut queue).await;
                tracing::debug!(%address, lane = ?destination.lane, "{ended}");
            }
            Err(error) => {
                first.fail(error.clone());
                let end = Instant::now() + pause;
                pause = (pause * 2).min(PAUSE_MAX);
                // A call before the next try fails at once.
                while let Ok(job) = tokio::time::timeout_at(end, queue.recv()).await {
                    let Some(job) = job else { return };
                    job.fail(error.clone());
                }
            }
        }
    }
}

impl Destination {
    async fn dial(&self) -> Result<(SocketAddr, PeerConnection), TransportError> {
        // Only the winner is greeted: both addresses may lead to the peer, which keeps the connection greeted last.
        let (address, stream) = self.connect_to_either().await?;
        let connection = dial_step(HANDSHAKE_STEP_TIMEOUT, self.greet(stream))
            .await
            .map_err(|e| TransportError::Unreachable(format!("{address}: {e}")))?;
        lock(&self.addresses).connected = Some(address);
        self.alternatives.connected(&self.device, address);
        Ok((address, connection))
    }

    /// Connects to the listed and the alternative address at once. The first to prove the peer's key wins.
    async fn connect_to_either(&self) -> Result<(SocketAddr, Stream), TransportError> {
        let attempt = |address, pause: Duration| {
            let (source, tls) = (self.source, Arc::clone(&self.tls));
            async move {
                if !pause.is_zero() {
                    tokio::time::sleep(pause).await;
                }
                (address, connect(source, address, tls).await)
            }
        };
        let listed = lock(&self.addresses).listed;
        let mut untried: Vec<SocketAddr> =
            self.alternatives.get(&self.device).into_iter().chain([listed]).collect();
        let mut attempts: JoinSet<_> =
            untried.iter().map(|address| attempt(*address, Duration::ZERO)).collect();
        let mut failures = Vec::new();
        while let Some(Ok((address, outcome))) = attempts.join_next().await {
            match outcome {
                Ok(stream) => return Ok((address, stream)),
                Err(e) if untried.contains(&address) => failures.push(format!("{address}: {e}")),
                Err(_) => {}
            }
            untried.retain(|other| *other != address);
            if untried.is_empty() {
                break;
            }
            attempts.spawn(attempt(address, REDIAL_PAUSE));
        }
        Err(TransportError::Unreachable(failures.join("; ")))
    }

    async fn greet(&self, stream: Stream) -> Result<PeerConnection, FrameError> {
        let (reader, mut writer) = tokio::io::split(stream);
        let caller = lock(&self.caller).upgrade();
        let introduction = caller.and_then(|node| node.introduction(&self.device));
        let greeting =
            Greeting { introduction, ..Greeting::new(env!("CARGO_PKG_VERSION"), self.lane) };
        send(&mut writer, &greeting, PEER_GREETING_BYTES_MAX).await?;
        let mut reader = FrameReader::new(reader);
        let answer = reader.next(PEER_GREETING_BYTES_MAX, Greeting::parse).await?;
        if negotiate(answer.api_level_min, answer.api_level_max).is_none() {
            return Err(io::Error::other(
                "the two HSMs have no protocol version in common; upgrade the older one",
            )
            .into());
        }
        self.versions.note(self.device, answer.version);
        Ok(PeerConnection { reader, writer })
    }

    /// Carries requests over one connection until it ends; says why it did.
    async fn carry(
        &self,
        dialled: PeerConnection,
        first: PeerCall,
        queue: &mut mpsc::Receiver<PeerCall>,
    ) -> FrameError {
        let PeerConnection { mut reader, mut writer } = dialled;
        let waiting = PendingCalls::default();
        let ended = tokio::select! {
            ended = write(&mut writer, first, queue, &waiting) => ended,
            ended = self.read(&mut reader, &waiting) => ended,
        };
        let error = TransportError::Broken(ended.to_string());
        for (_, answer) in waiting.into_inner().unwrap_or_else(PoisonError::into_inner) {
            let _ = answer.send(Err(error.clone()));
        }
        ended
    }

    async fn read(
        &self,
        reader: &mut FrameReader<ReadHalf<Stream>>,
        waiting: &PendingCalls,
    ) -> FrameError {
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                reply = reader.next(self.lane.frame_bytes_max(), PeerReply::parse) => {
                    let reply = match reply {
                        Ok(reply) => reply,
                        Err(e) => return e,
                    };
                    let answer = lock(waiting).pop_front();
                    let Some((_, answer)) = answer else {
                        return io::Error::other("the peer sent an unrequested reply").into();
                    };
                    let _ = answer.send(Ok(reply));
                }
                _ = ticks.tick() => {
                    // Raft's requests are answered at once. On other lanes a slow one may hold up those behind it.
                    let watched = if self.lane == Lane::Raft { usize::MAX } else { 1 };
                    let first = lock(waiting).iter().take(watched).map(|(deadline, _)| *deadline).min();
                    if first.is_some_and(|deadline| deadline + OVERDUE <= Instant::now()) {
                        return io::Error::from(io::ErrorKind::TimedOut).into();
                    }
                }
            }
        }
    }
}

/// Opens a connection to `address`, on which the peer has proved its key.
async fn connect(
    source: IpAddr,
    address: SocketAddr,
    tls: Arc<ClientConfig>,
) -> io::Result<Stream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if !source.is_unspecified() && source.is_ipv4() == address.is_ipv4() {
        socket.bind(SocketAddr::new(source, 0))?;
    }
    let stream = dial_step(CONNECT_TIMEOUT, socket.connect(address)).await?;
    stream.set_nodelay(true)?;
    let name = ServerName::IpAddress(address.ip().into());
    dial_step(HANDSHAKE_STEP_TIMEOUT, TlsConnector::from(tls).connect(name, stream)).await
}

async fn dial_step<T, E: From<io::Error>>(
    limit: Duration,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let outcome = timeout(limit, step).await;
    outcome.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()))
}

async fn write(
    writer: &mut WriteHalf<Stream>,
    first: PeerCall,
    queue: &mut mpsc::Receiver<PeerCall>,
    waiting: &PendingCalls,
) -> FrameError {
    let mut next = Some(first);
    loop {
        let job = match next.take() {
            Some(job) => job,
            None => match timeout(IDLE, queue.recv()).await {
                Ok(Some(job)) => job,
                Err(_) if !lock(waiting).is_empty() => continue,
                _ => {
                    let _ = writer.shutdown().await;
                    return FrameError::Closed;
                }
            },
        };
        if job.deadline <= Instant::now() {
            job.fail(TransportError::TimedOut);
            continue;
        }
        lock(waiting).push_back((job.deadline, job.answer));
        let written = async {
            writer.write_all(&job.frame).await?;
            writer.flush().await
        };
        if let Err(e) = written.await {
            return e.into();
        }
    }
}
