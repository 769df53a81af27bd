//! Keeps a client on one lineage at a time: the one with the highest key sequence that it has seen.
//!
//! Lineages have different members, and their topologies' versions can't be compared. So a client that moves forgets
//! all HSMs, and begins again at its configured addresses.

use super::{HsmKey, Liveness, LoadBalancer};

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
        *lineage = LineageState { id: Some(id), key_sequence, first_key: self.next_key };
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ServerAddress;

    #[test]
    fn another_lineage_needs_a_higher_sequence() {
        let mut balancer = LoadBalancer::new(&[ServerAddress::new("a.example", 2223)], "");
        assert_eq!(balancer.follow_lineage(0, 10), LineageOrder::Same);
        assert_eq!(balancer.follow_lineage(7, 10), LineageOrder::NotNewer);
        assert_eq!(balancer.follow_lineage(7, 20), LineageOrder::Newer);
        assert_eq!(balancer.follow_lineage(0, 30), LineageOrder::Newer);
    }
}
