//! [`Pipeline`]: many key uses of one thread, on all cores of all HSMs.
//!
//! Requests wait in a queue. A batch takes some of them to the least busy HSM, on a connection from the pool. Only
//! short requests share a batch. An epoll instance watches the batches, and a timer for silent HSMs.
//!
//! The pipeline has no retries of its own. After any trouble, one request takes the blocking way of [`Client::call`],
//! which finds a healthy HSM. The others are then resent under their own sequences.

use std::{
    collections::{BTreeMap, VecDeque},
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    time::{Duration, Instant},
};

use rustix::{
    event::{Timespec, epoll},
    io::Errno,
    time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create,
        timerfd_settime,
    },
};
use strongroom_wire::frame::FrameMessage as _;
use strongroom_wire::message::{LoginRenewal, Operation, Outcome, Pace, Reply, Request, Retry};

use super::{
    dispatch::{outcome, random},
    pending::{BlockingWait, PendingRequest},
};
use crate::{
    Client, Error,
    config::RetryMode,
    load_balancer::{AttemptError, CHOSEN_FIRST_FOR, HsmKey, Liveness, Timestamp},
    pkcs11::{CKR_ARGUMENTS_BAD, CKR_KEY_HANDLE_INVALID, CKR_USER_NOT_LOGGED_IN},
    state::watermarks::RequestIndices,
    transport::{
        batch::{BATCH_BYTES_ENOUGH, BATCH_REQUESTS_MAX, REQUEST_BYTES_MAX},
        connection::{Connection, RequestFailure, broken, check_retry},
        socket::IoDirection,
    },
};

/// The most batches, and so connections, of one pipeline.
const IN_FLIGHT_MAX: usize = 128;
/// The timer's period while requests are open.
const TICK: Timespec = Timespec { tv_sec: 0, tv_nsec: 5_000_000 };
/// The timer's name in events. Batches count from 1.
const TIMER: u64 = 0;

/// A request's tag, and what [`Client::call`] would have returned.
pub type PipelineReply = (u64, Result<Option<Outcome>, Error>);

/// Open requests of one session. Dropping it abandons them. Its descriptor is readable when [`Pipeline::poll`] has
/// work.
///
/// Its methods block only to open a connection, and to fail over.
pub struct Pipeline {
    client: Client,
    session: u64,
    epoll: OwnedFd,
    timer: OwnedFd,
    /// Requests whose answers the caller has not taken.
    open: usize,
    queue: VecDeque<QueuedRequest>,
    in_flight: BTreeMap<u64, InFlightBatch>,
    answers: VecDeque<PipelineReply>,
    last_batch: u64,
    /// How many batches keep the cluster busy.
    width: usize,
    /// When it last looked after dead HSMs and ping connections.
    last_maintenance: Timestamp,
}

struct QueuedRequest {
    tag: u64,
    request: Request,
    indices: RequestIndices,
    /// It is too long for a batch.
    alone: bool,
}

struct InFlightBatch {
    connection: Connection,
    entries: VecDeque<QueuedRequest>,
    pending: PendingRequest,
}

impl Client {
    /// Opens a pipeline for a session.
    ///
    /// # Errors
    /// [`Error::Connection`] if the process has no descriptors left.
    pub fn pipeline(&self, session: u64) -> Result<Pipeline, Error> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).map_err(unusable)?;
        let timer = timerfd_create(
            TimerfdClockId::Monotonic,
            TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK,
        )
        .map_err(unusable)?;
        watch(&epoll, &timer, TIMER).map_err(unusable)?;
        Ok(Pipeline {
            client: self.clone(),
            session,
            epoll,
            timer,
            open: 0,
            queue: VecDeque::new(),
            in_flight: BTreeMap::new(),
            answers: VecDeque::new(),
            last_batch: TIMER,
            width: 1,
            last_maintenance: self.0.now(),
        })
    }
}

impl Pipeline {
    /// The number of requests whose answers you have not taken.
    #[must_use]
    pub fn open(&self) -> usize {
        self.open
    }

    /// Queues a key use. It leaves with the next [`Pipeline::send`] or [`Pipeline::poll`] that finds room.
    ///
    /// # Errors
    /// [`Error::Caller`] for any other operation.
    pub fn push(&mut self, tag: u64, operation: Operation) -> Result<(), Error> {
        if operation.batchable_mechanism().is_none() {
            return Err(Error::caller(
                CKR_ARGUMENTS_BAD,
                "cannot queue this operation: a pipeline accepts only key operations such as Sign",
            ));
        }
        if self.open == 0 {
            self.set_timer(TICK)?;
        }
        self.open += 1;
        let sequence = self.client.0.sequences.begin(false).number();
        let request = Request {
            sequence,
            session: self.session,
            operation: Some(operation),
            ..Request::default()
        };
        let alone = request.payload_len() > REQUEST_BYTES_MAX;
        self.queue.push_back(QueuedRequest {
            tag,
            request,
            indices: RequestIndices::default(),
            alone,
        });
        Ok(())
    }

