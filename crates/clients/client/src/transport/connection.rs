//! One connection to one HSM: frames over TLS 1.3, or over a UNIX socket, the first request, and
//! attaching to a client's login.
//!
//! A small request is one write, its answer one read. Buffers that held a message are wiped after it. Dropping a
//! connection closes its file descriptor and writes nothing, so a forked child can drop its parent's connections.
//! [`Connection::close`] shuts down cleanly.

use std::{
    io::ErrorKind,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_wire::{
    API_LEVEL_MAX, API_LEVEL_MIN,
    frame::FrameError,
    limits::{FRAME_BYTES_BEFORE_ATTACH_MAX, FRAME_BYTES_MAX, RETURN_FRAME_BYTES_MAX},
    message::{
        Hello, HelloReply, Operation, Outcome, Pace, Ping, Reply, Request, Retry, TopologyReply,
    },
    read_buffer::ReadBuffer,
    spin::SpinBudget,
    write_buffer::WriteBuffer,
};
use zeroize::Zeroizing;

use super::{
    batch::ShortUses,
    socket::{IoDirection, ReadMode, Socket},
    stream::{Stream, TlsSettings, handshake},
    target::HsmTarget,
};
use crate::{
    Error, UnexpectedReply, config::ServerAddress, load_balancer::AttemptError,
    pkcs11::CKR_DATA_LEN_RANGE, state::login::LoginGeneration,
};

/// A blocked read or write calls [`WaitPolicy`] after this time. It equals the overdue time, so a prompt answer costs
/// no extra system call.
pub(crate) const SLICE: Duration = crate::load_balancer::OVERDUE;
/// A connection that was not used for this long may have been closed by the HSM or on the way to it.
/// The client pings it before the next use, and connects again if no answer comes within `ping_timeout_ms`.
const LONG_IDLE: Duration = Duration::from_secs(2);
/// After a longer pause the HSM sleeps, and the kernel may wake it on the core where the caller would spin.
const SPIN_PAUSE_MAX: Duration = Duration::from_micros(50);
/// A program that logs in and uses a key once needs fewer requests.
const START_UP_REQUESTS: u64 = 16;

/// Why a request got no final answer.
#[derive(Clone, Debug)]
pub(crate) enum RequestFailure {
    /// The connection is unusable; another may work.
    Lost {
        kind: AttemptError,
        /// Whether the HSM may have got the request.
        sent: bool,
        reason: String,
    },
    /// The HSM can't serve now: [`AttemptError::Elsewhere`] or [`AttemptError::Again`]. The connection is good.
    Refused {
        kind: AttemptError,
        /// CKR_…
        status: u64,
        /// The HSM's message.
        message: String,
    },
    /// The HSM that answered is not trusted; another may be.
    Untrusted(Error),
    /// The HSM has proved an older cluster key than the client accepts. Members do so for a moment while a successor
    /// key is installed, so it counts as [`AttemptError::Elsewhere`]: the request goes to another HSM or is tried again
    /// for about 2 s, and open connections stay.
    Outdated(Error),
    /// The HSM is in a clone or another lineage of the cluster. That counts as [`AttemptError::NotConnected`]: the
    /// request waits for its own HSMs as if nothing listened at this address.
    RelatedCluster(String),
    /// A retry would not help.
    Final(Error),
}

impl From<Error> for RequestFailure {
    fn from(error: Error) -> Self {
        Self::Final(error)
    }
}

/// No connection could be made.
pub(crate) fn unsent(reason: impl ToString) -> RequestFailure {
    RequestFailure::Lost {
        kind: AttemptError::NotConnected,
        sent: false,
        reason: reason.to_string(),
    }
}

/// The connection broke while a request was under way.
pub(crate) fn broken(reason: impl ToString) -> RequestFailure {
    RequestFailure::Lost { kind: AttemptError::Broken, sent: true, reason: reason.to_string() }
}

/// Decides what to do when a read or write has made no progress for a [`SLICE`].
pub(crate) trait WaitPolicy {
    /// Returns when the caller should try again.
    ///
    /// # Errors
    /// The caller must drop the connection.
    fn wait(
        &mut self,
        target: &HsmTarget,
        socket: &Socket,
        direction: IoDirection,
    ) -> Result<(), RequestFailure>;
}

/// Waits until a moment and no longer.
pub(crate) struct Deadline(pub(crate) Instant);

impl WaitPolicy for Deadline {
    fn wait(
        &mut self,
        _: &HsmTarget,
        socket: &Socket,
        direction: IoDirection,
    ) -> Result<(), RequestFailure> {
        let left = self.0.saturating_duration_since(Instant::now());
        match Socket::wait_for(&[(socket, direction)], left) {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err(unsent("timed out waiting for a response")),
            Err(e) => Err(unsent(e)),
        }
    }
}

/// What the client says of itself in a connection's first request.
#[derive(Clone, Copy)]
pub(crate) struct ClientGreeting<'a> {
    pub(crate) program: &'a str,
    /// As [`Request::attach_as`]; may be empty.
    pub(crate) attach_as: &'a [u8],
}

