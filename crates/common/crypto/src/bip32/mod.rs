//! Hierarchical deterministic keys: BIP-32 on secp256k1, and SLIP-10 on Ed25519.
//!
//! An extended key is an ordinary [`Key`] and its public [`NodeInfo`]. The numbers are those of Thales Luna.

mod exports;
mod path;
mod serialisation;

use cryptoki_sys::{CKK_VENDOR_DEFINED, CKR_VENDOR_DEFINED};

pub use exports::{find_public, has_private};
pub use path::{DerivationPath, HARDENED};
pub use serialisation::{VersionBytes, decode_public, encode_public};

use crate::backend::digest::ripemd160;
use crate::backend::secp256k1::{CompressedPoint, add_to_point, add_to_scalar, public_point};
use crate::kdf::hmac;
use crate::{
    Curve, Error, Hash, Key, KeyKind, MechanismKind, Params, Scheme, SecretBytes, self_test,
};

/// The type of an extended key.
pub const CKK_BIP32: u64 = CKK_VENDOR_DEFINED | 0x14;
/// An index has over 32 bits, or gives no key.
pub const CKR_BIP32_CHILD_INDEX_INVALID: u64 = CKR_VENDOR_DEFINED | 0x83;
/// A hardened step from a public key, or an unhardened one on Ed25519.
pub const CKR_BIP32_INVALID_HARDENED_DERIVATION: u64 = CKR_VENDOR_DEFINED | 0x84;
/// The seed has not 16 to 64 bytes.
pub const CKR_BIP32_MASTER_SEED_LEN_INVALID: u64 = CKR_VENDOR_DEFINED | 0x85;
/// The seed gives no key.
pub const CKR_BIP32_MASTER_SEED_INVALID: u64 = CKR_VENDOR_DEFINED | 0x86;
/// The path is empty, or leads deeper than 255.
pub const CKR_BIP32_INVALID_KEY_PATH_LEN: u64 = CKR_VENDOR_DEFINED | 0x87;

/// The shortest seed, in bytes.
pub const SEED_BYTES_MIN: usize = 16;
/// The longest seed, in bytes.
pub const SEED_BYTES_MAX: usize = 64;

/// The HMAC keys that make a master key of a seed. The last is SLIP-10's for P-256, which other wallets use.
const SALTS: [&[u8]; 3] = [b"Bitcoin seed", b"ed25519 seed", b"Nist256p1 seed"];

/// Why a derivation has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DerivationError {
    /// See the message.
    #[error("a seed must have 16 to 64 bytes")]
    SeedLength,
    /// One in 2^127 does.
    #[error("this seed gives no master key: make another")]
    SeedInvalid,
    /// One in 2^127 does.
    #[error("this index gives no key: take the next")]
    IndexInvalid,
    /// See the message.
    #[error("a public key has no hardened children: derive from the private key")]
    HardenedFromPublic,
    /// See the message.
    #[error("on Ed25519 every step must be hardened and begin at a private key: write 0' for 0")]
    UnhardenedOnEd25519,
    /// See the message.
    #[error("a path needs at least one step, and may lead to depth 255 at most")]
    PathLength,
}

impl DerivationError {
    pub(crate) fn ckr(self) -> u64 {
        match self {
            Self::SeedLength => CKR_BIP32_MASTER_SEED_LEN_INVALID,
            Self::SeedInvalid => CKR_BIP32_MASTER_SEED_INVALID,
            Self::IndexInvalid => CKR_BIP32_CHILD_INDEX_INVALID,
            Self::HardenedFromPublic | Self::UnhardenedOnEd25519 => {
                CKR_BIP32_INVALID_HARDENED_DERIVATION
            }
            Self::PathLength => CKR_BIP32_INVALID_KEY_PATH_LEN,
        }
    }
}

/// The curve of a tree of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TreeCurve {
    /// BIP-32.
    Secp256k1,
    /// SLIP-10.
    Ed25519,
}

