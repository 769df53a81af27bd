//! Algorithms whose keys are strings of bytes of one length: Edwards and Montgomery curves, and the
//! lattices of FIPS 203 and 204, and the hashes of FIPS 205.
//!
//! A private key is kept as the seed that it is made from, whatever form it came in. An SLH-DSA key is kept in FIPS
//! 205's form.

use cryptoki_sys as ck;

/// An algorithm with its parameter set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Scheme {
    /// Ed25519 (RFC 8032).
    Ed25519,
    /// X25519 (RFC 7748).
    X25519,
    /// ML-DSA-44 (FIPS 204).
    MlDsa44,
    /// ML-DSA-65.
    MlDsa65,
    /// ML-DSA-87.
    MlDsa87,
    /// ML-KEM-512 (FIPS 203).
    MlKem512,
    /// ML-KEM-768.
    MlKem768,
    /// ML-KEM-1024.
    MlKem1024,
    /// SLH-DSA (FIPS 205).
    SlhDsa(SlhDsaSet),
    /// Ed448 (RFC 8032).
    Ed448,
    /// X448 (RFC 7748).
    X448,
}

impl Scheme {
    /// Those that only [`crate::KeyRange::SoftHsm2`] has.
    pub const SOFTHSM2_ONLY: [Self; 2] = [Self::Ed448, Self::X448];

    /// All of the standard range.
    pub const ALL: [Self; 20] = [
        Self::Ed25519,
        Self::X25519,
        Self::MlDsa44,
        Self::MlDsa65,
        Self::MlDsa87,
        Self::MlKem512,
        Self::MlKem768,
        Self::MlKem1024,
        Self::SlhDsa(SlhDsaSet::Sha2_128s),
        Self::SlhDsa(SlhDsaSet::Shake128s),
        Self::SlhDsa(SlhDsaSet::Sha2_128f),
        Self::SlhDsa(SlhDsaSet::Shake128f),
        Self::SlhDsa(SlhDsaSet::Sha2_192s),
        Self::SlhDsa(SlhDsaSet::Shake192s),
        Self::SlhDsa(SlhDsaSet::Sha2_192f),
        Self::SlhDsa(SlhDsaSet::Shake192f),
        Self::SlhDsa(SlhDsaSet::Sha2_256s),
        Self::SlhDsa(SlhDsaSet::Shake256s),
        Self::SlhDsa(SlhDsaSet::Sha2_256f),
        Self::SlhDsa(SlhDsaSet::Shake256f),
    ];

