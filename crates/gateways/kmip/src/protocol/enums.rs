//! The enumerations and masks that this gateway knows (KMIP 1.4, sections 9.1.3.2 and 9.1.3.3).

use strongroom_crypto::{Curve, Hash};

use super::{Tag, tag};
use crate::error::{Error, Result, ResultReason};

fn unsupported(
    enumeration: &str,
    number: u32,
    names: &[(&str, u32)],
    supported: &dyn std::fmt::Debug,
) -> Error {
    let name = names.iter().find(|(_, known)| *known == number);
    let name = name.map(|(name, _)| format!(" ({name})")).unwrap_or_default();
    Error::new(
        ResultReason::InvalidField,
        format!("{enumeration} {number:#x}{name} is not supported: use one of {supported:?}"),
    )
}

macro_rules! enumerations {
    ($($type:ident { $($name:ident = $number:literal,)* } $([ $($other:literal = $other_number:literal,)* ])?)*) => {$(
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum $type {
            $($name = $number,)*
        }

        impl $type {
            pub(crate) const ALL: &[Self] = &[$(Self::$name),*];

            pub(crate) fn of(number: u32) -> Result<Self> {
                match Self::ALL.iter().find(|known| **known as u32 == number) {
                    Some(known) => Ok(*known),
                    None => Err(unsupported(stringify!($type), number, &[$($(($other, $other_number)),*)?], &Self::ALL)),
                }
            }
        }
    )*};
}

// In brackets are unsupported values that an error names.
enumerations! {
    ObjectType {
        Certificate = 1,
        SymmetricKey = 2,
        PublicKey = 3,
        PrivateKey = 4,
        SplitKey = 5,
        SecretData = 7,
        OpaqueObject = 8,
    } ["Template" = 6, "PGP Key" = 9,]
    DerivationMethod {
        Pbkdf2 = 1,
        Hash = 2,
        Hmac = 3,
        Nist800_108Counter = 5,
    } ["ENCRYPT" = 4, "NIST800-108-F" = 6, "NIST800-108-DPI" = 7, "Asymmetric Key" = 8,]
    ObjectState {
        PreActive = 1,
        Active = 2,
        Deactivated = 3,
        Compromised = 4,
    }
    CryptographicAlgorithm {
        TripleDes = 2,
        Aes = 3,
        Rsa = 4,
        Ecdsa = 6,
        HmacSha1 = 7,
        HmacSha224 = 8,
        HmacSha256 = 9,
        HmacSha384 = 0x0A,
        HmacSha512 = 0x0B,
        Ec = 0x1A,
    } [
        "DES" = 1, "DSA" = 5, "HMAC-MD5" = 0x0C, "DH" = 0x0D, "ECDH" = 0x0E, "ECMQV" = 0x0F, "Blowfish" = 0x10,
        "Camellia" = 0x11, "CAST5" = 0x12, "IDEA" = 0x13, "MARS" = 0x14, "RC2" = 0x15, "RC4" = 0x16, "RC5" = 0x17,
        "SKIPJACK" = 0x18, "Twofish" = 0x19, "ChaCha20" = 0x1C,
    ]
    KeyFormatType {
        Raw = 1,
        Opaque = 2,
        Pkcs1 = 3,
        Pkcs8 = 4,
        X509 = 5,
        EcPrivateKey = 6,
        TransparentSymmetricKey = 7,
        TransparentRsaPublicKey = 0x0B,
        TransparentEcdsaPublicKey = 0x0F,
        TransparentEcPublicKey = 0x15,
    }
    BlockCipherMode {
        Cbc = 1,
        Ecb = 2,
        Ctr = 6,
        Cmac = 7,
        Gcm = 9,
        AesKeyWrapPadding = 0x0C,
        NistKeyWrap = 0x0D,
    }
    PaddingMethod {
        None = 1,
        Oaep = 2,
        Pkcs5 = 3,
        Pkcs1V15 = 8,
        Pss = 0x0A,
    }
}

impl ObjectType {
    /// The tag of an object of this type.
    pub(crate) fn tag(self) -> Tag {
        match self {
            Self::SymmetricKey => tag::SYMMETRIC_KEY,
            Self::PublicKey => tag::PUBLIC_KEY,
            Self::PrivateKey => tag::PRIVATE_KEY,
            Self::SecretData => tag::SECRET_DATA,
            Self::Certificate => tag::CERTIFICATE,
            Self::SplitKey => tag::SPLIT_KEY,
            Self::OpaqueObject => tag::OPAQUE_OBJECT,
        }
    }

    /// Whether every client of its group may read it.
    pub(crate) fn is_public(self) -> bool {
        matches!(self, Self::PublicKey | Self::Certificate)
    }

    /// Whether it encrypts or signs.
    pub(crate) fn is_key(self) -> bool {
        matches!(self, Self::SymmetricKey | Self::PublicKey | Self::PrivateKey)
    }
}

impl CryptographicAlgorithm {
    /// The hash of an HMAC.
    pub(crate) fn hmac_hash(self) -> Option<Hash> {
        let is_hmac = (Self::HmacSha1..=Self::HmacSha512).contains(&self);
        is_hmac.then(|| HASHES[self as usize - Self::HmacSha1 as usize].1)
    }
}

/// Hashing Algorithm. The first five are in the order of the HMACs and of the signature algorithms.
pub(crate) const HASHES: [(u32, Hash); 11] = [
    (4, Hash::Sha1),
    (5, Hash::Sha224),
    (6, Hash::Sha256),
    (7, Hash::Sha384),
    (8, Hash::Sha512),
    (0x0C, Hash::Sha512_224),
    (0x0D, Hash::Sha512_256),
    (0x0E, Hash::Sha3_224),
    (0x0F, Hash::Sha3_256),
    (0x10, Hash::Sha3_384),
    (0x11, Hash::Sha3_512),
];

/// Recommended Curve. A length alone means the first curve that has it.
pub(crate) const CURVES: [(u32, Curve); 8] = [
    (4, Curve::P224),
    (7, Curve::P256),
    (0x0A, Curve::P384),
    (0x0D, Curve::P521),
    (0x19, Curve::Secp256k1),
    (0x3D, Curve::BrainpoolP256r1),
    (0x41, Curve::BrainpoolP384r1),
    (0x43, Curve::BrainpoolP512r1),
];

/// The bits of Cryptographic Usage Mask.
pub(crate) mod usage {
    pub(crate) const SIGN: i32 = 1;
    pub(crate) const VERIFY: i32 = 2;
    pub(crate) const ENCRYPT: i32 = 4;
    pub(crate) const DECRYPT: i32 = 8;
    pub(crate) const WRAP_KEY: i32 = 0x10;
    pub(crate) const MAC_GENERATE: i32 = 0x80;
    pub(crate) const MAC_VERIFY: i32 = 0x100;
    pub(crate) const DERIVE_KEY: i32 = 0x200;
}

/// The values of Link Type.
pub(crate) mod link {
    pub(crate) const PUBLIC_KEY: u32 = 0x102;
    pub(crate) const PRIVATE_KEY: u32 = 0x103;
    pub(crate) const DERIVATION_BASE: u32 = 0x104;
    pub(crate) const REPLACEMENT: u32 = 0x106;
    pub(crate) const REPLACED: u32 = 0x107;
}
