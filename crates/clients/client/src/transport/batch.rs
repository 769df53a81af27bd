//! Sends the short requests of several threads together.
//!
//! A round trip costs more than a short use of a key. While an HSM has a *lane* for each calling thread, roughly a
//! core, each thread sends its own request and takes no lock here. With more threads, requests gather in a batch, while
//! the threads of the last batch wake up and have their turn to join. One thread, the *carrier*, then sends the batch on
//! its own connection, reads all replies, and wakes the others.
//!
//! A batch never depends on a thread that is outside this library. So the last thread to wake up must wake a carrier
//! before it leaves, which costs two context switches. It skips that if it will probably be back at once, and the
//! neighbouring core has a batch under way: if it stays away, that batch's carrier does the waking, or at the latest
//! the timer of [`GATHER_MAX`].
//!
//! No connection is shared, and no reader needs a successor. If the carrier's connection fails, each thread gets that
//! failure and retries its own request. The HSM hands back a request that would hold up the others.

use std::{
    mem,
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
        atomic::{
            AtomicBool, AtomicU64, AtomicUsize,
            Ordering::{Relaxed, SeqCst},
        },
    },
    time::{Duration, Instant},
};

use strongroom_wire::{
    message::{Pace, Reply, Request, Retry},
    write_buffer::WriteBuffer,
};

use super::connection::{Connection, RequestFailure, WaitPolicy, broken};
use crate::lock::lock;
use crate::state::login::LoginGeneration;

/// A longer request travels alone: 16 KiB of data and its parameters.
pub(crate) const REQUEST_BYTES_MAX: usize = 17 * 1024;
/// A batch is complete with this many requests …
pub(crate) const BATCH_REQUESTS_MAX: usize = 64;
/// … or bytes. It must fit the sockets' buffers, because its sender reads nothing while it writes.
pub(crate) const BATCH_BYTES_ENOUGH: usize = 64 * 1024;
/// A batch waits no longer behind one that is stuck. This is more than a tick of the kernel: a shorter timer has to be
/// set in the hardware, which cost a fifth of the throughput on a virtual machine.
const GATHER_MAX: Duration = Duration::from_millis(5);
/// A thread whose last pause between two requests was shorter will probably be back at once.
const SHORT_PAUSE: Duration = Duration::from_micros(20);
/// Each core needs one more lane for each such part of a round trip, or it would idle.
const LANE_MICROSECONDS: u64 = 100;

/// Cores beyond this share groups.
const GROUPS: usize = 32;

/// The batches to one HSM.
#[derive(Default)]
pub(crate) struct BatchQueues {
    cores: AtomicUsize,
    /// The quickest round trip so far; 0 before the first.
    quickest_microseconds: AtomicU64,
    /// Threads that have a short request.
    calling: AtomicUsize,
    groups: [CoreQueue; GROUPS],
}

/// The threads of one core. Waking a thread on another core costs more than a batch saves.
#[derive(Default)]
#[repr(align(128))]
struct CoreQueue {
    /// Threads that have a short request.
    calling: AtomicUsize,
    /// Those whose reply has come. They will probably call again.
    waking: AtomicUsize,
    /// Its batches under way.
    busy: AtomicUsize,
    /// The open batch could leave, and no carrier was woken for it.
    is_wake_deferred: AtomicBool,
    open: Mutex<Batch>,
}

/// Requests that are not sent yet.
#[derive(Default)]
struct Batch {
    frames: WriteBuffer,
    sequences: Vec<u64>,
    /// The login of their threads' connections.
    login: Option<LoginGeneration>,
    replies: Arc<ReplySlots>,
}

/// One reply for each request of a batch, until its thread takes it.
type BatchReply = Result<Vec<Option<Reply>>, RequestFailure>;

/// Where a batch's threads sleep.
#[derive(Default)]
struct ReplySlots {
    state: Mutex<SlotState>,
    changed: Condvar,
}

#[derive(Default)]
struct SlotState {
    /// One of the threads must send the batch, unless that has happened meanwhile.
    needs_carrier: bool,
    carried: Option<BatchReply>,
}

impl BatchQueues {
    pub(crate) fn set_cores(&self, cores: u32) {
        self.cores.store(cores as usize, Relaxed);
    }

    pub(crate) fn note_round_trip(&self, took: Duration) {
        let took = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        if !(1..=took).contains(&self.quickest_microseconds.load(Relaxed)) {
            self.quickest_microseconds.store(took, Relaxed);
        }
    }

