//! Tracks open connections: limits their number, stops them, and measures idle time.

use std::collections::HashMap;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::lock;
use crate::net::link::Socket;

/// The open connections of a process.
pub(crate) struct ConnectionRegistry {
    open: Mutex<OpenConnections>,
    fewer: Condvar,
}

struct OpenConnections {
    sockets: HashMap<u64, Arc<Socket>>,
    next: u64,
    idle_since: Instant,
    stopping: bool,
}

impl ConnectionRegistry {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            open: Mutex::new(OpenConnections {
                sockets: HashMap::new(),
                next: 0,
                idle_since: Instant::now(),
                stopping: false,
            }),
            fewer: Condvar::new(),
        })
    }

    /// Notes a connection while its guard lives. `None` if there are `max` already, or the process stops.
    pub(crate) fn enter(
        self: &Arc<Self>,
        socket: &Arc<Socket>,
        max: usize,
    ) -> Option<ConnectionGuard> {
        let mut open = lock(&self.open);
        if open.stopping || open.sockets.len() >= max {
            return None;
        }
        let id = open.next;
        open.next += 1;
        open.sockets.insert(id, Arc::clone(socket));
        Some(ConnectionGuard { connections: Arc::clone(self), id })
    }

    /// The idle time; `None` while a connection is open.
    pub(crate) fn idle_for(&self) -> Option<Duration> {
        let open = lock(&self.open);
        open.sockets.is_empty().then(|| open.idle_since.elapsed())
    }

    /// Starts the idle time if all peers have gone, although a request of theirs may still run.
    pub(crate) fn forget_if_all_hung_up(&self) {
        let mut open = lock(&self.open);
        if !open.sockets.is_empty() && open.sockets.values().all(|socket| socket.has_hung_up()) {
            open.sockets.clear();
            open.idle_since = Instant::now();
        }
    }

    /// Ends each open connection after its running request.
    pub(crate) fn close_all(&self) {
        lock(&self.open).sockets.values().for_each(|socket| socket.stop_reading());
    }

    /// Refuses new connections, lets running requests finish, and closes all. Returns whether that ended within
    /// `timeout`.
    pub(crate) fn stop(&self, timeout: Duration) -> bool {
        let mut open = lock(&self.open);
        open.stopping = true;
        for socket in open.sockets.values() {
            socket.stop_reading();
        }
        let (open, _) = self
            .fewer
            .wait_timeout_while(open, timeout, |open| !open.sockets.is_empty())
            .unwrap_or_else(PoisonError::into_inner);
        open.sockets.is_empty()
    }
}

/// One open connection; it ends when this is dropped.
pub(crate) struct ConnectionGuard {
    connections: Arc<ConnectionRegistry>,
    id: u64,
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        let mut open = lock(&self.connections.open);
        open.sockets.remove(&self.id);
        if open.sockets.is_empty() {
            open.idle_since = Instant::now();
        }
        self.connections.fewer.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use super::*;

    fn socket() -> (Arc<Socket>, UnixStream) {
        let (ours, theirs) = UnixStream::pair().unwrap();
        (Arc::new(Socket::Unix(ours)), theirs)
    }

    #[test]
    fn the_cap_holds_and_a_place_is_free_again_when_a_connection_ends() {
        let connections = ConnectionRegistry::new();
        let (a, _a) = socket();
        let (b, _b) = socket();
        let guard = connections.enter(&a, 1).unwrap();
        assert!(connections.enter(&b, 1).is_none());
        assert_eq!(connections.idle_for(), None);
        drop(guard);
        assert!(connections.idle_for().is_some());
        assert!(connections.enter(&b, 1).is_some());
    }

    #[test]
    fn stopping_wakes_a_waiting_reader_and_takes_nobody_new() {
        let connections = ConnectionRegistry::new();
        let (ours, _theirs) = socket();
        let guard = connections.enter(&ours, 1).unwrap();
        let reader = std::thread::spawn(move || {
            let _guard = guard;
            rustix::io::read(&*ours, &mut [0; 1]).unwrap()
        });
        assert!(connections.stop(Duration::from_secs(60)));
        assert_eq!(reader.join().unwrap(), 0);
        let (late, _late) = socket();
        assert!(connections.enter(&late, 1).is_none());
    }

    #[test]
    fn request_of_a_killed_client_counts_as_idle() {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let connections = ConnectionRegistry::new();
        let _busy = connections.enter(&Arc::new(Socket::Unix(ours)), 1).unwrap();
        connections.forget_if_all_hung_up();
        assert_eq!(connections.idle_for(), None);
        theirs.shutdown(std::net::Shutdown::Both).unwrap();
        connections.forget_if_all_hung_up();
        assert!(connections.idle_for().is_some());
    }
}
