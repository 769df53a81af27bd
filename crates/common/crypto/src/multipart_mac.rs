//! HMAC of SHA-3 and GMAC over data that comes in more than one request: aws-lc computes both, and hides the state that
//! another HSM would need.
//!
//! Each part takes the previous state and returns the next one, or the MAC. RustCrypto supplies the hash and the
//! multiplication, and tests compare the result with aws-lc's. Data that fits one request never comes here.

use ghash::GHash;
use ghash::universal_hash::UniversalHash;
use sha3::digest::common::BlockSizeUser;
use sha3::digest::common::hazmat::{SerializableState, SerializedState};
use sha3::{Digest, Sha3_224, Sha3_256, Sha3_384, Sha3_512};

use crate::backend::aead::Aead;
use crate::backend::cipher::{BLOCK, encrypt_block};
use crate::constant_time::declassified;
use crate::{Error, Hash, SecretBytes};

/// HMAC (FIPS 198-1) of a SHA-3 hash, as [`crate::backend::digest::hmac_part`] is of the others.
pub(crate) fn hmac_part(
    hash: Hash,
    key: &[u8],
    state: Option<&[u8]>,
    data: &[u8],
    last: bool,
) -> Result<SecretBytes, Error> {
    let part = match hash {
        Hash::Sha3_224 => part_of::<Sha3_224>,
        Hash::Sha3_256 => part_of::<Sha3_256>,
        Hash::Sha3_384 => part_of::<Sha3_384>,
        Hash::Sha3_512 => part_of::<Sha3_512>,
        _ => return Err(Error::MechanismInvalid),
    };
    part(hash, key, state, data, last)
}

fn part_of<H: Digest + SerializableState + BlockSizeUser>(
    hash: Hash,
    key: &[u8],
    state: Option<&[u8]>,
    data: &[u8],
    last: bool,
) -> Result<SecretBytes, Error> {
    // FIPS 198-1, section 4: "K0: the key K after any necessary pre-processing to form a B byte key".
    let block = |pad: u8| {
        let mut padded = SecretBytes::zeroed(H::block_size());
        let hashed;
        let key = match padded.as_mut_bytes().get_mut(..key.len()) {
            Some(_) => key,
            None => {
                hashed = SecretBytes::new(hash.digest(key));
                hashed.as_bytes()
            }
        };
        padded.as_mut_bytes()[..key.len()].copy_from_slice(key);
        padded.as_mut_bytes().iter_mut().for_each(|byte| *byte ^= pad);
        padded
    };
    let mut inner = match state {
        None => H::new_with_prefix(block(0x36).as_bytes()),
        Some(state) => {
            let state = SerializedState::<H>::try_from(state).map_err(|_| Error::DataInvalid)?;
            H::deserialize(&state).map_err(|_| Error::DataInvalid)?
        }
    };
    inner.update(data);
    if !last {
        return Ok(SecretBytes::copied(&inner.serialize()));
    }
    let outer = SecretBytes::new([block(0x5c).as_bytes(), &inner.finalize()].concat());
    Ok(SecretBytes::new(hash.digest(outer.as_bytes())))
}

/// A GMAC (SP 800-38D) between two parts: the hash so far, and its byte count.
struct Gmac {
    hash: [u8; BLOCK],
    bytes: u64,
}

impl Gmac {
    fn of(state: Option<&[u8]>) -> Result<Self, Error> {
        let Some(state) = state else { return Ok(Self { hash: [0; BLOCK], bytes: 0 }) };
        let (hash, bytes) = state.split_first_chunk().ok_or(Error::DataInvalid)?;
        let bytes = bytes.try_into().map_err(|_| Error::DataInvalid)?;
        // The data's length is public.
        Ok(Self { hash: *hash, bytes: declassified(u64::from_le_bytes(bytes) as usize) as u64 })
    }

    /// Takes data in, of a block at least; only the last part may end within one.
    fn take(&mut self, aes: &[u8], data: &[u8]) -> Result<(), Error> {
        let (first, rest) = data.split_first_chunk::<BLOCK>().ok_or(Error::DataLength)?;
        let subkey = encrypt_block(aes, &[0; BLOCK]).map_err(Error::backend("AES-GMAC"))?;
        let mut hash = GHash::new(&subkey.into());
        // Each block is added to the hash before it (6.4), so the earlier state is added to the first block.
        let first: [u8; BLOCK] = std::array::from_fn(|at| first[at] ^ self.hash[at]);
        hash.update(&[first.into()]);
        hash.update_padded(rest);
        self.hash = hash.finalize().into();
        self.bytes += data.len() as u64;
        Ok(())
    }
}

/// A GMAC's state after `data`, whole blocks.
pub(crate) fn gmac_update(
    aes: &[u8],
    state: Option<&[u8]>,
    data: &[u8],
) -> Result<SecretBytes, Error> {
    let mut gmac = Gmac::of(state)?;
    gmac.take(aes, data)?;
    Ok(SecretBytes::new([&gmac.hash[..], &gmac.bytes.to_le_bytes()].concat()))
}

/// The full tag after `state` and then `data`.
pub(crate) fn gmac_finish(
    aes: &[u8],
    iv: &[u8],
    state: &[u8],
    data: &[u8],
) -> Result<SecretBytes, Error> {
    let mut gmac = Gmac::of(Some(state))?;
    gmac.take(aes, data)?;
    // The lengths in bits of the associated data and of the empty ciphertext.
    let bits = (8 * u128::from(gmac.bytes)) << 64;
    gmac.take(aes, &bits.to_be_bytes())?;
    // The tag of empty data is the mask of every tag under this IV, since its hash is zero.
    let failed = Error::backend("AES-GMAC");
    let mask =
        Aead::new(aes, BLOCK).and_then(|aead| aead.seal(&[], iv, &[], &[])).map_err(failed)?;
    Ok(SecretBytes::new(mask.iter().zip(gmac.hash).map(|(mask, hash)| mask ^ hash).collect()))
}
