//! Read barriers, shared by concurrent readers.
//!
//! A barrier asks the leader, which asks a majority. A reader that arrives during a barrier needs the next one, because
//! it may miss a change committed in between. All such readers share it.

use std::sync::Mutex;
use std::time::Duration;

use strongroom_vault::{LogIndex, ReplicationError, WaitCondition};

use crate::lock;

/// Longer than two barriers take on slow disks. A barrier has its own time-out, so this is only a backstop.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(30);

/// The threads that wait, and for which barrier.
#[derive(Default)]
pub(crate) struct ReadBarriers {
    progress: Mutex<BarrierState>,
    ended: WaitCondition,
}

#[derive(Default)]
struct BarrierState {
    started: u64,
    running: bool,
    /// The number of the last one that ended, and its result.
    last: Option<(u64, Result<LogIndex, ReplicationError>)>,
}

impl BarrierState {
    fn ended(&self, number: u64) -> bool {
        self.last.as_ref().is_some_and(|(ended, _)| *ended >= number)
    }
}

/// Ends a barrier, even if it panicked.
struct BarrierGuard<'a> {
    barriers: &'a ReadBarriers,
    number: u64,
    result: Result<LogIndex, ReplicationError>,
}

impl Drop for BarrierGuard<'_> {
    fn drop(&mut self) {
        let mut progress = lock(&self.barriers.progress);
        progress.running = false;
        progress.last = Some((self.number, self.result.clone()));
        drop(progress);
        self.barriers.ended.notify();
    }
}

impl ReadBarriers {
    /// The index of a barrier that began after the call did: by `run` on this thread or on another's.
    pub(crate) fn pass(
        &self,
        run: impl Fn() -> Result<LogIndex, ReplicationError>,
    ) -> Result<LogIndex, ReplicationError> {
        let wanted = lock(&self.progress).started + 1;
        loop {
            let number = {
                let mut progress = lock(&self.progress);
                if let Some((ended, result)) = &progress.last
                    && *ended >= wanted
                {
                    return result.clone();
                }
                if progress.running {
                    None
                } else {
                    progress.running = true;
                    progress.started += 1;
                    Some(progress.started)
                }
            };
            if let Some(number) = number {
                let result = Err(ReplicationError::NoQuorum);
                let mut running = BarrierGuard { barriers: self, number, result };
                running.result = run();
                return running.result.clone();
            }
            let ready = || {
                let progress = lock(&self.progress);
                !progress.running || progress.ended(wanted)
            };
            if !self.ended.wait(BARRIER_TIMEOUT, ready) {
                return Err(ReplicationError::NoQuorum);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

    #[test]
    fn each_alone_runs_its_own() {
        let barriers = ReadBarriers::default();
        let runs = AtomicU64::new(0);
        let run = || Ok(LogIndex(runs.fetch_add(1, Ordering::Relaxed) + 1));
        assert_eq!(barriers.pass(run), Ok(LogIndex(1)));
        assert_eq!(barriers.pass(run), Ok(LogIndex(2)));
        let failed = || Err(ReplicationError::NoQuorum);
        assert_eq!(barriers.pass(failed), Err(ReplicationError::NoQuorum));
        assert_eq!(barriers.pass(run), Ok(LogIndex(3)));
    }

    #[test]
    fn all_who_come_while_one_runs_share_the_next() {
        let barriers = ReadBarriers::default();
        let runs = AtomicU64::new(0);
        let (first_runs, may_end) = (AtomicBool::new(false), AtomicBool::new(false));
        let gate = WaitCondition::new();
        let wait = |flag: &AtomicBool| {
            assert!(gate.wait(Duration::from_secs(60), || flag.load(Ordering::Acquire)));
        };
        let arrived = AtomicU64::new(0);
        std::thread::scope(|scope| {
            let first = scope.spawn(|| {
                barriers.pass(|| {
                    first_runs.store(true, Ordering::Release);
                    gate.notify();
                    wait(&may_end);
                    Ok(LogIndex(1))
                })
            });
            wait(&first_runs);
            let others: Vec<_> = (0..8)
                .map(|_| {
                    scope.spawn(|| {
                        arrived.fetch_add(1, Ordering::AcqRel);
                        gate.notify();
                        barriers.pass(|| {
                            runs.fetch_add(1, Ordering::Relaxed);
                            Ok(LogIndex(2))
                        })
                    })
                })
                .collect();
            assert!(gate.wait(Duration::from_secs(60), || arrived.load(Ordering::Acquire) == 8));
            may_end.store(true, Ordering::Release);
            gate.notify();
            assert_eq!(first.join().unwrap(), Ok(LogIndex(1)));
            for other in others {
                // None of them may be content with the first one.
                assert_eq!(other.join().unwrap(), Ok(LogIndex(2)));
            }
        });
        // One for all who had come; one each, at most, for those that came to it late.
        assert!((1..=8).contains(&runs.load(Ordering::Relaxed)));
    }

    #[test]
    fn a_barrier_that_panics_leaves_nobody_waiting() {
        let barriers = ReadBarriers::default();
        let panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            barriers.pass(|| panic!("as a bug would"))
        }));
        assert!(panicked.is_err());
        assert_eq!(barriers.pass(|| Ok(LogIndex(4))), Ok(LogIndex(4)));
    }
}
