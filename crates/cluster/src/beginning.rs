//! The two ends of a backup: the state as one node's disk has it, and the place at which a cluster begins
//! that is restored from one.

use strongroom_store::Position;
use strongroom_vault::{NodeId, ReplicationError, Replicator as _};

use crate::disk::{Chunks, SnapshotSource};
use crate::node::alone;
use crate::raft::StoredMembership;
use crate::{Node, Peer, payload};

/// The entry behind which the log of a restored cluster begins. A joining HSM has none of it, so it gets a snapshot.
const BEGINNING: Position = Position { index: 1, term: 0, leader: 0 };

impl Node {
    /// Where a restored cluster's log begins, and `me` as its only voter, as the store keeps it.
    #[must_use]
    pub fn beginning(node: NodeId, me: &Peer) -> (Position, Vec<u8>) {
        let place = Some(payload::log_id(&BEGINNING));
        let stored = StoredMembership::new(place, alone(node, me));
        (BEGINNING, payload::encode_stored(&stored))
    }

    /// Everything that the majority had committed when this was called, as a snapshot's chunks in the
    /// clear. They are read from this HSM's disk while it goes on; its log on disk grows as long. From a
    /// thread outside of the runtime.
    ///
    /// # Errors
    /// Where this node is not in touch, has no state of its own, or its disk fails.
    pub fn read_all(&self) -> Result<SnapshotSource, ReplicationError> {
        self.read_barrier()?;
        let taken = self.shared.storage.snapshot().blocking_recv();
        let source = taken.map_err(|_| ReplicationError::Stopping)?;
        source
            .filter(|source| matches!(source.chunks, Chunks::Plain(_)))
            .ok_or_else(|| ReplicationError::Storage("there is no state to read".to_owned()))
    }
}
