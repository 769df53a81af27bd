//! Requests and replies of port 2225: between the HSMs of one cluster, and no one else.
//!
//! The connection is mutual TLS with device certificates, so each side knows the other. These messages reveal no
//! secret, because the log's entries and the snapshot's chunks are sealed before they get here. A witness handles all
//! of them without the cluster's keys.
//!
//! [`PeerRequest::parse`] and [`PeerReply::parse`] are the only decoders, and they enforce [`crate::limits`].

mod membership;
mod snapshot;

use prost::{Message, Oneof};

use crate::frame::FrameError;
use crate::limits::{
    LOG_PAYLOAD_BYTES_MAX, MEMBERS_MAX, PEER_ENTRIES_MAX, PEER_FRAME_BYTES_MAX,
    PEER_TEXT_BYTES_MAX, SEALED_SECRETS_BYTES_MAX, SNAPSHOT_CHUNK_BYTES_MAX,
};

pub use membership::*;
pub use snapshot::*;

/// A request from one HSM to another.
#[derive(Clone, PartialEq, Message)]
pub struct PeerRequest {
    /// The sender's fence: how often the cluster was recovered. A lower one than the receiver's is
    /// answered with [`FencedResponse`].
    #[prost(uint64, tag = "1")]
    pub fence: u64,
    /// The sender's node number; 0 if it has none yet.
    #[prost(uint64, tag = "2")]
    pub from: u64,
    /// The intended receiver. Any other node does not answer, because addresses get reused.
    #[prost(uint64, tag = "3")]
    pub to: u64,
    /// The sender's delays, if it has any.
    #[prost(message, optional, tag = "4")]
    pub delays: Option<NodeDelays>,
    /// The bytes that the sender's store can still take.
    #[prost(uint64, optional, tag = "5")]
    pub disk_room: Option<u64>,
    /// The operation.
    #[prost(
        oneof = "PeerOperation",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23"
    )]
    pub operation: Option<PeerOperation>,
}

/// The operations between HSMs.
#[derive(Clone, PartialEq, Oneof)]
pub enum PeerOperation {
    /// Entries of the log, or a heartbeat: from the leader.
    #[prost(message, tag = "10")]
    Append(AppendEntries),
    /// Asks for a vote.
    #[prost(message, tag = "11")]
    Vote(RequestVote),
    /// Asks whether the receiver would grant a vote.
    #[prost(message, tag = "12")]
    PreVote(PreVote),
    /// Asks what the receiver remembers of the sender.
    #[prost(message, tag = "13")]
    Seen(StartupProbe),
    /// Forwards proposals to the leader.
    #[prost(message, tag = "14")]
    Forward(ForwardProposals),
    /// Asks the leader for the confirmed commit index.
    #[prost(message, tag = "15")]
    ReadIndex(ReadIndex),
    /// A snapshot follows: from the leader.
    #[prost(message, tag = "16")]
    SnapshotBegin(SnapshotBegin),
    /// A piece of the snapshot.
    #[prost(message, tag = "17")]
    SnapshotChunk(SnapshotChunk),
    /// Ends the snapshot, so that the receiver installs it.
    #[prost(message, tag = "18")]
    SnapshotEnd(SnapshotEnd),
    /// A leader that steps down asks the receiver to stand for election.
    #[prost(message, tag = "19")]
    Stand(TimeoutNow),
    /// Asks to join, or for the state of that request.
    #[prost(message, tag = "20")]
    Welcome(Welcome),
    /// Passes on the provisioner's order to leave the cluster.
    #[prost(message, tag = "21")]
    Leave(Leave),
    /// Asks for the receiver's log position. A survivor sends it before a recovery.
    #[prost(message, tag = "22")]
    Survey(LogPositionRequest),
    /// The sender has lost its state, and asks for a new node number.
    #[prost(message, tag = "23")]
    Rejoin(Rejoin),
}

