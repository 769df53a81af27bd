//! Joining, leaving, handing over leadership, and taking stock after a loss.

use prost::Message;

use super::{LogId, PeerMember, Vote};

/// A leader that steps down asks the receiver to stand for election.
#[derive(Clone, PartialEq, Message)]
pub struct TimeoutNow {
    /// The leader's vote, which the receiver must know.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<Vote>,
    /// The leader's last entry, which the receiver must have.
    #[prost(message, optional, tag = "2")]
    pub last: Option<LogId>,
}

/// Answer to [`TimeoutNow`].
#[derive(Clone, PartialEq, Message)]
pub struct TimeoutNowResponse {}

/// The receiver has been through a newer recovery than the sender.
#[derive(Clone, PartialEq, Message)]
pub struct FencedResponse {
    /// Its fence.
    #[prost(uint64, tag = "1")]
    pub fence: u64,
}

/// A new HSM's request.
#[derive(Clone, PartialEq, Message)]
pub struct Welcome {
    /// As the `hsm` crate encodes it.
    #[prost(bytes = "vec", tag = "1")]
    pub request: Vec<u8>,
}

/// Answer to [`Welcome`].
#[derive(Clone, PartialEq, Message)]
pub struct WelcomeReply {
    /// As the `hsm` crate encodes it.
    #[prost(bytes = "vec", tag = "1")]
    pub reply: Vec<u8>,
}

/// Tells an HSM to leave.
#[derive(Clone, PartialEq, Message)]
pub struct Leave {
    /// As the `hsm` crate encodes it.
    #[prost(bytes = "vec", tag = "1")]
    pub request: Vec<u8>,
}

/// Answer to [`Leave`].
#[derive(Clone, PartialEq, Message)]
pub struct LeaveReply {
    /// As the `hsm` crate encodes it.
    #[prost(bytes = "vec", tag = "1")]
    pub reply: Vec<u8>,
}

/// Asks a survivor for its log position.
#[derive(Clone, PartialEq, Message)]
pub struct LogPositionRequest {
    /// For the leader: the sender's state was not compared since its start.
    #[prost(bool, tag = "1")]
    pub wants_comparison: bool,
}

/// Answer to [`LogPositionRequest`].
#[derive(Clone, PartialEq, Message)]
pub struct LogPositionReply {
    /// Its last Raft entry.
    #[prost(message, optional, tag = "1")]
    pub last: Option<LogId>,
    /// The last of the vault's entries that it has applied.
    #[prost(uint64, tag = "2")]
    pub applied: u64,
    /// That entry's time, in milliseconds since 1970.
    #[prost(uint64, tag = "3")]
    pub applied_ms: u64,
    /// The newest of the vault's entries that a client said it had seen.
    #[prost(uint64, tag = "4")]
    pub seen: u64,
    /// Its time without a majority; 0 if it has one.
    #[prost(uint64, tag = "5")]
    pub cut_off_ms: u64,
    /// The member whose removal or zeroisation it has begun, which may be itself; 0 if none.
    #[prost(uint64, tag = "6")]
    pub removing: u64,
    /// The hash of its state at the last comparison. Its index is 0 before the first. Witnesses, and versions up to 0.5.0,
    /// leave it out.
    #[prost(message, optional, tag = "7")]
    pub digest: Option<StateDigest>,
}

/// The hash of a member's records and masked objects.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StateDigest {
    /// The last Raft entry in them.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// 32 bytes.
    #[prost(bytes = "vec", tag = "2")]
    pub hash: Vec<u8>,
}

/// The request of an HSM whose disk is damaged, rolled back, or from before a recovery. Its device key proves which
/// member it was.
#[derive(Clone, PartialEq, Message)]
pub struct Rejoin {}

/// Answer to [`Rejoin`].
#[derive(Clone, PartialEq, Message)]
pub struct RejoinReply {
    /// Its new node number.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// All members.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<PeerMember>,
    /// Refused for good: an HSM with the sender's device key still serves, so the sender is a copy.
    #[prost(bool, tag = "3")]
    pub runs_elsewhere: bool,
}

/// The sender's device key is a removed member's.
#[derive(Clone, PartialEq, Message)]
pub struct RemovedResponse {}
