//! The two forms of an ECDSA signature: r || s, as the HSM has it, and DER, as nearly everybody else.

use der::asn1::UintRef;
use der::{Decode as _, Encode as _, Sequence};

/// ECDSA-Sig-Value (RFC 3279, section 2.2.3).
#[derive(Sequence)]
struct EcdsaSignature<'a> {
    r: UintRef<'a>,
    s: UintRef<'a>,
}

/// From r and s, each as long as the order (PKCS#11 2.40, section 2.3.1), to DER.
///
/// # Errors
/// If the length is odd.
pub fn ecdsa_to_der(signature: &[u8]) -> Result<Vec<u8>, der::Error> {
    let (r, s) = signature.split_at(signature.len() / 2);
    if r.len() != s.len() {
        return Err(der::ErrorKind::Failed.into());
    }
    EcdsaSignature { r: UintRef::new(r)?, s: UintRef::new(s)? }.to_der()
}

/// From DER to r and s, each of `bytes` bytes; `None` if it is not a signature of that size.
#[must_use]
pub fn ecdsa_from_der(der: &[u8], bytes: usize) -> Option<Vec<u8>> {
    let signature = EcdsaSignature::from_der(der).ok()?;
    let mut both = Vec::with_capacity(2 * bytes);
    for number in [signature.r.as_bytes(), signature.s.as_bytes()] {
        both.resize(both.len() + bytes.checked_sub(number.len())?, 0);
        both.extend_from_slice(number);
    }
    Some(both)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn high_bits_get_a_leading_zero_and_leading_zeros_go() {
        let signature = [[0x80, 1], [0, 2]].concat();
        let der = ecdsa_to_der(&signature).unwrap();
        assert_eq!(der, [0x30, 8, 2, 3, 0, 0x80, 1, 2, 1, 2]);
        assert!(ecdsa_to_der(&[1, 2, 3]).is_err());
        assert_eq!(ecdsa_from_der(&der, 2), Some(signature));
        assert_eq!(ecdsa_from_der(&der, 1), None);
        assert_eq!(ecdsa_from_der(&der[1..], 2), None);
    }
}
