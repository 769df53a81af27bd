//! Threads in lockstep with the runtime.
//!
//! The engine is synchronous and blocks if it waits for the cluster. So each connection and each client has its own
//! operating system thread. Only one thread runs at a time, and the runtime waits meanwhile, so virtual time stands
//! still. A thread that would block hands a future to the runtime instead ([`block_on`]) and sleeps until that is done.
//! So only the runtime decides which thread runs when.

use std::any::Any;
use std::cell::RefCell;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use strongroom_vault::wait::{self, Scheduler};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

/// A thread counts as hung after this much real time without ending or yielding. It is blocked in the operating system,
/// which the simulation can't see.
const HUNG: Duration = Duration::from_secs(60);

/// A thread's message when it stops running.
enum ThreadEvent {
    Await(Pin<Box<dyn Future<Output = ()> + Send>>),
    Ended,
}

/// A thread's side of the bridge.
struct ThreadLink {
    step: Sender<ThreadEvent>,
    go: Receiver<()>,
}

thread_local! {
    static LINK: RefCell<Option<Rc<ThreadLink>>> = const { RefCell::new(None) };
}

/// Thrown on a thread whose run is over, and caught at its top.
struct RunEnded;

/// Runs `work` on a thread of its own, in lockstep. If the future is dropped, the thread unwinds at its next wait.
///
/// # Panics
/// If the thread panics or hangs.
pub async fn run<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (step, steps) = channel();
    let (go, goes) = channel();
    let result = Arc::new(Mutex::new(None));
    let handle = Handle::current();
    let thread = std::thread::Builder::new().name(name.to_owned()).stack_size(1 << 20).spawn({
        let result = Arc::clone(&result);
        move || top(&handle, ThreadLink { step, go: goes }, work, &result)
    });
    assert!(thread.is_ok(), "the simulation has a thread for {name}");
    loop {
        // The code below detects a dead thread.
        let _ = go.send(());
        match steps.recv_timeout(HUNG) {
            Ok(ThreadEvent::Await(future)) => future.await,
            Ok(ThreadEvent::Ended) => break,
            Err(RecvTimeoutError::Timeout) => {
                panic!("the thread {name} waits outside of the bridge")
            }
            Err(RecvTimeoutError::Disconnected) => panic!("the thread {name} is gone"),
        }
    }
    let result = result.lock().unwrap_or_else(PoisonError::into_inner).take();
    match result {
        Some(Ok(value)) => Some(value),
        Some(Err(panic)) if panic.is::<RunEnded>() => None,
        Some(Err(panic)) => resume_unwind(panic),
        None => None,
    }
}

type Outcome<T> = Mutex<Option<Result<T, Box<dyn Any + Send>>>>;

fn top<T>(handle: &Handle, link: ThreadLink, work: impl FnOnce() -> T, result: &Outcome<T>) {
    if link.go.recv().is_err() {
        return;
    }
    // So that this thread reads the runtime's clock.
    let _entered = handle.enter();
    let step = link.step.clone();
    LINK.set(Some(Rc::new(link)));
    wait::schedule_by(Some(Rc::new(PollingScheduler)));
    let ended = catch_unwind(AssertUnwindSafe(work));
    *result.lock().unwrap_or_else(PoisonError::into_inner) = Some(ended);
    let _ = step.send(ThreadEvent::Ended);
}

/// Waits for a future on a thread of the bridge, while virtual time passes.
///
/// # Panics
/// On a thread that [`run`] did not start.
pub fn block_on<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> T {
    let link = LINK.with_borrow(Clone::clone).expect("only threads of the bridge wait by it");
    let (answer, answered) = channel();
    let step = ThreadEvent::Await(Box::pin(async move {
        let _ = answer.send(future.await);
    }));
    if link.step.send(step).is_err() || link.go.recv().is_err() {
        resume_unwind(Box::new(RunEnded));
    }
    match answered.try_recv() {
        Ok(value) => value,
        Err(_) => resume_unwind(Box::new(RunEnded)),
    }
}

