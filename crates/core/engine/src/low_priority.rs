//! Runs slow work at a low priority and in a bounded number, so that it does not delay signatures.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use strongroom_vault::WaitCondition;

use crate::connection::Connection;

/// The nice value of slow work, relative to signatures. Under full load it gets about a tenth of a signing thread's time:
/// it costs the others little, and still ends.
const NICE: i32 = 10;

/// Runs `work` on a thread of its own, because a priority that was given away does not come back.
pub(crate) fn run<T: Send>(name: &str, work: impl Fn() -> T + Sync) -> T {
    let at_low_priority = || {
        // If that fails, it runs at normal priority.
        let _ = rustix::process::nice(NICE);
        work()
    };
    std::thread::scope(|scope| {
        match std::thread::Builder::new().name(name.to_owned()).spawn_scoped(scope, at_low_priority)
        {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(_) => work(),
        }
    })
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
pub(crate) struct SlowWorkQueue(Semaphore);

impl SlowWorkQueue {
    /// Work that has waited this long runs without a place: a client waits only a minute for its answer.
    const TIMEOUT: Duration = Duration::from_secs(20);

    /// It leaves one core to other requests, if there are several.
    pub(crate) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self(Semaphore::new((cores - 1).max(1)))
    }

    pub(crate) fn run<T: Send>(&self, work: impl Fn() -> T + Sync) -> T {
        let _permit = self.0.acquire(Self::TIMEOUT);
        run("slow-work", work)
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
    fn work_runs_at_a_lower_priority_and_the_caller_keeps_its_own() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let before = niceness();
        assert_eq!(run("test", niceness), (before + NICE).min(19));
        assert_eq!(niceness(), before);
    }

    #[test]
    fn a_permit_is_free_again_when_dropped() {
        let semaphore = Semaphore::new(1);
        let permit = semaphore.acquire(Duration::ZERO);
        assert!(permit.is_some() && semaphore.acquire(Duration::ZERO).is_none());
        drop(permit);
        assert!(semaphore.acquire(Duration::ZERO).is_some());
    }
}