/// Answer to a [`PeerRequest`].
#[derive(Clone, PartialEq, Message)]
pub struct PeerReply {
    /// The receiver's fence.
    #[prost(uint64, tag = "1")]
    pub fence: u64,
    /// The receiver's clock, in milliseconds since 1970; 0 if it does not say.
    #[prost(uint64, tag = "2")]
    pub clock_ms: u64,
    /// The receiver's delays, if it has any.
    #[prost(message, optional, tag = "3")]
    pub delays: Option<NodeDelays>,
    /// The bytes that the receiver's store can still take.
    #[prost(uint64, optional, tag = "4")]
    pub disk_room: Option<u64>,
    /// The result.
    #[prost(
        oneof = "PeerResult",
        tags = "9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24"
    )]
    pub result: Option<PeerResult>,
}

/// The result of a [`PeerOperation`].
#[derive(Clone, PartialEq, Oneof)]
pub enum PeerResult {
    /// The receiver refused.
    #[prost(message, tag = "9")]
    Refused(PeerRefusal),
    /// Answer to [`AppendEntries`].
    #[prost(message, tag = "10")]
    Append(AppendReply),
    /// Answer to [`RequestVote`].
    #[prost(message, tag = "11")]
    Vote(VoteReply),
    /// Answer to [`PreVote`].
    #[prost(message, tag = "12")]
    PreVote(PreVoteReply),
    /// Answer to [`StartupProbe`].
    #[prost(message, tag = "13")]
    Seen(StartupProbeReply),
    /// Answer to [`ForwardProposals`].
    #[prost(message, tag = "14")]
    Forward(ForwardReply),
    /// Answer to [`ReadIndex`].
    #[prost(message, tag = "15")]
    ReadIndex(ReadIndexReply),
    /// Answer to [`SnapshotBegin`] and [`SnapshotChunk`]: go on.
    #[prost(message, tag = "16")]
    Received(SnapshotAck),
    /// Answer to [`SnapshotEnd`].
    #[prost(message, tag = "17")]
    Installed(SnapshotInstalled),
    /// Answer to [`TimeoutNow`].
    #[prost(message, tag = "18")]
    Standing(TimeoutNowResponse),
    /// The sender's fence is too low: a recovery gave it up.
    #[prost(message, tag = "19")]
    Fenced(FencedResponse),
    /// Answer to [`Welcome`].
    #[prost(message, tag = "20")]
    Welcome(WelcomeReply),
    /// Answer to [`Leave`].
    #[prost(message, tag = "21")]
    Leave(LeaveReply),
    /// Answer to [`LogPositionRequest`].
    #[prost(message, tag = "22")]
    Survey(LogPositionReply),
    /// Answer to [`Rejoin`].
    #[prost(message, tag = "23")]
    Rejoin(RejoinReply),
    /// The answer to any request from a removed member.
    #[prost(message, tag = "24")]
    Removed(RemovedResponse),
}

/// How slow a node has been lately, so that its peers wait longer for it. Version 0.3.0 and earlier ignore it.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct NodeDelays {
    /// How long a write to its log may take, in milliseconds.
    #[prost(uint32, tag = "1")]
    pub write_ms: u32,
    /// How long it may go without a processor, in milliseconds.
    #[prost(uint32, tag = "2")]
    pub pause_ms: u32,
}

/// Why a request was not done.
#[derive(Clone, PartialEq, Message)]
pub struct PeerRefusal {
    /// The reason, for a log.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// Ask this node instead: the leader. 0: not known.
    #[prost(uint64, tag = "2")]
    pub leader: u64,
}

/// A Raft log id.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LogId {
    /// The term of the leader that made the entry.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// That leader.
    #[prost(uint64, tag = "2")]
    pub leader: u64,
    /// The entry's Raft index.
    #[prost(uint64, tag = "3")]
    pub index: u64,
}

/// A Raft vote.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Vote {
    /// Term.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The candidate.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// Whether a majority granted it: it is a leader's.
    #[prost(bool, tag = "3")]
    pub committed: bool,
}