/// An attachment that the HSM has made along with a greeting or a login.
pub(crate) struct ImplicitAttach {
    /// Empty after a greeting.
    pub(crate) ticket: Zeroizing<Vec<u8>>,
    /// Present after a greeting.
    pub(crate) topology: Option<TopologyReply>,
}

/// A connection after its first request.
pub(crate) struct Connection {
    stream: Stream,
    pub(crate) outgoing: WriteBuffer,
    incoming: ReadBuffer,
    spin: SpinBudget,
    /// The sequence of its last request.
    last_sequence: u64,
    pub(crate) short: ShortUses,
    /// The HSM that it leads to.
    pub(crate) target: Arc<HsmTarget>,
    /// The other end, if it is over TCP.
    pub(crate) peer: Option<SocketAddr>,
    /// The sequence of the cluster's certificate, if the client follows sequences.
    pub(crate) key_sequence: Option<u64>,
    /// How long its first request took.
    pub(crate) hello_round_trip: Duration,
    /// Whether a request is under way on it, as the target counts them.
    under_way: bool,
    /// The HSM's answer count when that request began.
    pub(crate) answers: u32,
    /// When its thread next checks for a better HSM.
    pub(crate) choose_again: Instant,
    /// The largest request that the HSM accepts. It is higher for an authenticated client.
    request_limit: usize,
    /// The message set that both sides speak.
    pub(crate) api_level: u32,
    /// As [`HelloReply::takes_destroyed`].
    pub(crate) takes_destroyed: bool,
    /// The channel binding that a ticket's proof signs.
    pub(crate) binding: [u8; 32],
    /// The login (or none) that it has attached with.
    pub(crate) attached: Option<LoginGeneration>,
    /// Whether that was with a ticket.
    pub(crate) with_ticket: bool,
    /// It is newer than some session objects, so its HSM may have lost them unnoticed.
    pub(crate) may_lack_objects: bool,
    /// Replaces the next Attach, if that has the same ticket.
    pub(crate) implicit_attach: Option<ImplicitAttach>,
    /// An internal request has failed after the application got its answer. Its reply may still arrive.
    pub(crate) is_unusable: bool,
    /// When it last gave an answer.
    pub(crate) last_used: Instant,
}

impl Connection {
    /// Connects to an HSM of a cluster and checks who it is before anything but the greeting is sent.
    pub(crate) fn tls(
        target: Arc<HsmTarget>,
        server: &ServerAddress,
        tls: &TlsSettings,
        greeting: ClientGreeting<'_>,
        deadlines: (Instant, Instant),
    ) -> Result<(Self, HelloReply), RequestFailure> {
        let (stream, identity, peer) = handshake(server, tls, deadlines)?;
        let binding = stream.binding()?;
        let mut connection = Self::new(target, Stream::Tls(Box::new(stream)), binding);
        connection.peer = Some(peer);
        let hello = connection.hello(greeting, "", deadlines.1)?;
        if hello.cluster_id != identity.cluster_id || hello.hsm_id != identity.hsm_id {
            return Err(RequestFailure::Untrusted(Error::Trust(format!(
                "{server}: name: the HSM identifies as {} of {}, but its certificate says {} of {}",
                hello.hsm_id, hello.cluster_id, identity.hsm_id, identity.cluster_id
            ))));
        }
        if let Err(why) = tls.anchor.check_greeting(&hello) {
            connection.close();
            return Err(RequestFailure::RelatedCluster(format!("{server}: {why}")));
        }
        connection.key_sequence = tls.anchor.adopt_sequence(&identity);
        Ok((connection, hello))
    }

