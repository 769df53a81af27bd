//! The commands that bring keys back, end them for good, or give them another owner (from level 4 on).
//!
//! [`crate::deletion`] and [`crate::rescue`] have the models.

use crate::quorum::Approval;
use crate::rules::Rules;
use crate::{CompleteObject, Handle, KeyPermissions, NewObject, ObjectSet, PasswordVerifier, Role};

/// One such command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LifecycleCommand {
    /// Sets how long keys and users that are deleted from now on are kept (an admin, or `System` before the activation).
    SetDeletionPolicy {
        /// At most [`crate::limits::KEEP_DELETED_SECONDS_MAX`].
        keep_seconds: u64,
    },
    /// Brings deleted keys back, all or none (their owner, or an admin).
    Undelete {
        /// Their [`crate::deletion::DeletedKey::id`].
        keys: Vec<Handle>,
        /// Whether another key may have the label or CKA_ID of one.
        allow_duplicates: bool,
    },
    /// Destroys deleted keys now (an admin).
    Purge {
        /// As in `Undelete`.
        keys: Vec<Handle>,
    },
    /// Destroys deleted keys and users whose period has ended (`System`).
    Expire,
    /// Brings back the user of this name and role that was deleted last (an admin).
    UndeleteUser {
        /// Its name at the deletion.
        name: String,
        /// Its role.
        role: Role,
        /// Its name from now on.
        new_name: String,
        /// Of its new password.
        verifier: PasswordVerifier,
    },
    /// Gives keys another owner, with all that [`crate::State::keys_moving_with`] adds (their owner, or an admin).
    Transfer {
        /// A key, and below level 5 its public half.
        keys: Vec<Handle>,
        /// The new owner.
        to: NewOwner,
    },
    /// Gives all objects of a user another owner, and deletes the user (an admin).
    TransferAndDeleteUser {
        /// The user's name.
        name: String,
        /// The user's role.
        role: Role,
        /// The new owner.
        to: NewOwner,
    },
    /// Adds objects and records from a backup, under the handles that they have (an admin).
    Rescue {
        /// As [`crate::State::plan_rescue`] has made it.
        set: ObjectSet,
        /// One for each object, in order.
        blobs: Vec<Vec<u8>>,
        /// Live keys, as [`crate::State::earlier_settings`] has made them (from level 5 on). It takes only their settings.
        settings: Vec<CompleteObject>,
    },
    /// As [`crate::Command::InsertObject`], for versions of one key.
    InsertVersions {
        /// A version that this cluster has already, and its number at the source.
        existing: Option<(Handle, u32)>,
        /// The others, oldest first. Each one's rules have its number.
        versions: Vec<(NewObject, KeyPermissions, Rules)>,
    },
}

/// The receiver of a transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewOwner {
    /// A crypto user.
    pub name: String,
    /// One for each `key-management` quorum among the keys.
    pub approvals: Vec<Approval>,
    /// Whether that user may have another key with the label or CKA_ID of one.
    pub allow_duplicates: bool,
}

impl From<LifecycleCommand> for crate::Command {
    fn from(command: LifecycleCommand) -> Self {
        Self::Lifecycle(Box::new(command))
    }
}

/// What one entry has done to keys, beyond what its command and outcome say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyEvents {
    /// Gone for good.
    pub destroyed: Vec<Handle>,
    /// Deleted, and kept for the waiting period.
    pub kept: Vec<Handle>,
    /// The wall time until which they, or a deleted user, are kept.
    pub kept_until_ms: u64,
    /// Undeleted, rescued, inserted as a version, given another owner, or changed with their whole key.
    pub changed: Vec<Handle>,
    /// Made, if they have a public key.
    pub created: Vec<Handle>,
    /// Linked to a key.
    pub linked: Vec<Handle>,
}