    pub(crate) fn forget_round_trips(&self) {
        self.quickest_microseconds.store(0, Relaxed);
    }

    pub(crate) fn quickest_round_trip(&self) -> Duration {
        Duration::from_micros(self.quickest_microseconds.load(Relaxed))
    }

    /// How many batches keep the HSM busy. Two at least: one gathers while the HSM works on the other.
    pub(crate) fn lanes(&self) -> usize {
        let distance =
            (self.quickest_microseconds.load(Relaxed) / LANE_MICROSECONDS).clamp(1, 1024);
        self.cores.load(Relaxed).clamp(2, 1024) * distance as usize
    }

    /// As [`Connection::exchange`], for a request that is probably short.
    pub(crate) fn exchange(
        &self,
        own: &mut Connection,
        request: &mut Request,
        wait: &mut dyn WaitPolicy,
    ) -> Result<Reply, RequestFailure> {
        let calling = CounterGuard::new(&self.calling);
        if self.calling.load(Relaxed) <= self.lanes() {
            return own.exchange(request, wait);
        }
        let reply = self.join(own, request, wait)?;
        drop(calling);
        match reply {
            Some(reply) if reply.retry() != Retry::Alone => {
                own.last_used = Instant::now();
                Ok(reply)
            }
            _ => own.exchange(request, wait),
        }
    }

    /// `None` if the request does not fit the open batch.
    fn join(
        &self,
        own: &mut Connection,
        request: &mut Request,
        wait: &mut dyn WaitPolicy,
    ) -> Result<Option<Reply>, RequestFailure> {
        request.set_pace(Pace::Batched);
        let index = crate::system::core() % self.lanes().min(GROUPS);
        let (group, neighbour) = (&self.groups[index], &self.groups[index ^ 1]);
        let is_in_loop = own.last_used.elapsed() < SHORT_PAUSE;
        let _calling = CounterGuard::new(&group.calling);
        let mut batch = lock(&group.open);
        let place = batch.sequences.len();
        if place > 0 && batch.login != own.attached {
            return Ok(None);
        }
        let sequence = request.sequence;
        let Ok(_data) = batch.frames.push_request(request, REQUEST_BYTES_MAX) else {
            return Ok(None);
        };
        batch.login = own.attached;
        batch.sequences.push(sequence);
        let replies = Arc::clone(&batch.replies);
        if self.may_leave(group) || (place > 0 && self.is_full(group, &batch)) {
            self.carry(index, batch, own, wait);
        } else {
            drop(batch);
        }
        let mut timeout = (place == 0).then_some(GATHER_MAX);
        let reply = loop {
            if let Some(reply) = replies.take(place, timeout.take()) {
                break reply;
            }
            let batch = lock(&group.open);
            if Arc::ptr_eq(&batch.replies, &replies) {
                self.carry(index, batch, own, wait);
            }
        };
        if group.waking.fetch_sub(1, Relaxed) == 1 {
            let defers = is_in_loop && self.lanes_of(group) == 1;
            // In this order, either we see that the neighbour's batch has ended, or its carrier sees the flag.
            group.is_wake_deferred.store(defers, SeqCst);
            if !defers || neighbour.busy.load(SeqCst) == 0 {
                group.is_wake_deferred.store(false, Relaxed);
                self.wake_carrier(group);
            }
        }
        reply
    }

    /// If no lane is free, the last thread of the batch under way calls this again.
    fn wake_carrier(&self, group: &CoreQueue) {
        let batch = lock(&group.open);
        if !batch.sequences.is_empty() && self.may_leave(group) {
            let replies = Arc::clone(&batch.replies);
            drop(batch);
            lock(&replies.state).needs_carrier = true;
            replies.changed.notify_one();
        }
    }

    /// A group's part of the lanes, by its part of the threads.
    fn lanes_of(&self, group: &CoreQueue) -> usize {
        let all = self.calling.load(Relaxed).max(1);
        ((self.lanes() * group.calling.load(Relaxed) + all / 2) / all).max(1)
    }

    /// Whether a lane is free, and all threads of earlier batches have woken up.
    fn may_leave(&self, group: &CoreQueue) -> bool {
        group.waking.load(Relaxed) == 0 && group.busy.load(Relaxed) < self.lanes_of(group)
    }

