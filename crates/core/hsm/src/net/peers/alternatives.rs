//! Second addresses of other HSMs, as an operator or DNS reports them.
//!
//! A report may be wrong, so it never replaces the listed address: a lane that must connect tries both. Device keys are
//! pinned, so a wrong host only fails its handshake.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;

use strongroom_cluster::DeviceKeyHash;
use strongroom_wire::limits::MEMBERS_MAX;

use crate::lock;

/// At most one alternative address for each HSM.
#[derive(Default)]
pub(super) struct AlternativeAddresses(Mutex<HashMap<DeviceKeyHash, AlternativeAddress>>);

struct AlternativeAddress {
    address: SocketAddr,
    /// The newest connection to the HSM was made there.
    confirmed: bool,
}

impl AlternativeAddresses {
    pub(super) fn set(&self, device: DeviceKeyHash, address: SocketAddr) {
        let mut all = lock(&self.0);
        if all.get(&device).map_or(all.len() < 2 * MEMBERS_MAX, |old| old.address != address) {
            all.insert(device, AlternativeAddress { address, confirmed: false });
        }
    }

    /// Forgets an alternative that the membership now lists.
    pub(super) fn forget_if_listed(&self, device: &DeviceKeyHash, listed: SocketAddr) {
        let mut all = lock(&self.0);
        if all.get(device).is_some_and(|alternative| alternative.address == listed) {
            all.remove(device);
        }
    }

    pub(super) fn get(&self, device: &DeviceKeyHash) -> Option<SocketAddr> {
        lock(&self.0).get(device).map(|alternative| alternative.address)
    }

    /// Records that the HSM proved its key at `address`.
    pub(super) fn connected(&self, device: &DeviceKeyHash, address: SocketAddr) {
        if let Some(alternative) = lock(&self.0).get_mut(device) {
            alternative.confirmed = alternative.address == address;
        }
    }

    /// The alternative, if the HSM was last reached there.
    pub(super) fn confirmed(&self, device: &DeviceKeyHash) -> Option<SocketAddr> {
        let all = lock(&self.0);
        all.get(device).filter(|known| known.confirmed).map(|known| known.address)
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        lock(&self.0).values().any(|known| known.address.ip() == address.to_canonical())
    }
}

/// Turns `::ffff:a.b.c.d` into `a.b.c.d`.
pub(super) fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}
