//! Splitting a secret among several people, a threshold of whom can rebuild it: Shamir's scheme, byte by byte in
//! GF(2^8), by the crate vsss-rs.
//!
//! A share is its number, from 1, and a byte for each of the secret's. Fewer shares than the threshold reveal nothing.
//! Shares don't show whether they belong together, so the caller must verify the secret.

use vsss_rs::Gf256;

use crate::backend::secp256k1::BackendRandom;
use crate::{Error, SecretBytes};

/// Splits a secret into `count` shares, `threshold` of which make it again.
///
/// # Errors
/// [`Error::ParameterInvalid`] if the threshold is below 2 or above the count, there are more than 255 shares, or the
/// secret is empty.
pub fn split(
    secret: &SecretBytes,
    threshold: usize,
    count: usize,
) -> Result<Vec<SecretBytes>, Error> {
    let shares = Gf256::split_bytes(threshold, count, secret.as_bytes(), BackendRandom);
    Ok(shares.map_err(|_| Error::ParameterInvalid)?.into_iter().map(SecretBytes::new).collect())
}

/// Rebuilds the secret from at least a threshold of shares.
///
/// # Errors
/// [`Error::ParameterInvalid`] if there are fewer than two, two of one number, or of several lengths.
pub fn combine(shares: &[SecretBytes]) -> Result<SecretBytes, Error> {
    let plain: Vec<Vec<u8>> = shares.iter().map(|share| share.as_bytes().to_vec()).collect();
    let combined = Gf256::combine_bytes(&plain);
    // Taken over so that the copies are wiped.
    plain.into_iter().for_each(|share| drop(SecretBytes::new(share)));
    combined.map(SecretBytes::new).map_err(|_| Error::ParameterInvalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret() -> SecretBytes {
        SecretBytes::new((0..32).collect())
    }

    fn some(shares: &[SecretBytes], numbers: &[usize]) -> Vec<SecretBytes> {
        numbers.iter().map(|&number| SecretBytes::copied(shares[number].as_bytes())).collect()
    }

    #[test]
    fn any_so_many_shares_make_the_secret_and_fewer_do_not() {
        let shares = split(&secret(), 3, 5).unwrap();
        assert!(shares.iter().all(|share| share.len() == 33));
        for numbers in [&[0, 1, 2][..], &[4, 0, 2], &[1, 3, 4], &[0, 1, 2, 3, 4]] {
            assert!(combine(&some(&shares, numbers)).unwrap().ct_eq(secret().as_bytes()));
        }
        assert!(!combine(&some(&shares, &[0, 1])).unwrap().ct_eq(secret().as_bytes()));
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        for (threshold, count) in [(0, 3), (1, 3), (4, 3), (2, 256)] {
            assert!(split(&secret(), threshold, count).is_err(), "{threshold} of {count}");
        }
        let shares = split(&secret(), 2, 3).unwrap();
        assert!(combine(&some(&shares, &[0])).is_err());
        assert!(combine(&some(&shares, &[1, 1])).is_err());
        let mut uneven = some(&shares, &[0, 1]);
        uneven[1].truncate(20);
        assert!(combine(&uneven).is_err());
        assert!(combine(&[]).is_err());
    }

    #[test]
    fn shares_are_those_of_other_programs() {
        // Shamir's scheme over AES's field: 0x42 under the line 0x42 + 0x07 x, at 1 and 2.
        let shares = [vec![1, 0x45], vec![2, 0x4c]].map(SecretBytes::new);
        assert_eq!(combine(&shares).unwrap().as_bytes(), [0x42]);
    }
}
