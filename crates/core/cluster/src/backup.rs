//! The two ends of a backup: reading a node's state, and the log position at which a restored cluster begins.

use strongroom_store::LogPosition;
use strongroom_vault::{NodeId, ReplicationError, Replicator as _};

use crate::disk::{OutgoingChunks, SnapshotSource};
use crate::node::alone;
use crate::raft::StoredMembership;
use crate::storage::DiskJob;
use crate::{Node, Peer, payload};

/// A restored cluster's log begins after this entry. A joining HSM has none of it, so it gets a snapshot.
const BEGINNING: LogPosition = LogPosition { index: 1, term: 0, leader: 0 };

impl Node {
    /// A restored cluster's first position, and its encoded membership with `me` as the only voter.
    #[must_use]
    pub fn beginning(node: NodeId, me: &Peer) -> (LogPosition, Vec<u8>) {
        let place = Some(payload::log_id(&BEGINNING));
        let stored = StoredMembership::new(place, alone(node, me));
        (BEGINNING, payload::encode_stored(&stored))
    }

    /// [`Node::read_all`] for a backup, which must not have a state that most members contradict.
    ///
    /// # Errors
    /// Also if they do.
    pub fn read_for_backup(&self) -> Result<SnapshotSource, ReplicationError> {
        if self.comparison().is_contradicted {
            let reason =
                "this HSM makes no backup, because its state differs from that of most members";
            return Err(ReplicationError::Storage(reason.to_owned()));
        }
        self.read_all()
    }

    /// Reads everything committed so far, as a snapshot's plaintext chunks. The HSM keeps working, and its log on disk
    /// grows meanwhile. Call it from outside the runtime.
    ///
    /// # Errors
    /// If this node is not in touch, has no state of its own, or its disk fails.
    pub fn read_all(&self) -> Result<SnapshotSource, ReplicationError> {
        self.read_barrier()?;
        let taken = self.shared.storage.request(DiskJob::Snapshot).blocking_recv();
        let source = taken.map_err(|_| ReplicationError::Stopping)?;
        source.filter(|source| matches!(source.chunks, OutgoingChunks::Plain(_))).ok_or_else(|| {
            ReplicationError::Storage(
                "cannot read a snapshot: this node is a witness or has no state yet".to_owned(),
            )
        })
    }
}