/// Lets virtual time pass on a thread of the bridge.
pub fn pass(time: Duration) {
    block_on(sleep(time));
}

/// Wakes a waiting thread at the next millisecond of virtual time after a notification, or at its timeout. The runtime
/// does the polling, because a switch of threads costs much more than a timer.
struct PollingScheduler;

impl Scheduler for PollingScheduler {
    fn wait(
        &self,
        timeout: Duration,
        notifications: &Arc<AtomicU64>,
        ready: &dyn Fn() -> bool,
    ) -> bool {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            let (count, seen) = (Arc::clone(notifications), notifications.load(Ordering::Relaxed));
            block_on(async move {
                while count.load(Ordering::Relaxed) == seen && Instant::now() < deadline {
                    sleep(Duration::from_millis(1)).await;
                }
            });
            if ready() {
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use strongroom_vault::WaitCondition;

    use super::*;

    fn simulated<T>(work: impl Future<Output = T>) -> T {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().start_paused(true).build().unwrap().block_on(work)
    }

    #[test]
    fn threads_wait_in_virtual_time() {
        let passed = simulated(async {
            run("waiter", || {
                let began = Instant::now();
                pass(Duration::from_secs(3600));
                began.elapsed()
            })
            .await
        });
        assert_eq!(passed, Some(Duration::from_secs(3600)));
    }

    #[test]
    fn a_gate_opens_for_a_thread_when_another_one_says_so() {
        let (opened, shut) = simulated(async {
            let gate = Arc::new((WaitCondition::new(), AtomicU64::new(0)));
            let waiter = Arc::clone(&gate);
            let waits = tokio::spawn(async move {
                run("waiter", move || {
                    let seen = || waiter.1.load(Ordering::Relaxed) == 1;
                    let opened = waiter.0.wait(Duration::from_secs(1), seen);
                    (opened, waiter.0.wait(Duration::from_secs(1), || false))
                })
                .await
            });
            run("opener", move || {
                pass(Duration::from_millis(10));
                gate.1.store(1, Ordering::Relaxed);
                gate.0.notify();
            })
            .await;
            waits.await.unwrap().unwrap()
        });
        assert!(opened && !shut);
    }

    #[test]
    fn one_runs_at_a_time_and_always_in_the_same_order() {
        let order = || {
            simulated(async {
                let seen = Arc::new(Mutex::new(Vec::new()));
                let tasks: Vec<_> = (0..8_u64)
                    .map(|n| {
                        let seen = Arc::clone(&seen);
                        tokio::spawn(async move {
                            run("worker", move || {
                                for round in 0..20 {
                                    // Held while it computes: nobody else may get in.
                                    seen.try_lock().unwrap().push((round, n));
                                    pass(Duration::from_millis((n * 7 + round) % 5));
                                }
                            })
                            .await
                        })
                    })
                    .collect();
                for task in tasks {
                    task.await.unwrap().unwrap();
                }
                Arc::into_inner(seen).unwrap().into_inner().unwrap()
            })
        };
        assert_eq!(order(), order());
    }

    #[test]
    fn a_panic_of_a_thread_is_the_simulations() {
        let caught =
            catch_unwind(|| simulated(async { run("worker", || panic!("as meant")).await }));
        assert!(caught.is_err());
    }

    #[test]
    fn a_thread_whose_run_is_over_unwinds() {
        let gone = Arc::new(AtomicU64::new(0));
        struct Guard(Arc<AtomicU64>);
        impl Drop for Guard {
            fn drop(&mut self) {
                self.0.store(1, Ordering::Release);
            }
        }
        let guard = Guard(Arc::clone(&gone));
        simulated(async {
            let thread = tokio::spawn(async move {
                run("worker", move || {
                    let _guard = guard;
                    pass(Duration::from_secs(3600));
                })
                .await
            });
            sleep(Duration::from_millis(1)).await;
            thread.abort();
            let _ = thread.await;
        });
        while gone.load(Ordering::Acquire) == 0 {
            std::thread::yield_now();
        }
    }
}