    /// The name that cloudhsm-cli and OpenSSL give it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ed25519 => "ed25519",
            Self::X25519 => "x25519",
            Self::Ed448 => "ed448",
            Self::X448 => "x448",
            Self::MlDsa44 => "ml-dsa-44",
            Self::MlDsa65 => "ml-dsa-65",
            Self::MlDsa87 => "ml-dsa-87",
            Self::MlKem512 => "ml-kem-512",
            Self::MlKem768 => "ml-kem-768",
            Self::MlKem1024 => "ml-kem-1024",
            Self::SlhDsa(set) => set.facts().name,
        }
    }

    /// Looks up a name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().chain(Self::SOFTHSM2_ONLY).find(|scheme| scheme.name() == name)
    }

    /// `CKK_…`.
    pub fn key_type(self) -> u64 {
        match self {
            Self::Ed25519 | Self::Ed448 => ck::CKK_EC_EDWARDS,
            Self::X25519 | Self::X448 => ck::CKK_EC_MONTGOMERY,
            Self::MlDsa44 | Self::MlDsa65 | Self::MlDsa87 => ck::CKK_ML_DSA,
            Self::MlKem512 | Self::MlKem768 | Self::MlKem1024 => ck::CKK_ML_KEM,
            Self::SlhDsa(_) => ck::CKK_SLH_DSA,
        }
    }

    /// CKA_PARAMETER_SET (`CKP_…`); `None` if CKA_EC_PARAMS names the curve.
    pub fn parameter_set(self) -> Option<u64> {
        match self {
            Self::Ed25519 | Self::X25519 | Self::Ed448 | Self::X448 => None,
            Self::MlDsa44 => Some(ck::CKP_ML_DSA_44),
            Self::MlDsa65 => Some(ck::CKP_ML_DSA_65),
            Self::MlDsa87 => Some(ck::CKP_ML_DSA_87),
            Self::MlKem512 => Some(ck::CKP_ML_KEM_512),
            Self::MlKem768 => Some(ck::CKP_ML_KEM_768),
            Self::MlKem1024 => Some(ck::CKP_ML_KEM_1024),
            Self::SlhDsa(set) => Some(set.facts().parameter_set),
        }
    }

    /// Looks up a key type and its CKA_PARAMETER_SET.
    pub fn from_parameter_set(key_type: u64, parameter_set: u64) -> Option<Self> {
        Self::ALL.into_iter().find(|scheme| {
            scheme.key_type() == key_type && scheme.parameter_set() == Some(parameter_set)
        })
    }

    /// CKA_EC_PARAMS: the curve's object identifier in DER (RFC 8410); `None` if there is no curve.
    pub fn params(self) -> Option<&'static [u8]> {
        match self {
            Self::Ed25519 => Some(&[0x06, 0x03, 0x2b, 0x65, 0x70]),
            Self::X25519 => Some(&[0x06, 0x03, 0x2b, 0x65, 0x6e]),
            Self::Ed448 => Some(&[0x06, 0x03, 0x2b, 0x65, 0x71]),
            Self::X448 => Some(&[0x06, 0x03, 0x2b, 0x65, 0x6f]),
            _ => None,
        }
    }

    /// Looks up a CKA_EC_PARAMS value: the object identifier, or the curve's name as a PrintableString (PKCS#11 v3.1,
    /// 6.3.5: `edwards25519`, `curve25519`).
    pub fn from_params(der: &[u8]) -> Option<Self> {
        match der {
            b"\x13\x0cedwards25519" => Some(Self::Ed25519),
            b"\x13\x0acurve25519" => Some(Self::X25519),
            _ => Self::ALL.into_iter().find(|scheme| scheme.params() == Some(der)),
        }
    }

    /// Length of the seed of a private key, in bytes; for SLH-DSA, of the private key.
    pub fn seed_bytes(self) -> usize {
        match self {
            // d || z (FIPS 203, algorithm 19).
            Self::MlKem512 | Self::MlKem768 | Self::MlKem1024 => 64,
            Self::SlhDsa(set) => set.private_bytes(),
            Self::Ed448 | Self::X448 => self.public_bytes(),
            _ => 32,
        }
    }

    /// Length of a public key, in bytes.
    pub fn public_bytes(self) -> usize {
        match self {
            Self::Ed25519 | Self::X25519 => 32,
            Self::Ed448 => 57,
            Self::X448 => 56,
            Self::MlDsa44 => 1312,
            Self::MlDsa65 => 1952,
            Self::MlDsa87 => 2592,
            Self::MlKem512 => 800,
            Self::MlKem768 => 1184,
            Self::MlKem1024 => 1568,
            Self::SlhDsa(set) => set.public_bytes(),
        }
    }

    /// Length of a signature, in bytes; 0 if it doesn't sign.
    pub fn signature_bytes(self) -> usize {
        match self {
            Self::Ed25519 => 64,
            Self::Ed448 => 114,
            Self::MlDsa44 => 2420,
            Self::MlDsa65 => 3309,
            Self::MlDsa87 => 4627,
            Self::SlhDsa(set) => set.facts().signature_bytes,
            _ => 0,
        }
    }

    /// Length of an encapsulated key, in bytes; 0 if it doesn't encapsulate.
    pub fn ciphertext_bytes(self) -> usize {
        match self {
            Self::MlKem512 => 768,
            Self::MlKem768 => 1088,
            Self::MlKem1024 => 1568,
            _ => 0,
        }
    }

    /// Whether it is one of ML-DSA.
    pub(crate) fn is_ml_dsa(self) -> bool {
        self.key_type() == ck::CKK_ML_DSA
    }

    /// Whether it is one of SLH-DSA.
    pub(crate) fn is_slh_dsa(self) -> bool {
        matches!(self, Self::SlhDsa(_))
    }

    /// Whether it is one of ML-KEM.
    pub(crate) fn is_ml_kem(self) -> bool {
        self.key_type() == ck::CKK_ML_KEM
    }
}

/// The parameter sets of SLH-DSA (FIPS 205, table 2), in the order of their CKP_ numbers. The letter says
/// what they are for: small signatures, or fast ones.
#[expect(missing_docs, reason = "a row of `facts` each")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SlhDsaSet {
    Sha2_128s,
    Shake128s,
    Sha2_128f,
    Shake128f,
    Sha2_192s,
    Shake192s,
    Sha2_192f,
    Shake192f,
    Sha2_256s,
    Shake256s,
    Sha2_256f,
    Shake256f,
}

