//! The handles of session objects that were destroyed last. Client and HSM both use it to ignore a late copy.

use std::collections::{HashSet, VecDeque};

/// Beyond this many handles, the oldest is forgotten.
const HANDLES_MAX: usize = 4096;

/// A bounded set of handles.
#[derive(Default)]
pub struct RecentHandles {
    members: HashSet<u64>,
    oldest_first: VecDeque<u64>,
}

impl RecentHandles {
    /// Adds a handle.
    pub fn insert(&mut self, handle: u64) {
        if self.members.insert(handle) {
            self.oldest_first.push_back(handle);
        }
        if self.oldest_first.len() > HANDLES_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.members.remove(&oldest);
        }
    }

    /// Whether it is one of the recent ones.
    #[must_use]
    pub fn contains(&self, handle: u64) -> bool {
        self.members.contains(&handle)
    }
}