/// One Raft entry.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct LogEntry {
    /// Its place.
    #[prost(message, optional, tag = "1")]
    pub place: Option<LogId>,
    /// As in the log: `docs/spec/log.md`, section "The replicated log".
    #[prost(bytes = "vec", tag = "2")]
    pub payload: Vec<u8>,
}

impl std::fmt::Debug for LogEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogEntry")
            .field("place", &self.place)
            .field("payload_bytes", &self.payload.len())
            .finish()
    }
}

/// Entries of the log; without any, a heartbeat.
#[derive(Clone, PartialEq, Message)]
pub struct AppendEntries {
    /// The leader's vote.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<Vote>,
    /// The entry before the first of these.
    #[prost(message, optional, tag = "2")]
    pub previous: Option<LogId>,
    /// In order, without a gap.
    #[prost(message, repeated, tag = "3")]
    pub entries: Vec<LogEntry>,
    /// The last entry that the leader knows to be committed.
    #[prost(message, optional, tag = "4")]
    pub committed: Option<LogId>,
    /// The last entry that the leader's own disk has. It counts in the majority as an acknowledgement
    /// does, so the others remember it as one.
    #[prost(message, optional, tag = "5")]
    pub kept: Option<LogId>,
    /// How long ago the leader was last in touch with a majority, in milliseconds. A node that hears no other leader
    /// has been cut off for as long as this one has.
    #[prost(uint64, tag = "6")]
    pub silence_ms: u64,
    /// It only shows that the leader is alive. The receiver answers without waiting for its disk, and takes nothing.
    #[prost(bool, tag = "7")]
    pub is_keepalive: bool,
    /// In a keepalive, the number of committed entries, or 0 up to 0.4.0. Version 0.3.0 would pass `committed` to Raft.
    #[prost(uint64, tag = "8")]
    pub committed_count: u64,
}

/// Answer to [`AppendEntries`].
#[derive(Clone, PartialEq, Message)]
pub struct AppendReply {
    /// If set, the receiver knows a newer vote, and has taken nothing.
    #[prost(message, optional, tag = "1")]
    pub higher: Option<Vote>,
    /// The receiver has another entry, or none, at `previous`.
    #[prost(bool, tag = "2")]
    pub conflict: bool,
}

/// A candidate's request.
#[derive(Clone, PartialEq, Message)]
pub struct RequestVote {
    /// The candidate and term.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<Vote>,
    /// The candidate's last entry.
    #[prost(message, optional, tag = "2")]
    pub last: Option<LogId>,
}

/// Answer to [`RequestVote`].
#[derive(Clone, PartialEq, Message)]
pub struct VoteReply {
    /// The receiver's vote after this.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<Vote>,
    /// Whether it is for the candidate.
    #[prost(bool, tag = "2")]
    pub granted: bool,
    /// The receiver's last entry.
    #[prost(message, optional, tag = "3")]
    pub last: Option<LogId>,
}

/// A trial vote, so that a needless election does not use up a term.
#[derive(Clone, PartialEq, Message)]
pub struct PreVote {
    /// The term that the candidate would stand in.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The candidate's last entry.
    #[prost(message, optional, tag = "2")]
    pub last: Option<LogId>,
}

/// Answer to [`PreVote`].
#[derive(Clone, PartialEq, Message)]
pub struct PreVoteReply {
    /// Whether the receiver would vote for it.
    #[prost(bool, tag = "1")]
    pub granted: bool,
    /// The receiver's term.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The receiver's last entry.
    #[prost(message, optional, tag = "3")]
    pub last: Option<LogId>,
}

/// A node sends this after its start, before it votes, and whenever it hears no leader.
#[derive(Clone, PartialEq, Message)]
pub struct StartupProbe {
    /// The sender's boot number.
    #[prost(uint64, tag = "1")]
    pub boot: u64,
    /// The sender's last entry.
    #[prost(message, optional, tag = "2")]
    pub last: Option<LogId>,
    /// The sender's vote.
    #[prost(message, optional, tag = "3")]
    pub vote: Option<Vote>,
    /// The IP address and port on which the sender listens; empty from 0.1.0.
    #[prost(string, tag = "4")]
    pub address: String,
    /// The sender wants to compare the committed entry with this index.
    #[prost(uint64, optional, tag = "5")]
    pub compare: Option<u64>,
}