    /// Connects to the local HSM.
    pub(crate) fn unix(
        target: Arc<HsmTarget>,
        socket: Socket,
        greeting: ClientGreeting<'_>,
        token: &str,
        deadline: Instant,
    ) -> Result<(Self, HelloReply), RequestFailure> {
        let mut connection = Self::new(target, Stream::Unix(socket), [0; 32]);
        let hello = connection.hello(greeting, token, deadline)?;
        connection.binding = hello.server_nonce.as_slice().try_into().map_err(|_| {
            Error::Protocol(format!(
                "expected a 32-byte nonce from the local HSM but got {} bytes",
                hello.server_nonce.len()
            ))
        })?;
        Ok((connection, hello))
    }

    fn new(target: Arc<HsmTarget>, stream: Stream, binding: [u8; 32]) -> Self {
        let now = Instant::now();
        Self {
            stream,
            outgoing: WriteBuffer::default(),
            incoming: ReadBuffer::default(),
            spin: SpinBudget::default(),
            last_sequence: 0,
            short: ShortUses::default(),
            target,
            peer: None,
            key_sequence: None,
            hello_round_trip: Duration::ZERO,
            under_way: false,
            answers: 0,
            choose_again: now,
            request_limit: FRAME_BYTES_BEFORE_ATTACH_MAX,
            api_level: API_LEVEL_MIN,
            takes_destroyed: false,
            binding,
            attached: None,
            with_ticket: false,
            may_lack_objects: false,
            implicit_attach: None,
            is_unusable: false,
            last_used: now,
        }
    }

    /// Starts counting an application request.
    pub(crate) fn begin(&mut self) {
        self.under_way = true;
        self.answers = self.target.load.begin();
    }

    /// Counts the request as answered. Dropping the connection counts it as failed.
    pub(crate) fn answered(&mut self) {
        if std::mem::take(&mut self.under_way) {
            self.target.load.answered();
        }
    }

    fn hello(
        &mut self,
        greeting: ClientGreeting<'_>,
        token: &str,
        deadline: Instant,
    ) -> Result<HelloReply, RequestFailure> {
        let request = Request {
            api_level: API_LEVEL_MIN,
            attach_as: greeting.attach_as.to_vec(),
            operation: Some(Operation::Hello(Hello {
                api_level_min: API_LEVEL_MIN,
                api_level_max: API_LEVEL_MAX,
                client_name: greeting.program.to_owned(),
                token: token.to_owned(),
            })),
            ..Request::default()
        };
        let left = deadline.saturating_duration_since(Instant::now());
        let slice = left.clamp(Duration::from_millis(1), SLICE);
        self.socket().set_timeout(slice).map_err(unsent)?;
        // Not by `exchange`, which would credit the round trip to a target that may turn out to be another HSM.
        let (begun, wait) = (Instant::now(), &mut Deadline(deadline));
        self.queue(&request)?;
        let reply = self.send(wait).and_then(|()| self.receive(0, wait)).map_err(as_unsent)?;
        self.last_used = Instant::now();
        self.hello_round_trip = self.last_used - begun;
        self.socket().set_timeout(SLICE).map_err(unsent)?;
        check_status(&reply)?;
        let Some(Outcome::Hello(mut hello)) = reply.outcome else {
            return Err(Error::from(UnexpectedReply("Hello")).into());
        };
        if !(API_LEVEL_MIN..=API_LEVEL_MAX).contains(&hello.api_level) {
            return Err(Error::Protocol(format!(
                "the HSM chose protocol version {}, but this client supports {API_LEVEL_MIN} to {API_LEVEL_MAX}: upgrade the older one",
                hello.api_level
            ))
            .into());
        }
        self.api_level = hello.api_level;
        self.takes_destroyed = hello.takes_destroyed;
        self.implicit_attach = reply.attached.then(|| ImplicitAttach {
            ticket: Zeroizing::default(),
            topology: hello.topology.take(),
        });
        Ok(*hello)
    }

