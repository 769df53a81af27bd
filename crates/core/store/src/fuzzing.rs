//! Entry points for the fuzz targets: decoders that a store calls on rows of its database, only on rows that opened, or
//! on what peers send.

use std::sync::Arc;

use prost::Message;
use strongroom_crypto::SecretBytes;

use strongroom_vault::State;

use crate::audit::{ChainHead, Record, RecordKind};
use crate::head::StoreHead;
use crate::sealing::{BootInfo, BootRow, RowAddress, RowOpener, RowSealer};
use crate::snapshot::stream::{SnapshotDecoder, SnapshotEncoder, SnapshotItem};
use crate::token_summary::{TokenSummary, checksum};
use crate::{
    CHUNK_BYTES_MAX, Error, LogRow, RootSecrets, SnapshotHeader, retained_snapshot, snapshot_inbox,
};

/// Decodes a token's summary that has this body and a right checksum.
#[must_use]
pub fn token_summary(body: &[u8]) -> Option<TokenSummary> {
    TokenSummary::decode(&[body, &checksum(b"", body)].concat(), b"")
}

/// One start's rows.
pub struct FuzzRows {
    sealer: RowSealer,
    opener: RowOpener,
}

impl FuzzRows {
    /// Uses the first start, with a salt that is always the same: rows open in every process.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn new(secrets: RootSecrets) -> Result<Self, Error> {
        let secrets = Arc::new(secrets);
        let row = BootRow {
            boot: BootInfo { number: 1, salt: [6; 16] },
            state_epoch: secrets.state.current().epoch(),
            audit_epoch: secrets.audit.current().epoch(),
        };
        Ok(Self { sealer: RowSealer::new(&secrets, &row)?, opener: RowOpener::new(secrets, [row]) })
    }

    /// Seals a row.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn seal(&mut self, place: &RowAddress<'_>, plaintext: &[u8]) -> Result<Vec<u8>, Error> {
        self.sealer.seal(place, plaintext)
    }

    /// Opens a row.
    ///
    /// # Errors
    /// [`Error::Tampered`].
    pub fn open(&self, place: &RowAddress<'_>, sealed: &[u8]) -> Result<SecretBytes, Error> {
        self.opener.open(place, sealed)
    }
}

/// The head of an empty store.
///
/// # Errors
/// If the backend fails.
pub fn head() -> Result<Vec<u8>, Error> {
    Ok(StoreHead::new()?.to_message().encode_to_vec())
}

/// Reads a head and gives it as this build would write it.
///
/// # Errors
/// If the bytes are not a head.
pub fn read_head(bytes: &[u8]) -> Result<Vec<u8>, Error> {
    Ok(StoreHead::from_bytes(bytes)?.to_message().encode_to_vec())
}

/// The first row of an audit chain, unsealed.
#[must_use]
pub fn audit_row(kind: RecordKind, body: &[u8]) -> Vec<u8> {
    ChainHead::default().append(kind, body)
}

/// Reads an audit row. If it is valid, returns whether it follows `before`.
#[must_use]
pub fn read_audit_row(sequence: u64, row: &[u8], before: &ChainHead) -> Option<(Record, bool)> {
    let record = Record::parse(sequence, row)?;
    let follows = record.follows(before);
    Some((record, follows))
}

/// The plaintext of a log row.
#[must_use]
pub fn log_row(row: &LogRow) -> Vec<u8> {
    row.plaintext()
}

/// Reads a log row.
#[must_use]
pub fn read_log_row(index: u64, plaintext: &[u8]) -> Option<LogRow> {
    LogRow::parse(index, plaintext)
}

/// The row of a witness's snapshot as this build would write it.
#[must_use]
pub fn read_kept_row(plaintext: &[u8]) -> Option<Vec<u8>> {
    retained_snapshot::rewritten(plaintext)
}

/// The chunks of a snapshot's file, and whether it ended at a chunk boundary.
#[must_use]
pub fn read_chunks(mut file: &[u8]) -> (Vec<Vec<u8>>, bool) {
    let mut chunks = Vec::new();
    loop {
        match snapshot_inbox::read_chunk(&mut file, "fuzz input".as_ref()) {
            Ok(Some(chunk)) => chunks.push(chunk),
            Ok(None) => return (chunks, true),
            Err(_) => return (chunks, false),
        }
    }
}

/// A snapshot that has been taken apart.
#[derive(Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// Its header.
    pub header: SnapshotHeader,
    /// The vault's keys and values.
    pub records: Vec<(Vec<u8>, Vec<u8>)>,
    /// Object ids and blobs.
    pub blobs: Vec<([u8; 16], Vec<u8>)>,
}

impl Snapshot {
    /// Encodes it as a stream.
    ///
    /// # Errors
    /// If a row is longer than a snapshot may hold.
    pub fn write(&self) -> Result<Vec<u8>, Error> {
        let mut encoder = SnapshotEncoder::new(&self.header)?;
        let mut stream = Vec::new();
        for (key, value) in &self.records {
            encoder.record(&crate::write::join_record(key, value))?;
            take_all(&mut encoder, &mut stream);
        }
        for (id, blob) in &self.blobs {
            encoder.blob(id, blob)?;
            take_all(&mut encoder, &mut stream);
        }
        encoder.finish()?;
        take_all(&mut encoder, &mut stream);
        Ok(stream)
    }

    /// Decodes a stream, in chunks of this length.
    ///
    /// # Errors
    /// [`Error::Snapshot`] if it is malformed.
    pub fn read(stream: &[u8], chunk_bytes: usize) -> Result<Self, Error> {
        let mut decoder = SnapshotDecoder::new();
        let (mut header, mut records, mut blobs) = (None, Vec::new(), Vec::new());
        for chunk in stream.chunks(chunk_bytes.clamp(1, CHUNK_BYTES_MAX)) {
            decoder.push(chunk)?;
            while let Some(item) = decoder.next()? {
                match item {
                    SnapshotItem::Header(found) => header = Some(found),
                    SnapshotItem::Record { key, value } => {
                        records.push((key.to_vec(), value.to_vec()))
                    }
                    SnapshotItem::Blob { id, blob } => blobs.push((id.0, blob.to_vec())),
                    SnapshotItem::End { .. } => {}
                }
            }
        }
        match header {
            Some(header) if decoder.has_ended() => Ok(Self { header, records, blobs }),
            _ => Err(Error::Snapshot("it is incomplete")),
        }
    }

    /// Whether the vault takes its records for a state.
    #[must_use]
    pub fn is_a_state(&self) -> bool {
        let mut state = State::new();
        self.records.iter().all(|(key, value)| state.load(key, value).is_ok())
            && state.finish_load().is_ok()
            && state.applied() == self.header.index
    }
}

fn take_all(encoder: &mut SnapshotEncoder, stream: &mut Vec<u8>) {
    while let Some(chunk) = encoder.take() {
        stream.extend_from_slice(chunk.as_bytes());
    }
}
