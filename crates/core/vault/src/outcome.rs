//! What applying a log entry gives: its result, and the writes for the disk.

use crate::{Handle, LoginId, NodeId, ObjectId, User, UserId};

/// A command's result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Done, and nothing to say.
    Done,
    /// The result of `CreateObjects`, `RotateKeys` and `InsertObject`, in order.
    Created(Vec<Handle>),
    /// The result of `ChargeLogin`: the user to check, or `None` for an unknown name.
    LoginCharged {
        /// The user as charged.
        user: Option<User>,
    },
    /// The result of `OpenLogin`.
    LoginOpened(LoginId),
    /// The result of `CreateUser`.
    UserCreated(UserId),
    /// The result of `AddMember`.
    MemberAdded(NodeId),
    /// The result of `GenerateToken`: the approval data.
    TokenGenerated(Vec<u8>),
    /// The result of `RegisterTrustAnchor`.
    TrustAnchorRegistered(u32),
    /// The number of a new quorum request.
    RequestFiled(u32),
    /// The result of `LeaseUses`.
    Leased {
        /// How many; 0 if none is left.
        uses: u64,
        /// When they end, in milliseconds since 1970; 0 for never.
        until_ms: u64,
    },
}

/// A write that keeps the disk equal to memory after an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateChange {
    /// Put a record: its key, and its value as [`crate::codec`] encodes it.
    Put {
        /// See [`crate::codec`].
        key: Vec<u8>,
        /// See [`crate::codec`].
        value: Vec<u8>,
    },
    /// Remove a record.
    Delete {
        /// See [`crate::codec`].
        key: Vec<u8>,
    },
    /// Keep a sealed blob.
    PutBlob {
        /// The object.
        id: ObjectId,
        /// Sealed.
        blob: Vec<u8>,
    },
    /// Forget a sealed blob.
    DeleteBlob {
        /// The object.
        id: ObjectId,
    },
    /// Forget all records and blobs (C_InitToken); the `Put`s that follow in the same list stay.
    Clear,
}
