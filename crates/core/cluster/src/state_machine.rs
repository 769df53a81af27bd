//! Applies committed entries: to memory at once, to disk with the next transaction.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::storage::RaftStateMachine;
use openraft::{AnyError, EntryPayload, RaftSnapshotBuilder, StorageIOError};
use strongroom_store::AppliedEntry;
use strongroom_store::Error as DiskError;
use strongroom_vault::{Command, CommittedEntry, LogIndex, NodeId, State, StateChange};

use crate::disk::OutgoingChunks;
use crate::log::{RaftLog, gone};
use crate::options::ExitReason;
use crate::payload::{self, BatchEntry};
use crate::raft::{
    Entry, LogId, Membership, Payload, SnapshotMeta, StorageError, StoredMembership, TypeConfig,
};
use crate::shared::{NodeShared, check_level};
use crate::snapshot::{self, SnapshotData};
use crate::storage::DiskJob;
use crate::{Error, audit_records, comparison, sealing};

type Snapshot = openraft::Snapshot<TypeConfig>;

/// The state machine as openraft sees it.
pub(crate) struct StateMachine {
    pub(crate) shared: Arc<NodeShared>,
    pub(crate) log: RaftLog,
    pub(crate) applied: Option<LogId>,
    pub(crate) members: StoredMembership,
}

/// The pending disk writes of one call.
#[derive(Default)]
struct PendingWrites {
    applied: Vec<AppliedEntry>,
    answers: Vec<(u64, CommittedEntry)>,
    bytes: usize,
    topology: bool,
    is_compared: bool,
}

