//! The messages of port 2225.

use prost::Message as _;
use strongroom_cluster::fuzzing;
use strongroom_wire::peer::{
    ForwardProposals, ForwardedProposal, NodeDelays, PeerMember, PeerOperation, PeerReply,
    PeerRequest, PeerResult, PreVote, RejoinReply, SecretsCopies, SecretsCopy, SnapshotBegin,
    SnapshotChunk, StartupProbe, StartupProbeReply, VoteReply,
};

use super::wire::stable;

/// A request, including an append's entries.
pub(super) fn request(data: &[u8]) -> bool {
    let Ok(request) = PeerRequest::parse(data) else { return false };
    assert!(stable::<PeerRequest>(data));
    match request.operation {
        Some(PeerOperation::Append(append)) => fuzzing::append(append),
        Some(_) => true,
        None => false,
    }
}

/// A reply.
pub(super) fn reply(data: &[u8]) -> bool {
    PeerReply::parse(data).is_ok() && stable::<PeerReply>(data)
}

/// A Raft entry's payload.
pub(super) fn payload(data: &[u8]) -> bool {
    fuzzing::payload(data)
}

pub(super) fn request_seeds() -> Vec<Vec<u8>> {
    let chunk = SnapshotChunk { id: "T1-N1-5".to_owned(), number: 3, sealed: vec![1; 9] };
    let delays = Some(NodeDelays { write_ms: 500, pause_ms: 90 });
    let copy = SecretsCopy { node: 3, secrets_epoch: 1, secrets: vec![2; 9] };
    let copies = Some(SecretsCopies { copies: vec![copy] });
    [
        PeerOperation::Append(fuzzing::appends()),
        PeerOperation::PreVote(PreVote { term: 3, last: None }),
        PeerOperation::Seen(StartupProbe { boot: 2, compare: Some(1), ..StartupProbe::default() }),
        PeerOperation::Forward(ForwardProposals { proposals: vec![ForwardedProposal::default()] }),
        PeerOperation::SnapshotBegin(SnapshotBegin { copies, ..SnapshotBegin::default() }),
        PeerOperation::SnapshotChunk(chunk),
    ]
    .into_iter()
    .map(|operation| PeerRequest {
        fence: 1,
        from: 2,
        to: 3,
        delays,
        operation: Some(operation),
        disk_room: None,
    })
    .map(|request| request.encode_to_vec())
    .collect()
}

pub(super) fn reply_seeds() -> Vec<Vec<u8>> {
    let members = vec![PeerMember { node: 1, device_key: vec![1; 32], ..PeerMember::default() }];
    [
        PeerResult::Vote(VoteReply::default()),
        PeerResult::Seen(StartupProbeReply::default()),
        PeerResult::Rejoin(RejoinReply { node: 1, members, runs_elsewhere: false }),
    ]
    .into_iter()
    .map(|result| {
        PeerReply { fence: 1, clock_ms: 2, delays: None, result: Some(result), disk_room: None }
            .encode_to_vec()
    })
    .collect()
}

pub(super) fn payload_seeds() -> Vec<Vec<u8>> {
    fuzzing::payloads()
}
