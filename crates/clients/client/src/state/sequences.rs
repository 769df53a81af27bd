//! The numbers that go with a request: its sequence, and the lowest sequence still without an answer.
//!
//! A change keeps its sequence when it is sent again, so the HSM gives the first answer instead of doing it twice.
//! Invariant: `lowest` is never above the sequence of a change that is still without an answer, or the HSM might forget
//! that answer. Reads don't count, since the HSM remembers only changes.

use std::{
    collections::BTreeSet,
    sync::{
        Condvar, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use strongroom_wire::limits::REMEMBERED_REPLIES_MAX;

use crate::lock::lock;

/// One client's counters.
pub(crate) struct SequenceAllocator {
    next: AtomicU64,
    lowest: AtomicU64,
    changes: Mutex<UnansweredChanges>,
    closed: Condvar,
}

/// Changes whose answers the HSM must still remember.
#[derive(Default)]
struct UnansweredChanges {
    /// The unanswered sequences.
    open: BTreeSet<u64>,
    /// Answered, but begun after one that is open: the HSM keeps these answers too, as long as
    /// `lowest` stays where it is.
    held: BTreeSet<u64>,
}

impl UnansweredChanges {
    fn count(&self) -> usize {
        self.open.len() + self.held.len()
    }
}

/// A request's sequence; a change counts as answered, or given up, when this is dropped.
pub(crate) struct SequenceGuard<'a> {
    allocator: &'a SequenceAllocator,
    number: u64,
    change: bool,
}

impl SequenceAllocator {
    pub(crate) fn new() -> Self {
        Self {
            next: AtomicU64::new(1),
            lowest: AtomicU64::new(1),
            changes: Mutex::default(),
            closed: Condvar::new(),
        }
    }

    /// The next sequence. The HSM remembers [`REMEMBERED_REPLIES_MAX`] answers from the lowest open change on: a change
    /// that would push that one's answer out waits until it has come. So a change that is being retried blocks only the
    /// 64th after it.
    pub(crate) fn begin(&self, change: bool) -> SequenceGuard<'_> {
        if !change {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            return SequenceGuard { allocator: self, number, change };
        }
        let mut changes = lock(&self.changes);
        while changes.count() >= REMEMBERED_REPLIES_MAX {
            changes = self.closed.wait(changes).unwrap_or_else(PoisonError::into_inner);
        }
        // Numbered under the lock: a later number cannot be entered before an earlier one.
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        changes.open.insert(number);
        self.publish_lowest(&changes);
        SequenceGuard { allocator: self, number, change }
    }

    /// The lowest sequence of a change whose answer has not been seen.
    pub(crate) fn lowest_unanswered(&self) -> u64 {
        self.lowest.load(Ordering::Acquire)
    }

    fn publish_lowest(&self, changes: &UnansweredChanges) {
        let lowest = changes.open.first().copied();
        let lowest = lowest.unwrap_or_else(|| self.next.load(Ordering::Relaxed));
        self.lowest.store(lowest, Ordering::Release);
    }
}

impl SequenceGuard<'_> {
    pub(crate) fn number(&self) -> u64 {
        self.number
    }
}

impl Drop for SequenceGuard<'_> {
    fn drop(&mut self) {
        if self.change {
            let mut changes = lock(&self.allocator.changes);
            let was_full = changes.count() >= REMEMBERED_REPLIES_MAX;
            changes.open.remove(&self.number);
            changes.held.insert(self.number);
            let lowest = changes.open.first().copied().unwrap_or(u64::MAX);
            changes.held.retain(|number| *number > lowest);
            self.allocator.publish_lowest(&changes);
            // Waking costs a system call even if nobody sleeps.
            if was_full {
                self.allocator.closed.notify_all();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_unanswered_never_passes_an_open_change() {
        let allocator = SequenceAllocator::new();
        let first = allocator.begin(true);
        let second = allocator.begin(true);
        drop(allocator.begin(false));
        drop(second);
        assert_eq!(allocator.lowest_unanswered(), first.number());
        drop(first);
        let third = allocator.begin(true);
        assert_eq!(allocator.lowest_unanswered(), third.number());
    }

    #[test]
    fn reads_do_not_hold_lowest_unanswered_back() {
        let allocator = SequenceAllocator::new();
        let read = allocator.begin(false);
        drop(allocator.begin(true));
        assert!(allocator.lowest_unanswered() > read.number());
    }

    #[test]
    fn no_more_changes_are_under_way_than_the_hsm_remembers() {
        let allocator = SequenceAllocator::new();
        let mut open: Vec<_> = (0..REMEMBERED_REPLIES_MAX).map(|_| allocator.begin(true)).collect();
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::scope(|scope| {
            let allocator = &allocator;
            scope.spawn(move || {
                let next = allocator.begin(true);
                sender.send(lock(&allocator.changes).count()).unwrap();
                drop(next);
            });
            // Reads don't wait.
            drop(allocator.begin(false));
            assert!(receiver.try_recv().is_err());
            // The last one's answer is still remembered for the first one's sake.
            open.pop();
            assert!(receiver.try_recv().is_err());
            drop(open.remove(0));
            assert_eq!(receiver.recv(), Ok(REMEMBERED_REPLIES_MAX));
        });
    }

    #[test]
    fn sequences_are_unique_over_threads() {
        let allocator = SequenceAllocator::new();
        let all = Mutex::new(BTreeSet::new());
        std::thread::scope(|scope| {
            for thread in 0..8 {
                let (allocator, all) = (&allocator, &all);
                scope.spawn(move || {
                    for turn in 0..100 {
                        let sequence = allocator.begin((thread + turn) % 2 == 0);
                        assert!(all.lock().unwrap().insert(sequence.number()));
                    }
                });
            }
        });
        assert_eq!(all.lock().unwrap().len(), 800);
    }
}