/// One row of [`SlhDsaSet::facts`].
struct ParameterSetInfo {
    name: &'static str,
    parameter_set: u64,
    /// FIPS 205's n, in bytes.
    security_bytes: usize,
    signature_bytes: usize,
    /// The last arc of its object identifier under 2.16.840.1.101.3.4.3.
    arc: u8,
}

impl SlhDsaSet {
    /// All of them.
    pub const ALL: [Self; 12] = [
        Self::Sha2_128s,
        Self::Shake128s,
        Self::Sha2_128f,
        Self::Shake128f,
        Self::Sha2_192s,
        Self::Shake192s,
        Self::Sha2_192f,
        Self::Shake192f,
        Self::Sha2_256s,
        Self::Shake256s,
        Self::Sha2_256f,
        Self::Shake256f,
    ];

    #[rustfmt::skip] // one row each
    fn facts(self) -> ParameterSetInfo {
        let row = |name, parameter_set, security_bytes, signature_bytes, arc| {
            ParameterSetInfo { name, parameter_set, security_bytes, signature_bytes, arc }
        };
        match self {
            Self::Sha2_128s => row("slh-dsa-sha2-128s", ck::CKP_SLH_DSA_SHA2_128S, 16, 7856, 20),
            Self::Shake128s => row("slh-dsa-shake-128s", ck::CKP_SLH_DSA_SHAKE_128S, 16, 7856, 26),
            Self::Sha2_128f => row("slh-dsa-sha2-128f", ck::CKP_SLH_DSA_SHA2_128F, 16, 17088, 21),
            Self::Shake128f => row("slh-dsa-shake-128f", ck::CKP_SLH_DSA_SHAKE_128F, 16, 17088, 27),
            Self::Sha2_192s => row("slh-dsa-sha2-192s", ck::CKP_SLH_DSA_SHA2_192S, 24, 16224, 22),
            Self::Shake192s => row("slh-dsa-shake-192s", ck::CKP_SLH_DSA_SHAKE_192S, 24, 16224, 28),
            Self::Sha2_192f => row("slh-dsa-sha2-192f", ck::CKP_SLH_DSA_SHA2_192F, 24, 35664, 23),
            Self::Shake192f => row("slh-dsa-shake-192f", ck::CKP_SLH_DSA_SHAKE_192F, 24, 35664, 29),
            Self::Sha2_256s => row("slh-dsa-sha2-256s", ck::CKP_SLH_DSA_SHA2_256S, 32, 29792, 24),
            Self::Shake256s => row("slh-dsa-shake-256s", ck::CKP_SLH_DSA_SHAKE_256S, 32, 29792, 30),
            Self::Sha2_256f => row("slh-dsa-sha2-256f", ck::CKP_SLH_DSA_SHA2_256F, 32, 49856, 25),
            Self::Shake256f => row("slh-dsa-shake-256f", ck::CKP_SLH_DSA_SHAKE_256F, 32, 49856, 31),
        }
    }

    /// FIPS 205's n, in bytes.
    pub(crate) fn security_bytes(self) -> usize {
        self.facts().security_bytes
    }

    /// Length of a private key, in bytes: two secret seeds, and the public key.
    pub(crate) fn private_bytes(self) -> usize {
        4 * self.security_bytes()
    }

    /// Length of a public key, in bytes: a seed and a root.
    pub(crate) fn public_bytes(self) -> usize {
        2 * self.security_bytes()
    }

    /// The last arc of its object identifier.
    pub(crate) fn arc(self) -> u8 {
        self.facts().arc
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_is_found_by_what_names_it() {
        for scheme in Scheme::ALL {
            assert_eq!(Scheme::from_name(scheme.name()), Some(scheme));
            match (scheme.params(), scheme.parameter_set()) {
                (Some(params), None) => assert_eq!(Scheme::from_params(params), Some(scheme)),
                (None, Some(set)) => {
                    assert_eq!(Scheme::from_parameter_set(scheme.key_type(), set), Some(scheme));
                }
                _ => panic!("{scheme:?} is named by one of the two"),
            }
        }
        assert_eq!(Scheme::from_params(b"\x13\x0cedwards25519"), Some(Scheme::Ed25519));
        assert_eq!(Scheme::from_parameter_set(ck::CKK_ML_DSA, 4), None);
        assert_eq!(Scheme::from_params(&[]), None);
    }
}