impl TreeCurve {
    /// The curve that CKA_EC_PARAMS names. Luna has GnuPG's identifier for Ed25519, 1.3.6.1.4.1.11591.15.1.
    pub fn from_params(der: &[u8]) -> Option<Self> {
        if der == b"\x06\x09\x2b\x06\x01\x04\x01\xda\x47\x0f\x01"
            || Scheme::from_params(der) == Some(Scheme::Ed25519)
        {
            return Some(Self::Ed25519);
        }
        (Curve::from_params(der) == Some(Curve::Secp256k1)).then_some(Self::Secp256k1)
    }

    /// The curve of either half of a pair.
    pub fn of(key: &Key) -> Option<Self> {
        match key.kind() {
            KeyKind::EcPrivate(Curve::Secp256k1) | KeyKind::EcPublic(Curve::Secp256k1) => {
                Some(Self::Secp256k1)
            }
            KeyKind::SchemePrivate(Scheme::Ed25519) | KeyKind::SchemePublic(Scheme::Ed25519) => {
                Some(Self::Ed25519)
            }
            _ => None,
        }
    }

    /// CKA_EC_PARAMS.
    pub fn params(self) -> &'static [u8] {
        match self {
            Self::Secp256k1 => Curve::Secp256k1.params(),
            Self::Ed25519 => Scheme::Ed25519.params().unwrap_or_default(),
        }
    }

    fn private_key(self, bytes: &[u8]) -> Result<Key, Error> {
        match self {
            Self::Secp256k1 => Key::from_ec_private(Curve::Secp256k1, bytes),
            Self::Ed25519 => Key::from_scheme_seed(Scheme::Ed25519, bytes),
        }
    }
}

/// What an extended key has beside its key. All of it is in the extended public key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeInfo {
    /// The HMAC key for its children.
    pub chain_code: [u8; 32],
    /// The steps from the master key.
    pub depth: u8,
    /// The last step; 0 for a master key.
    pub index: u32,
    /// The first bytes of the parent's identifier; zeros for a master key.
    pub parent_fingerprint: [u8; 4],
}

impl NodeInfo {
    /// Whether a master key claims no parent.
    pub fn is_consistent(&self) -> bool {
        self.depth > 0 || (self.index == 0 && self.parent_fingerprint == [0; 4])
    }
}

/// A key on the way down a path, without the cost of parsing it.
enum PathKey {
    Private(TreeCurve, SecretBytes),
    Public(CompressedPoint),
}

impl PathKey {
    fn of(key: &Key) -> Result<Self, Error> {
        match (TreeCurve::of(key).ok_or(Error::KeyType)?, key) {
            (curve, Key::EcPrivate(_) | Key::SchemePrivate(_)) => {
                Ok(Self::Private(curve, key.to_stored()))
            }
            (TreeCurve::Secp256k1, _) => {
                serialised_point(key).map(Self::Public).ok_or(Error::KeyType)
            }
            (TreeCurve::Ed25519, _) => Err(DerivationError::UnhardenedOnEd25519.into()),
        }
    }

    fn point(&self) -> Result<CompressedPoint, Error> {
        match self {
            Self::Public(point) => Ok(*point),
            Self::Private(TreeCurve::Secp256k1, scalar) => {
                public_point(scalar.as_bytes()).map_err(Error::backend("BIP-32"))
            }
            Self::Private(curve, seed) => {
                serialised_point(&curve.private_key(seed.as_bytes())?).ok_or(Error::KeyType)
            }
        }
    }

    /// CKDpriv or CKDpub: the child and its chain code.
    fn child(&self, chain_code: &[u8], index: u32) -> Result<(Self, [u8; 32]), Error> {
        let number = index.to_be_bytes();
        let input = SecretBytes::new(match (self, index >= HARDENED) {
            (Self::Private(_, key), true) => [&[0], key.as_bytes(), &number].concat(),
            (Self::Public(_), true) => return Err(DerivationError::HardenedFromPublic.into()),
            (Self::Private(TreeCurve::Ed25519, _), false) => {
                return Err(DerivationError::UnhardenedOnEd25519.into());
            }
            (_, false) => [&self.point()?[..], &number].concat(),
        });
        let (left, chain_code) = split_hmac(chain_code, input.as_bytes())?;
        let child = match self {
            Self::Private(TreeCurve::Ed25519, _) => Ok(Self::Private(TreeCurve::Ed25519, left)),
            Self::Private(curve, key) => {
                add_to_scalar(key.as_bytes(), left.as_bytes()).map(|key| Self::Private(*curve, key))
            }
            Self::Public(point) => add_to_point(point, left.as_bytes()).map(Self::Public),
        };
        Ok((child.map_err(|_| DerivationError::IndexInvalid)?, chain_code))
    }
}