/// A committed entry, for a comparison of two logs.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EntryDigest {
    /// Its place.
    #[prost(message, optional, tag = "1")]
    pub place: Option<LogId>,
    /// SHA-256 of its sealed changes; empty if it carries none.
    #[prost(bytes = "vec", tag = "2")]
    pub sha256: Vec<u8>,
}

/// Answer to [`StartupProbe`]: what the receiver remembers of the sender.
#[derive(Clone, PartialEq, Message)]
pub struct StartupProbeReply {
    /// The sender's newest boot number.
    #[prost(uint64, tag = "1")]
    pub boot: u64,
    /// The newest vote that it gave or asked for.
    #[prost(message, optional, tag = "2")]
    pub vote: Option<Vote>,
    /// The last entry that it acknowledged.
    #[prost(message, optional, tag = "3")]
    pub acknowledged: Option<LogId>,
    /// The receiver's leader; 0: none.
    #[prost(uint64, tag = "4")]
    pub leader: u64,
    /// The log position of the receiver's membership.
    #[prost(message, optional, tag = "5")]
    pub membership: Option<LogId>,
    /// The members as the receiver knows them.
    #[prost(message, repeated, tag = "6")]
    pub members: Vec<PeerMember>,
    /// The term of the leader that got this acknowledgement. A leader of a later term may have truncated the entry. 0:
    /// not known.
    #[prost(uint64, tag = "7")]
    pub acknowledged_term: u64,
    /// The receiver is out of touch with the majority.
    #[prost(bool, tag = "8")]
    pub cut_off: bool,
    /// An HSM with the sender's device key runs at another address than the sender.
    #[prost(bool, tag = "9")]
    pub runs_elsewhere: bool,
    /// The entry to compare, or the receiver's last committed one if that is earlier.
    #[prost(message, optional, tag = "10")]
    pub compared: Option<EntryDigest>,
    /// From a leader: the last entry of its log.
    #[prost(message, optional, tag = "11")]
    pub leads_to: Option<LogId>,
}

/// A node of the Raft membership.
#[derive(Clone, PartialEq, Message)]
pub struct PeerMember {
    /// Node number.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// `hsm-…`.
    #[prost(string, tag = "2")]
    pub hsm_id: String,
    /// IP address and port of its 2225.
    #[prost(string, tag = "3")]
    pub address: String,
    /// SHA-256 of its device key's SPKI.
    #[prost(bytes = "vec", tag = "4")]
    pub device_key: Vec<u8>,
    /// Whether it votes without the cluster's secrets.
    #[prost(bool, tag = "5")]
    pub witness: bool,
    /// Availability zone; may be empty.
    #[prost(string, tag = "6")]
    pub zone: String,
}

/// Proposals of a follower's engine, sealed by it.
#[derive(Clone, PartialEq, Message)]
pub struct ForwardProposals {
    /// In the order in which they should be proposed.
    #[prost(message, repeated, tag = "1")]
    pub proposals: Vec<ForwardedProposal>,
}

/// One proposal.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct ForwardedProposal {
    /// The proposer's count; with the sender's node and boot it names the proposal.
    #[prost(uint64, tag = "1")]
    pub counter: u64,
    /// The proposer's boot number.
    #[prost(uint64, tag = "2")]
    pub boot: u64,
    /// The entry, sealed by the proposer under the cluster's log key. The leader opens it, stamps the time and seals it
    /// again.
    #[prost(bytes = "vec", tag = "3")]
    pub sealed: Vec<u8>,
}

