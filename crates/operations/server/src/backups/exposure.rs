//! The changes that no backup has yet, and when this server first saw them.

use std::collections::VecDeque;
use std::time::Instant;

use strongroom_wire::backup::BackupPosition;

/// Further changes share the last entry, which makes them look older.
const CHANGES_MAX: usize = 8192;

#[derive(Default)]
pub(super) struct UnsavedChanges {
    /// Each entry stands for all changes since the one before it.
    pending: VecDeque<(BackupPosition, Instant)>,
}

impl UnsavedChanges {
    /// Takes the HSM's last change, and the position up to which a backup has all.
    pub(super) fn update(
        &mut self,
        last_change: BackupPosition,
        saved: Option<BackupPosition>,
        now: Instant,
    ) {
        let is_full = self.pending.len() >= CHANGES_MAX;
        match self.pending.back_mut() {
            Some((last, _)) if is_full || *last >= last_change => *last = last_change.max(*last),
            _ => self.pending.push_back((last_change, now)),
        }
        self.pending.retain(|(position, _)| Some(*position) > saved);
    }

    pub(super) fn oldest(&self) -> Option<Instant> {
        self.pending.front().map(|(_, seen)| *seen)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn age_is_that_of_the_oldest_change_beyond_the_backup() {
        let at = |index| BackupPosition { index, ..BackupPosition::default() };
        let (start, mut changes) = (Instant::now(), UnsavedChanges::default());
        let time = |seconds| start + Duration::from_secs(seconds);
        let steps = [
            (5, 5, None),
            (7, 5, Some(1)),
            (9, 5, Some(1)),
            (9, 8, Some(2)),
            (9, 10, None),
            (9, 5, Some(5)),
        ];
        for (second, (change, saved, oldest)) in (0..).zip(steps) {
            changes.update(at(change), Some(at(saved)), time(second));
            assert_eq!(changes.oldest(), oldest.map(time), "{second}");
        }
    }
}
