//! The pool of idle connections. A thread reuses its last connection, until that HSM dies or it is time to choose
//! again.
//!
//! A thread has a shard, given to it round robin, so threads meet on a lock only if there are more of them than shards.
//! A thread that finds nothing of its own takes a connection that nobody has used for a while, before a new one is
//! opened: threads that come and go don't pile connections up. The HSM closes those that then stay idle.
//!
//! The thread's number is kept in a thread-local without a destructor: one with a destructor would
//! run code of this library at a thread's end, even after dlclose has unmapped it.

use std::{
    cell::Cell,
    ops::{Deref, DerefMut},
    sync::{
        Condvar, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use strongroom_wire::limits::{PROGRAM_CONNECTIONS_MAX, SPARE_CONNECTION_MS_MAX};

use super::connection::Connection;
use crate::load_balancer::{CHOSEN_FIRST_FOR, CHOSEN_FOR, HsmKey, Liveness};
use crate::lock::{lock, try_lock};

/// Up to this many threads never share a shard.
const SHARDS: usize = 64;
/// A connection that was not used for this long may go to another thread.
const LEFT_ALONE: Duration = Duration::from_secs(1);

static NEXT_SHARD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SHARD: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// The idle connections of one client.
pub(crate) struct ConnectionPool {
    shards: Box<[PoolShard]>,
    /// Connections that exist, idle or in use.
    open: AtomicUsize,
    /// An HSM has had no room for a connection. From then on, threads take each other's before they open one.
    was_refused: AtomicBool,
    waiting: Mutex<()>,
    returned: Condvar,
}

/// Boxed, because each request moves its connection several times.
type IdleConnection = Box<Connection>;

/// Alone on its cache line.
#[repr(align(128))]
struct PoolShard(Mutex<Vec<IdleConnection>>);

/// The result of [`ConnectionPool::take`].
pub(crate) enum AcquireResult<'a> {
    /// A connection that was idle.
    Idle(PooledConnection<'a>),
    /// The right to open one.
    Permit(PoolPermit<'a>),
}

/// A connection in use. Dropped, it is closed; [`PooledConnection::put_back`] keeps it.
pub(crate) struct PooledConnection<'a> {
    connection: Box<Connection>,
    permit: PoolPermit<'a>,
}

/// A place among the [`PROGRAM_CONNECTIONS_MAX`], given back when dropped.
pub(crate) struct PoolPermit<'a>(&'a ConnectionPool);

impl ConnectionPool {
    pub(crate) fn new() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| PoolShard(Mutex::new(Vec::new()))).collect(),
            open: AtomicUsize::new(0),
            was_refused: AtomicBool::new(false),
            waiting: Mutex::new(()),
            returned: Condvar::new(),
        }
    }

    /// This thread's last connection, if its HSM is alive and was chosen recently. Otherwise that HSM's key.
    pub(crate) fn own(&self) -> Result<PooledConnection<'_>, Option<HsmKey>> {
        let shard = own_shard();
        let mut last = None;
        loop {
            let mut idle = lock(&self.shards[shard].0);
            let Some(connection) = idle.last() else { return Err(last) };
            let gone = connection.target.load.standing() == Liveness::Gone;
            if !gone && connection.last_used > connection.choose_again {
                return Err(Some(connection.target.key));
            }
            let Some(connection) = idle.pop() else { return Err(last) };
            drop(idle);
            let stale = connection.is_long_idle();
            if !gone && (!stale || connection.is_alive()) {
                return Ok(self.lease(connection));
            }
            last.get_or_insert(connection.target.key);
            drop(self.lease(connection));
        }
    }

    /// An idle connection to one of these HSMs, or the right to open one; waits if all are in use.
    pub(crate) fn take(&self, keys: &[HsmKey]) -> AcquireResult<'_> {
        let mut taken = self.take_any(keys);
        if let AcquireResult::Idle(lease) = &mut taken {
            lease.chosen();
        }
        taken
    }

    fn take_any(&self, keys: &[HsmKey]) -> AcquireResult<'_> {
        let shard = own_shard();
        loop {
            while let Some(connection) = take_to(keys, &mut lock(&self.shards[shard].0)) {
                let stale = connection.is_long_idle();
                if !stale || connection.is_alive() {
                    return AcquireResult::Idle(self.lease(connection));
                }
                drop(self.lease(connection));
            }
            let idle_for =
                if self.was_refused.load(Ordering::Relaxed) { Duration::ZERO } else { LEFT_ALONE };
            if let Some(connection) = self.take_from_others(shard, Some(keys), idle_for) {
                return AcquireResult::Idle(self.lease(connection));
            }
            if let Some(permit) = self.permit() {
                return AcquireResult::Permit(permit);
            }
            if let Some(connection) = self.take_from_others(shard, Some(keys), Duration::ZERO) {
                return AcquireResult::Idle(self.lease(connection));
            }
            // Close a connection to another HSM to make room, or use one to this HSM that has just come back.
            let own = lock(&self.shards[shard].0).pop();
            if let Some(idle) = own.or_else(|| self.take_from_others(shard, None, Duration::ZERO)) {
                if keys.contains(&idle.target.key) && idle.is_alive() {
                    return AcquireResult::Idle(self.lease(idle));
                }
                self.gone(1);
                idle.close();
                continue;
            }
            self.wait_for_return();
        }
    }

    /// Takes any idle connection out of the pool, and frees its place.
    #[cfg(unix)]
    pub(crate) fn take_idle(&self) -> Option<Connection> {
        let connection = self.shards.iter().find_map(|PoolShard(shard)| lock(shard).pop())?;
        Some(self.lease(connection).detach())
    }

    /// The right to open a connection, if there are not too many.
    #[allow(deprecated, reason = "the Rust of `dist --all` has no `try_update`")]
    pub(crate) fn permit(&self) -> Option<PoolPermit<'_>> {
        self.open
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, |open| {
                (open < PROGRAM_CONNECTIONS_MAX).then_some(open + 1)
            })
            .ok()
            .map(|_| PoolPermit(self))
    }

    /// An HSM has had no room for a connection. Returns whether the program has others.
    pub(crate) fn note_refusal(&self) -> bool {
        self.was_refused.store(true, Ordering::Relaxed);
        self.open.load(Ordering::Acquire) > 1
    }

    /// Closes the dead idle connections to one HSM: if one has died, others often have too.
    pub(crate) fn close_dead(&self, key: HsmKey) {
        self.retain(|connection| {
            connection.target.key != key
                || (connection.target.load.standing() != Liveness::Gone && connection.is_alive())
        });
    }

    /// Drops the connections that an HSM has closed because no thread used them.
    pub(crate) fn drop_closed_spares(&self) {
        let spare_time = Duration::from_millis(SPARE_CONNECTION_MS_MAX);
        self.retain(|connection| {
            connection.last_used.elapsed() < spare_time || connection.is_alive()
        });
    }

    /// Closes this thread's idle connections to one HSM.
    pub(crate) fn close_own(&self, key: HsmKey) {
        let is_to_hsm = |connection: &mut IdleConnection| connection.target.key == key;
        let idle: Vec<_> = lock(&self.shards[own_shard()].0).extract_if(.., is_to_hsm).collect();
        self.gone(idle.len());
        idle.into_iter().for_each(|connection| connection.close());
    }

    /// Closes the idle connections that `keep` does not want.
    pub(crate) fn retain(&self, keep: impl Fn(&Connection) -> bool) {
        for PoolShard(shard) in &self.shards {
            let mut idle = lock(shard);
            let before = idle.len();
            idle.retain(|connection| keep(connection));
            self.gone(before - idle.len());
        }
    }

    /// Closes all idle connections cleanly.
    pub(crate) fn close_all(&self) {
        for PoolShard(shard) in &self.shards {
            let idle = std::mem::take(&mut *lock(shard));
            self.gone(idle.len());
            idle.into_iter().for_each(|connection| connection.close());
        }
    }

    /// For a forked child: drops idle connections without writing. It never waits for a lock, whose holder may not
    /// exist.
    pub(crate) fn forget(&self) {
        for PoolShard(shard) in &self.shards {
            if let Some(mut idle) = try_lock(shard) {
                idle.clear();
            }
        }
    }

    fn lease(&self, connection: IdleConnection) -> PooledConnection<'_> {
        PooledConnection { connection, permit: PoolPermit(self) }
    }

    /// Takes a connection to one of `keys`, or to any HSM, from another shard.
    fn take_from_others(
        &self,
        own: usize,
        keys: Option<&[HsmKey]>,
        idle_for: Duration,
    ) -> Option<IdleConnection> {
        for step in 1..SHARDS {
            // A shard that is locked is in use.
            let Ok(mut idle) = self.shards[(own + step) % SHARDS].0.try_lock() else { continue };
            // The first has been idle for longest.
            let fits = |connection: &IdleConnection| {
                keys.is_none_or(|keys| keys.contains(&connection.target.key))
                    && connection.last_used.elapsed() >= idle_for
            };
            if let Some(place) = idle.iter().position(fits) {
                let connection = idle.remove(place);
                drop(idle);
                if connection.is_alive() {
                    return Some(connection);
                }
                self.gone(1);
            }
        }
        None
    }

    fn gone(&self, connections: usize) {
        if connections > 0 {
            self.open.fetch_sub(connections, Ordering::AcqRel);
            self.notify_waiters();
        }
    }

    fn wait_for_return(&self) {
        let waiting = lock(&self.waiting);
        // The time-out catches a connection that came back just before this wait.
        drop(self.returned.wait_timeout(waiting, Duration::from_millis(5)));
    }

    fn notify_waiters(&self) {
        // Threads wait only if all connections exist, which is rare.
        if self.open.load(Ordering::Acquire) + 1 >= PROGRAM_CONNECTIONS_MAX {
            self.returned.notify_one();
        }
    }
}

