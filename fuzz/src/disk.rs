//! A store in memory: the records and blobs that a state's changes leave.

use std::collections::{BTreeMap, HashMap};

use strongroom_vault::{ObjectId, State, StateChange};

/// A disk's content.
#[derive(Clone, Default)]
pub(crate) struct Disk {
    pub(crate) records: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(crate) blobs: HashMap<ObjectId, Vec<u8>>,
}

impl Disk {
    /// The records of a state, without blobs.
    pub(crate) fn of(state: &State) -> Self {
        Self { records: state.records().collect(), ..Self::default() }
    }

    /// Writes one entry's changes.
    pub(crate) fn write(&mut self, changes: Vec<StateChange>) {
        for change in changes {
            match change {
                StateChange::Put { key, value } => drop(self.records.insert(key, value)),
                StateChange::Delete { key } => drop(self.records.remove(&key)),
                StateChange::PutBlob { id, blob } => drop(self.blobs.insert(id, blob)),
                StateChange::DeleteBlob { id } => drop(self.blobs.remove(&id)),
                StateChange::Clear => *self = Self::default(),
            }
        }
    }

    /// The state that a restart finds.
    ///
    /// # Panics
    /// If the records do not load, which no change may cause.
    pub(crate) fn load(&self) -> State {
        let mut state = State::new();
        for (key, value) in &self.records {
            state.load(key, value).expect("a record that a change wrote loads");
        }
        state.finish_load().expect("records that changes wrote belong together");
        state
    }

    /// Checks that a restart finds what is in memory.
    pub(crate) fn check(&self, state: &State) {
        assert_eq!(self.load().digest(), state.digest(), "disk and memory are one state");
    }
}
