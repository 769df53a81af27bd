//! Which address leads to which HSM.
//!
//! A configured address usually is an HSM's own, by number or by name, and becomes part of that HSM's entry. One that
//! leads to an HSM listed at another address is an *entry point*: a TCP load balancer, or a forwarded port. It keeps an
//! entry of its own, so that it outlives each HSM behind it. It is *shared* once several HSMs have answered there.
//!
//! A client with an entry point may be unable to reach the listed addresses, so it tries them last.

use std::{net::SocketAddr, time::Duration};

use super::{ADDRESSES_MAX, HsmEntry, HsmKey, Liveness, LoadBalancer};
use crate::config::ServerAddress;

/// What a new connection has shown.
#[derive(Clone, Debug, Default)]
pub struct HsmGreeting<'a> {
    /// The HSM that answered.
    pub hsm_id: &'a str,
    /// Its zone; may be empty.
    pub zone: &'a str,
    /// The address from [`LoadBalancer::address`].
    pub address: Option<ServerAddress>,
    /// What that address resolved to.
    pub peer: Option<SocketAddr>,
}

impl LoadBalancer {
    /// The next address to try; `None` for the local HSM, and for one that is gone.
    #[must_use]
    pub fn address(&self, key: HsmKey) -> Option<ServerAddress> {
        self.next_address(self.hsms.get(&key)?).cloned()
    }