/// The master key of a seed, which is a generic secret.
pub fn master(seed: &Key, curve: TreeCurve) -> Result<(Key, NodeInfo), Error> {
    self_test::before_kind(MechanismKind::Bip32Master, None)?;
    let seed = seed.secret()?.generic()?;
    if !(SEED_BYTES_MIN..=SEED_BYTES_MAX).contains(&seed.len()) {
        return Err(DerivationError::SeedLength.into());
    }
    let (key, chain_code) = split_hmac(SALTS[curve as usize], seed)?;
    let key = curve.private_key(key.as_bytes()).map_err(|_| DerivationError::SeedInvalid)?;
    Ok((key, NodeInfo { chain_code, ..NodeInfo::default() }))
}

/// The key at the end of `path`. It is private if the parent is.
pub fn descendant(
    parent: &Key,
    mut info: NodeInfo,
    path: &[u32],
) -> Result<(Key, NodeInfo), Error> {
    self_test::before_kind(MechanismKind::Bip32Child, None)?;
    let depth = u8::try_from(usize::from(info.depth) + path.len()).ok();
    let (depth, (last, first)) = depth.zip(path.split_last()).ok_or(DerivationError::PathLength)?;
    let mut key = PathKey::of(parent)?;
    for index in first {
        (key, info.chain_code) = key.child(&info.chain_code, *index)?;
    }
    let [a, b, c, d, ..] = hash160(&key.point()?);
    let (key, chain_code) = key.child(&info.chain_code, *last)?;
    let key = match key {
        PathKey::Private(curve, key) => curve.private_key(key.as_bytes()),
        PathKey::Public(point) => Key::from_ec_public(Curve::Secp256k1, &point),
    };
    Ok((key?, NodeInfo { chain_code, depth, index: *last, parent_fingerprint: [a, b, c, d] }))
}

/// The identifier of either half of a pair. Its first four bytes are the fingerprint.
pub fn identifier(key: &Key) -> Option<[u8; 20]> {
    serialised_point(key).map(|point| hash160(&point))
}

/// Whether another derivation would give its base key's master key and chain code: HKDF-Extract is the same HMAC.
pub fn is_master_derivation(params: &Params<'_>) -> bool {
    let Params::Hkdf(hkdf) = params else { return false };
    // HMAC pads its key with zeros.
    let is_salt = |salt: &&[u8]| {
        hkdf.salt.strip_prefix(*salt).is_some_and(|rest| rest.iter().all(|byte| *byte == 0))
    };
    hkdf.extract && !hkdf.expand && hkdf.hash == Hash::Sha512 && SALTS.iter().any(is_salt)
}

/// ser_P: the compressed point, or for Ed25519 a zero and the public key.
fn serialised_point(key: &Key) -> Option<CompressedPoint> {
    let bytes = match key.ec_point() {
        Some(point) => [&[2 | (point.last()? & 1)], point.get(1..33)?].concat(),
        None => [&[0], key.scheme_public()?].concat(),
    };
    bytes.try_into().ok()
}

fn hash160(point: &CompressedPoint) -> [u8; 20] {
    ripemd160(&Hash::Sha256.digest(point))
}

/// The halves of HMAC-SHA512: key material, and a chain code.
fn split_hmac(key: &[u8], data: &[u8]) -> Result<(SecretBytes, [u8; 32]), Error> {
    let both = hmac(Hash::Sha512, key, data)?;
    let (left, right) = both.as_bytes().split_last_chunk().ok_or(Error::Backend("HMAC"))?;
    Ok((SecretBytes::copied(left), *right))
}
