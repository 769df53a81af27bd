//! The form of a snapshot: frames, cut anywhere into chunks.
//!
//! ```text
//! stream = "SRSNAP" | 1 u8 | frame(1, header) | frame(2, record)* | frame(3, blob)* | frame(4, digest)
//! frame  = kind u8 | length u32 | body
//! record = n u32 | vault's key[n] | vault's value
//! blob   = object id[16] | masked object
//! digest = SHA-256 of all before its frame
//! ```

use prost::Message;
use strongroom_crypto::{Hash, Hasher, SecretBytes};
use strongroom_vault::limits::{BLOB_BYTES_MAX, RECORD_BYTES_MAX};
use strongroom_vault::{LogIndex, ObjectId};
use zeroize::Zeroizing;

use super::SnapshotHeader;
use crate::write::split_record;
use crate::{Error, LogPosition};

/// A chunk's size limit.
pub const CHUNK_BYTES_MAX: usize = 1024 * 1024;

const MAGIC: &[u8] = b"SRSNAP\x01";
const FRAME_HEADER_BYTES: usize = 5;
const DIGEST_BYTES: usize = 32;
const ID_BYTES: usize = 16;
/// A header is the members and a few numbers.
const HEADER_BYTES_MAX: usize = 256 * 1024;
/// A record's key is a kind, a number and at most a client's id.
const RECORD_KEY_BYTES_MAX: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ItemKind {
    Header = 1,
    Record = 2,
    Blob = 3,
    Digest = 4,
}

impl ItemKind {
    fn from_byte(byte: u8) -> Option<Self> {
        [Self::Header, Self::Record, Self::Blob, Self::Digest]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }

    fn bytes_max(self) -> usize {
        match self {
            Self::Header => HEADER_BYTES_MAX,
            Self::Record => 4 + RECORD_KEY_BYTES_MAX + RECORD_BYTES_MAX,
            Self::Blob => ID_BYTES + BLOB_BYTES_MAX,
            Self::Digest => DIGEST_BYTES,
        }
    }
}

/// Encodes the stream, chunk by chunk.
pub(crate) struct SnapshotEncoder {
    /// With room for a chunk and the longest frame, so that no growing leaves a copy behind.
    buffer: Zeroizing<Vec<u8>>,
    hasher: Hasher,
}

impl SnapshotEncoder {
    pub(crate) fn new(header: &SnapshotHeader) -> Result<Self, Error> {
        let capacity = CHUNK_BYTES_MAX + FRAME_HEADER_BYTES + ID_BYTES + BLOB_BYTES_MAX;
        let buffer = Zeroizing::new(Vec::with_capacity(capacity));
        let mut encoder = Self { buffer, hasher: Hasher::new(Hash::Sha256) };
        encoder.put(MAGIC);
        let message = HeaderMessage {
            position: Some(header.position),
            membership: header.membership.clone(),
            index: header.index.0,
            records: header.records,
            blobs: header.blobs,
        };
        encoder.frame(ItemKind::Header, &[&message.encode_to_vec()])?;
        Ok(encoder)
    }

    /// Adds a record: its plaintext as the store has it.
    pub(crate) fn record(&mut self, plaintext: &[u8]) -> Result<(), Error> {
        self.frame(ItemKind::Record, &[plaintext])
    }

    pub(crate) fn blob(&mut self, id: &[u8], blob: &[u8]) -> Result<(), Error> {
        self.frame(ItemKind::Blob, &[id, blob])
    }

    /// Adds the end.
    pub(crate) fn finish(&mut self) -> Result<(), Error> {
        let hasher = std::mem::replace(&mut self.hasher, Hasher::new(Hash::Sha256));
        self.frame(ItemKind::Digest, &[&hasher.finish()])
    }

    /// Whether a chunk is full.
    pub(crate) fn is_full(&self) -> bool {
        self.buffer.len() >= CHUNK_BYTES_MAX
    }

    /// The next chunk, full or not; `None` if nothing waits.
    pub(crate) fn take(&mut self) -> Option<SecretBytes> {
        let length = self.buffer.len().min(CHUNK_BYTES_MAX);
        if length == 0 {
            return None;
        }
        let chunk = SecretBytes::copied(&self.buffer[..length]);
        self.buffer.drain(..length);
        Some(chunk)
    }

    fn frame(&mut self, kind: ItemKind, parts: &[&[u8]]) -> Result<(), Error> {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        if length > kind.bytes_max() {
            return Err(Error::Bug("a row exceeds the size limit for snapshots"));
        }
        self.put(&[kind as u8]);
        self.put(&(length as u32).to_be_bytes());
        for part in parts {
            self.put(part);
        }
        Ok(())
    }

    fn put(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
        self.buffer.extend_from_slice(bytes);
    }
}

/// A decoded item.
pub(crate) enum SnapshotItem<'a> {
    Header(SnapshotHeader),
    Record { key: &'a [u8], value: &'a [u8] },
    Blob { id: ObjectId, blob: &'a [u8] },
    End { digest: [u8; DIGEST_BYTES] },
}

/// Decodes an untrusted stream, in chunks of any size.
pub(crate) struct SnapshotDecoder {
    buffer: Zeroizing<Vec<u8>>,
    /// Bytes of `buffer` that have been given out.
    used: usize,
    hasher: Option<Hasher>,
    stage: DecodeStage,
    /// Records and blobs that must still come.
    records: u64,
    blobs: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum DecodeStage {
    Magic,
    Header,
    Rows,
    Ended,
}

impl SnapshotDecoder {
    pub(crate) fn new() -> Self {
        Self {
            buffer: Zeroizing::default(),
            used: 0,
            hasher: Some(Hasher::new(Hash::Sha256)),
            stage: DecodeStage::Magic,
            records: 0,
            blobs: 0,
        }
    }

