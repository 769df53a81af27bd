//! Port 2223 and the local socket: passes clients' requests to the engine.

use std::sync::Arc;
use std::time::{Duration, Instant};

use strongroom_engine::{Channel, Engine};
use strongroom_wire::frame::FrameError;
use strongroom_wire::limits::{
    FRAME_BYTES_BEFORE_ATTACH_MAX, FRAME_BYTES_MAX, IDLE_BEFORE_LOGIN_MS_MAX,
};
use strongroom_wire::message::{Operation, Outcome, Pace, Reply, Request, Retry};
use strongroom_wire::write_buffer::WriteBuffer;

use crate::net::request_loop::{MALFORMED_REQUEST, RequestHandler};
use crate::os::priority::CORES;
use crate::server::metrics::CounterGuard;

/// One client connection's handler.
pub(crate) struct ClientService {
    connection: strongroom_engine::Connection,
    metered: CounterGuard,
    is_local: bool,
    api_cluster_id: String,
}

impl ClientService {
    pub(crate) fn new(engine: &Arc<Engine>, channel: Channel) -> Self {
        let is_local = channel.local;
        Self {
            connection: engine.connect(channel),
            metered: CounterGuard::new(),
            is_local,
            api_cluster_id: String::new(),
        }
    }

    /// Names this id in its greeting: see [`crate::Config::api_cluster_id`].
    pub(crate) fn with_api_cluster_id(self, id: &str) -> Self {
        Self { api_cluster_id: id.to_owned(), ..self }
    }
}

impl RequestHandler for ClientService {
    type Request = Request;
    type Reply = Reply;

    fn frame_bytes_max(&self) -> usize {
        if self.connection.attached() { FRAME_BYTES_MAX } else { FRAME_BYTES_BEFORE_ATTACH_MAX }
    }

    fn idle_timeout(&self) -> Option<Duration> {
        // Strangers must not hold all places by doing nothing.
        (!self.connection.may_rest()).then_some(Duration::from_millis(IDLE_BEFORE_LOGIN_MS_MAX))
    }

    fn handle(&mut self, request: Request) -> Reply {
        // A ping does not count as work.
        let is_work = !matches!(request.operation, Some(Operation::Ping(_)));
        let begun = Instant::now();
        let mut reply = self.connection.handle(request);
        if let Some(Outcome::Hello(hello)) = &mut reply.outcome {
            hello.cores = *CORES;
            hello.api_cluster_id.clone_from(&self.api_cluster_id);
        }
        if is_work && reply.retry() != Retry::Alone {
            self.metered.count(begun.elapsed(), reply.status != 0);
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
        self.connection.is_turned_away()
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
