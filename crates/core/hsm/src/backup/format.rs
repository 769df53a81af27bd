//! The backup file format.
//!
//! ```text
//! backup    = "SRBACKUP" | 1 u8 | length u32 | header | part+
//! header    = protobuf: the description, as bytes; for each who may open it, the backup key sealed
//! part      = last u8 | length u32 | ciphertext | tag[16]
//! ```
//! The first part is the cluster's secrets, the others a snapshot's chunks. Part n is under AES-256-GCM
//! with nonce n; the associated data is the description's SHA-256 and whether it is the last. So no part can
//! be changed, left out, put elsewhere or taken from another backup.

use std::io::{self, Read};

use prost::Message;
use strongroom_crypto::symmetric::{AeadKey, NONCE_BYTES, TAG_BYTES, derive};
use strongroom_crypto::{Hash, SecretBytes};
use strongroom_store::CHUNK_BYTES_MAX;
use strongroom_wire::backup::{BackupPosition, LineageOrigin};

const MAGIC: &[u8; 9] = b"SRBACKUP\x01";
/// The level that an HSM needs to restore this version's backups.
pub(super) const LEVEL: u32 = 1;
/// Room for 20 key holders with their shares, and two certificates.
const HEADER_BYTES_MAX: usize = 128 * 1024;
/// The header and the cluster's secrets are within this many bytes of a backup's beginning.
pub const BACKUP_HEAD_BYTES_MAX: u64 = HEADER_BYTES_MAX as u64 + 32 * 1024;
const RECIPIENTS_MAX: usize = 8;
const PART_BYTES_MAX: usize = CHUNK_BYTES_MAX + TAG_BYTES;
const PARTS: &[u8] = b"strongroom backup 1 parts";

/// How the refusal begins if a cluster is set up without backups. Released HSMs send the same words.
pub const NO_BACKUP_RECIPIENT: &str = "refusing to create a backup that nobody could decrypt";

/// Why making or reading a backup failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The file is not a backup.
    #[error("this is not a Strongroom backup")]
    NoBackup,
    /// A newer version made the backup.
    #[error(
        "a newer version made this backup (level {0}; this HSM supports level {LEVEL}): upgrade this HSM first"
    )]
    TooNew(u32),
    /// The backup's FIPS mode differs from the HSM's.
    #[error("this backup is from a cluster in mode {backup}, and this HSM is in mode {own}")]
    OtherMode {
        /// The backup's mode.
        backup: &'static str,
        /// The HSM's mode.
        own: &'static str,
    },
    /// The backup was damaged or altered.
    #[error("this backup is damaged: {0}. Copy it again, or use an earlier one")]
    Damaged(&'static str),
    /// This HSM has no key that opens the backup.
    #[error("{0}")]
    NoKey(String),
    /// The HSM's role in the cluster does not allow this.
    #[error("cannot run this backup operation: {0}")]
    Part(&'static str),
    /// The cluster's fault: it can't be backed up, or not now.
    #[error("{0}")]
    NotNow(String),
    /// No key could open the backup that was asked for.
    #[error(
        "{NO_BACKUP_RECIPIENT}: the region has no backup key and the cluster has no security domain; run `cluster \
         security-domain create`"
    )]
    NoRecipient,
    /// The file system's fault.
    #[error("the backup cannot be read: {0}")]
    Io(#[source] io::Error),
    /// The HSM itself failed.
    #[error(transparent)]
    Hsm(#[from] crate::Error),
}

impl From<io::Error> for BackupError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Damaged("its end is missing"),
            _ => Self::Io(error),
        }
    }
}

impl From<strongroom_crypto::Error> for BackupError {
    fn from(error: strongroom_crypto::Error) -> Self {
        Self::Hsm(error.into())
    }
}

impl From<strongroom_store::Error> for BackupError {
    fn from(error: strongroom_store::Error) -> Self {
        match error {
            strongroom_store::Error::Snapshot(what) => Self::Damaged(what),
            other => Self::Hsm(other.into()),
        }
    }
}