impl<'a> PoolPermit<'a> {
    /// Spends the permit on a new connection.
    pub(crate) fn fill(self, connection: Connection) -> PooledConnection<'a> {
        let mut lease = PooledConnection { connection: Box::new(connection), permit: self };
        lease.connection.choose_again = Instant::now() + CHOSEN_FIRST_FOR;
        lease
    }
}

impl Drop for PoolPermit<'_> {
    fn drop(&mut self) {
        self.0.gone(1);
    }
}

impl<'a> PooledConnection<'a> {
    /// The connection; its place stays taken.
    fn into_parts(self) -> (&'a ConnectionPool, IdleConnection) {
        let Self { connection, permit } = self;
        let pool = permit.0;
        std::mem::forget(permit);
        (pool, connection)
    }

    /// Takes the connection out of the pool, and frees its place.
    #[cfg(unix)]
    pub(crate) fn detach(self) -> Connection {
        *self.connection
    }

    /// The thread stays on this HSM for a while.
    fn chosen(&mut self) {
        // Threads don't choose in step.
        let part = (own_shard() * 7 % SHARDS) as u32;
        let longer = CHOSEN_FOR * part / SHARDS as u32;
        self.connection.choose_again = Instant::now() + CHOSEN_FOR + longer;
    }

    /// Keeps the connection for this thread's next request.
    pub(crate) fn put_back(self) {
        let (pool, connection) = self.into_parts();
        lock(&pool.shards[own_shard()].0).push(connection);
        pool.notify_waiters();
    }

    /// Keeps the connection for the next thread that needs its HSM.
    pub(crate) fn put_aside(self) {
        let (pool, connection) = self.into_parts();
        lock(&pool.shards[own_shard()].0).insert(0, connection);
        pool.notify_waiters();
    }
}

impl Deref for PooledConnection<'_> {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.connection
    }
}

impl DerefMut for PooledConnection<'_> {
    fn deref_mut(&mut self) -> &mut Connection {
        &mut self.connection
    }
}

fn own_shard() -> usize {
    SHARD.with(|shard| {
        if shard.get() == usize::MAX {
            shard.set(NEXT_SHARD.fetch_add(1, Ordering::Relaxed) % SHARDS);
        }
        shard.get()
    })
}

/// Takes the most recently used connection to one of these HSMs.
fn take_to(keys: &[HsmKey], idle: &mut Vec<IdleConnection>) -> Option<IdleConnection> {
    let place = idle.iter().rposition(|connection| keys.contains(&connection.target.key))?;
    Some(idle.remove(place))
}