impl StateMachine {
    /// Applies entries up to the next empty batch, at which the members compare their states.
    async fn apply_some(&mut self, entries: impl Iterator<Item = Entry>) -> Result<usize, Error> {
        let mut left = PendingWrites::default();
        let mut count = 0;
        let mut members = None;
        let mut last = None;
        for entry in entries {
            count += 1;
            last = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(payload) => self.apply_batch(&payload, &mut left).await?,
                EntryPayload::Membership(membership) => {
                    let is_in = |of: &Membership| of.get_node(&self.shared.node).is_some();
                    // The HSM destroys its secrets, so the state must agree. A witness has none.
                    let is_listed =
                        self.shared.state.read().member(NodeId(self.shared.node)).is_some();
                    if is_in(self.members.membership()) && !is_in(&membership) && !is_listed {
                        self.shared.end(ExitReason::Removed);
                    }
                    self.members = StoredMembership::new(Some(entry.log_id), membership);
                    members = Some(payload::encode_stored(&self.members));
                }
            }
            if left.is_compared {
                break;
            }
        }
        let Some(last) = last else { return Ok(0) };
        self.applied = Some(last);
        let shared = &self.shared;
        let index = left.applied.last().map(|applied| applied.index);
        let (to, bytes) = (payload::position(&last), left.bytes);
        shared.storage.add(DiskJob::Applied { entries: left.applied, to, members, bytes });
        if left.is_compared {
            comparison::take_snapshot(shared, last.index);
        }
        if let Some(index) = index {
            shared.state.publish(index);
        }
        shared.applied_to(&last);
        for (counter, committed) in left.answers {
            shared.proposals.answer(counter, Ok(committed));
        }
        if left.topology
            && let Some(observer) = &shared.observer
        {
            observer.members_changed(&shared.state.read());
        }
        Ok(count)
    }

    async fn apply_batch(&self, payload: &Payload, left: &mut PendingWrites) -> Result<(), Error> {
        let Some(keys) = &self.shared.keys else {
            // A witness stores entries without applying them.
            return Ok(());
        };
        let batch = payload::open_batch(payload)?;
        left.is_compared = batch.entries.is_empty();
        self.shared.batches.fetch_add((!left.is_compared).into(), Ordering::Relaxed);
        self.shared.entries.fetch_add(batch.entries.len() as u64, Ordering::Relaxed);
        for BatchEntry { node, boot, counter, sealed } in batch.entries {
            let entry = sealing::open_entry(&keys.secrets.cluster()?.log, &sealed)?;
            let rotation = match &entry.command {
                Command::RotateSecrets { epoch, sealed } => Some((*epoch, sealed.clone())),
                _ => None,
            };
            let topology = is_topology(&entry.command);
            let (index, result, changes) = {
                let mut state = self.shared.state.write();
                let index = LogIndex(state.applied().0 + 1);
                let mut audit = audit_records::before(&state, index, &entry);
                let (result, changes) = state.apply(index, entry);
                check_level(&state, self.shared.level)?;
                audit_records::after(&mut audit, &result, &state);
                left.bytes += changes.iter().map(bytes).sum::<usize>();
                self.shared.overlay.apply(index, &changes);
                left.applied.push(AppliedEntry { index, changes: changes.clone(), audit });
                (index, result, changes)
            };
            drop(changes);
            if result.is_ok() {
                if let Some((epoch, sealed)) = rotation {
                    self.when_there_is_room(|| self.take_rotation(epoch, &sealed)).await?;
                }
                left.topology |= topology;
            }
            if node == self.shared.node && boot == self.shared.boot.number {
                left.answers.push((counter, CommittedEntry { index, result }));
            }
        }
        Ok(())
    }

    /// Repeats a write of secrets until the disk takes it. No later entry is applied meanwhile.
    async fn when_there_is_room(&self, write: impl Fn() -> Result<(), Error>) -> Result<(), Error> {
        loop {
            match write() {
                Err(Error::Store(DiskError::Full)) => self.shared.storage.found_full(),
                written => return written,
            }
            self.shared.storage.is_open().map_err(|_| Error::Stopped)?;
            // Key uses wait until what they have read is published.
            let applied = self.shared.state.read().applied();
            self.shared.state.publish(applied);
            tokio::time::sleep(std::time::Duration::from_millis(250)).await;
        }
    }

    /// Opens this node's copy of new secrets. A node that rejoined no longer knows its old number, so it tries each
    /// copy.
    fn take_rotation(&self, epoch: u64, sealed: &[(NodeId, Vec<u8>)]) -> Result<(), Error> {
        let mine = NodeId(self.shared.node);
        let generation_max = generation_max(&self.shared.state.read());
        if let Some((_, own)) = sealed.iter().find(|(node, _)| *node == mine) {
            return self.rotate(epoch, generation_max, own);
        }
        let Some(keys) = &self.shared.keys else { return Ok(()) };
        if keys.secrets.cluster()?.epoch() < epoch {
            // If none opens, the next sealed entry reports the error.
            let mut tries = sealed.iter().map(|(_, copy)| self.rotate(epoch, generation_max, copy));
            return tries
                .find(|tried| matches!(tried, Ok(()) | Err(Error::Store(DiskError::Full))))
                .unwrap_or(Ok(()));
        }
        Ok(())
    }

    fn rotate(&self, epoch: u64, generation_max: Option<u64>, sealed: &[u8]) -> Result<(), Error> {
        let observer = self.shared.observer.as_ref();
        let observer = observer.ok_or(Error::Options(
            "the cluster's secrets were rotated, but this node has no observer to store them",
        ))?;
        observer.secrets_rotated(epoch, generation_max, sealed)
    }

    async fn install(&mut self, meta: &SnapshotMeta, data: SnapshotData) -> Result<(), Error> {
        let SnapshotData::Received(inbox) = data else {
            return Err(Error::Options(
                "cannot install a snapshot that did not come from another HSM",
            ));
        };
        let last = meta.last_log_id.ok_or(Error::Peer("the snapshot has no last log id"))?;
        let position = inbox.position();
        let incoming = match &self.shared.keys {
            Some(keys) => inbox.opened(keys.secrets.clone())?,
            None => inbox.kept()?,
        };
        let installed =
            self.shared.storage.request(|done| DiskJob::Install(position, incoming, done));
        let (state, log) = installed.await.map_err(|_| Error::Stopped)??;
        self.log.replaced(&log);
        self.applied = Some(last);
        self.members = meta.last_membership.clone();
        if let Some(state) = state {
            self.shared.overlay.reset();
            self.shared.comparer.forget();
            check_level(&state, self.shared.level)?;
            let index = state.applied();
            self.when_there_is_room(|| self.catch_up_secrets(&state)).await?;
            *self.shared.state.write() = state;
            self.shared.state.publish(index);
            if let Some(observer) = &self.shared.observer {
                observer.members_changed(&self.shared.state.read());
            }
        }
        self.shared.applied_to(&last);
        // We can't tell whether the snapshot contains them.
        self.shared.proposals.take_all_back();
        Ok(())
    }

    /// Rotations that the snapshot has and this node has not seen.
    fn catch_up_secrets(&self, state: &State) -> Result<(), Error> {
        let Some(keys) = &self.shared.keys else { return Ok(()) };
        let epoch = keys.secrets.cluster()?.epoch();
        let mut missed = state.rotations(NodeId(self.shared.node), epoch);
        missed.try_for_each(|(epoch, sealed)| self.rotate(epoch, generation_max(state), sealed))
    }

    fn failed(&self, error: Error) -> StorageError {
        if !matches!(error, Error::Stopped) {
            self.shared.fail(&error);
        }
        StorageIOError::write_state_machine(AnyError::new(&error)).into()
    }
}

