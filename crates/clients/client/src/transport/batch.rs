//! Sends the short requests of several threads together.
//!
//! A round trip costs more than a short use of a key. While an HSM has a *lane* for each calling thread, roughly a
//! core, each thread sends its own request and takes no lock here. With more threads, requests gather in a batch. Its
//! first thread is the *carrier*. It waits until the threads of the last batch have woken up, and so had their turn to
//! join. Then it sends the batch on its own connection, reads all replies, and wakes the others. It never waits for a
//! thread that is outside this library.
//!
//! No connection is shared, and no reader needs a successor. If the carrier's connection fails, each thread gets that
//! failure and retries its own request. The HSM hands back a request that would hold up the others.

use std::{
    mem,
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use strongroom_wire::{
    frame::WriteBuffer,
    message::{Pace, Reply, Request, Retry},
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
    open: Mutex<Batch>,
    /// Wakes the open batch's first thread.
    gathered: Condvar,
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
    carried: Mutex<Option<BatchReply>>,
    ready: Condvar,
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
        let group = &self.groups[crate::system::core() % self.lanes().min(GROUPS)];
        let _calling = CounterGuard::new(&group.calling);
        let mut batch = lock(&group.open);
        let place = batch.sequences.len();
        if (place > 0 && batch.login != own.attached)
            || batch.frames.push(request, REQUEST_BYTES_MAX).is_err()
        {
            return Ok(None);
        }
        batch.login = own.attached;
        batch.sequences.push(request.sequence);
        let replies = Arc::clone(&batch.replies);
        let is_open = |batch: &Batch| Arc::ptr_eq(&batch.replies, &replies);
        if place == 0 {
            let gathers = |batch: &mut Batch| is_open(batch) && self.expects_more(group);
            let waited = group.gathered.wait_timeout_while(batch, GATHER_MAX, gathers);
            batch = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        if is_open(&batch) && (place == 0 || self.is_full(group, &batch)) {
            if place > 0 {
                group.gathered.notify_all();
            }
            self.carry(group, batch, own, wait);
        } else {
            drop(batch);
        }
        let reply = replies.take(place);
        if group.waking.fetch_sub(1, Relaxed) == 1 && !lock(&group.open).sequences.is_empty() {
            group.gathered.notify_all();
        }
        reply
    }

    /// A group's part of the lanes, by its part of the threads.
    fn lanes_of(&self, group: &CoreQueue) -> usize {
        let all = self.calling.load(Relaxed).max(1);
        ((self.lanes() * group.calling.load(Relaxed) + all / 2) / all).max(1)
    }

    /// Whether the open batch should wait for the threads of an earlier one.
    fn expects_more(&self, group: &CoreQueue) -> bool {
        group.waking.load(Relaxed) > 0 || group.busy.load(Relaxed) >= self.lanes_of(group)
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
        group: &CoreQueue,
        mut batch: MutexGuard<'_, Batch>,
        own: &mut Connection,
        wait: &mut dyn WaitPolicy,
    ) {
        mem::swap(&mut batch.frames, &mut own.outgoing);
        let sequences = mem::take(&mut batch.sequences);
        let mut delivery = WakeGuard {
            group,
            threads: sequences.len(),
            to: mem::take(&mut batch.replies),
            carried: None,
        };
        let _lane = CounterGuard::new(&group.busy);
        drop(batch);
        delivery.carried = Some(own.send(wait).and_then(|()| {
            let mut replies = Vec::with_capacity(sequences.len());
            for sequence in &sequences {
                replies.push(Some(own.receive(*sequence, wait)?));
            }
            Ok(replies)
        }));
    }
}

impl ReplySlots {
    /// Needs no time limit: the carrier has the one that this thread would have.
    fn take(&self, place: usize) -> Result<Option<Reply>, RequestFailure> {
        let mut carried = lock(&self.carried);
        loop {
            match &mut *carried {
                Some(Ok(replies)) => return Ok(replies[place].take()),
                Some(Err(failure)) => return Err(failure.clone()),
                None => carried = self.ready.wait(carried).unwrap_or_else(PoisonError::into_inner),
            }
        }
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
        *lock(&self.to.carried) = Some(carried);
        self.to.ready.notify_all();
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
        self.0.fetch_sub(1, Relaxed);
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
    request.operation.as_ref()?.batchable_mechanism()
}