    /// Adds the next chunk. All items must have been taken before.
    pub(crate) fn push(&mut self, chunk: &[u8]) -> Result<(), Error> {
        if chunk.len() > CHUNK_BYTES_MAX {
            return Err(Error::Snapshot("a chunk is too long"));
        }
        if self.stage == DecodeStage::Ended && !chunk.is_empty() {
            return Err(Error::Snapshot("there is extra data after its end"));
        }
        let rest = self.buffer.len() - self.used;
        let mut buffer = Zeroizing::new(Vec::with_capacity(rest + chunk.len()));
        buffer.extend_from_slice(&self.buffer[self.used..]);
        buffer.extend_from_slice(chunk);
        self.buffer = buffer;
        self.used = 0;
        Ok(())
    }

    /// The next item; `None` if another chunk is needed.
    pub(crate) fn next(&mut self) -> Result<Option<SnapshotItem<'_>>, Error> {
        if self.stage == DecodeStage::Magic {
            let Some(magic) = self.buffer.get(..MAGIC.len()) else { return Ok(None) };
            if magic != MAGIC {
                return Err(Error::Snapshot("its format is unknown"));
            }
            self.take(MAGIC.len());
            self.stage = DecodeStage::Header;
        }
        let Some(header) = self.buffer[self.used..].first_chunk::<FRAME_HEADER_BYTES>() else {
            return Ok(None);
        };
        let [kind, length @ ..] = *header;
        let kind =
            ItemKind::from_byte(kind).ok_or(Error::Snapshot("a frame has an unknown kind"))?;
        let length = u32::from_be_bytes(length) as usize;
        if length > kind.bytes_max() {
            return Err(Error::Snapshot("a row is too long"));
        }
        let start = self.used + FRAME_HEADER_BYTES;
        if self.buffer.len() < start + length {
            return Ok(None);
        }
        if self.stage == DecodeStage::Ended {
            return Err(Error::Snapshot("there is extra data after its end"));
        }
        if (self.stage == DecodeStage::Header) != (kind == ItemKind::Header) {
            return Err(Error::Snapshot("its header is missing or repeated"));
        }
        let digest = (kind == ItemKind::Digest).then(|| self.hasher.take()).flatten();
        self.take(FRAME_HEADER_BYTES + length);
        self.item(kind, start..start + length, digest).map(Some)
    }

    fn item(
        &mut self,
        kind: ItemKind,
        body: std::ops::Range<usize>,
        digest: Option<Hasher>,
    ) -> Result<SnapshotItem<'_>, Error> {
        let body = &self.buffer[body];
        let too_many = || Error::Snapshot("it has more rows than its header declares");
        match kind {
            ItemKind::Header => {
                let malformed = || Error::Snapshot("its header is malformed");
                let HeaderMessage { position, membership, index, records, blobs } =
                    HeaderMessage::decode(body).map_err(|_| malformed())?;
                let (position, index) = (position.ok_or_else(malformed)?, LogIndex(index));
                self.stage = DecodeStage::Rows;
                (self.records, self.blobs) = (records, blobs);
                Ok(SnapshotItem::Header(SnapshotHeader {
                    position,
                    membership,
                    index,
                    records,
                    blobs,
                }))
            }
            ItemKind::Record => {
                self.records = self.records.checked_sub(1).ok_or_else(too_many)?;
                let (key, value) = split_record(body)
                    .ok_or(Error::Snapshot("a record in the snapshot is malformed"))?;
                Ok(SnapshotItem::Record { key, value })
            }
            ItemKind::Blob => {
                self.blobs = self.blobs.checked_sub(1).ok_or_else(too_many)?;
                let (id, blob) = body
                    .split_first_chunk()
                    .ok_or(Error::Snapshot("an encrypted key in the snapshot is malformed"))?;
                Ok(SnapshotItem::Blob { id: ObjectId(*id), blob })
            }
            ItemKind::Digest => {
                if (self.records, self.blobs) != (0, 0) {
                    return Err(Error::Snapshot("it has fewer rows than its header declares"));
                }
                self.stage = DecodeStage::Ended;
                let expected = digest.map(Hasher::finish).unwrap_or_default();
                let digest = body
                    .try_into()
                    .ok()
                    .filter(|digest: &[u8; DIGEST_BYTES]| digest[..] == expected)
                    .ok_or(Error::Snapshot("its digest does not match its content"))?;
                Ok(SnapshotItem::End { digest })
            }
        }
    }

    /// Counts bytes as used.
    fn take(&mut self, count: usize) {
        let end = self.used + count;
        if let Some(hasher) = &mut self.hasher {
            hasher.update(&self.buffer[self.used..end]);
        }
        self.used = end;
    }

    /// Whether the stream is complete.
    pub(crate) fn has_ended(&self) -> bool {
        self.stage == DecodeStage::Ended && self.used == self.buffer.len()
    }
}

#[derive(Clone, PartialEq, Message)]
struct HeaderMessage {
    #[prost(message, optional, tag = "1")]
    position: Option<LogPosition>,
    #[prost(bytes = "vec", tag = "2")]
    membership: Vec<u8>,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(uint64, tag = "4")]
    records: u64,
    #[prost(uint64, tag = "5")]
    blobs: u64,
}
