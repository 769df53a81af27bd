//! The store's head: the one row that says what all the others must be.

use prost::Message;
use strongroom_crypto::random;
use strongroom_crypto::symmetric::hmac_sha256;
use strongroom_vault::LogIndex;
use zeroize::Zeroize;

use crate::audit::{ChainHead, Checkpoint};
use crate::multiset_hash::MultisetHash;
use crate::sealing::Table;
use crate::{Error, LogPosition, LogState};

const FORMAT: u32 = 2;
pub(crate) const NAME: &str = "head";

/// Bytes of a record's key in the database.
pub(crate) const RECORD_KEY_BYTES: usize = 16;

/// Written with every transaction.
#[derive(Clone)]
pub(crate) struct StoreHead {
    /// The vault's last entry that the rows reflect.
    pub(crate) index: LogIndex,
    /// The last applied log entry. Later entries are applied later, or again.
    pub(crate) applied: Option<LogPosition>,
    pub(crate) log: LogState,
    pub(crate) committed: Option<LogPosition>,
    pub(crate) vote: Option<Vec<u8>>,
    /// How often the members were written; their row has this version. 0 if there is none.
    pub(crate) memberships: u64,
    /// How often a witness kept a snapshot; its row and file have this version. 0 if there is none.
    pub(crate) kept: u64,
    pub(crate) records: MultisetHash,
    pub(crate) blobs: MultisetHash,
    pub(crate) log_rows: MultisetHash,
    pub(crate) audit: ChainHead,
    /// Identifies the audit chain among this HSM's.
    pub(crate) audit_chain_id: [u8; 16],
    /// The chain's state before the first stored record.
    pub(crate) audit_pruned: ChainHead,
    /// Bytes of the audit rows.
    pub(crate) audit_bytes: u64,
    /// The number of the next management record.
    pub(crate) audit_management: u64,
    /// How many key uses may be without a record.
    pub(crate) audit_allowance: u64,
    /// The last record that needs a checkpoint: it neither is one nor reports one. Not stored.
    pub(crate) audit_news: u64,
    /// The newest checkpoint since the start. Not kept: the chain has it.
    pub(crate) checkpoint: Option<Checkpoint>,
    /// Whether the store was closed after this was written.
    pub(crate) clean: bool,
    keys: HeadKeys,
}

/// Keys that live as long as the store, so that neither a start nor an epoch changes them.
#[derive(Clone, Zeroize, zeroize::ZeroizeOnDrop)]
struct HeadKeys {
    /// Hashes record keys, which hold names.
    names: [u8; 32],
    /// Hashes rows into tallies.
    tally: [u8; 32],
}

impl StoreHead {
    /// The head of an empty store.
    pub(crate) fn new() -> Result<Self, Error> {
        let mut keys = HeadKeys { names: [0; 32], tally: [0; 32] };
        random(&mut keys.names)?;
        random(&mut keys.tally)?;
        let mut audit_chain_id = [0; 16];
        random(&mut audit_chain_id)?;
        Ok(Self {
            index: LogIndex(0),
            applied: None,
            log: LogState::default(),
            committed: None,
            vote: None,
            memberships: 0,
            kept: 0,
            records: MultisetHash::default(),
            blobs: MultisetHash::default(),
            log_rows: MultisetHash::default(),
            audit: ChainHead::default(),
            audit_chain_id,
            audit_pruned: ChainHead::default(),
            audit_bytes: 0,
            audit_management: 0,
            audit_allowance: 0,
            audit_news: 0,
            checkpoint: None,
            clean: true,
            keys,
        })
    }

    /// A record's key in the database.
    pub(crate) fn record_key(&self, key: &[u8]) -> [u8; RECORD_KEY_BYTES] {
        let hash = hmac_sha256(&self.keys.names, key);
        let mut short = [0; RECORD_KEY_BYTES];
        short.copy_from_slice(&hash[..RECORD_KEY_BYTES]);
        short
    }

    /// The key of [`crate::multiset_hash::RowHash`]s.
    pub(crate) fn tally_key(&self) -> &[u8; 32] {
        &self.keys.tally
    }

    /// The tally of a table's rows.
    pub(crate) fn tally(&mut self, table: Table) -> Result<&mut MultisetHash, Error> {
        match table {
            Table::Log => Ok(&mut self.log_rows),
            Table::Records => Ok(&mut self.records),
            Table::Blobs => Ok(&mut self.blobs),
            Table::Meta | Table::Audit => Err(Error::Bug("this table has no multiset hash")),
        }
    }

    /// The error for a head that fails a check.
    pub(crate) fn tampered(reason: &'static str) -> Error {
        Error::tampered("meta", NAME, reason)
    }