/// A backup's public metadata. A restore trusts only the fields that the sealed parts confirm.
#[derive(Clone, PartialEq, Message)]
pub struct BackupDescription {
    /// The level that an HSM needs to restore it.
    #[prost(uint32, tag = "1")]
    pub level: u32,
    /// The cluster, as its owner has certified it.
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    /// When it was made, in milliseconds since 1970.
    #[prost(uint64, tag = "3")]
    pub made_ms: u64,
    /// Whether the cluster is in FIPS mode.
    #[prost(bool, tag = "4")]
    pub fips: bool,
    /// The version that made it.
    #[prost(string, tag = "5")]
    pub version: String,
    /// The approximate number of users: it may have changed during the backup.
    #[prost(uint64, tag = "6")]
    pub users: u64,
    /// The approximate number of token objects.
    #[prost(uint64, tag = "7")]
    pub objects: u64,
    /// The cluster's certificate, DER.
    #[prost(bytes = "vec", tag = "8")]
    pub cluster_certificate: Vec<u8>,
    /// The owner's customerCA, DER.
    #[prost(bytes = "vec", tag = "9")]
    pub trust_anchor: Vec<u8>,
    /// The holders who can open it with their shares.
    #[prost(message, optional, tag = "10")]
    pub domain: Option<DomainDescription>,
    /// Whether the region's HSMs can open it.
    #[prost(bool, tag = "11")]
    pub fleet: bool,
    /// Random: no two backups have one description.
    #[prost(bytes = "vec", tag = "12")]
    pub salt: Vec<u8>,
    /// Whether the cluster's recovery kit can open it.
    #[prost(bool, tag = "13")]
    pub kit: bool,
    /// Its place in the cluster's history. Version 0.3.0 leaves out this and the next three.
    #[prost(message, optional, tag = "14")]
    pub position: Option<BackupPosition>,
    /// The restores and recoveries that have led to it.
    #[prost(message, repeated, tag = "15")]
    pub origins: Vec<LineageOrigin>,
    /// The name and the address of each of the cluster's servers, as `HOST:PORT`.
    #[prost(string, repeated, tag = "16")]
    pub servers: Vec<String>,
    /// No key, user or policy in it has changed after this index.
    #[prost(uint64, tag = "17")]
    pub last_change: u64,
}

impl BackupDescription {
    /// The position from which on its cluster had all that is in it.
    #[must_use]
    pub fn change_position(&self) -> Option<BackupPosition> {
        self.position.map(|position| BackupPosition { index: self.last_change, ..position })
    }
}

/// A security domain, with each holder's share: the backup and enough holders suffice to restore it.
#[derive(Clone, PartialEq, Message)]
pub struct DomainDescription {
    /// The domain's public key.
    #[prost(bytes = "vec", tag = "1")]
    pub public_key: Vec<u8>,
    /// How many holders it takes.
    #[prost(uint32, tag = "2")]
    pub threshold: u32,
    /// Each holder's key, SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub holders: Vec<Vec<u8>>,
    /// Each holder's share, sealed to that key, in the same order.
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub shares: Vec<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
struct HeaderMessage {
    #[prost(bytes = "vec", tag = "1")]
    description: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    recipients: Vec<BackupRecipient>,
}

/// Somebody who may open a backup.
#[derive(Clone, PartialEq, Message)]
pub(super) struct BackupRecipient {
    /// One of the kinds in [`super::recipients`].
    #[prost(uint32, tag = "1")]
    pub(super) kind: u32,
    /// The key that it is sealed to.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) key_id: Vec<u8>,
    /// The backup key.
    #[prost(bytes = "vec", tag = "3")]
    pub(super) sealed: Vec<u8>,
}

/// A backup's beginning.
#[derive(Debug)]
pub(super) struct BackupHeader {
    pub(super) description: BackupDescription,
    /// The hash of the encoded description.
    pub(super) hash: [u8; 32],
    pub(super) recipients: Vec<BackupRecipient>,
}

impl BackupHeader {
    /// Encodes the header. The backup key is sealed under the description's hash.
    pub(super) fn encode(description: &[u8], recipients: Vec<BackupRecipient>) -> Vec<u8> {
        let description = description.to_vec();
        let header = HeaderMessage { description, recipients }.encode_to_vec();
        [&MAGIC[..], &(header.len() as u32).to_be_bytes(), &header].concat()
    }

