//! Messages of port 2224 that release a guard: a held deletion, or a locked admin.

use prost::Message;

/// The operator has checked the clock.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct ConfirmClock {}

/// An admin whom failed logins have locked.
#[derive(Clone, PartialEq, Message)]
pub struct LockedAdmin {
    /// The admin's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Rises with each unlocking, so that a signature works once.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
}

impl LockedAdmin {
    /// The text that the owner signs.
    #[must_use]
    pub fn unlock_statement(&self, cluster_id: &str) -> String {
        let Self { name, epoch } = self;
        format!("strongroom unlock 1\ncluster {cluster_id}\nadmin {name}\nepoch {epoch}\n")
    }
}

/// Unlock an admin.
#[derive(Clone, PartialEq, Message)]
pub struct UnlockAdmin {
    /// As the HSM's status has it.
    #[prost(message, optional, tag = "1")]
    pub admin: Option<LockedAdmin>,
    /// Of the lines `strongroom unlock 1`, `cluster ID`, `admin NAME` and `epoch N`, by customerCA's key. It has the
    /// form of a recovery's signature.
    #[prost(bytes = "vec", tag = "2")]
    pub signature: Vec<u8>,
}