    /// Notes the reply to a login that asked to be attached. The former attachment may be gone even if it failed.
    pub(crate) fn note_login(&mut self, reply: &Reply) {
        if reply.attached || reply.status == 0 {
            self.attached = None;
        }
        if let (true, Some(Outcome::Login(login))) = (reply.attached, &reply.outcome) {
            self.implicit_attach =
                Some(ImplicitAttach { ticket: login.ticket.clone().into(), topology: None });
        }
    }

    /// Records the login that the connection has attached with.
    pub(crate) fn set_attached(&mut self, generation: LoginGeneration, with_ticket: bool) {
        self.attached = Some(generation);
        self.with_ticket = with_ticket;
        let local = matches!(self.stream, Stream::Unix(..));
        self.request_limit =
            if with_ticket || local { FRAME_BYTES_MAX } else { FRAME_BYTES_BEFORE_ATTACH_MAX };
    }

    /// Sends a request by itself and waits for its answer, whatever its status.
    pub(crate) fn exchange(
        &mut self,
        request: &mut Request,
        wait: &mut dyn WaitPolicy,
    ) -> Result<Reply, RequestFailure> {
        let begun = Instant::now();
        // No other thread has begun a request since this one's last, and none waits for this HSM.
        let alone = request.sequence == self.last_sequence + 1 && self.target.load.under_way() == 1;
        let spins = alone
            && !is_start_up(request)
            && begun - self.last_used < SPIN_PAUSE_MAX
            && self.spin.pays(begun);
        self.last_sequence = request.sequence;
        request.set_pace(if spins { Pace::Spinning } else { Pace::Plain });
        let limit =
            match request.operation {
                Some(
                    Operation::Decrypt(_) | Operation::UnwrapKey(_) | Operation::InsertMasked(_),
                ) if self.request_limit == FRAME_BYTES_MAX => RETURN_FRAME_BYTES_MAX,
                _ => self.request_limit,
            };
        let data = self.outgoing.push_request(request, limit).map_err(|e| too_long(&e, limit))?;
        self.send(wait)?;
        drop(data);
        if spins {
            let read = || {
                Some(self.read_with(ReadMode::NonBlocking)).filter(|it| !matches!(it, Ok(false)))
            };
            SpinBudget::wait(begun, read).transpose()?;
        }
        let reply = self.receive(request.sequence, wait)?;
        self.last_used = Instant::now();
        if spins {
            self.spin.book(begun, self.last_used);
        }
        self.target.batches.note_round_trip(self.last_used - begun);
        Ok(reply)
    }

    /// Notes a request that needed no round trip, so that the next one does not take it for another thread's.
    pub(crate) fn skip(&mut self, request: &Request) {
        self.last_sequence = request.sequence;
    }

    pub(crate) fn socket(&self) -> &Socket {
        self.stream.socket()
    }

    /// Adds a request to the next write.
    pub(crate) fn queue(&mut self, request: &Request) -> Result<(), Error> {
        self.outgoing
            .push(request, self.request_limit)
            .map_err(|e| too_long(&e, self.request_limit))
    }

    /// Writes the queued requests.
    pub(crate) fn send(&mut self, wait: &mut dyn WaitPolicy) -> Result<(), RequestFailure> {
        let wait = &mut |socket: &Socket| wait.wait(&self.target, socket, IoDirection::Write);
        self.outgoing.flush(|frames| self.stream.write(frames, wait))
    }

    /// Waits for the next reply, which must be to request `sequence`.
    pub(crate) fn receive(
        &mut self,
        sequence: u64,
        wait: &mut dyn WaitPolicy,
    ) -> Result<Reply, RequestFailure> {
        loop {
            if let Some(reply) = self.received(sequence)? {
                return Ok(reply);
            }
            if !self.read()? {
                wait.wait(&self.target, self.socket(), IoDirection::Read)?;
            }
        }
    }

    /// Reads from the socket once. `false`: nothing came for a [`SLICE`].
    pub(crate) fn read(&mut self) -> Result<bool, RequestFailure> {
        self.read_with(ReadMode::Blocking)
    }

    fn read_with(&mut self, mode: ReadMode) -> Result<bool, RequestFailure> {
        match self.stream.read(&mut self.incoming, mode) {
            Ok(true) => Ok(true),
            Ok(false) => Err(broken("the HSM closed the connection")),
            Err(e) if e.kind() == ErrorKind::TimedOut => Ok(false),
            Err(e) => Err(broken(e)),
        }
    }

