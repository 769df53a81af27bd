//! Masked objects that are applied and not on disk yet.

use std::collections::BTreeMap;
use std::sync::Mutex;

use strongroom_vault::{LogIndex, ObjectId, StateChange};

use crate::lock;

/// The result of a look-up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OverlayLookup {
    /// It is there.
    Blob(Vec<u8>),
    /// It is gone.
    Gone,
    /// Ask the disk.
    OnDisk,
}

/// The latest blobs by object. Entries go when the disk has them.
#[derive(Default)]
pub(crate) struct WriteOverlay {
    inner: Mutex<OverlayState>,
}

#[derive(Default)]
struct OverlayState {
    latest: BTreeMap<ObjectId, (LogIndex, Option<Vec<u8>>)>,
    /// The entry that deleted all objects, including those on disk.
    cleared: Option<LogIndex>,
}

impl WriteOverlay {
    /// Records an entry's changes.
    pub(crate) fn apply(&self, index: LogIndex, changes: &[StateChange]) {
        let mut inner = lock(&self.inner);
        for change in changes {
            match change {
                StateChange::PutBlob { id, blob } => {
                    inner.latest.insert(*id, (index, Some(blob.clone())));
                }
                StateChange::DeleteBlob { id } => {
                    inner.latest.insert(*id, (index, None));
                }
                StateChange::Clear => {
                    inner.latest.clear();
                    inner.cleared = Some(index);
                }
                StateChange::Put { .. } | StateChange::Delete { .. } => {}
            }
        }
    }

    /// The disk has everything up to `index`.
    pub(crate) fn written(&self, index: LogIndex) {
        let mut inner = lock(&self.inner);
        inner.latest.retain(|_, (wrote, _)| *wrote > index);
        if inner.cleared.is_some_and(|cleared| cleared <= index) {
            inner.cleared = None;
        }
    }

    /// Empties the overlay after a snapshot was installed.
    pub(crate) fn reset(&self) {
        *lock(&self.inner) = OverlayState::default();
    }

    pub(crate) fn find(&self, id: ObjectId) -> OverlayLookup {
        let inner = lock(&self.inner);
        match inner.latest.get(&id) {
            Some((_, Some(blob))) => OverlayLookup::Blob(blob.clone()),
            Some((_, None)) => OverlayLookup::Gone,
            None if inner.cleared.is_some() => OverlayLookup::Gone,
            None => OverlayLookup::OnDisk,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: ObjectId = ObjectId([1; 16]);
    const TWO: ObjectId = ObjectId([2; 16]);

    fn put(id: ObjectId, byte: u8) -> StateChange {
        StateChange::PutBlob { id, blob: vec![byte] }
    }

    #[test]
    fn a_blob_is_found_here_until_the_disk_has_it() {
        let overlay = WriteOverlay::default();
        overlay.apply(LogIndex(1), &[put(ONE, 1)]);
        overlay.apply(LogIndex(2), &[StateChange::DeleteBlob { id: TWO }]);
        assert_eq!(overlay.find(ONE), OverlayLookup::Blob(vec![1]));
        assert_eq!(overlay.find(TWO), OverlayLookup::Gone);
        overlay.written(LogIndex(1));
        assert_eq!(overlay.find(ONE), OverlayLookup::OnDisk);
        assert_eq!(overlay.find(TWO), OverlayLookup::Gone);
    }

    #[test]
    fn a_newer_blob_stays_when_an_older_one_is_written() {
        let overlay = WriteOverlay::default();
        overlay.apply(LogIndex(1), &[put(ONE, 1)]);
        overlay.apply(LogIndex(2), &[put(ONE, 2)]);
        overlay.written(LogIndex(1));
        assert_eq!(overlay.find(ONE), OverlayLookup::Blob(vec![2]));
    }

    #[test]
    fn what_the_disk_still_has_is_gone_after_a_clear() {
        let overlay = WriteOverlay::default();
        overlay.apply(LogIndex(1), &[StateChange::Clear, put(ONE, 1)]);
        assert_eq!(overlay.find(TWO), OverlayLookup::Gone);
        assert_eq!(overlay.find(ONE), OverlayLookup::Blob(vec![1]));
        overlay.written(LogIndex(1));
        assert_eq!(overlay.find(TWO), OverlayLookup::OnDisk);
    }
}
