//! Keeps a client on one lineage at a time: the one with the highest key sequence that it has seen.
//!
//! Lineages have different members, and their topologies' versions can't be compared. So a client that moves forgets
//! all HSMs, and begins again at its configured addresses.
//!
//! While its HSMs are well, a client opens no new connection, and would never learn that the owner has reclaimed it
//! from a restored cluster. So on such a cluster it checks the configured addresses in turn.

use std::{net::SocketAddr, time::Duration};

use super::{HsmKey, Liveness, LoadBalancer, Timestamp};
use crate::config::ServerAddress;

/// The shortest pause between two checks of configured addresses.
const CHECK_PAUSE_MIN: Duration = Duration::from_secs(10);
/// A request waits during a check, so the pause is at least this many times the check's duration.
const CHECK_PAUSE_FACTOR: u32 = 200;

/// How an HSM's lineage compares with the one in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineageOrder {
    Same,
    /// Another one, with a higher key sequence. It is in use from now on.
    Newer,
    /// Another one, which the client must not use.
    NotNewer,
}

#[derive(Debug, Default)]
pub(super) struct LineageState {
    /// `None` before the first connection, and for a client that follows no sequence.
    id: Option<u64>,
    /// The highest that it has shown.
    key_sequence: u64,
    /// Lower keys are of lineages that the client has left.
    first_key: u32,
    checks: usize,
    next_check: Timestamp,
}

impl LoadBalancer {
    /// Takes note of a new connection's lineage. Call it before [`LoadBalancer::greeted`].
    pub(crate) fn follow_lineage(&mut self, id: u64, key_sequence: u64) -> LineageOrder {
        let lineage = &mut self.lineage;
        if *lineage.id.get_or_insert(id) == id {
            lineage.key_sequence = lineage.key_sequence.max(key_sequence);
            return LineageOrder::Same;
        }
        if key_sequence <= lineage.key_sequence {
            return LineageOrder::NotNewer;
        }
        *lineage =
            LineageState { id: Some(id), key_sequence, first_key: self.next_key, ..*lineage };
        for hsm in std::mem::take(&mut self.hsms).values() {
            hsm.load.set_standing(Liveness::Gone);
        }
        self.topology = 0;
        self.update_entry_points();
        LineageOrder::Newer
    }

    /// Whether a key is from before the last move.
    pub(crate) fn is_abandoned(&self, key: HsmKey) -> bool {
        key.0 < self.lineage.first_key
    }

    /// Hands one caller a configured address to check. It then calls [`LoadBalancer::address_checked`].
    pub(crate) fn due_address_check(&mut self, now: Timestamp) -> Option<ServerAddress> {
        let is_restored = self.lineage.id.is_some_and(|id| id != 0);
        if !is_restored || now < self.lineage.next_check.max(CHECK_PAUSE_MIN) {
            return None;
        }
        self.lineage.next_check = now + CHECK_PAUSE_MIN;
        self.lineage.checks += 1;
        let mut unlisted = self.configured.iter().filter(|address| !self.is_listed_socket(address));
        let turn = self.lineage.checks.checked_rem(unlisted.clone().count())?;
        unlisted.nth(turn).cloned()
    }

    /// Postpones the next check after a slow one, as with a silent resolver.
    pub(crate) fn address_checked(&mut self, begun: Timestamp, now: Timestamp) {
        let pause = now.saturating_sub(begun) * CHECK_PAUSE_FACTOR;
        self.lineage.next_check = now + pause.max(CHECK_PAUSE_MIN);
    }

    /// Whether this is a member's own IP address and port, which can't lead elsewhere while that member works.
    fn is_listed_socket(&self, address: &ServerAddress) -> bool {
        let Ok(ip) = address.hostname.parse() else { return false };
        let socket = SocketAddr::new(ip, address.port);
        self.hsms.values().any(|hsm| hsm.listed && hsm.listed_at.contains(&socket))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_restored_lineage_checks_its_names_and_slow_checks_get_rarer() {
        let names = ["a.example", "b.example"].map(|name| ServerAddress::new(name, 2223));
        let (mut balancer, at) = (LoadBalancer::new(&names, ""), Duration::from_secs);
        assert_eq!(balancer.follow_lineage(0, 10), LineageOrder::Same);
        assert_eq!(balancer.follow_lineage(7, 10), LineageOrder::NotNewer);
        assert_eq!(balancer.due_address_check(at(20)), None);

        assert_eq!(balancer.follow_lineage(7, 20), LineageOrder::Newer);
        assert_eq!(balancer.due_address_check(at(20)).as_ref(), Some(&names[1]));
        assert_eq!(balancer.due_address_check(at(21)), None);
        balancer.address_checked(at(20), at(25));
        assert_eq!(balancer.due_address_check(at(1024)), None);
        assert_eq!(balancer.due_address_check(at(1025)).as_ref(), Some(&names[0]));
    }
}
