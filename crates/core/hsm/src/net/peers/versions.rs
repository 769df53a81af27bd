//! The Strongroom versions that the other HSMs report.

use std::collections::HashMap;
use std::sync::Mutex;

use strongroom_cluster::DeviceKeyHash;
use strongroom_wire::limits::MEMBERS_MAX;

use crate::lock;

/// The newest greeting's version of each HSM.
#[derive(Default)]
pub(crate) struct PeerVersions(Mutex<HashMap<DeviceKeyHash, String>>);

impl PeerVersions {
    /// Records an admitted HSM's version. Those that left are forgotten when there are too many.
    pub(super) fn note(&self, device: DeviceKeyHash, version: String) {
        let mut known = lock(&self.0);
        if known.len() >= 2 * MEMBERS_MAX && !known.contains_key(&device) {
            known.clear();
        }
        known.insert(device, version);
    }

    /// An HSM's version, if known.
    pub(crate) fn of(&self, device: &DeviceKeyHash) -> Option<String> {
        lock(&self.0).get(device).cloned()
    }
}