impl std::fmt::Debug for ForwardedProposal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ForwardedProposal")
            .field("counter", &self.counter)
            .field("sealed_bytes", &self.sealed.len())
            .finish()
    }
}

/// Answer to [`ForwardProposals`]: the leader has queued them. Their results appear in the log.
#[derive(Clone, PartialEq, Message)]
pub struct ForwardReply {}

/// Asks for the commit position, for a read that must not be stale.
#[derive(Clone, PartialEq, Message)]
pub struct ReadIndex {}

/// Answer to [`ReadIndex`].
#[derive(Clone, PartialEq, Message)]
pub struct ReadIndexReply {
    /// This position covers everything acknowledged before the question; `None` if nothing was.
    #[prost(message, optional, tag = "1")]
    pub place: Option<LogId>,
}

/// Selects a request's connection, so that a snapshot never delays a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrafficClass {
    /// Heartbeats, entries, votes.
    Raft,
    /// Proposals and reads of other members' clients.
    Forward,
    /// Snapshots.
    Snapshot,
    /// Joining and leaving.
    Membership,
}

impl PeerRequest {
    /// Decodes a request and checks its lengths.
    ///
    /// # Errors
    /// [`FrameError::Malformed`] or [`FrameError::TooLong`].
    pub fn parse(bytes: &[u8]) -> Result<Self, FrameError> {
        within(bytes.len(), PEER_FRAME_BYTES_MAX)?;
        let request = Self::decode(bytes)?;
        request.check()?;
        Ok(request)
    }

    /// Selects the request's connection.
    #[must_use]
    pub fn purpose(&self) -> TrafficClass {
        match &self.operation {
            Some(
                PeerOperation::SnapshotBegin(_)
                | PeerOperation::SnapshotChunk(_)
                | PeerOperation::SnapshotEnd(_),
            ) => TrafficClass::Snapshot,
            Some(PeerOperation::Forward(_) | PeerOperation::ReadIndex(_)) => TrafficClass::Forward,
            // Replies keep their order, and a leader sends nothing else there that could wait for a disk.
            Some(PeerOperation::Append(append)) if append.is_keepalive => TrafficClass::Forward,
            Some(
                PeerOperation::Welcome(_)
                | PeerOperation::Leave(_)
                | PeerOperation::Survey(_)
                | PeerOperation::Rejoin(_),
            ) => TrafficClass::Membership,
            Some(
                PeerOperation::Append(_)
                | PeerOperation::Vote(_)
                | PeerOperation::PreVote(_)
                | PeerOperation::Seen(_)
                | PeerOperation::Stand(_),
            )
            | None => TrafficClass::Raft,
        }
    }

    fn check(&self) -> Result<(), FrameError> {
        match &self.operation {
            Some(PeerOperation::Append(append)) => {
                within(append.entries.len(), PEER_ENTRIES_MAX)?;
                for entry in &append.entries {
                    within(entry.payload.len(), LOG_PAYLOAD_BYTES_MAX)?;
                }
                Ok(())
            }
            Some(PeerOperation::Forward(forward)) => {
                within(forward.proposals.len(), PEER_ENTRIES_MAX)
            }
            Some(PeerOperation::SnapshotBegin(begin)) => {
                within(begin.id.len(), PEER_TEXT_BYTES_MAX)?;
                within(begin.secrets.len(), SEALED_SECRETS_BYTES_MAX)?;
                let copies = begin.copies.as_ref().map_or(&[][..], |all| &all.copies);
                within(copies.len(), MEMBERS_MAX)?;
                for copy in copies {
                    within(copy.secrets.len(), SEALED_SECRETS_BYTES_MAX)?;
                }
                within(begin.membership.len(), LOG_PAYLOAD_BYTES_MAX)
            }
            Some(PeerOperation::SnapshotChunk(chunk)) => {
                within(chunk.id.len(), PEER_TEXT_BYTES_MAX)?;
                within(chunk.sealed.len(), SNAPSHOT_CHUNK_BYTES_MAX)
            }
            Some(PeerOperation::SnapshotEnd(end)) => within(end.id.len(), PEER_TEXT_BYTES_MAX),
            Some(PeerOperation::Seen(seen)) => within(seen.address.len(), PEER_TEXT_BYTES_MAX),
            Some(
                PeerOperation::Vote(_)
                | PeerOperation::PreVote(_)
                | PeerOperation::ReadIndex(_)
                | PeerOperation::Stand(_)
                | PeerOperation::Welcome(_)
                | PeerOperation::Leave(_)
                | PeerOperation::Survey(_)
                | PeerOperation::Rejoin(_),
            )
            | None => Ok(()),
        }
    }
}

