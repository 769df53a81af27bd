//! The session objects of all clients of one HSM: their handles, their load, and each user's share.

use std::ops::{Add, Sub};
use std::sync::atomic::{AtomicU64, Ordering};

use strongroom_vault::Handle;
use strongroom_wire::limits::{HSM_SESSION_BYTES_MAX, HSM_SESSION_OBJECTS_MAX};
use strongroom_wire::usage::{Resource, ResourceShare};

use crate::connection::Connection;
use crate::error::Error;
use crate::sessions::objects::SessionObject;

/// A user with at most this part of a limit counts as small.
const SMALL_HOLDER_DIVISOR: u64 = 256;

/// A number of session objects, and the bytes of their attribute values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ObjectLoad {
    pub(crate) count: u64,
    pub(crate) bytes: u64,
}

impl ObjectLoad {
    pub(crate) fn of<'a>(objects: impl IntoIterator<Item = &'a SessionObject>) -> Self {
        objects.into_iter().fold(Self::default(), |sum, object| sum + object.load())
    }

    /// Its part of one of the two resources.
    pub(crate) fn amount(self, resource: Resource) -> u64 {
        if resource == Resource::SessionBytes { self.bytes } else { self.count }
    }
}

impl Add for ObjectLoad {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { count: self.count + other.count, bytes: self.bytes + other.bytes }
    }
}

impl Sub for ObjectLoad {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self { count: self.count - other.count, bytes: self.bytes - other.bytes }
    }
}

/// Gives handles to, and counts, the session objects of all clients.
pub(crate) struct ObjectBudget {
    next: AtomicU64,
    count: AtomicU64,
    bytes: AtomicU64,
}

impl ObjectBudget {
    pub(crate) fn new(first: Handle) -> Self {
        Self { next: first.0.into(), count: 0.into(), bytes: 0.into() }
    }

    pub(crate) fn load(&self) -> ObjectLoad {
        ObjectLoad {
            count: self.count.load(Ordering::Relaxed),
            bytes: self.bytes.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn share(&self, resource: Resource) -> ResourceShare {
        let limit = ObjectLoad {
            count: HSM_SESSION_OBJECTS_MAX as u64,
            bytes: HSM_SESSION_BYTES_MAX as u64,
        };
        ResourceShare::new(resource, self.load().amount(resource), limit.amount(resource))
    }

    pub(super) fn add(&self, load: ObjectLoad) {
        self.count.fetch_add(load.count, Ordering::Relaxed);
        self.bytes.fetch_add(load.bytes, Ordering::Relaxed);
    }

    pub(super) fn release(&self, load: ObjectLoad) {
        self.count.fetch_sub(load.count, Ordering::Relaxed);
        self.bytes.fetch_sub(load.bytes, Ordering::Relaxed);
    }

    pub(super) fn handle(&self) -> Handle {
        Handle(self.next.fetch_add(1, Ordering::Relaxed) | Handle::SESSION_BIT)
    }
}

impl Connection {
    /// Refuses new session objects that would take this connection's user beyond its share.
    pub(crate) fn check_session_room(&self, load: ObjectLoad) -> Result<(), Error> {
        let cap_percent = self
            .engine
            .replicator
            .state()
            .read()
            .user(self.user_id())
            .and_then(|it| it.cap_percent);
        self.check_room(load, cap_percent, |share, more| {
            // Others' restores may have taken the reserve.
            let is_small = share.held + more <= share.limit / SMALL_HOLDER_DIVISOR;
            share.allows(more)
                || (is_small && !share.exceeds_cap(more) && with_overflow(share).allows(more))
        })
    }

    /// Objects that a program brings back are in use, so no cap holds for them, and they may exceed the limit.
    pub(crate) fn check_restore_room(&self, load: ObjectLoad) -> Result<(), Error> {
        self.check_room(load, None, |share, more| with_overflow(share).allows(more))
    }

    /// Absent clients' objects go before a refusal. Requests at the same moment may overshoot a share together.
    fn check_room(
        &self,
        load: ObjectLoad,
        cap_percent: Option<u32>,
        allows: impl Fn(ResourceShare, u64) -> bool,
    ) -> Result<(), Error> {
        let (engine, user) = (&self.engine, self.user_id());
        let exceeded = || {
            [Resource::SessionObjects, Resource::SessionBytes].into_iter().find_map(|resource| {
                let (share, more) = (
                    ResourceShare { cap_percent, ..engine.clients.share(resource) },
                    load.amount(resource),
                );
                if more == 0 || share.is_far_from_limit(more) {
                    return None;
                }
                let held = engine.clients.holdings(resource).get(&user).copied().unwrap_or(0);
                Some((ResourceShare { held, ..share }, more))
                    .filter(|(share, _)| !allows(*share, more))
            })
        };
        let exceeded = exceeded().and_then(|_| {
            engine.clients.drop_leftovers();
            exceeded()
        });
        exceeded.map_or(Ok(()), |(share, more)| {
            Err(engine.over_share(&engine.replicator.state().read(), user, share, more))
        })
    }
}

/// With a quarter more room, for the objects of a failed HSM.
fn with_overflow(share: ResourceShare) -> ResourceShare {
    ResourceShare { limit: share.limit + share.limit / 4, ..share }
}
