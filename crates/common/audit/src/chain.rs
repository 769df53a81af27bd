//! The chain: append-only, gapless, each record hashed over the one before.
//!
//! ```text
//! hash(n) = SHA-256("strongroom audit 1\0" | hash(n-1) | sequence u64 | kind u8 | body)
//! row(n)  = kind u8 | hash(n) | body
//! ```
//! The sequence counts from 1, and hash(0) is 32 zero bytes.

use aws_lc_rs::digest;

const CONTEXT: &[u8] = b"strongroom audit 1\0";
/// The longest body that an HSM writes, so that every reader gets a record in one reply. Versions up to 0.3.0 wrote
/// longer ones.
pub const BODY_BYTES_MAX: usize = 512 * 1024;

/// A record's kind; its body is the message of that name in [`crate::records`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RecordKind {
    /// The HSM started.
    Start = 1,
    /// An entry of the cluster's log was applied.
    Change = 2,
    /// Keys were used: a block of [`crate::uses`].
    Uses = 3,
    /// The state was replaced by a snapshot.
    Install = 4,
    /// The HSM's signature over the previous record.
    Checkpoint = 5,
    /// How many key uses may be without a record from here on.
    Allowance = 6,
    /// An action without a log entry: a failed login, or a wrapped key.
    Event = 7,
    /// The chain's beginning was pruned, after it was exported.
    Pruned = 8,
}

impl RecordKind {
    /// All kinds.
    pub const ALL: [Self; 8] = [
        Self::Start,
        Self::Change,
        Self::Uses,
        Self::Install,
        Self::Checkpoint,
        Self::Allowance,
        Self::Event,
        Self::Pruned,
    ];

    /// The kind of this number.
    #[must_use]
    pub fn from_byte(byte: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == byte)
    }

    /// Its name in documents and in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Change => "change",
            Self::Uses => "uses",
            Self::Install => "install",
            Self::Checkpoint => "checkpoint",
            Self::Allowance => "allowance",
            Self::Event => "event",
            Self::Pruned => "pruned",
        }
    }
}

/// An audit record that has been read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its number, without gaps from 1.
    pub sequence: u64,
    /// Its kind.
    pub kind: RecordKind,
    /// The chain's hash including this record.
    pub hash: [u8; 32],
    /// Its form depends on `kind`.
    pub body: Vec<u8>,
}

/// The end of a chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChainHead {
    /// The last record's number; 0 if there is none.
    pub sequence: u64,
    /// The last record's hash.
    pub hash: [u8; 32],
}

impl ChainHead {
    /// Adds a record and gives the row's plaintext.
    pub fn append(&mut self, kind: RecordKind, body: &[u8]) -> Vec<u8> {
        *self = self.after(kind, body);
        [&[kind as u8][..], &self.hash, body].concat()
    }

    /// The chain with one more record.
    #[must_use]
    pub fn after(&self, kind: RecordKind, body: &[u8]) -> Self {
        let sequence = self.sequence + 1;
        let mut context = digest::Context::new(&digest::SHA256);
        for part in [CONTEXT, &self.hash, &sequence.to_be_bytes(), &[kind as u8], body] {
            context.update(part);
        }
        let mut hash = [0; 32];
        hash.copy_from_slice(context.finish().as_ref());
        Self { sequence, hash }
    }
}

impl Record {
    /// Takes a row's plaintext apart; `None` if it is malformed.
    #[must_use]
    pub fn parse(sequence: u64, plaintext: &[u8]) -> Option<Self> {
        let (&kind, rest) = plaintext.split_first()?;
        let (&hash, body) = rest.split_first_chunk::<32>()?;
        Some(Self { sequence, kind: RecordKind::from_byte(kind)?, hash, body: body.to_vec() })
    }

    /// Whether it follows `before`; the chain then ends with it.
    #[must_use]
    pub fn follows(&self, before: &ChainHead) -> bool {
        let after = before.after(self.kind, &self.body);
        after.sequence == self.sequence && after.hash == self.hash
    }

    /// The chain's end, if this is its last record.
    #[must_use]
    pub fn chain(&self) -> ChainHead {
        ChainHead { sequence: self.sequence, hash: self.hash }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_tells_order_kind_and_contents() {
        let start = ChainHead::default();
        let base = start.after(RecordKind::Change, b"a").after(RecordKind::Change, b"b");
        assert_ne!(base, start.after(RecordKind::Change, b"b").after(RecordKind::Change, b"a"));
        assert_ne!(base, start.after(RecordKind::Uses, b"a").after(RecordKind::Change, b"b"));
        assert_ne!(base.hash, start.after(RecordKind::Change, b"b").hash);
        assert_eq!(base.sequence, 2);
    }

    #[test]
    fn a_row_is_read_as_it_was_appended() {
        let mut chain = ChainHead::default();
        let row = chain.append(RecordKind::Uses, b"block");
        let record = Record::parse(1, &row).unwrap();
        assert_eq!((record.kind, record.body.as_slice()), (RecordKind::Uses, &b"block"[..]));
        assert!(record.follows(&ChainHead::default()));
        assert_eq!(record.chain(), chain);
        assert!(!record.follows(&chain));
    }

    #[test]
    fn a_malformed_row_is_no_record() {
        for row in [&[][..], &[1; 32], &[0; 33], &[9; 40]] {
            assert!(Record::parse(1, row).is_none());
        }
    }
}
