//! openraft, as Strongroom instantiates it.

use std::fmt;
use std::sync::Arc;

use crate::runtime::RaftRuntime;
use crate::snapshot::SnapshotData;
use crate::{Error, Peer, RaftTiming};

/// A Raft entry's data: sealed vault entries, encoded as [`crate::payload`] does.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Payload(pub(crate) Arc<[u8]>);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

openraft::declare_raft_types!(
    /// Strongroom's openraft.
    pub(crate) TypeConfig:
        D = Payload,
        R = (),
        NodeId = u64,
        Node = Peer,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = SnapshotData,
        Responder = openraft::impls::OneshotResponder<TypeConfig>,
        AsyncRuntime = RaftRuntime,
);

pub(crate) type Raft = openraft::Raft<TypeConfig>;
pub(crate) type Entry = openraft::Entry<TypeConfig>;
pub(crate) type LogId = openraft::LogId<u64>;
pub(crate) type Vote = openraft::Vote<u64>;
pub(crate) type Membership = openraft::Membership<u64, Peer>;
pub(crate) type StoredMembership = openraft::StoredMembership<u64, Peer>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<u64, Peer>;
pub(crate) type StorageError = openraft::StorageError<u64>;
pub(crate) type Metrics = openraft::RaftMetrics<u64, Peer>;

/// Raft entries sent at a time, so in one round trip; their bytes are limited by the reader.
pub(crate) const ENTRIES_SENT_MAX: u64 = 2048;
/// Enough to send and install a snapshot of a million objects.
const SNAPSHOT_MS_MAX: u64 = 30 * 60 * 1000;

/// openraft's settings.
///
/// Heartbeats, elections ([`crate::elections`]) and time-outs ([`crate::runtime`]) are ours. So of openraft's own
/// numbers only `election_timeout_max` matters. It is the lease, for which a voter grants nobody a vote after it heard a
/// leader. The lease must have passed when our shortest time-out has; the pre-vote keeps a leader in place.
///
/// # Errors
/// If the timing contradicts itself.
pub(crate) fn config(
    timing: &RaftTiming,
    log_entries_kept: u64,
    log_entries_cut_min: u64,
    witness: bool,
) -> Result<Arc<openraft::Config>, Error> {
    let answer_ms = u64::try_from(timing.answer.as_millis()).unwrap_or(u64::MAX);
    if timing.heartbeat + timing.answer >= timing.election_min
        || timing.election_min >= timing.election_max
    {
        return Err(Error::Options(
            "the minimum election timeout must be above the heartbeat plus reply time, and below the maximum",
        ));
    }
    let config = openraft::Config {
        cluster_name: "strongroom".to_owned(),
        heartbeat_interval: answer_ms,
        election_timeout_min: answer_ms + 1,
        election_timeout_max: answer_ms + 2,
        install_snapshot_timeout: SNAPSHOT_MS_MAX,
        max_payload_entries: ENTRIES_SENT_MAX,
        // A witness has no state that could stand for the log.
        snapshot_policy: if witness {
            openraft::SnapshotPolicy::Never
        } else {
            openraft::SnapshotPolicy::LogsSinceLast(log_entries_cut_min)
        },
        // A witness's disk purges the entries that its snapshot covers at once.
        max_in_snapshot_log_to_keep: if witness { 0 } else { log_entries_kept },
        purge_batch_size: 1,
        enable_heartbeat: false,
        enable_elect: false,
        ..openraft::Config::default()
    };
    config.validate().map(Arc::new).map_err(|_| Error::Options("openraft's settings"))
}
