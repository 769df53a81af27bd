//! From PKCS#11's form of a P-256 public key to that of `openssl`.

use der::Decode as _;
use der::asn1::OctetStringRef;

/// prime256v1 as CKA_EC_PARAMS has it: the DER of its object identifier.
pub(crate) const P256_OID: [u8; 10] = [0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];

/// SubjectPublicKeyInfo of P-256 (RFC 5480) up to the uncompressed point of 65 bytes.
const P256_SPKI_PREFIX: [u8; 26] = [
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a,
    0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];

/// From CKA_EC_POINT (PKCS#11 2.40, section 2.3.3: "DER-encoding of ANSI X9.62 ECPoint value Q") of
/// a P-256 key to PEM.
pub(crate) fn p256_to_pem(ec_point: &[u8]) -> Result<String, der::Error> {
    let point = <&OctetStringRef>::from_der(ec_point)?.as_bytes();
    if point.len() != 65 {
        return Err(der::ErrorKind::Failed.into());
    }
    let info = [&P256_SPKI_PREFIX, point].concat();
    Ok(strongroom_files::pem::encode("PUBLIC KEY", &info))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_of_another_curve_is_refused() {
        assert!(p256_to_pem(&[4, 2, 4, 1]).is_err());
        assert!(p256_to_pem(&[]).is_err());
        let point = [vec![4, 65, 4], vec![7; 64]].concat();
        assert!(p256_to_pem(&point).unwrap().starts_with("-----BEGIN PUBLIC KEY-----\n"));
    }
}
