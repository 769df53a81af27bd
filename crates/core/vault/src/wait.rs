//! Lets a thread wait for another.
//!
//! Every wait of the engine and of the replicator's callers goes through here, for one reason: a
//! simulation runs them under virtual time, where a thread must not sleep but hand over. It says so
//! for its threads by [`schedule_by`]; on all others a [`WaitCondition`] is a condition variable.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};
use std::time::Duration;

thread_local! {
    static SCHEDULER: RefCell<Option<Rc<dyn Scheduler>>> = const { RefCell::new(None) };
}

/// Makes a simulated thread wait.
pub trait Scheduler {
    /// Lets others run until `ready` gives true, for `timeout` of virtual time at most. Returns whether it did.
    /// `notifications` counts the calls of [`WaitCondition::notify`].
    fn wait(
        &self,
        timeout: Duration,
        notifications: &Arc<AtomicU64>,
        ready: &dyn Fn() -> bool,
    ) -> bool;
}

/// From now on this thread waits by `scheduler`; with `None`, by the operating system again.
pub fn schedule_by(scheduler: Option<Rc<dyn Scheduler>>) {
    SCHEDULER.set(scheduler);
}

/// A condition to wait for.
#[derive(Debug, Default)]
pub struct WaitCondition {
    lock: Mutex<()>,
    moved: Condvar,
    /// Only once a simulated thread has waited here.
    notifications: OnceLock<Arc<AtomicU64>>,
}

impl WaitCondition {
    /// A gate at which nobody waits.
    #[must_use]
    pub const fn new() -> Self {
        Self { lock: Mutex::new(()), moved: Condvar::new(), notifications: OnceLock::new() }
    }

    /// Waits until `ready` gives true, for `timeout` at most. Returns whether it did. `ready` may take what it looks
    /// for: after it gave true it is not called again.
    pub fn wait(&self, timeout: Duration, ready: impl Fn() -> bool) -> bool {
        if ready() {
            return true;
        }
        let scheduler = SCHEDULER.with_borrow(Clone::clone);
        if let Some(scheduler) = scheduler {
            return scheduler.wait(timeout, self.notifications.get_or_init(Arc::default), &ready);
        }
        let guard = self.lock.lock().unwrap_or_else(PoisonError::into_inner);
        let (_guard, timeout) = self
            .moved
            .wait_timeout_while(guard, timeout, |()| !ready())
            .unwrap_or_else(PoisonError::into_inner);
        !timeout.timed_out()
    }

    /// Wakes the waiters. Call it after the change that they wait for.
    pub fn notify(&self) {
        if let Some(notifications) = self.notifications.get() {
            notifications.fetch_add(1, Ordering::Relaxed);
        }
        let _guard = self.lock.lock().unwrap_or_else(PoisonError::into_inner);
        self.moved.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use super::*;

    #[test]
    fn who_waits_goes_on_when_told() {
        let (guard, open) = (WaitCondition::new(), AtomicBool::new(false));
        assert!(!guard.wait(Duration::ZERO, || open.load(Ordering::Acquire)));
        std::thread::scope(|scope| {
            let wait = || guard.wait(Duration::from_secs(60), || open.load(Ordering::Acquire));
            let waiting = scope.spawn(wait);
            open.store(true, Ordering::Release);
            guard.notify();
            assert!(waiting.join().is_ok_and(|ready| ready));
        });
    }

    #[test]
    fn a_scheduled_thread_waits_by_its_scheduler() {
        struct Never;
        impl Scheduler for Never {
            fn wait(&self, _: Duration, _: &Arc<AtomicU64>, ready: &dyn Fn() -> bool) -> bool {
                ready()
            }
        }
        let waits = std::thread::spawn(|| {
            schedule_by(Some(Rc::new(Never)));
            WaitCondition::new().wait(Duration::from_secs(3600), || false)
        });
        assert!(waits.join().is_ok_and(|ready| !ready));
    }
}