    /// A full batch leaves with the thread that has filled it. A group with several lanes splits its threads among
    /// them.
    fn is_full(&self, group: &CoreQueue, batch: &Batch) -> bool {
        let share = match self.lanes_of(group) {
            1 => usize::MAX,
            lanes => group.calling.load(Relaxed).div_ceil(lanes),
        };
        batch.sequences.len() >= share.min(BATCH_REQUESTS_MAX)
            || batch.frames.bytes() >= BATCH_BYTES_ENOUGH
    }

    fn carry(
        &self,
        index: usize,
        mut batch: MutexGuard<'_, Batch>,
        own: &mut Connection,
        wait: &mut dyn WaitPolicy,
    ) {
        let (group, neighbour) = (&self.groups[index], &self.groups[index ^ 1]);
        group.is_wake_deferred.store(false, Relaxed);
        mem::swap(&mut batch.frames, &mut own.outgoing);
        let sequences = mem::take(&mut batch.sequences);
        let mut delivery = WakeGuard {
            group,
            threads: sequences.len(),
            to: mem::take(&mut batch.replies),
            carried: None,
        };
        let lane = CounterGuard::new(&group.busy);
        drop(batch);
        delivery.carried = Some(own.send(wait).and_then(|()| {
            let mut replies = Vec::with_capacity(sequences.len());
            for sequence in &sequences {
                replies.push(Some(own.receive(*sequence, wait)?));
            }
            Ok(replies)
        }));
        drop(lane);
        if neighbour.is_wake_deferred.load(SeqCst) {
            self.wake_carrier(neighbour);
        }
    }
}

impl ReplySlots {
    /// `None` if this thread must see to it that the batch is sent. From then on it needs no timeout: the carrier has
    /// the one that this thread would have.
    fn take(
        &self,
        place: usize,
        timeout: Option<Duration>,
    ) -> Option<Result<Option<Reply>, RequestFailure>> {
        let waits = |state: &mut SlotState| state.carried.is_none() && !state.needs_carrier;
        let state = lock(&self.state);
        let mut state = match timeout {
            Some(timeout) => {
                self.changed
                    .wait_timeout_while(state, timeout, waits)
                    .unwrap_or_else(PoisonError::into_inner)
                    .0
            }
            None => self.changed.wait_while(state, waits).unwrap_or_else(PoisonError::into_inner),
        };
        state.needs_carrier = false;
        Some(match state.carried.as_mut()? {
            Ok(replies) => Ok(replies[place].take()),
            Err(failure) => Err(failure.clone()),
        })
    }
}

/// Wakes a batch's threads when the carrier leaves, even by a panic.
struct WakeGuard<'a> {
    group: &'a CoreQueue,
    threads: usize,
    to: Arc<ReplySlots>,
    carried: Option<BatchReply>,
}

impl Drop for WakeGuard<'_> {
    fn drop(&mut self) {
        let carried = self.carried.take().unwrap_or_else(|| {
            Err(broken("the thread that was sending this batch of requests exited"))
        });
        self.group.waking.fetch_add(self.threads, Relaxed);
        lock(&self.to.state).carried = Some(carried);
        self.to.changed.notify_all();
    }
}

/// Adds one to a counter while it lives.
struct CounterGuard<'a>(&'a AtomicUsize);

impl<'a> CounterGuard<'a> {
    fn new(counter: &'a AtomicUsize) -> Self {
        counter.fetch_add(1, Relaxed);
        Self(counter)
    }
}

impl Drop for CounterGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

/// The mechanisms whose last use on a connection was short, as its HSM said. Version 0.1.0 never says so, and so gets
/// no batches. A wrong guess costs one round trip.
#[derive(Default)]
pub(crate) struct ShortUses(Vec<u64>);

impl ShortUses {
    pub(crate) fn has(&self, request: &Request) -> bool {
        mechanism(request).is_some_and(|mechanism| self.0.contains(&mechanism))
    }

    pub(crate) fn learn(&mut self, request: &Request, reply: &Reply) {
        match mechanism(request) {
            Some(mechanism) if !reply.short => self.0.retain(|known| *known != mechanism),
            Some(mechanism) if !self.0.contains(&mechanism) => self.0.push(mechanism),
            _ => {}
        }
    }
}

fn mechanism(request: &Request) -> Option<u64> {
    request.operation.as_ref()?.short_mechanism()
}
