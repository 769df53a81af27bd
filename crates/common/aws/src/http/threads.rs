//! Threads for handlers that block.
//!
//! Handing a request to another thread and back takes two thread switches. So the first connections get a thread each, and
//! block on it. Further connections stay on the shared runtime, and hand their requests over.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::{SHUTDOWN_TIMEOUT, stopped};

tokio::task_local! {
    /// Set for a connection that has its own thread.
    static OWN_THREAD: ();
}

/// Shares a runtime's blocking threads among the connections of its servers.
pub struct BlockingPool {
    runtime: Handle,
    own: Arc<Semaphore>,
    /// Each request of a connection without its own thread holds a clone.
    handed_over: Arc<()>,
}

impl BlockingPool {
    /// Up to `own_max` connections get their own. The runtime must have more blocking threads than that.
    pub fn new(runtime: Handle, own_max: usize) -> Self {
        Self { runtime, own: Arc::new(Semaphore::new(own_max)), handed_over: Arc::default() }
    }

    /// Runs a handler's work where it holds up no other connection. `None` if it panics.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if OWN_THREAD.try_with(|()| ()).is_err() {
            let _counted = Arc::clone(&self.handed_over);
            spawn_blocking(work).await.ok()
        } else if Arc::strong_count(&self.handed_over) > 1 {
            // Queue with the others, or these many threads would take the processors from the runtime's few.
            self.runtime.spawn(async { spawn_blocking(work).await }).await.ok()?.ok()
        } else {
            catch_unwind(AssertUnwindSafe(work)).ok()
        }
    }

    pub(super) fn spawn<F: Future<Output = ()> + Send + 'static>(
        &self,
        stream: TcpStream,
        serve: impl FnOnce(TcpStream) -> F + Send + 'static,
        stop: watch::Receiver<bool>,
    ) {
        let Ok(thread) = Arc::clone(&self.own).try_acquire_owned() else {
            return drop(self.runtime.spawn(serve(stream)));
        };
        self.runtime.spawn_blocking(move || {
            if let Err(e) = on_this_thread(stream, serve, stop) {
                tracing::warn!("cannot serve a connection: {e}");
            }
            drop(thread);
        });
    }
}

fn on_this_thread<F: Future<Output = ()> + Send + 'static>(
    stream: TcpStream,
    serve: impl FnOnce(TcpStream) -> F,
    mut stop: watch::Receiver<bool>,
) -> std::io::Result<()> {
    let stream = stream.into_std()?;
    // The default has room for 1,024 events, and this runtime has one socket.
    let runtime = Builder::new_current_thread().enable_all().max_io_events_per_tick(4).build()?;
    runtime.block_on(async {
        // hyper wakes itself for each request. That costs a system call in `block_on`, and none in a task.
        let mut served = tokio::spawn(OWN_THREAD.scope((), serve(stream.try_into()?)));
        tokio::select! {
            _ = &mut served => {}
            // The process waits for this thread, so a slow caller must not keep it.
            () = stopped(&mut stop) => drop(timeout(SHUTDOWN_TIMEOUT, served).await),
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use super::*;

    #[test]
    fn a_connection_blocks_its_own_thread_only_while_no_other_has_to_queue() {
        let runtime = Builder::new_current_thread().build().unwrap();
        let threads = Arc::new(BlockingPool::new(runtime.handle().clone(), 1));
        let runs_here = || {
            let worker = OWN_THREAD.scope((), threads.blocking(|| thread::current().id()));
            runtime.block_on(worker).unwrap() == thread::current().id()
        };
        assert!(runs_here());
        let ((release, held), (begin, begun)) =
            (mpsc::channel::<()>(), tokio::sync::oneshot::channel());
        let shared = Arc::clone(&threads);
        let other = runtime
            .spawn(async move { shared.blocking(move || (begin.send(()), held.recv())).await });
        runtime.block_on(begun).unwrap();
        assert!(!runs_here());
        drop(release);
        runtime.block_on(other).unwrap();
        assert!(runs_here());
    }
}
