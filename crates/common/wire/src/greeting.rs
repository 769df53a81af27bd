//! The first message each way on a connection of port 2225: the sender and the lane.
//!
//! One connection carries one [`Lane`], so that a snapshot under way delays no heartbeat. The caller
//! greets, the other answers with a greeting of its own, and then requests and replies follow, as
//! [`crate::peer`] has them, in order.

use prost::{Enumeration, Message};

use crate::frame::FrameError;
use crate::limits::{PEER_FRAME_BYTES_MAX, PEER_SMALL_FRAME_BYTES_MAX, PEER_TEXT_BYTES_MAX};
use crate::peer::{PeerMember, PeerOperation, PeerRequest, TrafficClass, within};

/// The sender and the lane.
#[derive(Clone, PartialEq, Message)]
pub struct Greeting {
    /// The oldest message set that the speaker knows; see [`crate::negotiate`].
    #[prost(uint32, tag = "1")]
    pub api_level_min: u32,
    /// The newest.
    #[prost(uint32, tag = "2")]
    pub api_level_max: u32,
    /// The running binary's version.
    #[prost(string, tag = "3")]
    pub version: String,
    /// The connection's lane, which the caller chooses.
    #[prost(enumeration = "Lane", tag = "4")]
    pub lane: i32,
    /// Only from a caller, and not from 0.4.0 or earlier.
    #[prost(message, optional, tag = "5")]
    pub introduction: Option<MemberIntroduction>,
}

/// Says who calls, for a receiver whose disk is from before the caller joined.
#[derive(Clone, PartialEq, Message)]
pub struct MemberIntroduction {
    /// The caller.
    #[prost(message, optional, tag = "1")]
    pub member: Option<PeerMember>,
    /// Its fence.
    #[prost(uint64, tag = "2")]
    pub fence: u64,
    /// The index of its last committed entry.
    #[prost(uint64, tag = "3")]
    pub committed: u64,
    /// For each of its log keys, 32 bytes that are derived from that key and both device keys.
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub proofs: Vec<Vec<u8>>,
}

/// The kind of traffic on one connection between HSMs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Lane {
    /// Heartbeats and votes.
    Raft = 0,
    /// Entries of the log.
    Append = 1,
    /// Proposals and reads of other members' clients, and the leader's keepalives.
    Forward = 2,
    /// Snapshots.
    Snapshot = 3,
    /// Joining, leaving, standing for election.
    Membership = 4,
}

impl Lane {
    /// A request's lane.
    #[must_use]
    pub fn of(request: &PeerRequest) -> Self {
        match (request.purpose(), &request.operation) {
            (TrafficClass::Raft, Some(PeerOperation::Append(append)))
                if !append.entries.is_empty() =>
            {
                Self::Append
            }
            (TrafficClass::Raft, _) => Self::Raft,
            (TrafficClass::Forward, _) => Self::Forward,
            (TrafficClass::Snapshot, _) => Self::Snapshot,
            (TrafficClass::Membership, _) => Self::Membership,
        }
    }

    /// A request's or reply's longest frame.
    #[must_use]
    pub fn frame_bytes_max(self) -> usize {
        match self {
            Self::Raft | Self::Membership => PEER_SMALL_FRAME_BYTES_MAX,
            Self::Append | Self::Forward | Self::Snapshot => PEER_FRAME_BYTES_MAX,
        }
    }

    /// Requests that one side may have sent before it has a reply to the first.
    #[must_use]
    pub fn requests_max(self) -> usize {
        match self {
            // These can be large.
            Self::Append | Self::Snapshot => 4,
            Self::Forward => 16,
            Self::Raft | Self::Membership => 64,
        }
    }
}

impl Greeting {
    /// This build's greeting.
    #[must_use]
    pub fn new(version: &str, lane: Lane) -> Self {
        Self {
            api_level_min: crate::API_LEVEL_MIN,
            api_level_max: crate::API_LEVEL_MAX,
            version: version.to_owned(),
            lane: lane.into(),
            introduction: None,
        }
    }

    /// Decodes a greeting and checks its lengths.
    ///
    /// # Errors
    /// [`FrameError::Malformed`] or [`FrameError::TooLong`].
    pub fn parse(bytes: &[u8]) -> Result<Self, FrameError> {
        let greeting = Self::decode(bytes)?;
        within(greeting.version.len(), PEER_TEXT_BYTES_MAX)?;
        if let Some(member) = greeting.introduction.as_ref().and_then(|it| it.member.as_ref()) {
            member.check()?;
        }
        Ok(greeting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::{AppendEntries, LogEntry};

    #[test]
    fn a_heartbeat_does_not_wait_behind_entries() {
        let with = |entries| PeerRequest {
            operation: Some(PeerOperation::Append(AppendEntries {
                entries,
                ..AppendEntries::default()
            })),
            ..PeerRequest::default()
        };
        assert_eq!(Lane::of(&with(vec![])), Lane::Raft);
        assert_eq!(Lane::of(&with(vec![LogEntry::default()])), Lane::Append);
    }

    #[test]
    fn a_greeting_is_read_as_it_was_written() {
        let sent = Greeting::new("1.2.3", Lane::Snapshot);
        let read = Greeting::parse(&sent.encode_to_vec()).unwrap();
        assert_eq!(read, sent);
        assert_eq!(read.lane(), Lane::Snapshot);
        let long = Greeting { version: "x".repeat(PEER_TEXT_BYTES_MAX + 1), ..sent };
        assert!(Greeting::parse(&long.encode_to_vec()).is_err());
    }
}
