//! Port 2223 and the local socket: passes clients' requests to the engine.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use strongroom_wire::limits::{
    FRAME_BYTES_BEFORE_ATTACH_MAX, FRAME_BYTES_MAX, IDLE_BEFORE_LOGIN_MS_MAX,
};
use strongroom_wire::message::{Operation, Outcome, Pace, Reply, Request, Retry};

use crate::net::request_loop::{MALFORMED_REQUEST, RequestHandler};
use crate::server::metrics::CounterGuard;

/// The cores that this process may use. Read it before confinement, which hides a container's quota.
pub(crate) static CORES: LazyLock<u32> = LazyLock::new(|| {
    std::thread::available_parallelism()
        .map_or(1, |cores| u32::try_from(cores.get()).unwrap_or(u32::MAX))
});

/// One client connection's handler.
pub(crate) struct ClientService {
    connection: strongroom_engine::Connection,
    metered: CounterGuard,
}

impl ClientService {
    pub(crate) fn new(connection: strongroom_engine::Connection) -> Self {
        Self { connection, metered: CounterGuard::new() }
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
        }
        if is_work && reply.retry() != Retry::Alone {
            self.metered.count(begun.elapsed(), reply.status != 0);
        }
        reply
    }

    fn pace(request: &Request) -> Pace {
        request.pace()
    }

    fn is_over(&self) -> bool {
        self.connection.is_turned_away()
    }

    fn malformed(&self) -> Reply {
        malformed_request()
    }
}

/// The reply to a frame that is not a request.
pub(crate) fn malformed_request() -> Reply {
    let message = MALFORMED_REQUEST.to_owned();
    Reply { status: cryptoki_sys::CKR_ARGUMENTS_BAD, message, ..Reply::default() }
}
