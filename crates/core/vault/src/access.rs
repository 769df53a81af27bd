//! The users who share a key, and its quorum values.

use std::collections::BTreeSet;

use crate::UserId;

/// A token key's sharing and quorum. Without this record, only the owner has access, and needs no quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyPermissions {
    /// Crypto users that may use it: not export, wrap, derive, change, share or delete it.
    pub shared: BTreeSet<UserId>,
    /// Deleted users that it was shared with. They have no right until they are undeleted.
    pub deleted_users: BTreeSet<UserId>,
    /// Approvals for wrap, unwrap, share, unshare and attributes; below 2: none.
    pub manage_quorum: u32,
    /// Approvals for a use; below 2: none.
    pub use_quorum: u32,
}

impl KeyPermissions {
    /// Whether it equals the default.
    pub(crate) fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    /// How many users may approve: the owner and those who share the key.
    pub(crate) fn associated(&self) -> u32 {
        u32::try_from(self.shared.len()).unwrap_or(u32::MAX).saturating_add(1)
    }

    /// The greater of the two values.
    pub(crate) fn highest_quorum(&self) -> u32 {
        self.manage_quorum.max(self.use_quorum)
    }
}
