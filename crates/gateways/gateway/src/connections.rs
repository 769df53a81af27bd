//! Divides a gateway's connections among its callers, and among the addresses of those who are not known yet.
//!
//! A known caller that is over its share still gets its answer, and then loses that connection. So it can't hold places by
//! doing nothing. An unknown connection times out by itself.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use strongroom_wire::health::Problem;
use strongroom_wire::limits::GATEWAY_CONNECTIONS_MAX;
use strongroom_wire::usage::{
    KEPT_FOR_ADMINS, Resource, ResourceHolder, ResourceShare, ResourceUsage,
};

use crate::lock;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum HolderId {
    Address(IpAddr),
    Caller(String),
}

/// The open connections of one gateway.
#[derive(Default)]
pub struct CallerConnections(Mutex<ConnectionCounts>);

#[derive(Default)]
struct ConnectionCounts {
    by_holder: HashMap<HolderId, u64>,
    all: u64,
    of_callers: u64,
    refusals: u64,
}

impl ConnectionCounts {
    /// Counts one more, if the holder's share allows it.
    fn take(&mut self, holder: &HolderId) -> bool {
        let is_caller = matches!(holder, HolderId::Caller(_));
        let (used, kept) =
            if is_caller { (self.of_callers, KEPT_FOR_ADMINS) } else { (self.all, 0) };
        let held = self.by_holder.get(holder).copied().unwrap_or(0);
        let share =
            ResourceShare::new(Resource::GatewayConnections, used, GATEWAY_CONNECTIONS_MAX.into());
        if !(ResourceShare { held, kept, ..share }).allows(1) {
            self.refusals += 1;
            return false;
        }
        self.by_holder.insert(holder.clone(), held + 1);
        (self.all, self.of_callers) = (self.all + 1, self.of_callers + u64::from(is_caller));
        true
    }

    fn release(&mut self, holder: &HolderId) {
        match self.by_holder.get_mut(holder) {
            Some(held) if *held > 1 => *held -= 1,
            _ => drop(self.by_holder.remove(holder)),
        }
        self.all -= 1;
        self.of_callers -= u64::from(matches!(holder, HolderId::Caller(_)));
    }
}

impl CallerConnections {
    /// The place of a new connection; `None` if its address has too many of the last ones.
    pub fn open(self: &Arc<Self>, address: IpAddr) -> Option<CallerSlot> {
        let holder = HolderId::Address(address.to_canonical());
        let has_room = lock(&self.0).take(&holder);
        has_room.then(|| CallerSlot { connections: Arc::clone(self), holder: Mutex::new(holder) })
    }

    pub(crate) fn usage(&self) -> ResourceUsage {
        let counts = lock(&self.0);
        let usage = ResourceUsage::new(
            Resource::GatewayConnections,
            counts.all,
            GATEWAY_CONNECTIONS_MAX.into(),
        );
        ResourceUsage { refusals: counts.refusals, ..usage }
    }

    /// A problem if they are near the limit.
    pub(crate) fn problem(&self, protocol: &str) -> Option<Problem> {
        let usage = Some(self.usage()).filter(ResourceUsage::is_near_limit)?;
        let holder = |(holder, held): (&HolderId, &u64)| {
            let name = match holder {
                HolderId::Address(address) => format!("{address} without credentials"),
                HolderId::Caller(name) => strongroom_files::escape::line(name).into_owned(),
            };
            ResourceHolder { name, held: *held, cap_percent: None }
        };
        let holders = lock(&self.0).by_holder.iter().map(holder).collect();
        usage.problem(&format!("the {protocol} gateway"), holders)
    }
}

/// One connection's place, until it is dropped.
pub struct CallerSlot {
    connections: Arc<CallerConnections>,
    holder: Mutex<HolderId>,
}

impl CallerSlot {
    /// Counts the connection for the first caller that has proved itself on it. Returns whether it may stay open.
    pub fn assign(&self, caller: &str) -> bool {
        let mut holder = lock(&self.holder);
        if matches!(*holder, HolderId::Caller(_)) {
            return true;
        }
        let (caller, mut counts) = (HolderId::Caller(caller.to_owned()), lock(&self.connections.0));
        let has_room = counts.take(&caller);
        if has_room {
            counts.release(&std::mem::replace(&mut *holder, caller));
        }
        has_room
    }
}

impl Drop for CallerSlot {
    fn drop(&mut self) {
        let holder = lock(&self.holder);
        lock(&self.connections.0).release(&holder);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_and_address_leave_room_for_others() {
        let connections = Arc::<CallerConnections>::default();
        let open = |last: u8| connections.open([10, 0, 0, last].into());
        let of_caller =
            |name| Vec::from_iter(std::iter::from_fn(|| open(1).filter(|slot| slot.assign(name))));
        let (first, second) = (of_caller("first"), of_caller("second"));
        assert_eq!((first.len(), second.len()), (3910, 119));
        let strangers = Vec::from_iter(std::iter::from_fn(|| open(2)));
        assert!(open(3).is_some());
        let message = connections.problem("KMS").unwrap().message;
        assert!(
            message.contains("first (3,910), second (119), 10.0.0.2 without credentials (65)"),
            "{message}"
        );
        drop((first, second, strangers));
        assert_eq!(connections.usage().used, 0);
    }
}