    /// Sends queued requests while the cluster has room for them.
    pub fn send(&mut self) {
        while !self.queue.is_empty() && self.in_flight.len() < self.width {
            let client = &self.client.0;
            let key = client.balancer().choose(client.now(), random(), None, &[]);
            match key.map(|key| self.prepare(key)) {
                Some(Ok(batch)) => self.send_batch(batch),
                Some(Err((key, failure))) => self.fail_over(key, &failure),
                None => self.call_first(),
            }
        }
    }

    /// Takes an answer, in any order. `None` if no request is open, or, without `wait`, if no answer has come.
    ///
    /// # Errors
    /// [`Error::Connection`] if the program has closed the descriptor.
    pub fn poll(&mut self, wait: bool) -> Result<Option<PipelineReply>, Error> {
        self.send();
        while self.answers.is_empty() && self.open > 0 && self.handle_event(wait)? {
            self.send();
        }
        let Some(answer) = self.answers.pop_front() else { return Ok(None) };
        self.open -= 1;
        if self.open == 0 {
            self.set_timer(Timespec::default())?;
        }
        Ok(Some(answer))
    }

    /// An empty batch, whose connection has the login and the session objects.
    fn prepare(&self, key: HsmKey) -> Result<InFlightBatch, (HsmKey, RequestFailure)> {
        let client = &*self.client.0;
        let mut connection = client.lease(key, 1)?.detach();
        let key = connection.target.key;
        connection.begin();
        client.make_ready(&mut connection).map_err(|failure| (key, failure))?;
        if client.objects.is_behind(&connection.target.objects) {
            client.sync_objects(&mut connection).map_err(|failure| (key, failure))?;
        }
        let pending = PendingRequest::new(client.now(), connection.answers);
        Ok(InFlightBatch { connection, entries: VecDeque::new(), pending })
    }

    /// Fills a batch with its share of the open requests, and sends it.
    fn send_batch(&mut self, mut batch: InFlightBatch) {
        let client = &*self.client.0;
        let InFlightBatch { connection, entries, .. } = &mut batch;
        // Two for each lane, so that a core has its next batch when it has answered one.
        self.width = (2 * connection.target.batches.lanes() * client.balancer().keys().count())
            .clamp(1, IN_FLIGHT_MAX);
        let share = self.open.div_ceil(self.width).min(BATCH_REQUESTS_MAX);
        while let Some(mut entry) = self.queue.pop_front() {
            let short = !entry.alone && connection.short.has(&entry.request);
            if !short && !entries.is_empty() {
                self.queue.push_front(entry);
                break;
            }
            entry.indices = client.stamp(connection, &mut entry.request);
            entry.request.set_pace(if short { Pace::Batched } else { Pace::Plain });
            match connection.queue(&entry.request) {
                Ok(()) => entries.push_back(entry),
                Err(too_long) => self.answers.push_back((entry.tag, Err(too_long))),
            }
            if !short || entries.len() >= share || connection.outgoing.bytes() >= BATCH_BYTES_ENOUGH
            {
                break;
            }
        }
        self.last_batch += 1;
        let sent = watch(&self.epoll, connection.socket(), self.last_batch)
            .map_err(broken)
            .and_then(|()| connection.send(&mut BlockingWait::new(client, connection.answers)));
        self.keep_or_finish(self.last_batch, batch, sent);
    }

    /// Returns whether there may be more events.
    fn handle_event(&mut self, wait: bool) -> Result<bool, Error> {
        let mut events = [epoll::Event {
            flags: epoll::EventFlags::empty(),
            data: epoll::EventData::new_u64(TIMER),
        }];
        match epoll::wait(&self.epoll, &mut events, (!wait).then_some(&Timespec::default())) {
            Ok(0) => return Ok(false),
            Err(Errno::INTR) => return Ok(true),
            other => other.map_err(unusable)?,
        };
        let number = events[0].data.u64();
        match self.in_flight.remove(&number) {
            Some(mut batch) => {
                let read = self.read(&mut batch);
                self.keep_or_finish(number, batch, read);
            }
            None => self.tick(),
        }
        Ok(true)
    }

    fn read(&mut self, batch: &mut InFlightBatch) -> Result<(), RequestFailure> {
        let InFlightBatch { connection, entries, .. } = batch;
        connection.read()?;
        let (mut topology, mut renewal) = (0, LoginRenewal::NotDue);
        while let Some(entry) = entries.front()
            && let Some(mut reply) = connection.received(entry.request.sequence)?
        {
            check_retry(&reply)?;
            let client = &self.client.0;
            client.watermarks.answered(entry.indices, &reply);
            client.keep_objects(connection, &entry.request, &mut reply);
            connection.short.learn(&entry.request, &reply);
            (topology, renewal) = (reply.topology, reply.renewal());
            if let Some(entry) = entries.pop_front() {
                self.take_reply(entry, reply);
            }
        }
        if entries.is_empty() {
            self.client.0.follow_topology(connection, topology)?;
            // Each HSM takes its own renewals, and a repeated request may go to another.
            if renewal != LoginRenewal::NotDue {
                self.client.0.renew_early(connection);
            }
        }
        if connection.is_unusable {
            return Err(broken("no response to the renewal of the login"));
        }
        Ok(())
    }

