//! Sends and receives snapshots. The sender seals each chunk under the cluster's log key. The receiver spools all
//! chunks, then opens and installs them. Specified in `docs/spec/log.md`, section "Snapshots".

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use strongroom_crypto::SecretBytes;
use strongroom_store::{LogPosition, RootSecrets};
use strongroom_wire::peer::{
    PeerOperation, PeerResult, SecretsCopies, SecretsCopy, SnapshotAck, SnapshotBegin,
    SnapshotChunk, SnapshotEnd, SnapshotInstalled,
};
use zeroize::Zeroizing;

use crate::convert::{
    from_wire_log_id, from_wire_vote, required_log_id, required_vote, to_wire_log_id, to_wire_vote,
};
use crate::disk::{OutgoingChunks, SnapshotSource, SnapshotSpool};
use crate::raft::{LogId, SnapshotMeta, StoredMembership, TypeConfig, Vote};
use crate::shared::NodeShared;
use crate::storage::IncomingSnapshot;
use crate::{Error, Peer, payload, sealing};

/// The time-out for one chunk, allowing for a slow network.
const CHUNK_ANSWER: Duration = Duration::from_secs(30);
/// The receiver installs all of it before it answers the last message.
const INSTALL_ANSWER: Duration = Duration::from_secs(20 * 60);

const UNEXPECTED_REPLY: Error =
    Error::Peer("unexpected reply to a snapshot transfer; check that the HSMs' versions match");

/// A snapshot as openraft holds it.
pub(crate) enum SnapshotData {
    /// Nothing: the disk has it.
    Marker,
    /// Ready to send. A witness adds the secrets that each HSM needs to open it.
    Source(OutgoingChunks, Vec<u8>),
    /// Received, and still sealed.
    Received(SnapshotReceiver),
}

impl fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Marker => "marker",
            Self::Source(..) => "source",
            Self::Received(_) => "received",
        })
    }
}

/// A snapshot's name, made from its position.
pub(crate) fn name(last: Option<&LogId>) -> String {
    last.map_or_else(|| "empty".to_owned(), |id| format!("{}-{}", id.leader_id, id.index))
}

/// The disk's snapshot in openraft's form.
pub(crate) fn of_source(source: SnapshotSource) -> Result<openraft::Snapshot<TypeConfig>, Error> {
    let last = payload::log_id(&source.position);
    let last_membership = payload::decode_stored(&source.members)?;
    let meta =
        SnapshotMeta { last_log_id: Some(last), last_membership, snapshot_id: name(Some(&last)) };
    Ok(openraft::Snapshot {
        meta,
        snapshot: Box::new(SnapshotData::Source(source.chunks, source.secrets)),
    })
}

/// Sends a snapshot. Returns the receiver's vote when it has installed it.
pub(crate) async fn send(
    shared: &NodeShared,
    to: u64,
    peer: &Peer,
    vote: Vote,
    snapshot: openraft::Snapshot<TypeConfig>,
) -> Result<Vote, Error> {
    let ask = async |operation, timeout| match shared.call(to, peer, operation, timeout).await? {
        result @ (PeerResult::Received(SnapshotAck {}) | PeerResult::Installed(_)) => Ok(result),
        _ => Err(UNEXPECTED_REPLY),
    };
    let id = snapshot.meta.snapshot_id;
    let SnapshotData::Source(chunks, secrets) = *snapshot.snapshot else {
        return Err(Error::Options("the snapshot is malformed"));
    };
    let stored = &snapshot.meta.last_membership;
    let copies = copies(shared, &secrets)?;
    let own = copies.copies.iter().find(|copy| copy.node == to).cloned().unwrap_or_default();
    let begin = SnapshotBegin {
        secrets_epoch: own.secrets_epoch,
        secrets: own.secrets,
        copies: peer.witness.then_some(copies),
        vote: Some(to_wire_vote(&vote)),
        last: snapshot.meta.last_log_id.as_ref().map(to_wire_log_id),
        membership_place: stored.log_id().as_ref().map(to_wire_log_id),
        membership: payload::encode_membership(stored.membership()),
        id: id.clone(),
    };
    ask(PeerOperation::SnapshotBegin(begin), CHUNK_ANSWER).await?;
    let chunks = sealed(shared, &id, chunks)?;
    let mut number = 0;
    for sealed in chunks {
        let sealed = sealed.inspect_err(|error| {
            if let Error::Store(error @ strongroom_store::Error::Tampered { .. }) = error {
                shared.damaged(&error.to_string());
            }
        });
        let chunk = SnapshotChunk { id: id.clone(), number, sealed: sealed? };
        ask(PeerOperation::SnapshotChunk(chunk), CHUNK_ANSWER).await?;
        number += 1;
    }
    let end = PeerOperation::SnapshotEnd(SnapshotEnd { id: id.clone(), chunks: number });
    match ask(end, INSTALL_ANSWER).await? {
        PeerResult::Installed(SnapshotInstalled { vote: Some(vote) }) => Ok(from_wire_vote(&vote)),
        _ => Err(UNEXPECTED_REPLY),
    }
}

