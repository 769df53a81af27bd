//! The state that links the parts of a long encryption or decryption.
//!
//! The HSM knows only single requests. A client with more data keeps the chaining state itself, so it can go on with
//! another HSM.

use super::{Chunking, Mechanism, ParameterForm};

/// The longest block of any cipher that chains, in bytes.
const BLOCK_MAX: usize = 16;

/// The state for the next part.
#[derive(Clone, Debug)]
pub struct ChainingState {
    cut: Chunking,
    iv: Vec<u8>,
    counter: Option<IvCounter>,
}

/// A counter in an IV.
#[derive(Clone, Copy, Debug)]
struct IvCounter {
    /// ChaCha20's, in front; else the last bits of a block, this many.
    bits: Option<u32>,
    /// Blocks until it would wrap.
    left: u128,
}

impl ChainingState {
    /// The initial state, with the IV of the mechanism's parameter: empty if it has none. The counter is the block's
    /// last `counter_bits` bits, 1 to 128.
    ///
    /// `None` if the IV has no room for the mechanism's counter.
    pub fn new(mechanism: &Mechanism, iv: Vec<u8>, counter_bits: u32) -> Option<Self> {
        let cut = mechanism.kind.facts().cut;
        let counter = match cut {
            Chunking::Counted(_) if mechanism.parameter() == ParameterForm::ChaCha20 => {
                let left = u128::from(u32::MAX - chacha20_counter(&iv)?) + 1;
                Some(IvCounter { bits: None, left })
            }
            Chunking::Counted(_) => {
                let mask = counter_mask(counter_bits);
                let left = (mask - (counter(&iv)? & mask)).saturating_add(1);
                Some(IvCounter { bits: Some(counter_bits), left })
            }
            _ => None,
        };
        Some(Self { cut, iv, counter })
    }

    /// The next part's IV; empty if blocks stand alone.
    pub fn iv(&self) -> &[u8] {
        &self.iv
    }

    /// Counts the blocks of a part of this many bytes. `None` if the counter would wrap within it: "the counter …
    /// wrap\[s\]" is data out of range (PKCS#11 2.40 mechanisms, section 2.10.3).
    pub fn count(&mut self, bytes: usize) -> Option<()> {
        let (Chunking::Counted(block), Some(state)) = (self.cut, &mut self.counter) else {
            return Some(());
        };
        let blocks = bytes.div_ceil(block) as u128;
        state.left = state.left.checked_sub(blocks)?;
        match state.bits {
            None => {
                let next = u128::from(chacha20_counter(&self.iv)?) + blocks;
                self.iv[..4].copy_from_slice(&(next as u32).to_le_bytes());
            }
            Some(bits) => {
                let (before, mask) = (counter(&self.iv)?, counter_mask(bits));
                let next = (before & !mask) | (before.wrapping_add(blocks) & mask);
                self.iv = next.to_be_bytes().to_vec();
            }
        }
        Some(())
    }

    /// The end of a part's input, to keep until its output arrives.
    pub fn tail(bytes: &[u8]) -> &[u8] {
        &bytes[bytes.len().saturating_sub(BLOCK_MAX)..]
    }

    /// Advances past a part, given the tails of its input and output. A part that ends within a block is the last:
    /// nothing chains on it.
    pub fn follow(&mut self, input: &[u8], output: &[u8], encrypts: bool) {
        let (input, output) = (Self::tail(input), Self::tail(output));
        let ciphertext = if encrypts { output } else { input };
        match self.cut {
            Chunking::Chained(block) | Chunking::Padded(block, _) | Chunking::Feedback(block) => {
                if let Some(at) = ciphertext.len().checked_sub(block) {
                    self.iv = ciphertext[at..].to_vec();
                }
            }
            Chunking::Shifted(register) => {
                let mut shifted = [&self.iv, ciphertext].concat();
                self.iv = shifted.split_off(shifted.len().saturating_sub(register));
            }
            Chunking::KeyStream(block) => {
                if let Some(at) = output.len().checked_sub(block) {
                    let pairs = output[at..].iter().zip(&input[at..]);
                    self.iv = pairs.map(|(one, other)| one ^ other).collect();
                }
            }
            Chunking::Whole | Chunking::Sealed(_) | Chunking::Blocks(_) | Chunking::Counted(_) => {}
        }
    }
}

/// The bits of a CTR block that count. `bits` is 1 to 128.
fn counter_mask(bits: u32) -> u128 {
    u128::MAX >> (128 - bits)
}

/// The block counter in front of a ChaCha20 nonce.
fn chacha20_counter(state: &[u8]) -> Option<u32> {
    state.first_chunk().copied().map(u32::from_le_bytes)
}

/// A CTR block as a number.
fn counter(iv: &[u8]) -> Option<u128> {
    iv.try_into().map(u128::from_be_bytes).ok()
}

#[cfg(test)]
mod tests {
    use cryptoki_sys as ck;

    use super::*;
    use crate::mechanism::find;

    fn chain(kind: u64, iv: &[u8], counter_bits: u32) -> ChainingState {
        ChainingState::new(find(kind).unwrap(), iv.to_vec(), counter_bits).unwrap()
    }

    #[test]
    fn cbc_chains_on_the_last_block_of_ciphertext_whichever_way_it_goes() {
        let (plain, cipher) = ([1; 32], [2; 32]);
        let mut encrypting = chain(ck::CKM_AES_CBC, &[9; 16], 128);
        encrypting.follow(&plain, &cipher, true);
        assert_eq!(encrypting.iv(), [2; 16]);
        let mut decrypting = chain(ck::CKM_AES_CBC, &[9; 16], 128);
        decrypting.follow(&cipher, &plain, false);
        assert_eq!(decrypting.iv(), [2; 16]);
    }

    #[test]
    fn a_counter_counts_in_its_own_bits_and_never_wraps() {
        let mut iv = [0xff; 16];
        iv[15] = 0xfd;
        let mut narrow = chain(ck::CKM_AES_CTR, &iv, 8);
        assert_eq!(narrow.count(17), Some(()));
        assert_eq!(narrow.iv(), [0xff; 16]);
        assert_eq!(narrow.clone().count(16), Some(()));
        assert_eq!(narrow.count(17), None);
    }

    #[test]
    fn an_iv_without_room_for_its_counter_is_refused() {
        let ctr = find(ck::CKM_AES_CTR).unwrap();
        assert!(ChainingState::new(ctr, vec![0; 15], 128).is_none());
    }
}
