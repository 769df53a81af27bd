//! Port 2223 and the local socket: passes clients' requests to the engine.

use std::sync::Arc;
use std::time::{Duration, Instant};

use strongroom_engine::{Channel, Engine};
use strongroom_wire::frame::FrameError;
use strongroom_wire::limits::{
    FRAME_BYTES_BEFORE_ATTACH_MAX, FRAME_BYTES_MAX, IDLE_BEFORE_LOGIN_MS_MAX,
    RETURN_FRAME_BYTES_MAX,
};
use strongroom_wire::message::{Operation, Outcome, Pace, Reply, Request, Retry};
use strongroom_wire::write_buffer::WriteBuffer;

use crate::net::request_loop::{MALFORMED_REQUEST, RequestHandler};
use crate::os::priority::CORES;
use crate::server::metrics::CounterGuard;
use crate::server::shares::connections::ConnectionSlot;
use crate::server::shares::processor::TurnClock;

/// One client connection's handler.
pub(crate) struct ClientService {
    connection: strongroom_engine::Connection,
    metered: CounterGuard,
    is_local: bool,
    api_cluster_id: String,
    /// `None` on a local socket, whose clients are all one user's.
    share: Option<ConnectionShare>,
    is_over: bool,
}

/// A network connection's part of the HSM.
struct ConnectionShare {
    slot: ConnectionSlot,
    clock: TurnClock,
    engine: Arc<Engine>,
}

impl ClientService {
    pub(crate) fn new(engine: &Arc<Engine>, channel: Channel) -> Self {
        let is_local = channel.local;
        Self {
            connection: engine.connect(channel),
            metered: CounterGuard::new(),
            is_local,
            api_cluster_id: String::new(),
            share: None,
            is_over: false,
        }
    }

    /// Names this id in its greeting: see [`crate::Config::api_cluster_id`].
    pub(crate) fn with_api_cluster_id(self, id: &str) -> Self {
        Self { api_cluster_id: id.to_owned(), ..self }
    }

    /// Shares the HSM with other users. Call it on the connection's thread.
    pub(crate) fn with_slot(self, slot: ConnectionSlot, engine: Arc<Engine>) -> Self {
        Self { share: Some(ConnectionShare { slot, clock: TurnClock::new(), engine }), ..self }
    }

    /// Runs a request in its user's turn, and counts the connection for the user that it has afterwards.
    fn run(&mut self, request: Request, is_work: bool, now: Instant) -> Reply {
        let Some(ConnectionShare { slot, clock, engine }) = &mut self.share else {
            return self.connection.handle(request);
        };
        let sequence = request.sequence;
        if let Err(message) = slot.admit() {
            return self.turn_away(sequence, message);
        }
        if is_work {
            slot.shares.processor.take_turn(clock, slot, now);
        }
        let mut reply = self.connection.handle(request);
        if let Err(message) =
            slot.assign(self.connection.holder(), |user| engine.name_and_cap(user))
        {
            self.connection.detach();
            // The client needs its new ticket, or nobody would end that login. Its Attach is refused next.
            if !std::mem::take(&mut reply.attached) {
                return self.turn_away(sequence, message);
            }
        }
        reply
    }

    /// The reply to a connection for which there is no room.
    fn turn_away(&mut self, sequence: u64, message: String) -> Reply {
        self.is_over = self.share.as_mut().is_none_or(|share| !share.slot.refuse());
        let (status, retry) = (cryptoki_sys::CKR_DEVICE_MEMORY, Retry::Elsewhere.into());
        Reply { sequence, status, message, retry, ..Reply::default() }
    }
}

impl RequestHandler for ClientService {
    type Request = Request;
    type Reply = Reply;

    fn frame_bytes_max(&self) -> usize {
        if self.connection.attached() {
            RETURN_FRAME_BYTES_MAX
        } else {
            FRAME_BYTES_BEFORE_ATTACH_MAX
        }
    }

    fn idle_timeout(&self) -> Option<Duration> {
        // Strangers must not hold all places by doing nothing.
        (!self.connection.may_rest()).then_some(Duration::from_millis(IDLE_BEFORE_LOGIN_MS_MAX))
    }

    fn begin_request(&self) -> bool {
        self.share.as_ref().is_none_or(|share| share.slot.begin_request())
    }

    fn handle(&mut self, request: Request) -> Reply {
        // A ping does not count as work.
        let is_work = !matches!(request.operation, Some(Operation::Ping(_)));
        let begun = Instant::now();
        let mut reply = self.run(request, is_work, begun);
        if let Some(Outcome::Hello(hello)) = &mut reply.outcome {
            hello.cores = *CORES;
            hello.api_cluster_id.clone_from(&self.api_cluster_id);
        }
        let ended = Instant::now();
        if is_work && reply.retry() != Retry::Alone {
            self.metered.count(ended - begun, reply.status != 0);
        }
        if let Some(share) = &self.share {
            share.slot.end_request(ended);
        }
        reply
    }

    fn encode(reply: Reply, outgoing: &mut WriteBuffer) -> Result<(), FrameError> {
        outgoing.push_reply(reply, FRAME_BYTES_MAX)
    }

    fn pace(request: &Request) -> Pace {
        request.pace()
    }

    fn sequence(request: &Request) -> u64 {
        request.sequence
    }

    /// A cluster's client may be a stranger, and tries another HSM if the connection just closes.
    fn panicked(&self, sequence: u64, message: String) -> Option<Reply> {
        self.is_local.then(|| panic_reply(sequence, message))
    }

    fn is_over(&self) -> bool {
        self.is_over || self.connection.is_turned_away()
    }

    fn malformed(&self) -> Reply {
        malformed_request()
    }
}

/// A local HSM's reply to a request that has caused a panic.
pub(crate) fn panic_reply(sequence: u64, message: String) -> Reply {
    Reply { sequence, status: cryptoki_sys::CKR_DEVICE_ERROR, message, ..Reply::default() }
}

/// The reply to a frame that is not a request.
pub(crate) fn malformed_request() -> Reply {
    let message = MALFORMED_REQUEST.to_owned();
    Reply { status: cryptoki_sys::CKR_ARGUMENTS_BAD, message, ..Reply::default() }
}
