//! A snapshot on its way to an HSM that is too far behind for the log.

use prost::Message;

use super::{LogId, Vote};

/// The head of a snapshot.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotBegin {
    /// The leader's vote.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<Vote>,
    /// The last entry that it contains.
    #[prost(message, optional, tag = "2")]
    pub last: Option<LogId>,
    /// The log position of its membership.
    #[prost(message, optional, tag = "3")]
    pub membership_place: Option<LogId>,
    /// Its membership, as a log entry's payload.
    #[prost(bytes = "vec", tag = "4")]
    pub membership: Vec<u8>,
    /// Its name, made from its position.
    #[prost(string, tag = "5")]
    pub id: String,
    /// The epoch of `secrets`; 0: none are here.
    #[prost(uint64, tag = "6")]
    pub secrets_epoch: u64,
    /// The cluster's newest secrets as they were sealed to the receiver: it cannot open the chunks without them if it
    /// was away when they were made.
    #[prost(bytes = "vec", tag = "7")]
    pub secrets: Vec<u8>,
    /// Only for a witness: the secrets to pass to each HSM with this snapshot.
    #[prost(message, optional, tag = "8")]
    pub copies: Option<SecretsCopies>,
}

/// The cluster's newest secrets as they were sealed to each HSM. The carrier can't open them.
#[derive(Clone, PartialEq, Message)]
pub struct SecretsCopies {
    /// One for each HSM.
    #[prost(message, repeated, tag = "1")]
    pub copies: Vec<SecretsCopy>,
}

/// One HSM's copy.
#[derive(Clone, PartialEq, Message)]
pub struct SecretsCopy {
    /// The receiving member.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The epoch of `secrets`.
    #[prost(uint64, tag = "2")]
    pub secrets_epoch: u64,
    /// Sealed to that HSM.
    #[prost(bytes = "vec", tag = "3")]
    pub secrets: Vec<u8>,
}

/// A piece of a snapshot.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct SnapshotChunk {
    /// The snapshot's name.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Its number, from 0.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// Sealed under the cluster's log key.
    #[prost(bytes = "vec", tag = "3")]
    pub sealed: Vec<u8>,
}

impl std::fmt::Debug for SnapshotChunk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotChunk")
            .field("id", &self.id)
            .field("number", &self.number)
            .field("sealed_bytes", &self.sealed.len())
            .finish()
    }
}

/// The end of a snapshot.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotEnd {
    /// The snapshot's name.
    #[prost(string, tag = "1")]
    pub id: String,
    /// How many chunks it has.
    #[prost(uint64, tag = "2")]
    pub chunks: u64,
}

/// Acknowledges a snapshot's head or chunk.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotAck {}

/// Answer to [`SnapshotEnd`].
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotInstalled {
    /// The receiver's vote: if it is newer than the leader's, nothing was installed.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<Vote>,
}
