//! Runs slow work at a low priority and in a bounded number, so that it does not delay signatures.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use strongroom_vault::WaitCondition;

use crate::connection::Connection;

/// How the process runs slow work. The default runs it on the caller's thread, without a limit.
#[derive(Clone, Copy)]
pub struct LowPriority {
    /// Calls the function once at a low priority, and returns when it has ended. The text names the work.
    pub run: fn(&str, &(dyn Fn() + Sync)),
    /// How many RSA key generations and SLH-DSA operations may run at once.
    pub concurrency: usize,
}

impl Default for LowPriority {
    fn default() -> Self {
        Self { run: |_, work| work(), concurrency: usize::MAX }
    }
}

impl LowPriority {
    pub(crate) fn call<T: Send>(self, name: &str, work: impl Fn() -> T + Sync) -> T {
        let result = Mutex::new(None);
        (self.run)(name, &|| {
            let value = work();
            *result.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
        });
        let result = result.into_inner().unwrap_or_else(PoisonError::into_inner);
        result.expect("`run` returns only after the work has ended")
    }
}

/// Bounds how many threads do something at once.
pub(crate) struct Semaphore {
    free: AtomicUsize,
    freed: WaitCondition,
}

/// One place of a [`Semaphore`], until it is dropped.
pub(crate) struct SemaphorePermit<'a>(&'a Semaphore);

impl Semaphore {
    pub(crate) fn new(permits: usize) -> Self {
        Self { free: AtomicUsize::new(permits), freed: WaitCondition::new() }
    }

    /// `None` after `timeout`.
    pub(crate) fn acquire(&self, timeout: Duration) -> Option<SemaphorePermit<'_>> {
        let take = |free: usize| free.checked_sub(1);
        let taken = || self.free.fetch_update(Ordering::AcqRel, Ordering::Acquire, take).is_ok();
        self.freed.wait(timeout, taken).then(|| SemaphorePermit(self))
    }
}

impl Drop for SemaphorePermit<'_> {
    fn drop(&mut self) {
        self.0.free.fetch_add(1, Ordering::AcqRel);
        self.0.freed.notify();
    }
}

/// The queue of RSA key generation and SLH-DSA.
pub(crate) struct SlowWorkQueue {
    places: Semaphore,
    priority: LowPriority,
}

impl SlowWorkQueue {
    /// Work that has waited this long runs without a place: a client waits only a minute for its answer.
    const TIMEOUT: Duration = Duration::from_secs(20);

    pub(crate) fn new(priority: LowPriority) -> Self {
        Self { places: Semaphore::new(priority.concurrency), priority }
    }

    pub(crate) fn run<T: Send>(&self, work: impl Fn() -> T + Sync) -> T {
        let _permit = self.places.acquire(Self::TIMEOUT);
        self.priority.call("slow-work", work)
    }
}

impl Connection {
    /// Runs `work`, in the queue of slow work if it is slow. A local HSM has one user, who waits for this very work.
    pub(crate) fn yielding_if<T: Send>(&self, is_slow: bool, work: impl Fn() -> T + Sync) -> T {
        if is_slow && !self.channel.local { self.engine.slow_work.run(work) } else { work() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permit_is_free_again_when_dropped() {
        let semaphore = Semaphore::new(1);
        let permit = semaphore.acquire(Duration::ZERO);
        assert!(permit.is_some() && semaphore.acquire(Duration::ZERO).is_none());
        drop(permit);
        assert!(semaphore.acquire(Duration::ZERO).is_some());
    }
}
