//! Runs slow work at a low priority and in a bounded number, so that it does not delay signatures.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use strongroom_vault::UserId;

use super::fair_queue::FairQueue;
use crate::connection::Connection;
use crate::lock;

/// Work that has waited this long runs without a place: a client waits only a minute for its answer.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(20);

/// How far below signatures slow work runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowWorkPriority {
    /// It costs other requests little, and still ends under full load.
    Low,
    /// It gets little but idle time.
    Lowest,
}

/// How the process runs slow work. The default runs it on the caller's thread, without a limit.
#[derive(Clone, Copy)]
pub struct LowPriority {
    /// Calls the function once at that priority, and returns when it has ended. The text names the work.
    pub run: fn(&str, SlowWorkPriority, &(dyn Fn() + Sync)),
    /// How many slow operations may run at once, beside one of each further user.
    pub concurrency: usize,
}

impl Default for LowPriority {
    fn default() -> Self {
        Self { run: |_, _, work| work(), concurrency: usize::MAX }
    }
}

impl LowPriority {
    pub(crate) fn call<T: Send>(
        self,
        name: &str,
        priority: SlowWorkPriority,
        work: impl Fn() -> T + Sync,
    ) -> T {
        let result = Mutex::new(None);
        (self.run)(name, priority, &|| {
            let value = work();
            *lock(&result) = Some(value);
        });
        let result = result.into_inner().unwrap_or_else(PoisonError::into_inner);
        result.expect("`run` returns only after the work has ended")
    }
}

/// The queue of RSA key generation, SLH-DSA and long PBKDF2.
pub(crate) struct SlowWorkQueue {
    places: FairQueue,
    priority: LowPriority,
    /// Each user's operations that run or wait.
    pending: Mutex<BTreeMap<UserId, u64>>,
}

impl SlowWorkQueue {
    pub(crate) fn new(priority: LowPriority) -> Self {
        Self {
            places: FairQueue::new(priority.concurrency, true),
            priority,
            pending: Mutex::default(),
        }
    }

    pub(crate) fn run<T: Send>(&self, user: UserId, work: impl Fn() -> T + Sync) -> T {
        self.run_or(SlowWorkPriority::Low, user, work)
    }

    /// `without_place` is the priority of work that has waited in vain.
    fn run_or<T: Send>(
        &self,
        without_place: SlowWorkPriority,
        user: UserId,
        work: impl Fn() -> T + Sync,
    ) -> T {
        *lock(&self.pending).entry(user).or_default() += 1;
        let permit = self.places.acquire(user, QUEUE_TIMEOUT);
        let priority = if permit.is_some() { SlowWorkPriority::Low } else { without_place };
        let result = self.priority.call("slow-work", priority, work);
        lock(&self.pending).entry(user).and_modify(|count| *count -= 1);
        result
    }

    /// The operations that count as a backlog, and those of each user.
    pub(crate) fn backlog(&self) -> (u64, BTreeMap<UserId, u64>) {
        let limit = u32::try_from(self.priority.concurrency).unwrap_or(u32::MAX);
        (4 * u64::from(limit), lock(&self.pending).clone())
    }
}

impl Connection {
    /// Runs `work`, in the queue of slow work if it is slow. A local HSM has one user, who waits for this very work.
    pub(crate) fn yielding_if<T: Send>(&self, is_slow: bool, work: impl Fn() -> T + Sync) -> T {
        if is_slow && !self.channel.local {
            self.engine.slow_work.run(self.user_id(), work)
        } else {
            work()
        }
    }

    /// Runs work that may take many seconds. On a local HSM it yields to the user's other programs too.
    pub(crate) fn run_long<T: Send>(&self, work: impl Fn() -> T + Sync) -> T {
        match self.channel.local {
            true => self.engine.slow_work.priority.call("slow-work", SlowWorkPriority::Low, work),
            false => self.engine.slow_work.run_or(SlowWorkPriority::Lowest, self.user_id(), work),
        }
    }
}
