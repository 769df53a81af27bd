//! The client's state for each HSM: its load, its batches, and an extra connection for pings.
//!
//! The client opens that connection early. Otherwise it could not tell a lost network from a slow handshake.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use super::{batch::BatchQueues, connection::Connection};
use crate::{
    load_balancer::{HsmKey, HsmLoad},
    lock::{lock, try_lock},
    state::session_objects::SyncProgress,
};

/// The client uses a ping connection after this idle time, so that the HSM keeps it open.
pub(crate) const PING_IDLE_MAX: Duration = Duration::from_secs(20);

/// One HSM.
pub(crate) struct HsmTarget {
    pub(crate) key: HsmKey,
    pub(crate) load: Arc<HsmLoad>,
    /// How far it has the session objects.
    pub(crate) objects: SyncProgress,
    pub(crate) batches: BatchQueues,
    ping: Mutex<Option<Connection>>,
}

impl HsmTarget {
    pub(crate) fn new(key: HsmKey, load: Arc<HsmLoad>) -> Self {
        Self {
            key,
            load,
            objects: SyncProgress::default(),
            batches: BatchQueues::default(),
            ping: Mutex::new(None),
        }
    }

    /// The connection for pings, for one thread at a time; `None` if another thread is asking.
    pub(crate) fn try_ping(&self) -> Option<MutexGuard<'_, Option<Connection>>> {
        try_lock(&self.ping)
    }
}

/// The HSMs that connections were made to.
#[derive(Default)]
pub(crate) struct HsmTargets(Mutex<HashMap<HsmKey, Arc<HsmTarget>>>);

impl HsmTargets {
    pub(crate) fn find(&self, key: HsmKey, load: Arc<HsmLoad>) -> Arc<HsmTarget> {
        let mut targets = lock(&self.0);
        let target = targets.entry(key).or_insert_with(|| Arc::new(HsmTarget::new(key, load)));
        Arc::clone(target)
    }

    /// Closes the ping connections cleanly.
    pub(crate) fn close_all(&self) {
        for target in lock(&self.0).values() {
            if let Some(ping) = target.try_ping().and_then(|mut ping| ping.take()) {
                ping.close();
            }
        }
    }

    /// Forgets HSMs that have left the load balancer.
    pub(crate) fn retain(&self, known: impl Fn(HsmKey) -> bool) {
        lock(&self.0).retain(|key, _| known(*key));
    }

    /// Drops the ping connections without writing, and without waiting for a lock: see [`crate::Client::forget`].
    pub(crate) fn forget(&self) {
        let Some(targets) = try_lock(&self.0) else { return };
        for target in targets.values() {
            if let Some(mut ping) = target.try_ping() {
                *ping = None;
            }
        }
    }
}
