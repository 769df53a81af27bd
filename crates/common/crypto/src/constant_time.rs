//! Comparisons and padding checks whose time depends only on lengths.
//!
//! `tests/tests/system/constant_time.rs` checks their machine code under Valgrind.

use subtle::{Choice, ConditionallySelectable as _, ConstantTimeEq as _, ConstantTimeGreater as _};

use crate::{Error, SecretBytes, random};

/// The length of TLS's premaster secret, in bytes.
pub const PREMASTER_BYTES: usize = 48;

/// Marks a number that comes from secrets as public, so that code may branch on it. Each caller gives the reason.
///
/// It does nothing. The check under Valgrind replaces it by its name.
#[inline(never)]
pub(crate) fn declassified(number: usize) -> usize {
    std::hint::black_box(number)
}

/// Whether both have the same bytes. Only that and the lengths become public.
#[must_use]
pub fn equal(one: &[u8], other: &[u8]) -> bool {
    declassified(one.ct_eq(other).unwrap_u8().into()) == 1
}

/// The length of `data` without its PKCS#7 padding of 1 to `block_bytes` bytes; `None` if that is wrong. The time does
/// not show which byte is wrong.
#[must_use]
pub fn unpadded_length(data: &[u8], block_bytes: u8) -> Option<usize> {
    let count = *data.last()?;
    let (mut is_wrong, mut is_reached) = (Choice::from(0), Choice::from(0));
    for (byte, from_end) in data.iter().rev().zip(1..=block_bytes) {
        is_wrong |= !from_end.ct_gt(&count) & !byte.ct_eq(&count);
        is_reached |= from_end.ct_eq(&count);
    }
    // The caller gets an error, or the data with its length.
    let count = declassified(u8::conditional_select(&0, &count, is_reached & !is_wrong).into());
    (count > 0).then(|| data.len() - count)
}

/// The premaster secret in a decrypted message, or a random one if the message is malformed (RFC 5246, 7.4.7.1). It
/// must begin with one of `versions` that is not 0.
pub fn tls_premaster(message: &[u8], versions: [u16; 2]) -> Result<SecretBytes, Error> {
    let mut secret = SecretBytes::zeroed(PREMASTER_BYTES);
    random(secret.as_mut_bytes())?;
    let byte = |at: usize| message.get(at).copied().unwrap_or_default();
    let version = [byte(0), byte(1)];
    let is = |wanted: u16| wanted.to_be_bytes().ct_eq(&version) & !wanted.ct_eq(&0);
    let is_good = message.len().ct_eq(&PREMASTER_BYTES) & (is(versions[0]) | is(versions[1]));
    for (at, made_up) in secret.as_mut_bytes().iter_mut().enumerate() {
        made_up.conditional_assign(&byte(at), is_good);
    }
    Ok(secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_is_accepted_only_if_each_of_its_bytes_is_right() {
        for count in 0..=u8::MAX {
            let data = [count; 32];
            let expected = (1..=16).contains(&count).then(|| 32 - usize::from(count));
            assert_eq!(unpadded_length(&data, 16), expected);
            for changed in 0..31 {
                let mut data = data;
                data[changed] ^= 1;
                assert_eq!(unpadded_length(&data, 16), expected.filter(|length| changed < *length));
            }
        }
        assert_eq!(unpadded_length(&[], 16), None);
        assert_eq!(unpadded_length(&[3, 3], 16), None);
    }

    #[test]
    fn malformed_premaster_secret_becomes_a_random_one() {
        let premaster = |message: &[u8]| tls_premaster(message, [0x0303, 0]).unwrap().into_plain();
        let good = [&[3, 3][..], &[7; 46]].concat();
        assert_eq!(premaster(&good), good);
        for wrong in [&good[..47], &[0; 48], &[&good[..], &[7]].concat(), &[]] {
            assert_eq!(premaster(wrong).len(), PREMASTER_BYTES);
            assert_ne!(premaster(wrong), premaster(wrong));
        }
    }
}
