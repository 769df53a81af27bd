//! The state machine: any log can be applied, and the disk then matches memory.

use std::sync::LazyLock;

use strongroom_vault::codec::{decode_entry, encode_entry};
use strongroom_vault::{Command, Entry, LogIndex, Outcome, Refusal, State};

use super::history;
use crate::disk::Disk;
use crate::input::{Fields, framed, frames};

/// A log from its beginning: an entry in each frame.
pub(super) fn log(data: &[u8]) -> bool {
    let mut taken = false;
    let mut state = State::new();
    let mut disk = Disk::default();
    for entry in frames(data).filter_map(|frame| decode_entry(frame).ok()) {
        let index = LogIndex(state.applied().0 + 1);
        let remembered = remembered(&state, &entry);
        let (result, changes) = state.apply(index, entry);
        assert_eq!(state.applied(), index);
        if let Some(remembered) = remembered {
            assert_eq!(result, remembered, "what has run does not run again");
        }
        taken |= result.is_ok();
        disk.write(changes);
    }
    disk.check(&state);
    taken
}

/// An entry's earlier result. Logins run each time: their count is what matters.
fn remembered(state: &State, entry: &Entry) -> Option<Result<Outcome, Refusal>> {
    let of_logins = matches!(
        entry.command,
        Command::ChargeLogin { .. }
            | Command::OpenLogin { .. }
            | Command::AdoptLogin { .. }
            | Command::OpenWorkloadLogin { .. }
            | Command::RefundCharge { .. }
            | Command::ConfirmCharge { .. }
            | Command::SeeLogins { .. }
            | Command::RefundLogin { .. }
            | Command::CloseLogins { .. }
    );
    (!of_logins && entry.sequence != 0).then(|| state.remembered(entry.client, entry.sequence))?
}

pub(super) fn log_seeds() -> Vec<Vec<u8>> {
    history::all().iter().map(|history| framed(history.entries.iter().map(encode_entry))).collect()
}

/// The records of a store, a key behind a byte of length and a value in each frame, in any combination. If they are
/// consistent, the resulting state must accept further entries, and a restore.
pub(super) fn load(data: &[u8]) -> bool {
    static ENTRIES: LazyLock<Vec<Entry>> =
        LazyLock::new(|| history::all().into_iter().flat_map(|history| history.entries).collect());
    let mut state = State::new();
    for frame in frames(data) {
        let mut fields = Fields(frame);
        let (key, value) = (fields.short(), fields.rest());
        // Skip a malformed record: the rest may still be a state.
        let _ = state.load(key, value);
    }
    if state.finish_load().is_err() {
        return false;
    }
    let mut disk = Disk::of(&state);
    disk.check(&state);
    // No real password changes that often.
    if state.users().any(|user| user.epoch > u64::MAX / 2) {
        return true;
    }
    for entry in ENTRIES.iter().cloned() {
        // No real log comes near the highest index.
        let Some(index) = state.applied().0.checked_add(1) else { return true };
        let (_, changes) = state.apply(LogIndex(index), entry);
        disk.write(changes);
    }
    disk.check(&state);
    restore(state);
    true
}

/// Restores the state as a backup to a new HSM. The result must load.
fn restore(mut state: State) {
    let first = history::member(9);
    // A backup is of a cluster, and a new HSM has a new key.
    if state.cluster_id().is_empty() || state.is_revoked(&first.fingerprint()) {
        return;
    }
    state.restore_to(first, state.secrets_epoch(), state.time_ms());
    Disk::of(&state).check(&state);
}

pub(super) fn load_seeds() -> Vec<Vec<u8>> {
    let histories = history::all().into_iter().flat_map(|history| {
        let middle = history.entries.len() - 3;
        [middle, history.entries.len()].map(|length| after(&history.entries[..length]))
    });
    histories.collect()
}

/// The disk after these entries.
fn after(entries: &[Entry]) -> Vec<u8> {
    let mut state = State::new();
    for (index, entry) in (1..).zip(entries) {
        // The code that makes the histories checks the results.
        let _ = state.apply(LogIndex(index), entry.clone());
    }
    framed(state.records().map(|(key, value)| [crate::input::short(&key), value].concat()))
}
