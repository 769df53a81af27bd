//! Rescues a record with more children than one request holds, such as a KMS key with thousands of grants (from level 5 on).
//!
//! Each part but the last ends with a marker: a child whose value is the name of the last child that came back. Only a
//! record with a marker takes further children from a backup, so an interrupted rescue can go on, and no rescue revives
//! a grant that was revoked.

use crate::user_records::{UserRecord, UserRecordContent};
use crate::{ObjectSet, State, UserId};

const MARKER_PREFIX: &str = "rescue/";

impl UserRecord {
    /// Whether it only marks an unfinished rescue.
    #[must_use]
    pub fn is_rescue_marker(&self) -> bool {
        self.name.starts_with(MARKER_PREFIX) && !self.content.parent.is_empty()
    }
}

impl State {
    /// The marker of a live record whose rescue is unfinished.
    pub(crate) fn rescue_marker(&self, owner: UserId, name: &str) -> Option<&UserRecord> {
        let first = self.user_records(owner, name, MARKER_PREFIX).next();
        first.filter(|it| !name.is_empty() && it.is_rescue_marker())
    }
}

impl ObjectSet {
    /// Keeps only the children that come after this name.
    pub fn keep_children_after(&mut self, name: &str) {
        self.objects.clear();
        self.records.retain(|it| !it.content.parent.is_empty() && *it.name > *name);
    }

    /// Replaces the last children, of at least `bytes`, with a marker. One child stays. Returns the last one's name, or
    /// `None` if no child has gone.
    pub fn defer_children(&mut self, bytes: usize) -> Option<String> {
        let (mut removed, mut next) = (0, None);
        while removed < bytes
            && self.records.iter().nth_back(1).is_some_and(|it| !it.content.parent.is_empty())
        {
            let child = self.records.pop()?;
            removed += child.name.len() + child.content.value.len();
            next = Some(child);
        }
        let (next, last) = (next?, self.records.last()?.name.clone());
        let content = UserRecordContent {
            parent: next.content.parent.clone(),
            value: last.clone().into_bytes(),
            ..Default::default()
        };
        // It borrows the next child's id, which is free.
        self.records.push(UserRecord {
            name: format!("{MARKER_PREFIX}{}", next.id),
            content,
            ends_running_ms: 0,
            ..next
        });
        Some(last)
    }
}