    /// The next reply, if all of it was read. It must be to request `sequence`.
    pub(crate) fn received(&mut self, sequence: u64) -> Result<Option<Reply>, Error> {
        match self.incoming.message::<Reply>(FRAME_BYTES_MAX) {
            Ok(Some(reply)) if reply.sequence != sequence => Err(Error::Protocol(format!(
                "expected a reply to request {sequence} but got one to request {} (status {:#x}, {:?})",
                reply.sequence, reply.status, reply.message
            ))),
            reply => reply.map_err(|e| Error::Protocol(e.to_string())),
        }
    }

    /// Asks whether the HSM is there, and waits at most for `timeout`, or until `other` is ready.
    pub(crate) fn ping(
        &mut self,
        sequence: u64,
        other: Option<(&Socket, IoDirection)>,
        timeout: Duration,
    ) -> Result<PingResult, RequestFailure> {
        let deadline = Instant::now() + timeout;
        let request = Request {
            api_level: self.api_level,
            sequence,
            operation: Some(Operation::Ping(Ping {})),
            ..Request::default()
        };
        self.queue(&request)?;
        self.send(&mut Deadline(deadline))?;
        let own = (self.stream.socket(), IoDirection::Read);
        let sockets: Vec<_> = std::iter::once(own).chain(other).collect();
        let left = deadline.saturating_duration_since(Instant::now());
        match Socket::wait_for(&sockets, left).map_err(broken)? {
            None => return Ok(PingResult::Silence),
            Some(0) => {}
            Some(_) => return Ok(PingResult::OtherReady),
        }
        self.receive(sequence, &mut Deadline(deadline))?;
        self.last_used = Instant::now();
        Ok(PingResult::Answered)
    }

    pub(crate) fn is_long_idle(&self) -> bool {
        self.last_used.elapsed() > LONG_IDLE
    }

    /// Whether an idle connection still looks open. Sends nothing.
    pub(crate) fn is_alive(&self) -> bool {
        // An HSM sends nothing by itself.
        self.incoming.is_empty() && !self.socket().is_readable()
    }

    /// Closes cleanly, as far as possible without waiting.
    pub(crate) fn close(mut self) {
        self.stream.close();
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if self.under_way {
            self.target.load.failed();
        }
    }
}

/// The result of a ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PingResult {
    Answered,
    Silence,
    /// The other socket became ready first. The pong is still due, so this connection is now unusable.
    OtherReady,
}

/// Whether a program is probably still starting. Spinning would then cost more processor time than it saves.
fn is_start_up(request: &Request) -> bool {
    request.sequence <= START_UP_REQUESTS
        || matches!(request.operation, Some(Operation::DescribeTokens(_)))
}

fn too_long(error: &FrameError, limit: usize) -> Error {
    let hint = if limit < FRAME_BYTES_MAX { " (without a login)" } else { "" };
    Error::caller(CKR_DATA_LEN_RANGE, format!("the request is too long{hint}: {error}"))
}

/// Turns a reply that invites a retry into a failure.
pub(crate) fn check_retry(reply: &Reply) -> Result<(), RequestFailure> {
    let kind = match Retry::try_from(reply.retry) {
        _ if reply.status == 0 => return Ok(()),
        Ok(Retry::Elsewhere) => AttemptError::Elsewhere,
        Ok(Retry::Again) => AttemptError::Again,
        Ok(Retry::Never | Retry::Alone) | Err(_) => return Ok(()),
    };
    Err(RequestFailure::Refused { kind, status: reply.status, message: reply.message.clone() })
}

/// An answer's status as an error.
pub(crate) fn check_status(reply: &Reply) -> Result<(), RequestFailure> {
    check_retry(reply)?;
    match reply.status {
        0 => Ok(()),
        status => Err(Error::Hsm { status, message: reply.message.clone() }.into()),
    }
}

/// Marks the failure of an internal request: the caller's request has not been sent.
pub(crate) fn as_unsent(failure: RequestFailure) -> RequestFailure {
    match failure {
        RequestFailure::Lost { kind, reason, .. } => {
            RequestFailure::Lost { kind, sent: false, reason }
        }
        other => other,
    }
}