    fn next_address<'a>(&self, hsm: &'a HsmEntry) -> Option<&'a ServerAddress> {
        let is_down =
            |address| self.shared_entry_point_at(address).is_some_and(|e| self.is_dead(e));
        hsm.addresses.iter().find(|address| !is_down(address)).or(hsm.addresses.first())
    }

    /// Records the HSM that answered at the address of `key`. Returns that HSM's key, which differs from `key` if the
    /// address is an entry point, or belongs to another HSM than was thought.
    pub fn greeted(&mut self, key: HsmKey, greeting: &HsmGreeting<'_>) -> HsmKey {
        let named = self.named(greeting.hsm_id);
        // The client has moved to this HSM's lineage since it dialled.
        let key = match named {
            _ if !self.is_abandoned(key) => key,
            Some(known) => known,
            None => self.insert(HsmEntry::default()),
        };
        let Some(dialled) = self.hsms.get(&key) else { return named.unwrap_or(key) };
        let is_unidentified = dialled.hsm_id.is_none() && !dialled.entry_point;
        // A new HSM in a member's place counts as a member until the next topology.
        let listed = dialled.listed || dialled.entry_point;
        let known = match named {
            Some(known) => known,
            None if is_unidentified || greeting.address.is_none() => key,
            None => self.insert(HsmEntry { listed, ..HsmEntry::default() }),
        };
        let Some(hsm) = self.hsms.get_mut(&known) else { return known };
        hsm.hsm_id = Some(greeting.hsm_id.to_owned());
        if !greeting.zone.is_empty() {
            greeting.zone.clone_into(&mut hsm.zone);
        }
        let Some(address) = &greeting.address else { return known };
        hsm.remove_address(address);
        hsm.addresses.truncate(ADDRESSES_MAX - 1);
        hsm.addresses.insert(0, address.clone());
        hsm.reached.retain(|(other, _)| hsm.addresses.contains(other));
        hsm.reached.extend(greeting.peer.map(|peer| (address.clone(), peer)));
        let is_indirect = hsm.is_indirect_at(address) == Some(true);
        if !(is_indirect && self.configured.contains(address))
            && self.entry_point_at(address).is_none()
        {
            self.take_from_others(address, known);
        }
        self.update_entry_points();
        known
    }

    /// Removes an address from all entries but `owner`, and those that have no other.
    fn take_from_others(&mut self, address: &ServerAddress, owner: HsmKey) {
        self.hsms.retain(|key, hsm| {
            if *key != owner {
                hsm.remove_address(address);
            }
            if hsm.addresses.is_empty() {
                hsm.load.set_standing(Liveness::Gone);
            }
            !hsm.addresses.is_empty()
        });
    }

    /// Decides for each configured address whether it is an entry point. None is ever lost.
    pub(super) fn update_entry_points(&mut self) {
        // With one HSM there is nowhere to fail over to.
        let several = self.listed_count() > 1;
        for address in self.configured.clone() {
            let holds = |hsm: &HsmEntry| hsm.addresses.contains(&address);
            let own = self.find(|hsm| hsm.hsm_id.is_none() && holds(hsm));
            let indirect = self.hsms.values().filter_map(|hsm| hsm.is_indirect_at(&address)).max();
            let entry_point = indirect == Some(true) && several;
            match own {
                Some(own) if entry_point => {
                    self.hsms.entry(own).and_modify(|entry| entry.entry_point = true);
                }
                Some(own) if indirect.is_some() => drop(self.hsms.remove(&own)),
                None if entry_point || self.find(holds).is_none() => {
                    let addresses = vec![address.clone()];
                    self.insert(HsmEntry { addresses, entry_point, ..HsmEntry::default() });
                }
                Some(_) | None => {}
            }
        }
    }

    /// Whether forgetting this entry would lose a way into the cluster.
    pub(super) fn is_configured(&self, hsm: &HsmEntry) -> bool {
        let is_only_here = |address: &ServerAddress| {
            self.configured.contains(address) && self.entry_point_at(address).is_none()
        };
        hsm.hsm_id.is_none() || hsm.addresses.is_empty() || hsm.addresses.iter().any(is_only_here)
    }

    fn entry_point_at(&self, address: &ServerAddress) -> Option<HsmKey> {
        self.find(|entry| entry.entry_point && entry.addresses.contains(address))
    }

    fn shared_entry_point_at(&self, address: &ServerAddress) -> Option<HsmKey> {
        self.entry_point_at(address).filter(|entry_point| self.behind(*entry_point).count() > 1)
    }

    /// The members that have answered at an entry point.
    fn behind(&self, entry_point: HsmKey) -> impl Iterator<Item = HsmKey> {
        let entry = self.hsms.get(&entry_point).filter(|entry| entry.entry_point);
        let address = entry.and_then(|entry| entry.addresses.first());
        let is_behind = move |hsm: &HsmEntry| address.is_some_and(|at| hsm.addresses.contains(at));
        self.hsms.iter().filter(move |(_, hsm)| hsm.listed && is_behind(hsm)).map(|(key, _)| *key)
    }

    pub(super) fn has_entry_points(&self) -> bool {
        self.hsms.values().any(|entry| entry.entry_point)
    }

    pub(crate) fn is_entry_point(&self, key: HsmKey) -> bool {
        self.hsms.get(&key).is_some_and(|entry| entry.entry_point)
    }

    /// The entry points at which an HSM has answered; for an entry point, itself.
    pub(super) fn entry_points_of(&self, key: HsmKey) -> Vec<HsmKey> {
        let addresses = self.hsms.get(&key).into_iter().flat_map(|hsm| &hsm.addresses);
        addresses.filter_map(|address| self.entry_point_at(address)).collect()
    }

    /// Whether an HSM has answered at a shared entry point.
    pub(super) fn is_balanced(&self, hsm: &HsmEntry) -> bool {
        hsm.addresses.iter().any(|address| self.shared_entry_point_at(address).is_some())
    }

    /// The shared entry point that a new connection to this HSM would go through. It may end at another HSM, and its
    /// failure says nothing about this one.
    pub(crate) fn shared_entry_point(&self, key: HsmKey) -> Option<HsmKey> {
        let hsm = self.hsms.get(&key).filter(|hsm| !hsm.entry_point)?;
        self.shared_entry_point_at(self.next_address(hsm)?)
    }

    /// Whether the client has entry points, and this HSM's next address is a listed one that has never worked.
    pub(crate) fn is_out_of_reach(&self, key: HsmKey) -> bool {
        let Some(hsm) = self.hsms.get(&key).filter(|_| self.has_entry_points()) else {
            return false;
        };
        self.next_address(hsm).is_some_and(|address| {
            !self.configured.contains(address) && hsm.reached.iter().all(|(at, _)| at != address)
        })
    }

    /// The HSMs whose idle connections serve a request for `key`.
    pub(crate) fn interchangeable(&self, key: HsmKey) -> Vec<HsmKey> {
        self.behind(key).filter(|hsm| self.is_alive(*hsm)).chain([key]).collect()
    }

    /// The configured addresses that may lead to any HSM, those that are alive first.
    pub(crate) fn unidentified(&self) -> Vec<HsmKey> {
        let entries = self.hsms.iter().filter(|(_, entry)| entry.hsm_id.is_none());
        let mut keys: Vec<HsmKey> = entries.map(|(key, _)| *key).collect();
        keys.sort_by_key(|key| self.is_dead(*key));
        keys
    }

    /// How often a request tries an entry point before it looks further. The next connection may reach another HSM.
    pub(super) fn attempts_max(&self, entry_point: HsmKey) -> usize {
        let may_balance = self.configured.len() == 1 || self.behind(entry_point).count() > 1;
        if may_balance { 2 * self.listed_count().min(4) } else { 1 }
    }

    pub(crate) fn listed_count(&self) -> usize {
        self.hsms.values().filter(|hsm| hsm.listed).count()
    }

    /// Records the quickest round trip to an HSM.
    pub fn measured(&mut self, key: HsmKey, round_trip: Duration) {
        self.hsms.entry(key).and_modify(|hsm| hsm.round_trip = round_trip);
    }

    /// The quickest round trip to an HSM; until that is measured, to the nearest one.
    #[must_use]
    pub fn round_trip(&self, key: HsmKey) -> Duration {
        let own = self.hsms.get(&key).map(|hsm| hsm.round_trip).filter(|own| !own.is_zero());
        own.unwrap_or_else(|| self.nearest_round_trip())
    }

    pub(crate) fn nearest_round_trip(&self) -> Duration {
        let all = self.hsms.values().map(|hsm| hsm.round_trip);
        all.filter(|round_trip| !round_trip.is_zero()).min().unwrap_or_default()
    }
}

impl HsmEntry {
    fn remove_address(&mut self, address: &ServerAddress) {
        self.addresses.retain(|other| other != address);
        self.reached.retain(|(other, _)| other != address);
    }

    /// Whether `address` led here by way of another socket than the listed ones; `None` if that is not known.
    fn is_indirect_at(&self, address: &ServerAddress) -> Option<bool> {
        let (_, peer) = self.reached.iter().find(|(at, _)| at == address)?;
        let is_peer = |at: &SocketAddr| {
            (at.ip().to_canonical(), at.port()) == (peer.ip().to_canonical(), peer.port())
        };
        (self.listed && !self.listed_at.is_empty()).then(|| !self.listed_at.iter().any(is_peer))
    }

    /// Takes the sockets that a topology lists. If the HSM has moved, forgets what led to its old place.
    pub(super) fn list_at(&mut self, sockets: Vec<SocketAddr>, configured: &[ServerAddress]) {
        if !self.listed_at.is_empty() && self.listed_at != sockets {
            self.addresses.retain(|address| configured.contains(address));
            self.reached.retain(|(address, peer)| {
                configured.contains(address) && !self.listed_at.contains(peer)
            });
        }
        self.listed_at = sockets;
    }
}
