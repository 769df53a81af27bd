//! The number of Raft entries that are applied in memory.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// A count that tasks can wait for.
///
/// tokio's `watch` wakes its waiters in random order, so a seed of the simulation would not repeat its trace.
pub(crate) struct AppliedCount {
    count: AtomicU64,
    changed: Notify,
}

impl AppliedCount {
    pub(crate) fn new(count: u64) -> Self {
        Self { count: count.into(), changed: Notify::new() }
    }

    pub(crate) fn get(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    pub(crate) fn set(&self, count: u64) {
        self.count.store(count, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Returns once at least `count` entries are applied.
    pub(crate) async fn wait_for(&self, count: u64) {
        loop {
            // Created before the check, so that it sees a change right after it.
            let changed = self.changed.notified();
            if self.get() >= count {
                return;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use tokio::task::yield_now;

    use super::*;
    use crate::lock;

    #[tokio::test]
    async fn waiters_wake_at_their_count_in_order_of_arrival() {
        let (applied, woken) = (Arc::new(AppliedCount::new(1)), Arc::new(Mutex::new(Vec::new())));
        for (waiter, count) in [1, 3, 2, 3, 3, 3, 3, 3, 5].into_iter().enumerate() {
            let (applied, woken) = (applied.clone(), woken.clone());
            tokio::spawn(async move {
                applied.wait_for(count).await;
                lock(&woken).push(waiter);
            });
        }
        yield_now().await;
        assert_eq!(*lock(&woken), [0]);
        applied.set(2);
        yield_now().await;
        assert_eq!(*lock(&woken), [0, 2]);
        applied.set(4);
        yield_now().await;
        assert_eq!(*lock(&woken), [0, 2, 1, 3, 4, 5, 6, 7]);
    }
}