    fn take_reply(&mut self, entry: QueuedRequest, reply: Reply) {
        if reply.retry() == Retry::Alone {
            self.queue.push_front(QueuedRequest { alone: true, ..entry });
        } else if [CKR_KEY_HANDLE_INVALID, CKR_USER_NOT_LOGGED_IN].contains(&reply.status) {
            // The HSM may have lost the session objects, or ended the login.
            self.queue.push_front(entry);
            self.call_first();
        } else {
            self.answers.push_back((entry.tag, outcome(reply)));
        }
    }

    /// Looks after the batches whose answers are overdue.
    fn tick(&mut self) {
        // This only clears the timer's event.
        let _ = rustix::io::read(&self.timer, &mut [0; 8]);
        for number in Vec::from_iter(self.in_flight.keys().copied()) {
            let Some(mut batch) = self.in_flight.remove(&number) else { continue };
            let InFlightBatch { connection, pending, .. } = &mut batch;
            let mut look = Ok(Duration::ZERO);
            while look.as_ref().is_ok_and(Duration::is_zero) && !connection.socket().is_readable() {
                look = pending.check(
                    &self.client.0,
                    &connection.target,
                    (connection.socket(), IoDirection::Read),
                );
            }
            self.keep_or_finish(number, batch, look.map(drop));
        }
    }

    /// Keeps a batch that is still under way, and ends any other.
    fn keep_or_finish(
        &mut self,
        number: u64,
        batch: InFlightBatch,
        progress: Result<(), RequestFailure>,
    ) {
        if progress.is_ok() && !batch.entries.is_empty() {
            self.in_flight.insert(number, batch);
            return;
        }
        let InFlightBatch { connection, entries, .. } = batch;
        // It fails only if the socket was never watched.
        let _ = epoll::delete(&self.epoll, connection.socket());
        let Err(failure) = progress else { return self.put_back(connection) };
        let key = connection.target.key;
        connection.target.objects.invalidate();
        drop(connection);
        for entry in entries.into_iter().rev() {
            match &failure {
                RequestFailure::Lost { reason, .. }
                    if self.client.config().options.retry == RetryMode::Off =>
                {
                    self.answers.push_back((entry.tag, Err(Error::Connection(reason.clone()))));
                }
                _ => self.queue.push_front(entry),
            }
        }
        self.fail_over(key, &failure);
    }

    fn put_back(&mut self, mut connection: Connection) {
        let client = &self.client.0;
        let key = connection.target.key;
        connection.answered();
        connection.last_used = Instant::now();
        if connection.target.load.standing() != Liveness::Good {
            client.mark_alive(key);
        }
        if let Some(permit) = client.pool.permit() {
            permit.fill(connection).put_back();
        }
        if client.now() > self.last_maintenance + CHOSEN_FIRST_FOR {
            client.maintain(key);
            self.last_maintenance = client.now();
        }
    }

    fn fail_over(&mut self, key: HsmKey, failure: &RequestFailure) {
        let client = &self.client.0;
        let kind = match failure {
            RequestFailure::Lost { kind, .. } | RequestFailure::Refused { kind, .. } => *kind,
            RequestFailure::RelatedCluster(_) => AttemptError::NotConnected,
            RequestFailure::Untrusted(_) => AttemptError::Untrusted,
            RequestFailure::Outdated(_) | RequestFailure::Final(_) => return self.call_first(),
        };
        client.mark_failed(key, kind);
        client.pool.close_dead(key);
        self.call_first();
    }

    /// Sends the first queued request the blocking way. If no HSM can serve it, all open requests fail with it: each
    /// would use up the retry timeout again.
    fn call_first(&mut self) {
        let Some(mut entry) = self.queue.pop_front() else { return };
        let reply = self.client.0.send_with_retries(&mut entry.request);
        if let Err(error) = &reply
            && !matches!(error, Error::Caller { .. })
        {
            for batch in std::mem::take(&mut self.in_flight).into_values() {
                let _ = epoll::delete(&self.epoll, batch.connection.socket());
                self.queue.extend(batch.entries);
            }
            self.answers.extend(self.queue.drain(..).map(|entry| (entry.tag, Err(error.clone()))));
        }
        self.answers.push_back((entry.tag, reply.and_then(outcome)));
    }

    fn set_timer(&self, period: Timespec) -> Result<(), Error> {
        let times = Itimerspec { it_interval: period, it_value: period };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &times).map(drop).map_err(unusable)
    }
}

impl AsFd for Pipeline {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.epoll.as_fd()
    }
}

fn watch(epoll: &OwnedFd, source: impl AsFd, number: u64) -> Result<(), Errno> {
    epoll::add(epoll, source, epoll::EventData::new_u64(number), epoll::EventFlags::IN)
}

fn unusable(error: Errno) -> Error {
    Error::Connection(format!("cannot wait for replies: an epoll or timer call failed: {error}"))
}
