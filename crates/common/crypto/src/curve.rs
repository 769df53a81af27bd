//! The elliptic curves that keys may be on.

use crate::CustomCurve;

/// A named curve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Curve {
    /// NIST P-224 (secp224r1).
    P224,
    /// NIST P-256 (secp256r1, prime256v1).
    P256,
    /// NIST P-384 (secp384r1).
    P384,
    /// NIST P-521 (secp521r1).
    P521,
    /// SEC 2's Koblitz curve, as cryptocurrencies use it.
    Secp256k1,
    /// RFC 5639's brainpoolP256r1.
    BrainpoolP256r1,
    /// RFC 5639's brainpoolP384r1.
    BrainpoolP384r1,
    /// RFC 5639's brainpoolP512r1.
    BrainpoolP512r1,
    /// RFC 5639's brainpoolP224r1.
    BrainpoolP224r1,
    /// RFC 5639's brainpoolP320r1.
    BrainpoolP320r1,
    /// One that aws-lc has no name for. Only [`crate::KeyRange::SoftHsm2`] has these.
    Custom(CustomCurve),
}

impl Curve {
    /// aws-lc's curves that only [`crate::KeyRange::SoftHsm2`] has. The validated module lacks them.
    pub const SOFTHSM2_ONLY: [Self; 2] = [Self::BrainpoolP224r1, Self::BrainpoolP320r1];

    /// All curves of the standard range.
    #[cfg(not(feature = "fips"))]
    pub const ALL: [Self; 8] = [
        Self::P224,
        Self::P256,
        Self::P384,
        Self::P521,
        Self::Secp256k1,
        Self::BrainpoolP256r1,
        Self::BrainpoolP384r1,
        Self::BrainpoolP512r1,
    ];
    /// All curves that the validated module has.
    #[cfg(feature = "fips")]
    pub const ALL: [Self; 5] = [Self::P224, Self::P256, Self::P384, Self::P521, Self::Secp256k1];

    /// Whether it is one of RFC 5639's.
    pub fn is_brainpool(self) -> bool {
        matches!(
            self,
            Self::BrainpoolP224r1
                | Self::BrainpoolP320r1
                | Self::BrainpoolP256r1
                | Self::BrainpoolP384r1
                | Self::BrainpoolP512r1
        )
    }

    /// The curve of a `CKA_EC_PARAMS` value: a DER object identifier, or a name as a PrintableString
    /// (PKCS#11 v3.1, 6.3.3). `None` for a curve that isn't offered, explicit parameters included.
    pub fn from_params(der: &[u8]) -> Option<Self> {
        if let [0x13, length, name @ ..] = der
            && usize::from(*length) == name.len()
        {
            return Self::from_name(std::str::from_utf8(name).ok()?);
        }
        Self::ALL.into_iter().find(|curve| curve.params() == der)
    }

    /// The `CKA_EC_PARAMS` value: the curve's object identifier in DER.
    pub fn params(self) -> &'static [u8] {
        match self {
            // 1.3.132.0.33
            Self::P224 => &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x21],
            // 1.2.840.10045.3.1.7
            Self::P256 => &[0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07],
            // 1.3.132.0.34
            Self::P384 => &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22],
            // 1.3.132.0.35
            Self::P521 => &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23],
            // 1.3.132.0.10
            Self::Secp256k1 => &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x0a],
            // 1.3.36.3.3.2.8.1.1.5, .7, .9, .11 and .13
            Self::BrainpoolP224r1 => b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x05",
            Self::BrainpoolP256r1 => b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x07",
            Self::BrainpoolP320r1 => b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x09",
            Self::BrainpoolP384r1 => b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x0b",
            Self::BrainpoolP512r1 => b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01\x0d",
            Self::Custom(curve) => curve.definition().identifier,
        }
    }

    /// Size of the field and of the order, in bits.
    pub fn bits(self) -> u32 {
        match self {
            Self::P224 | Self::BrainpoolP224r1 => 224,
            Self::BrainpoolP320r1 => 320,
            Self::P256 | Self::Secp256k1 | Self::BrainpoolP256r1 => 256,
            Self::P384 | Self::BrainpoolP384r1 => 384,
            Self::BrainpoolP512r1 => 512,
            Self::P521 => 521,
            Self::Custom(curve) => curve.definition().bits,
        }
    }

    /// Length of a coordinate, and of r and s, in bytes.
    pub fn field_bytes(self) -> usize {
        self.bits().div_ceil(8) as usize
    }

    /// The curve of a name that OpenSSL or cloudhsm-cli uses: `prime256v1` is `secp256r1`.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "prime256v1" => Some(Self::P256),
            _ => Self::ALL.into_iter().find(|curve| curve.name() == name),
        }
    }

    /// The name that OpenSSL and cloudhsm-cli give it.
    pub fn name(self) -> &'static str {
        match self {
            Self::P224 => "secp224r1",
            Self::P256 => "secp256r1",
            Self::P384 => "secp384r1",
            Self::P521 => "secp521r1",
            Self::Secp256k1 => "secp256k1",
            Self::BrainpoolP256r1 => "brainpoolP256r1",
            Self::BrainpoolP384r1 => "brainpoolP384r1",
            Self::BrainpoolP512r1 => "brainpoolP512r1",
            Self::BrainpoolP224r1 => "brainpoolP224r1",
            Self::BrainpoolP320r1 => "brainpoolP320r1",
            Self::Custom(curve) => curve.definition().name,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn params_name_their_curve_and_no_other() {
        for curve in Curve::ALL {
            assert_eq!(Curve::from_params(curve.params()), Some(curve));
            assert_eq!(Curve::from_name(curve.name()), Some(curve));
        }
        assert_eq!(Curve::from_params(&[]), None);
        assert_eq!(Curve::from_params(b"\x13\x09secp256r1"), Some(Curve::P256));
        assert_eq!(Curve::from_params(b"\x13\x08secp256r1"), None);
        // brainpoolP256t1 is not offered.
        let brainpool = [0x06, 0x09, 0x2b, 0x24, 0x03, 0x03, 0x02, 0x08, 0x01, 0x01, 0x08];
        assert_eq!(Curve::from_params(&brainpool), None);
    }

    #[test]
    fn p521_fields_take_66_bytes() {
        assert_eq!(Curve::P521.field_bytes(), 66);
    }
}