/// The newest secrets, sealed to each HSM. They come from the state, or on a witness from its kept snapshot.
fn copies(shared: &NodeShared, kept: &[u8]) -> Result<SecretsCopies, Error> {
    if shared.keys.is_none() {
        return SecretsCopies::decode(kept)
            .map_err(|_| Error::Entry("the stored copies of the cluster's secrets are malformed"));
    }
    let state = shared.state.read();
    let copies = state.members().filter_map(|member| {
        let (secrets_epoch, secrets) = state.rotations(member.node, 0).last()?;
        Some(SecretsCopy { node: member.node.0, secrets_epoch, secrets: secrets.to_vec() })
    });
    Ok(SecretsCopies { copies: copies.collect() })
}

/// Chunks as they leave.
type OutgoingSnapshot<'a> = Box<dyn Iterator<Item = Result<Vec<u8>, Error>> + Send + 'a>;

fn sealed<'a>(
    shared: &'a NodeShared,
    id: &'a str,
    chunks: OutgoingChunks,
) -> Result<OutgoingSnapshot<'a>, Error> {
    let plain = match chunks {
        OutgoingChunks::Sealed(chunks) => return Ok(Box::new(chunks.map(|chunk| Ok(chunk?)))),
        OutgoingChunks::Plain(chunks) => chunks,
    };
    let keys =
        shared.keys.as_ref().ok_or(Error::Options("a witness has no key to encrypt a snapshot"))?;
    Ok(Box::new((0_u64..).zip(plain).map(move |(number, chunk)| {
        keys.seal(&Zeroizing::new(labelled(id, number, chunk?.as_bytes())))
    })))
}

/// Prefixes a chunk with its snapshot's name and its number, so that it can't pass for another.
fn labelled(id: &str, number: u64, part: &[u8]) -> Vec<u8> {
    let length = u32::try_from(id.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes()[..], id.as_bytes(), &number.to_be_bytes(), part].concat()
}

fn unlabelled(
    secrets: &RootSecrets,
    id: &str,
    number: u64,
    sealed: &[u8],
) -> Result<SecretBytes, Error> {
    let plaintext = sealing::open(&secrets.cluster()?.log, sealed)?;
    let part = plaintext.as_bytes().strip_prefix(&labelled(id, number, &[])[..]);
    part.map(SecretBytes::copied)
        .ok_or(Error::Entry("a snapshot chunk is out of order, or from another snapshot"))
}

/// A snapshot that comes in.
pub(crate) struct SnapshotReceiver {
    id: String,
    vote: Vote,
    position: LogPosition,
    members: StoredMembership,
    copies: SecretsCopies,
    spool: SnapshotSpool,
    chunks: u64,
}

impl SnapshotReceiver {
    /// # Errors
    /// If something is missing or malformed.
    pub(crate) fn open(begin: SnapshotBegin, spool: SnapshotSpool) -> Result<Self, Error> {
        let vote = required_vote(begin.vote)?;
        let last = required_log_id(begin.last)?;
        let openraft::EntryPayload::Membership(membership) = payload::decode(&begin.membership)?
        else {
            return Err(Error::Peer("the snapshot has no member list"));
        };
        let place = begin.membership_place.as_ref().map(from_wire_log_id);
        Ok(Self {
            id: begin.id,
            vote,
            position: payload::position(&last),
            members: StoredMembership::new(place, membership),
            copies: begin.copies.unwrap_or_default(),
            spool,
            chunks: 0,
        })
    }

    /// # Errors
    /// If it is not the next one, or the disk fails.
    pub(crate) fn push(&mut self, chunk: &SnapshotChunk) -> Result<(), Error> {
        if chunk.id != self.id || chunk.number != self.chunks {
            return Err(Error::Peer("a snapshot chunk arrived out of order"));
        }
        self.spool.push(&chunk.sealed)?;
        self.chunks += 1;
        Ok(())
    }

    /// # Errors
    /// If chunks are missing.
    pub(crate) fn finish(
        self,
        end: &SnapshotEnd,
    ) -> Result<(Vote, openraft::Snapshot<TypeConfig>), Error> {
        if end.id != self.id || end.chunks != self.chunks {
            return Err(Error::Peer("the snapshot is missing chunks"));
        }
        let meta = SnapshotMeta {
            last_log_id: Some(payload::log_id(&self.position)),
            last_membership: self.members.clone(),
            snapshot_id: self.id.clone(),
        };
        let vote = self.vote;
        let snapshot = Box::new(SnapshotData::Received(self));
        Ok((vote, openraft::Snapshot { meta, snapshot }))
    }

    /// Its log position.
    pub(crate) fn position(&self) -> LogPosition {
        self.position
    }

    /// All of it, still sealed, as a witness's disk keeps it.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) fn kept(self) -> Result<IncomingSnapshot, Error> {
        Ok(IncomingSnapshot::Keep {
            members: payload::encode_stored(&self.members),
            secrets: self.copies.encode_to_vec(),
            chunks: self.spool.finish()?,
        })
    }

    /// All chunks, to be opened one by one.
    ///
    /// # Errors
    /// If the disk fails.
    pub(crate) fn opened(self, secrets: Arc<RootSecrets>) -> Result<IncomingSnapshot, Error> {
        let (id, spooled) = (self.id, self.spool.finish()?);
        Ok(IncomingSnapshot::Install(Box::new(move || {
            let (id, secrets) = (id.clone(), secrets.clone());
            Ok(Box::new((0_u64..).zip(spooled.chunks()?).map(move |(number, sealed)| {
                unlabelled(&secrets, &id, number, &sealed?)
                    .map_err(|_| strongroom_store::Error::Snapshot("a chunk cannot be decrypted"))
            })))
        })))
    }
}