/// An ordinary member must not choose the key that the appliances will have after it has left. Other clusters trust all
/// their members alike.
fn generation_max(state: &State) -> Option<u64> {
    state.appliance_rules().map(|_| state.generation())
}

/// Whether the command adds, removes or changes members.
fn is_topology(command: &Command) -> bool {
    if let Command::OwnerSigned { command, .. } = command {
        return is_topology(command);
    }
    matches!(
        command,
        Command::AddMember { .. }
            | Command::RemoveMember { .. }
            | Command::UpdateMember { .. }
            | Command::Recovered { .. }
    )
}

/// About how much memory a change holds until it is on disk.
fn bytes(change: &StateChange) -> usize {
    match change {
        StateChange::Put { key, value } => key.len() + value.len(),
        StateChange::Delete { key } => key.len(),
        StateChange::PutBlob { blob, .. } => blob.len(),
        StateChange::DeleteBlob { .. } | StateChange::Clear => 16,
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), StorageError> {
        Ok((self.applied, self.members.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<()>, StorageError>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let (mut entries, mut count) = (entries.into_iter(), 0);
        loop {
            match self.apply_some(&mut entries).await.map_err(|error| self.failed(error))? {
                0 => return Ok(vec![(); count]),
                more => count += more,
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            shared: self.shared.clone(),
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.members.clone(),
                snapshot_id: snapshot::name(self.applied.as_ref()),
            },
        }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotData>, StorageError> {
        Ok(Box::new(SnapshotData::Marker))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: Box<SnapshotData>,
    ) -> Result<(), StorageError> {
        self.install(meta, *data).await.map_err(|error| self.failed(error))
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, StorageError> {
        if self.applied.is_none() {
            return Ok(None);
        }
        let source = self.shared.storage.request(DiskJob::Snapshot).await;
        let source = source.map_err(|_| StorageIOError::read_snapshot(None, gone()))?;
        // A witness has no state of its own to show.
        let shown = source.filter(|source| {
            self.shared.keys.is_some() || matches!(source.chunks, OutgoingChunks::Sealed(_))
        });
        let snapshot = shown.map(snapshot::of_source).transpose();
        snapshot.map_err(|error| self.failed(error))
    }
}

/// A snapshot is whatever the disk has when it is sent. Building one only ensures that the disk has reached the
/// position that openraft is told.
pub(crate) struct SnapshotBuilder {
    shared: Arc<NodeShared>,
    meta: SnapshotMeta,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    async fn build_snapshot(&mut self) -> Result<Snapshot, StorageError> {
        let flushed = self.shared.storage.request(DiskJob::Flush).await;
        flushed.map_err(|_| StorageIOError::read_snapshot(None, gone()))?;
        if self.shared.keys.is_none() {
            // A witness has only the snapshot that it was sent.
            let kept = self.shared.storage.request(DiskJob::Snapshot).await.ok().flatten();
            let kept = kept.filter(|kept| matches!(kept.chunks, OutgoingChunks::Sealed(_)));
            let meta = kept.map(snapshot::of_source).transpose().ok().flatten();
            let meta = meta.map(|snapshot| snapshot.meta).unwrap_or_default();
            return Ok(Snapshot { meta, snapshot: Box::new(SnapshotData::Marker) });
        }
        Ok(Snapshot { meta: self.meta.clone(), snapshot: Box::new(SnapshotData::Marker) })
    }
}
