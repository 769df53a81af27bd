//! Changes the store of an HSM that does not run.

use std::path::Path;
use std::sync::Arc;

use strongroom_seal::FileSeal;
use strongroom_store::{AppliedEntry, DataDirectory, RootSecrets, Store, WriteBatch};
use strongroom_vault::{Command, Entry, LogIndex, State};

/// Applies commands that no log has.
pub(crate) fn apply(path: &Path, commands: impl FnOnce(&State) -> Vec<Command>) {
    let folder = DataDirectory::open(path).expect("its folder");
    let seal = Arc::new(FileSeal::open_or_create(&path.join("seal.key")).expect("its seal"));
    let secrets = RootSecrets::load(&folder, seal).expect("its secrets").expect("they exist");
    let (mut store, mut state, _) = Store::open(folder, Arc::new(secrets)).expect("its store");
    let applied = commands(&state).into_iter().map(|command| {
        let index = LogIndex(state.applied().0 + 1);
        let (result, changes) = state.apply(index, Entry::of_system(command));
        result.expect("a valid command");
        AppliedEntry { index, changes, audit: Default::default() }
    });
    let applied_to = store.applied().0.map(|position| (position, None));
    store
        .commit(&WriteBatch { applied: applied.collect(), applied_to, ..WriteBatch::default() })
        .expect("written");
    store.close().expect("closed");
}