    /// Reads a backup's beginning.
    ///
    /// # Errors
    /// If the file is not a backup, or is from a newer version.
    pub(super) fn read(file: &mut impl Read) -> Result<Self, BackupError> {
        let mut magic = [0; MAGIC.len()];
        file.read_exact(&mut magic).map_err(|e| match e.kind() {
            io::ErrorKind::UnexpectedEof => BackupError::NoBackup,
            _ => e.into(),
        })?;
        if magic[..8] != MAGIC[..8] {
            return Err(BackupError::NoBackup);
        }
        if magic != *MAGIC {
            return Err(BackupError::TooNew(magic[8].into()));
        }
        let header = read_bytes(file, HEADER_BYTES_MAX, "its header is too long")?;
        let wrong = |_| BackupError::Damaged("its header is malformed");
        let header = HeaderMessage::decode(&header[..]).map_err(wrong)?;
        let description = BackupDescription::decode(&header.description[..]).map_err(wrong)?;
        if description.level != LEVEL {
            return Err(BackupError::TooNew(description.level));
        }
        if header.recipients.len() > RECIPIENTS_MAX {
            return Err(BackupError::Damaged("its header lists too many recipients"));
        }
        Ok(Self { description, hash: hash(&header.description), recipients: header.recipients })
    }
}

/// Hashes an encoded description.
pub(super) fn hash(description: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(&Hash::Sha256.digest(description));
    hash
}

/// Reads a four-byte length, then that many bytes.
fn read_bytes(
    file: &mut impl Read,
    bytes_max: usize,
    too_long: &'static str,
) -> Result<Vec<u8>, BackupError> {
    let mut length = [0; 4];
    file.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > bytes_max {
        return Err(BackupError::Damaged(too_long));
    }
    let mut bytes = vec![0; length];
    file.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Seals and opens the parts of one backup, in order.
pub(super) struct PartKey {
    key: AeadKey,
    hash: [u8; 32],
    number: u64,
}

impl PartKey {
    pub(super) fn new(backup_key: &SecretBytes, hash: [u8; 32]) -> Result<Self, BackupError> {
        let key = AeadKey::from_secret(&derive(backup_key.as_bytes(), PARTS))?;
        Ok(Self { key, hash, number: 0 })
    }

    /// The nonce of the next part, and its associated data.
    fn next(&mut self, last: bool) -> ([u8; NONCE_BYTES], Vec<u8>) {
        let mut nonce = [0; NONCE_BYTES];
        nonce[NONCE_BYTES - 8..].copy_from_slice(&self.number.to_be_bytes());
        self.number += 1;
        (nonce, [&self.hash[..], &[last.into()]].concat())
    }

    pub(super) fn seal(&mut self, plain: &[u8], last: bool) -> Vec<u8> {
        let (nonce, associated) = self.next(last);
        let sealed = self.key.seal(nonce, &associated, plain);
        [&[last.into()][..], &(sealed.len() as u32).to_be_bytes(), &sealed].concat()
    }
}

/// Iterates over a backup's decrypted parts. It ends after an error.
pub(super) struct BackupPartReader<R> {
    file: R,
    key: PartKey,
    ended: bool,
}

impl<R: Read> BackupPartReader<R> {
    pub(super) fn new(file: R, key: PartKey) -> Self {
        Self { file, key, ended: false }
    }

    pub(super) fn part(&mut self) -> Result<SecretBytes, BackupError> {
        let mut last = [0];
        self.file.read_exact(&mut last)?;
        let last = match last {
            [0] => false,
            [1] => true,
            _ => return Err(BackupError::Damaged("a part is malformed")),
        };
        let sealed = read_bytes(&mut self.file, PART_BYTES_MAX, "a part is too long")?;
        let (nonce, associated) = self.key.next(last);
        let opened = self.key.key.open(nonce, &associated, &sealed);
        let part = opened.map_err(|_| BackupError::Damaged("a part fails its integrity check"))?;
        if last && self.file.read(&mut [0])? != 0 {
            return Err(BackupError::Damaged("there is extra data after its end"));
        }
        self.ended = last;
        Ok(part)
    }
}

impl<R: Read> Iterator for BackupPartReader<R> {
    type Item = Result<SecretBytes, BackupError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let part = self.part();
        self.ended |= part.is_err();
        Some(part)
    }
}
