//! Leases blocks of uses for keys whose policy limits them.
//!
//! Each use comes out of this HSM's block. When that is spent, the HSM leases another through the log. A lost HSM's
//! unused block is lost too, so the limit always holds. An idle block is returned for other HSMs after a second or two.
//! So a use needs no consensus, and an HSM that is cut off can only finish its block.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_vault::rules::KeyPolicy;
use strongroom_vault::{Command, Handle, LogIndex, Outcome, ReplicationError, WaitCondition};

use crate::engine::Engine;
use crate::error::Error;
use crate::lock;

/// The size of the first block. It doubles whenever a block runs out.
const WANTED_MIN: u64 = 64;
const WANTED_MAX: u64 = 65_536;
/// How long a thread waits while another one leases a block. That change has its own time-out, so this is only a backstop.
const LEASE_TIMEOUT: Duration = Duration::from_secs(30);

/// The blocks that this HSM has.
#[derive(Default)]
pub(crate) struct UseLeases(Mutex<HashMap<Handle, Arc<UseLease>>>);

/// This HSM's block of one key's uses.
pub(crate) struct UseLease {
    handle: Handle,
    /// The entry that set the limits. New limits void the lease.
    since: LogIndex,
    left: AtomicU64,
    /// When it ends; 0 for never.
    until_ms: AtomicU64,
    /// The entry that gave it.
    index: AtomicU64,
    wanted: AtomicU64,
    /// Some of it was used since housekeeping looked.
    used: AtomicBool,
    /// One thread asks for another block, or gives this one back.
    busy: AtomicBool,
    settled: WaitCondition,
}

impl UseLeases {
    /// The block of a key under the limits of an entry.
    pub(crate) fn of(&self, handle: Handle, since: LogIndex) -> Arc<UseLease> {
        let mut leases = lock(&self.0);
        let lease = leases.entry(handle).or_insert_with(|| Arc::new(UseLease::new(handle, since)));
        if lease.since != since {
            *lease = Arc::new(UseLease::new(handle, since));
        }
        Arc::clone(lease)
    }
}

/// Ends a thread's turn with a lease, even if it panicked.
struct LeaseGuard<'a>(&'a UseLease);

impl Drop for LeaseGuard<'_> {
    fn drop(&mut self) {
        self.0.busy.store(false, Ordering::Release);
        self.0.settled.notify();
    }
}

impl UseLease {
    fn new(handle: Handle, since: LogIndex) -> Self {
        Self {
            handle,
            since,
            left: AtomicU64::new(0),
            until_ms: AtomicU64::new(0),
            index: AtomicU64::new(0),
            wanted: AtomicU64::new(WANTED_MIN),
            used: AtomicBool::new(false),
            busy: AtomicBool::new(false),
            settled: WaitCondition::new(),
        }
    }

    /// Takes one use.
    ///
    /// # Errors
    /// CKR_KEY_EXHAUSTED if none is left; a replication error if the cluster does not answer.
    pub(crate) fn take(&self, engine: &Engine, policy: &KeyPolicy) -> Result<(), Error> {
        loop {
            if self.take_here((engine.clock)()) {
                return Ok(());
            }
            match self.try_acquire() {
                Some(_turn) => self.renew(engine, policy)?,
                None => {
                    let free = || !self.busy.load(Ordering::Acquire);
                    if !self.settled.wait(LEASE_TIMEOUT, free) {
                        return Err(ReplicationError::NoQuorum.into());
                    }
                }
            }
        }
    }

    fn holds(&self, now_ms: u64) -> bool {
        let until_ms = self.until_ms.load(Ordering::Acquire);
        until_ms == 0 || now_ms < until_ms
    }

    fn take_here(&self, now_ms: u64) -> bool {
        let one_less = |left: u64| left.checked_sub(1);
        #[allow(deprecated, reason = "the Rust of `dist --all` has no `try_update`")]
        let taken = self.holds(now_ms)
            && self.left.fetch_update(Ordering::AcqRel, Ordering::Acquire, one_less).is_ok();
        if taken && !self.used.load(Ordering::Relaxed) {
            self.used.store(true, Ordering::Relaxed);
        }
        taken
    }

    fn try_acquire(&self) -> Option<LeaseGuard<'_>> {
        // A guard must exist only for the winner: dropping one ends the turn.
        if self.busy.swap(true, Ordering::AcqRel) { None } else { Some(LeaseGuard(self)) }
    }

    /// Asks for another block.
    fn renew(&self, engine: &Engine, policy: &KeyPolicy) -> Result<(), Error> {
        let now_ms = (engine.clock)();
        if self.holds(now_ms) && self.left.load(Ordering::Acquire) > 0 {
            // Another thread has just renewed it.
            return Ok(());
        }
        let unused = self.left.swap(0, Ordering::AcqRel);
        let left = {
            let state = engine.replicator.state().read();
            let ledger = state.ledger(self.handle).filter(|ledger| ledger.since == self.since);
            ledger.map_or(0, |ledger| ledger.left(policy, now_ms.max(state.time_ms())))
        };
        if left == 0 && unused == 0 {
            return Err(policy.exhausted().into());
        }
        let wanted = self.wanted.load(Ordering::Relaxed);
        self.wanted.store((2 * wanted).min(WANTED_MAX), Ordering::Relaxed);
        let (index, uses, until_ms) = self.ask(engine, unused, wanted)?;
        if uses == 0 {
            return Err(policy.exhausted().into());
        }
        self.index.store(index.0, Ordering::Release);
        self.until_ms.store(until_ms, Ordering::Release);
        self.left.store(uses, Ordering::Release);
        Ok(())
    }

    fn ask(
        &self,
        engine: &Engine,
        unused: u64,
        wanted: u64,
    ) -> Result<(LogIndex, u64, u64), Error> {
        let returned = (LogIndex(self.index.load(Ordering::Acquire)), unused);
        let lease = Command::LeaseUses { handle: self.handle, returned, wanted };
        match engine.propose_own(lease)? {
            (index, Outcome::Leased { uses, until_ms }) => Ok((index, uses, until_ms)),
            _ => Err(Error::Bug("lease")),
        }
    }

    /// Gives back the rest of the block.
    fn give_back(&self, engine: &Engine) -> Result<(), Error> {
        let Some(_turn) = self.try_acquire() else { return Ok(()) };
        let unused = self.left.swap(0, Ordering::AcqRel);
        self.wanted.store(WANTED_MIN, Ordering::Relaxed);
        if unused > 0 {
            self.ask(engine, unused, 0)?;
        }
        Ok(())
    }
}

impl Engine {
    /// Returns the blocks that were idle since the last call, or all if this HSM is stopping.
    pub(crate) fn release_idle_leases(&self) {
        let all: Vec<Arc<UseLease>> = lock(&self.leases.0).values().map(Arc::clone).collect();
        let is_current = |lease: &UseLease| {
            let state = self.replicator.state().read();
            state.ledger(lease.handle).is_some_and(|ledger| ledger.since == lease.since)
        };
        for lease in all {
            // A deleted key may come back, with its count.
            let has_ended = !is_current(&lease);
            let idle = !lease.used.swap(false, Ordering::Relaxed) || has_ended;
            if (idle || self.is_draining())
                && let Err(error) = lease.give_back(self)
            {
                tracing::warn!(handle = %lease.handle, %error, "cannot release a key's reserved uses; they count against its limit");
            }
            if has_ended {
                let mut leases = lock(&self.leases.0);
                if leases.get(&lease.handle).is_some_and(|it| Arc::ptr_eq(it, &lease)) {
                    leases.remove(&lease.handle);
                }
            }
        }
    }
}
