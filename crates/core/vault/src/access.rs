//! The users who share a key, and its quorum values.

use std::collections::{BTreeMap, BTreeSet};

use crate::UserId;

/// A key's approvers, each with the public key that it had when it was named.
pub type NamedApprovers = BTreeMap<UserId, Vec<u8>>;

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
    /// If there are any, only they have a vote. One who is deleted stays here, and has none until it is undeleted.
    pub approvers: NamedApprovers,
}

impl KeyPermissions {
    /// Whether it equals the default.
    pub(crate) fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    /// Ends a share, also one that a deleted key has kept from the time when the user was deleted.
    pub(crate) fn remove_user(&mut self, user: UserId) {
        self.shared.remove(&user);
        self.deleted_users.remove(&user);
    }

    /// Whether its approvers are named.
    pub fn has_named_approvers(&self) -> bool {
        !self.approvers.is_empty()
    }

    /// How many users may approve: the named approvers, or else the owner and those who share the key.
    pub(crate) fn voters(&self) -> u32 {
        let count =
            if self.has_named_approvers() { self.approvers.len() } else { self.shared.len() + 1 };
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// Whether a user other than the owner has a vote.
    pub(crate) fn gives_vote_to(&self, user: UserId) -> bool {
        let is_voter = if self.has_named_approvers() {
            self.approvers.contains_key(&user)
        } else {
            self.shared.contains(&user)
        };
        is_voter && self.highest_quorum() > 1
    }

    /// Whether its quorum could not be reached if it were shared with one user less.
    pub(crate) fn needs_every_share(&self) -> bool {
        !self.has_named_approvers() && self.highest_quorum() >= self.voters().max(2)
    }

    /// The greater of the two values.
    pub(crate) fn highest_quorum(&self) -> u32 {
        self.manage_quorum.max(self.use_quorum)
    }
}
