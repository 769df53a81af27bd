//! A cache beside a token's database, so that listing a directory's tokens needs no SQLite (`docs/spec/softhsm2.md`).
//!
//! Its checksum covers the database's header, length and time of change. So a summary that is stale, torn or another
//! token's is ignored.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};

use rustix::fs::OFlags;
use strongroom_crypto::Hash;

use crate::token_database::USER_VERSION_OFFSET;
use crate::{TokenDatabase, TokenRevision};

const FILE_NAME: &str = "strongroom.summary";
const SQLITE_HEADER_BYTES: usize = 100;
const LABEL_BYTES: usize = 32;
const SERIAL_NUMBER_BYTES: usize = 16;
/// The label, the serial number, and one byte for the PIN.
const BODY_BYTES: usize = LABEL_BYTES + SERIAL_NUMBER_BYTES + 1;
const CHECKSUM_BYTES: usize = 32;

/// What C_GetTokenInfo shows of a token that nobody has tried to log in to.
#[derive(Debug, PartialEq, Eq)]
pub struct TokenSummary {
    /// Padded with blanks.
    pub label: Vec<u8>,
    /// 16 digits.
    pub serial_number: String,
    /// Whether C_InitPIN was called.
    pub has_user_pin: bool,
}

impl TokenSummary {
    pub(crate) fn decode(bytes: &[u8], fingerprint: &[u8]) -> Option<Self> {
        let (body, stored) = bytes.split_at_checked(BODY_BYTES)?;
        let (label, rest) = body.split_at(LABEL_BYTES);
        let (serial_number, pin) = rest.split_at(SERIAL_NUMBER_BYTES);
        (stored == checksum(fingerprint, body)).then(|| Self {
            label: label.to_vec(),
            serial_number: String::from_utf8_lossy(serial_number).into_owned(),
            has_user_pin: pin == [1],
        })
    }
}

impl TokenDatabase {
    /// The summary, if there is one for the database as it is now.
    pub fn summary(&mut self) -> Option<TokenSummary> {
        let mut bytes = [0; BODY_BYTES + CHECKSUM_BYTES];
        self.open_summary(false).ok()?.read_exact_at(&mut bytes, 0).ok()?;
        TokenSummary::decode(&bytes, &self.fingerprint().ok()?)
    }

    /// Writes the summary of `revision`, unless another process has committed since. It is not synced.
    ///
    /// # Errors
    /// The file system's.
    pub fn write_summary(
        &mut self,
        revision: TokenRevision,
        summary: &TokenSummary,
    ) -> io::Result<()> {
        let fingerprint = self.fingerprint()?;
        let mut bytes = summary.label.clone();
        bytes.resize(LABEL_BYTES, b' ');
        bytes.extend(summary.serial_number.bytes().chain([u8::from(summary.has_user_pin)]));
        let is_current =
            fingerprint[USER_VERSION_OFFSET as usize..].starts_with(&revision.0.to_be_bytes());
        if !is_current || bytes.len() != BODY_BYTES {
            return Ok(());
        }
        bytes.extend(checksum(&fingerprint, &bytes));
        self.open_summary(true)?.write_all_at(&bytes, 0)
    }

    /// Other users may share the directory, so this follows no link and waits for no pipe.
    fn open_summary(&self, write: bool) -> io::Result<File> {
        let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
        let path = self.path().with_file_name(FILE_NAME);
        File::options()
            .read(true)
            .write(write)
            .create(write)
            .truncate(false)
            .custom_flags(flags)
            .open(path)
    }

    /// Any program's commit changes the database's header, and any other write its time.
    fn fingerprint(&mut self) -> io::Result<Vec<u8>> {
        let (file, mut header) = (File::open(self.path())?, [0; SQLITE_HEADER_BYTES]);
        file.read_exact_at(&mut header, 0)?;
        let metadata = file.metadata()?;
        let numbers = [metadata.len().cast_signed(), metadata.mtime(), metadata.mtime_nsec()];
        Ok([&header, numbers.map(i64::to_be_bytes).as_flattened()].concat())
    }
}

pub(crate) fn checksum(fingerprint: &[u8], body: &[u8]) -> Vec<u8> {
    Hash::Sha256.digest(&[fingerprint, body].concat())
}

#[cfg(test)]
mod tests {
    use strongroom_crypto::SecretBytes;

    use super::*;

    #[test]
    fn damaged_or_stale_summary_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let mut database = TokenDatabase::at(dir.path(), "token");
        let first = database.create(&SecretBytes::zeroed(32), std::iter::empty()).unwrap();
        let summary = TokenSummary {
            label: vec![b'a'; 32],
            serial_number: "0123456789abcdef".into(),
            has_user_pin: true,
        };
        database.write_summary(first, &summary).unwrap();
        let path = database.path().with_file_name(FILE_NAME);
        let whole = std::fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            for damaged in [&flipped[..], &whole[..at]] {
                std::fs::write(&path, damaged).unwrap();
                assert_eq!(database.summary(), None);
            }
        }
        std::fs::write(&path, whole).unwrap();
        assert_eq!(database.summary().as_ref(), Some(&summary));

        database.begin().unwrap().commit(&[]).unwrap();
        assert_eq!(database.summary(), None);
        database.write_summary(first, &summary).unwrap();
        assert_eq!(database.summary(), None);
    }
}
