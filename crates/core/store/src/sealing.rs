//! How one row of the store is sealed. Specified in `docs/spec/log.md`, section "Records".
//!
//! ```text
//! format 1 | boot u64 | counter u64 | ciphertext | tag[16]
//! ```
//! AES-256-GCM. The key is derived at each start of the HSM from the state key (or the audit key), the start's number
//! and a random salt, so that a counter is enough for a nonce that never comes twice, even if an old copy of the folder
//! is put back, and counts on from there. The associated data names the row and its version: a row that is moved, or
//! exchanged for an older one of another version, does not open.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use strongroom_crypto::SecretBytes;
use strongroom_crypto::random;
use strongroom_crypto::symmetric::{self, AeadKey};

use crate::{Error, KeyRing, RootSecrets};

/// The format that this build writes.
const FORMAT: u8 = 1;
const CONTEXT: &[u8] = b"strongroom record 1\0";
/// Bytes before the ciphertext.
pub const HEADER_BYTES: usize = 17;
const TAG_BYTES: usize = 16;

/// A table of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    /// The store's metadata.
    Meta = 1,
    /// Raft's log.
    Log = 2,
    /// The vault's records.
    Records = 3,
    /// Masked objects.
    Blobs = 4,
    /// Audit records, under the audit key.
    Audit = 5,
}

impl Table {
    /// Its name in the database.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::Log => "log",
            Self::Records => "records",
            Self::Blobs => "blobs",
            Self::Audit => "audit",
        }
    }
}

/// A row's table, key and version.
#[derive(Clone, Copy)]
pub struct RowAddress<'a> {
    /// The table.
    pub table: Table,
    /// The row's key as the database has it; a number as 8 bytes, big-endian.
    pub key: &'a [u8],
    /// The vault's index that wrote it, or how often it was written; 0 if rows are written once.
    pub version: u64,
}

impl<'a> RowAddress<'a> {
    /// A row of the table `meta`.
    pub(crate) fn meta(name: &'a str, version: u64) -> Self {
        Self { table: Table::Meta, key: name.as_bytes(), version }
    }

    /// The row for messages to people: text as text, numbers as numbers, others in hexadecimal.
    fn name(&self) -> String {
        match (self.table, self.key.try_into()) {
            (Table::Meta, _) => String::from_utf8_lossy(self.key).into_owned(),
            (_, Ok(number)) => u64::from_be_bytes(number).to_string(),
            (_, Err(_)) => strongroom_files::hex(self.key),
        }
    }

    fn associated_data(&self) -> Vec<u8> {
        [CONTEXT, &[self.table as u8], &self.version.to_be_bytes(), self.key].concat()
    }
}

/// One start of the HSM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BootInfo {
    /// Counts starts on this folder, from 1.
    pub number: u64,
    /// Random: makes the start's keys its own even if the number comes twice.
    pub salt: [u8; 16],
}

/// A start, with the epochs of the keys that its rows are sealed under.
#[derive(Clone, Copy)]
pub(crate) struct BootRow {
    pub(crate) boot: BootInfo,
    pub(crate) state_epoch: u64,
    pub(crate) audit_epoch: u64,
}

impl BootRow {
    /// The next start after `number`.
    pub(crate) fn next(number: u64, secrets: &RootSecrets) -> Result<Self, Error> {
        let mut salt = [0; 16];
        random(&mut salt)?;
        Ok(Self {
            boot: BootInfo { number: number + 1, salt },
            state_epoch: secrets.state.current().epoch(),
            audit_epoch: secrets.audit.current().epoch(),
        })
    }
}

/// The key of one start's rows: HKDF-SHA256 of the root key.
fn derive(root: &[u8], epoch: u64, boot: &BootInfo, hsm_id: &str) -> Result<AeadKey, Error> {
    let info =
        [CONTEXT, &epoch.to_be_bytes(), &boot.number.to_be_bytes(), &boot.salt, hsm_id.as_bytes()]
            .concat();
    Ok(AeadKey::from_secret(&symmetric::derive(root, &info))?)
}

