//! One number that stands for all rows of a table, kept up to date row by row.
//!
//! A row's seal says that the row is genuine. It does not say that none is missing, and none was
//! put back from last week. So the store's head, sealed and written in the same transaction, holds
//! the sum (modulo 2^256) of a keyed hash of each row: an additive multiset hash (Clarke and
//! others, "Incremental Multiset Hash Functions", 2003, section 5). Without the key nobody can find
//! another set of rows with the same sum.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{Builder, Scope, ScopedJoinHandle};

use strongroom_crypto::symmetric::hmac_sha256;

use crate::sealing::RowAddress;

/// Rows are handed to the thread that counts them in pieces of this many bytes.
const PIECE_BYTES: usize = 256 * 1024;
/// The most pieces that may wait for that thread.
const PIECES_MAX: usize = 4;

/// The sum over the rows of one table, and how many they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MultisetHash {
    sum: [u8; 32],
    pub(crate) rows: u64,
}

/// One row's contribution.
pub(crate) struct RowHash([u8; 32]);

impl RowHash {
    pub(crate) fn of(key: &[u8; 32], place: &RowAddress<'_>, sealed: &[u8]) -> Self {
        let mut row = Vec::with_capacity(17 + place.key.len() + sealed.len());
        write_row(place, sealed, &mut row);
        Self(hmac_sha256(key, &row))
    }

    #[cfg(test)]
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Writes a row's bytes for hashing.
fn write_row(place: &RowAddress<'_>, sealed: &[u8], to: &mut Vec<u8>) {
    to.push(place.table as u8);
    to.extend_from_slice(&place.version.to_be_bytes());
    to.extend_from_slice(&(place.key.len() as u64).to_be_bytes());
    to.extend_from_slice(place.key);
    to.extend_from_slice(sealed);
}

/// A batch of rows to count.
#[derive(Default)]
struct RowBatch {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl RowBatch {
    fn count(&self, key: &[u8; 32], tally: &mut MultisetHash) {
        let mut start = 0;
        for end in &self.ends {
            tally.add(&RowHash(hmac_sha256(key, &self.bytes[start..*end])));
            start = *end;
        }
    }
}

/// Counts the rows of a table while their reader goes on: hashing a row takes as long as opening it.
pub(crate) struct BackgroundHasher<'scope> {
    key: &'scope [u8; 32],
    piece: RowBatch,
    /// Rows counted here, because no thread could be started.
    tally: MultisetHash,
    beside: Option<(SyncSender<RowBatch>, ScopedJoinHandle<'scope, MultisetHash>)>,
}

impl<'scope> BackgroundHasher<'scope> {
    pub(crate) fn begin(scope: &'scope Scope<'scope, '_>, key: &'scope [u8; 32]) -> Self {
        let (sender, pieces) = sync_channel::<RowBatch>(PIECES_MAX);
        let count = move || {
            let mut tally = MultisetHash::default();
            pieces.iter().for_each(|piece| piece.count(key, &mut tally));
            tally
        };
        let thread = Builder::new().name("count".to_owned()).spawn_scoped(scope, count);
        let beside = thread.ok().map(|thread| (sender, thread));
        Self { key, piece: RowBatch::default(), tally: MultisetHash::default(), beside }
    }

    /// Counts a row in.
    pub(crate) fn add(&mut self, place: &RowAddress<'_>, sealed: &[u8]) {
        write_row(place, sealed, &mut self.piece.bytes);
        self.piece.ends.push(self.piece.bytes.len());
        if self.piece.bytes.len() >= PIECE_BYTES {
            self.pass_on();
        }
    }

    fn pass_on(&mut self) {
        let piece = std::mem::take(&mut self.piece);
        match &self.beside {
            // It takes all until the sender is gone; if it has panicked, `sum` does too.
            Some((sender, _)) => drop(sender.send(piece)),
            None => piece.count(self.key, &mut self.tally),
        }
    }

    /// The tally of all rows.
    pub(crate) fn sum(mut self) -> MultisetHash {
        self.pass_on();
        match self.beside {
            Some((sender, thread)) => {
                drop(sender);
                thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            }
            None => self.tally,
        }
    }
}

impl MultisetHash {
    pub(crate) fn from_parts(sum: &[u8], rows: u64) -> Option<Self> {
        Some(Self { sum: sum.try_into().ok()?, rows })
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.sum
    }

    /// Counts a row in.
    pub(crate) fn add(&mut self, share: &RowHash) {
        self.rows = self.rows.wrapping_add(1);
        let mut carry = 0;
        for (sum, byte) in self.sum.iter_mut().zip(share.0) {
            let total = u16::from(*sum) + u16::from(byte) + carry;
            *sum = total as u8;
            carry = total >> 8;
        }
    }

    /// Counts a row out.
    pub(crate) fn remove(&mut self, share: &RowHash) {
        self.rows = self.rows.wrapping_sub(1);
        let mut borrow = 0;
        for (sum, byte) in self.sum.iter_mut().zip(share.0) {
            let difference = i16::from(*sum) - i16::from(byte) - borrow;
            *sum = difference as u8;
            borrow = i16::from(difference < 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::sealing::Table;

    fn share(key: &[u8], version: u64, sealed: &[u8]) -> RowHash {
        RowHash::of(&[7; 32], &RowAddress { table: Table::Records, key, version }, sealed)
    }

    proptest! {
        #[test]
        fn the_order_of_rows_does_not_matter_and_removal_undoes(
            one in any::<[u8; 32]>(), two in any::<[u8; 32]>(), sum in any::<[u8; 32]>(),
        ) {
            let (one, two) = (RowHash(one), RowHash(two));
            let start = MultisetHash { sum, rows: 7 };
            let mut forth = start;
            forth.add(&one);
            forth.add(&two);
            let mut back = start;
            back.add(&two);
            back.add(&one);
            prop_assert_eq!(forth, back);
            back.remove(&one);
            back.remove(&two);
            prop_assert_eq!(back, start);
        }
    }

    #[test]
    fn a_share_depends_on_every_part_of_a_row() {
        let base = share(b"key", 1, b"sealed").0;
        assert_ne!(base, share(b"kez", 1, b"sealed").0);
        assert_ne!(base, share(b"key", 2, b"sealed").0);
        assert_ne!(base, share(b"key", 1, b"sealee").0);
        assert_ne!(base, share(b"keys", 1, b"ealed").0);
    }

    #[test]
    fn rows_that_are_counted_beside_their_reader_have_the_same_sum() {
        let key = [7; 32];
        let mut one_by_one = MultisetHash::default();
        let beside = std::thread::scope(|scope| {
            let mut counting = BackgroundHasher::begin(scope, &key);
            for version in 0..10_000 {
                let place = RowAddress { table: Table::Records, key: &[1; 32], version };
                let sealed = vec![2; (version % 200) as usize];
                one_by_one.add(&RowHash::of(&key, &place, &sealed));
                counting.add(&place, &sealed);
            }
            counting.sum()
        });
        assert_eq!(beside, one_by_one);
        assert_eq!(beside.rows, 10_000);
    }

    #[test]
    fn a_tally_counts_how_often() {
        let mut tally = MultisetHash::default();
        tally.add(&share(b"key", 1, b"sealed"));
        let once = tally;
        tally.add(&share(b"key", 1, b"sealed"));
        assert_ne!(tally, once);
    }
}
