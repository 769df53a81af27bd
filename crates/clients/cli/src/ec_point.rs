//! CKA_EC_POINT: a point in a DER OCTET STRING (PKCS#11 2.40, section 2.3.3).

use der::asn1::OctetStringRef;
use der::{Decode as _, Encode as _};

/// The attribute's value for a point.
pub(crate) fn encode(point: &[u8]) -> Vec<u8> {
    let encoded = OctetStringRef::new(point).and_then(|point| point.to_der());
    encoded.expect("a point comes from a key or a command line, far below DER's length limit")
}

/// The point in the attribute's value: an uncompressed one, or the 32 bytes of Ed25519.
pub(crate) fn decode(value: &[u8]) -> Option<&[u8]> {
    let point = <&OctetStringRef>::from_der(value).ok()?.as_bytes();
    (point.first() == Some(&0x04) || point.len() == 32).then_some(point)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_comes_out_of_its_octet_string() {
        for length in [65, 97, 133] {
            let mut point = vec![9; length];
            point[0] = 4;
            assert_eq!(decode(&encode(&point)), Some(&point[..]));
        }
        for bad in [&[][..], &[4], &[4, 2, 4], &[4, 1, 9], &[4, 0x81]] {
            assert_eq!(decode(bad), None);
        }
    }
}