fn nonce(counter: u64) -> [u8; 12] {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&counter.to_be_bytes());
    nonce
}

/// Seals rows: the store's writer has the only one of its start.
pub(crate) struct RowSealer {
    boot: u64,
    counter: u64,
    state: AeadKey,
    audit: AeadKey,
}

impl RowSealer {
    pub(crate) fn new(secrets: &RootSecrets, row: &BootRow) -> Result<Self, Error> {
        let derived = BootKeys::new(secrets, row)?;
        Ok(Self { boot: row.boot.number, counter: 0, state: derived.state, audit: derived.audit })
    }

    /// Sets the next row's counter.
    #[cfg(test)]
    pub(crate) fn at(self, counter: u64) -> Self {
        Self { counter: counter - 1, ..self }
    }

    /// Seals one row.
    pub(crate) fn seal(
        &mut self,
        place: &RowAddress<'_>,
        plaintext: &[u8],
    ) -> Result<Vec<u8>, Error> {
        self.counter =
            self.counter.checked_add(1).ok_or(Error::Bug("the nonce counter overflowed"))?;
        let key = if place.table == Table::Audit { &self.audit } else { &self.state };
        let ciphertext = key.seal(nonce(self.counter), &place.associated_data(), plaintext);
        let mut sealed = Vec::with_capacity(HEADER_BYTES + ciphertext.len());
        sealed.push(FORMAT);
        sealed.extend_from_slice(&self.boot.to_be_bytes());
        sealed.extend_from_slice(&self.counter.to_be_bytes());
        sealed.extend_from_slice(&ciphertext);
        Ok(sealed)
    }
}

/// Both keys of one start.
struct BootKeys {
    state: AeadKey,
    audit: AeadKey,
}

impl BootKeys {
    fn new(secrets: &RootSecrets, row: &BootRow) -> Result<Self, Error> {
        let key = |ring: &KeyRing, epoch| {
            let root = ring.at(epoch).ok_or_else(|| {
                Error::tampered(
                    "boots",
                    row.boot.number,
                    "this HSM does not have the key epoch that encrypted the row",
                )
            })?;
            derive(root.bytes(), epoch, &row.boot, &secrets.hsm_id)
        };
        Ok(Self {
            state: key(&secrets.state, row.state_epoch)?,
            audit: key(&secrets.audit, row.audit_epoch)?,
        })
    }
}

/// Opens rows of all starts, from any thread.
pub(crate) struct RowOpener {
    secrets: std::sync::Arc<RootSecrets>,
    /// A start's keys are derived when its first row is opened: a folder has many starts.
    boots: BTreeMap<u64, (BootRow, OnceLock<BootKeys>)>,
}

impl RowOpener {
    pub(crate) fn new(
        secrets: std::sync::Arc<RootSecrets>,
        boots: impl IntoIterator<Item = BootRow>,
    ) -> Self {
        let boots =
            boots.into_iter().map(|row| (row.boot.number, (row, OnceLock::new()))).collect();
        Self { secrets, boots }
    }

    pub(crate) fn insert(&mut self, row: BootRow) {
        self.boots.insert(row.boot.number, (row, OnceLock::new()));
    }

    /// The last start, 0 if there was none.
    pub(crate) fn last_boot(&self) -> u64 {
        self.boots.last_key_value().map_or(0, |(number, _)| *number)
    }

    /// Opens one row.
    pub(crate) fn open(&self, place: &RowAddress<'_>, sealed: &[u8]) -> Result<SecretBytes, Error> {
        let tampered = |reason| Error::tampered(place.table.name(), place.name(), reason);
        let (header, ciphertext) = sealed
            .split_first_chunk::<HEADER_BYTES>()
            .filter(|(_, ciphertext)| ciphertext.len() >= TAG_BYTES)
            .ok_or_else(|| tampered("the encrypted row is too short"))?;
        let [format, numbers @ ..] = header;
        if *format != FORMAT {
            return Err(tampered("its format is unknown"));
        }
        let (boot, counter) = split_numbers(numbers);
        let (row, derived) = self
            .boots
            .get(&boot)
            .ok_or_else(|| tampered("the row refers to an unknown boot number"))?;
        let derived = match derived.get() {
            Some(derived) => derived,
            None => {
                let made = BootKeys::new(&self.secrets, row)?;
                derived.get_or_init(|| made)
            }
        };
        let key = if place.table == Table::Audit { &derived.audit } else { &derived.state };
        key.open(nonce(counter), &place.associated_data(), ciphertext)
            .map_err(|_| tampered("the row fails authentication"))
    }
}