    pub(crate) fn to_message(&self) -> HeadMessage {
        HeadMessage {
            format: FORMAT,
            index: self.index.0,
            records: self.records.as_bytes().to_vec(),
            blobs: self.blobs.as_bytes().to_vec(),
            audit_sequence: self.audit.sequence,
            audit_hash: self.audit.hash.to_vec(),
            clean: self.clean,
            names_key: self.keys.names.to_vec(),
            tally_key: self.keys.tally.to_vec(),
            applied: self.applied,
            purged: self.log.purged,
            last: self.log.last,
            committed: self.committed,
            vote: self.vote.clone(),
            memberships: self.memberships,
            kept: self.kept,
            log: self.log_rows.as_bytes().to_vec(),
            record_rows: self.records.rows,
            blob_rows: self.blobs.rows,
            log_rows: self.log_rows.rows,
            audit_management: self.audit_management,
            audit_allowance: self.audit_allowance,
            audit_bytes: self.audit_bytes,
            audit_pruned_sequence: self.audit_pruned.sequence,
            audit_pruned_hash: self.audit_pruned.hash.to_vec(),
            audit_chain_id: self.audit_chain_id.to_vec(),
        }
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        let wrong = || Self::tampered("the data cannot be decoded");
        let message = HeadMessage::decode(bytes).map_err(|_| wrong())?;
        if message.format != FORMAT {
            return Err(Self::tampered("its format version differs from the database's"));
        }
        let tally = |sum: &[u8], rows| MultisetHash::from_parts(sum, rows).ok_or_else(wrong);
        let hash = |bytes: &[u8]| bytes.try_into().map_err(|_| wrong());
        Ok(Self {
            index: LogIndex(message.index),
            applied: message.applied,
            log: LogState { purged: message.purged, last: message.last },
            committed: message.committed,
            vote: message.vote.clone(),
            memberships: message.memberships,
            kept: message.kept,
            records: tally(&message.records, message.record_rows)?,
            blobs: tally(&message.blobs, message.blob_rows)?,
            log_rows: tally(&message.log, message.log_rows)?,
            audit: ChainHead { sequence: message.audit_sequence, hash: hash(&message.audit_hash)? },
            audit_chain_id: message.audit_chain_id.as_slice().try_into().map_err(|_| wrong())?,
            audit_pruned: match message.audit_pruned_sequence {
                0 => ChainHead::default(),
                sequence => ChainHead { sequence, hash: hash(&message.audit_pruned_hash)? },
            },
            audit_bytes: message.audit_bytes,
            audit_management: message.audit_management,
            audit_allowance: message.audit_allowance,
            audit_news: 0,
            checkpoint: None,
            clean: message.clean,
            keys: HeadKeys { names: hash(&message.names_key)?, tally: hash(&message.tally_key)? },
        })
    }
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct HeadMessage {
    #[prost(uint32, tag = "1")]
    format: u32,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(bytes = "vec", tag = "4")]
    records: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    blobs: Vec<u8>,
    #[prost(uint64, tag = "6")]
    audit_sequence: u64,
    #[prost(bytes = "vec", tag = "7")]
    audit_hash: Vec<u8>,
    #[prost(bool, tag = "8")]
    clean: bool,
    #[prost(bytes = "vec", tag = "9")]
    names_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "10")]
    tally_key: Vec<u8>,
    #[prost(message, optional, tag = "11")]
    applied: Option<LogPosition>,
    #[prost(message, optional, tag = "12")]
    purged: Option<LogPosition>,
    #[prost(message, optional, tag = "13")]
    last: Option<LogPosition>,
    #[prost(message, optional, tag = "14")]
    committed: Option<LogPosition>,
    #[prost(bytes = "vec", optional, tag = "15")]
    vote: Option<Vec<u8>>,
    #[prost(uint64, tag = "16")]
    memberships: u64,
    #[prost(bytes = "vec", tag = "17")]
    log: Vec<u8>,
    #[prost(uint64, tag = "18")]
    record_rows: u64,
    #[prost(uint64, tag = "19")]
    blob_rows: u64,
    #[prost(uint64, tag = "20")]
    log_rows: u64,
    #[prost(uint64, tag = "21")]
    kept: u64,
    #[prost(uint64, tag = "22")]
    audit_management: u64,
    #[prost(uint64, tag = "23")]
    audit_allowance: u64,
    #[prost(uint64, tag = "24")]
    audit_bytes: u64,
    #[prost(uint64, tag = "25")]
    audit_pruned_sequence: u64,
    /// Empty if nothing was pruned.
    #[prost(bytes = "vec", tag = "26")]
    audit_pruned_hash: Vec<u8>,
    #[prost(bytes = "vec", tag = "27")]
    audit_chain_id: Vec<u8>,
}

impl Drop for HeadMessage {
    fn drop(&mut self) {
        self.names_key.zeroize();
        self.tally_key.zeroize();
    }
}