impl PeerReply {
    /// Decodes a reply and checks its lengths.
    ///
    /// # Errors
    /// [`FrameError::Malformed`] or [`FrameError::TooLong`].
    pub fn parse(bytes: &[u8]) -> Result<Self, FrameError> {
        within(bytes.len(), PEER_FRAME_BYTES_MAX)?;
        let reply = Self::decode(bytes)?;
        match &reply.result {
            Some(PeerResult::Refused(refused)) => {
                within(refused.reason.len(), PEER_TEXT_BYTES_MAX)?;
            }
            Some(
                PeerResult::Seen(StartupProbeReply { members, .. })
                | PeerResult::Rejoin(RejoinReply { members, .. }),
            ) => {
                within(members.len(), MEMBERS_MAX)?;
                for member in members {
                    member.check()?;
                }
            }
            _ => {}
        }
        Ok(reply)
    }
}

impl PeerMember {
    pub(crate) fn check(&self) -> Result<(), FrameError> {
        within(self.hsm_id.len(), PEER_TEXT_BYTES_MAX)?;
        within(self.address.len(), PEER_TEXT_BYTES_MAX)?;
        within(self.zone.len(), PEER_TEXT_BYTES_MAX)?;
        within(self.device_key.len(), 32)
    }
}

pub(crate) fn within(bytes: usize, limit: usize) -> Result<(), FrameError> {
    if bytes > limit { Err(FrameError::TooLong { bytes, limit }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(operation: PeerOperation) -> PeerRequest {
        PeerRequest {
            fence: 1,
            from: 2,
            to: 3,
            delays: None,
            operation: Some(operation),
            disk_room: None,
        }
    }

    #[test]
    fn a_request_is_read_as_it_was_written() {
        let entry =
            LogEntry { place: Some(LogId { term: 4, leader: 2, index: 9 }), payload: vec![7] };
        let append = AppendEntries { entries: vec![entry], ..AppendEntries::default() };
        let sent = request(PeerOperation::Append(append));
        assert_eq!(PeerRequest::parse(&sent.encode_to_vec()).unwrap(), sent);
        assert_eq!(sent.purpose(), TrafficClass::Raft);
    }

    #[test]
    fn what_is_over_a_limit_is_refused() {
        let entries = vec![LogEntry::default(); PEER_ENTRIES_MAX + 1];
        let long =
            request(PeerOperation::Append(AppendEntries { entries, ..AppendEntries::default() }));
        assert!(matches!(
            PeerRequest::parse(&long.encode_to_vec()),
            Err(FrameError::TooLong { limit: PEER_ENTRIES_MAX, .. })
        ));
        let members = vec![PeerMember::default(); MEMBERS_MAX + 1];
        let result =
            Some(PeerResult::Seen(StartupProbeReply { members, ..StartupProbeReply::default() }));
        let reply = PeerReply { result, ..PeerReply::default() };
        assert!(PeerReply::parse(&reply.encode_to_vec()).is_err());
        assert!(PeerRequest::parse(&[0xff; 20]).is_err());
    }

    #[test]
    fn a_log_never_shows_what_a_message_carries() {
        let payload = b"sealed all the same".to_vec();
        let shown = format!("{:?}", LogEntry { place: None, payload });
        assert_eq!(shown, "LogEntry { place: None, payload_bytes: 19 }");
    }
}