fn split_numbers(numbers: &[u8; 16]) -> (u64, u64) {
    let number = u128::from_be_bytes(*numbers);
    ((number >> 64) as u64, number as u64)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;

    fn place(key: &[u8], version: u64) -> RowAddress<'_> {
        RowAddress { table: Table::Records, key, version }
    }

    fn pair() -> (RowSealer, RowOpener) {
        let secrets = Arc::new(RootSecrets::generate().unwrap());
        let row = BootRow::next(0, &secrets).unwrap();
        (RowSealer::new(&secrets, &row).unwrap(), RowOpener::new(secrets, [row]))
    }

    #[test]
    fn a_row_opens_only_in_its_own_place() {
        let (mut sealer, opener) = pair();
        let sealed = sealer.seal(&place(b"row", 7), b"value").unwrap();
        assert_eq!(opener.open(&place(b"row", 7), &sealed).unwrap().as_bytes(), b"value");
        for (key, version) in [(&b"rox"[..], 7), (b"row", 6), (b"row", 8)] {
            assert!(matches!(
                opener.open(&place(key, version), &sealed),
                Err(Error::Tampered { table: "records", .. })
            ));
        }
        for table in [Table::Meta, Table::Log, Table::Blobs, Table::Audit] {
            assert!(opener.open(&RowAddress { table, key: b"row", version: 7 }, &sealed).is_err());
        }
    }

    #[test]
    fn no_nonce_comes_twice_and_equal_rows_look_different() {
        let (mut sealer, _) = pair();
        let seal = |sealer: &mut RowSealer| sealer.seal(&place(b"row", 7), b"value").unwrap();
        let (one, two) = (seal(&mut sealer), seal(&mut sealer));
        assert_ne!(one[..HEADER_BYTES], two[..HEADER_BYTES]);
        assert_ne!(one[HEADER_BYTES..], two[HEADER_BYTES..]);
    }

    #[test]
    fn a_folder_put_back_does_not_seal_under_an_old_key_again() {
        let secrets = Arc::new(RootSecrets::generate().unwrap());
        let rows = [0, 0].map(|number| BootRow::next(number, &secrets).unwrap());
        let sealed = rows
            .map(|row| RowSealer::new(&secrets, &row).unwrap().seal(&place(b"row", 1), &[0; 64]));
        let [one, two] = sealed.map(Result::unwrap);
        assert_eq!(one[..HEADER_BYTES], two[..HEADER_BYTES]);
        assert_ne!(one[HEADER_BYTES..], two[HEADER_BYTES..]);
    }

    #[test]
    fn no_byte_of_a_row_can_be_changed_or_lost() {
        let (mut sealer, opener) = pair();
        let sealed = sealer.seal(&place(b"row", 7), b"value").unwrap();
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert!(opener.open(&place(b"row", 7), &changed).is_err(), "byte {at} flipped");
            assert!(opener.open(&place(b"row", 7), &sealed[..at]).is_err(), "cut at {at}");
        }
    }

    proptest! {
        #[test]
        fn what_was_sealed_opens(key in any::<Vec<u8>>(), version: u64, value in any::<Vec<u8>>()) {
            let (mut sealer, opener) = pair();
            let sealed = sealer.seal(&place(&key, version), &value).unwrap();
            let opened = opener.open(&place(&key, version), &sealed).unwrap();
            prop_assert_eq!(opened.as_bytes(), value);
        }

        #[test]
        fn any_bytes_are_refused_without_a_panic(bytes in any::<Vec<u8>>()) {
            let (_, opener) = pair();
            prop_assert!(opener.open(&place(b"row", 1), &bytes).is_err());
        }
    }
}
