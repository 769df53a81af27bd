//! The session objects of all clients of one HSM: their handles, their load, and each user's share.

use std::ops::{Add, Sub};
use std::sync::atomic::{AtomicU64, Ordering};

use strongroom_vault::Handle;
use strongroom_wire::limits::{HSM_SESSION_BYTES_MAX, HSM_SESSION_OBJECTS_MAX};
use strongroom_wire::usage::{Resource, Share};

use crate::connection::Connection;
use crate::error::Error;
use crate::sessions::objects::SessionObject;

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

    pub(crate) fn share(&self, resource: Resource) -> Share {
        let limit = ObjectLoad {
            count: HSM_SESSION_OBJECTS_MAX as u64,
            bytes: HSM_SESSION_BYTES_MAX as u64,
        };
        Share::new(resource, self.load().amount(resource), limit.amount(resource))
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
    /// Refuses session objects that would take this connection's user beyond its share. Absent clients' objects go first.
    /// Requests at the same moment may overshoot it together.
    pub(crate) fn check_session_room(&self, load: ObjectLoad) -> Result<(), Error> {
        let (engine, user) = (&self.engine, self.user_id());
        let cap_percent = engine.replicator.state().read().user(user).and_then(|it| it.cap_percent);
        let exceeded = || {
            [Resource::SessionObjects, Resource::SessionBytes].into_iter().find_map(|resource| {
                let (share, more) = (
                    Share { cap_percent, ..engine.clients.share(resource) },
                    load.amount(resource),
                );
                if more == 0 || share.is_far_from_limit(more) {
                    return None;
                }
                let held = engine.clients.holdings(resource).get(&user).copied().unwrap_or(0);
                Some((Share { held, ..share }, more)).filter(|(share, _)| !share.allows(more))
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
