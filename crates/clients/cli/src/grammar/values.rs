//! Option values: names, passwords, bytes.

use std::sync::Arc;

use clap::ValueEnum;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use strongroom_crypto::Hash;
use strongroom_wire::message as wire;
use zeroize::Zeroizing;

use crate::attributes::{ML_DSA, curve_params, from_hex};

/// A password, wiped when the last holder drops it. Cloning (which the parser asks of every value)
/// shares it.
#[derive(Clone)]
pub(crate) struct Password(Arc<Zeroizing<Vec<u8>>>);

impl Password {
    /// Takes the bytes over.
    pub(crate) fn new(bytes: Vec<u8>) -> Self {
        Self(Arc::new(Zeroizing::new(bytes)))
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// A role that a user can log in under.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Role {
    /// A crypto user creates and uses keys.
    #[value(alias = "crypto_user")]
    CryptoUser,
    /// An admin manages users.
    Admin,
    /// An auditor reads audit logs.
    Auditor,
}

impl Role {
    /// Its wire form.
    pub(crate) fn wire(self) -> wire::Role {
        match self {
            Self::CryptoUser => wire::Role::CryptoUser,
            Self::Admin => wire::Role::Admin,
            Self::Auditor => wire::Role::Auditor,
        }
    }
}

/// The output format of `key generate-file`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum KeyFileEncoding {
    /// A private key file that only refers to the key in the HSM.
    ReferencePem,
    /// The same as reference-pem.
    CloudhsmReferencePem,
    /// The public key (SubjectPublicKeyInfo). For a private key, its public half.
    Pem,
    /// A file named after the private key's label. Windows programs then find the key by that name.
    KspKeyReference,
}

/// Whether data is hashed already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DataType {
    /// Data, to be hashed.
    Raw,
    /// A digest.
    Digest,
}

/// The kind of input for ML-DSA.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum MlDsaData {
    /// Data.
    Raw,
    /// The message's precomputed 64-byte mu value (FIPS 204, algorithm 7, line 6).
    ExternalMu,
}

/// Type and class of a public key that is imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum PublicKeyTypeClass {
    /// A public key on an elliptic curve.
    EcPublic,
    /// A public RSA key.
    RsaPublic,
}

/// Type and class of a key that is unwrapped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum KeyTypeClass {
    /// An AES key.
    Aes,
    /// A triple-DES key.
    Des3,
    /// A private key on an elliptic curve.
    EcPrivate,
    /// A generic secret.
    GenericSecret,
    /// A private RSA key.
    RsaPrivate,
}

/// Bytes given in hexadecimal, with or without `0x`.
#[derive(Clone)]
pub(crate) struct HexBytes(pub(crate) Vec<u8>);

impl std::str::FromStr for HexBytes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let digits = text.strip_prefix("0x").unwrap_or(text);
        let whole = digits.len().is_multiple_of(2);
        from_hex(&format!("0x{digits}"))
            .filter(|_| whole)
            .map(Self)
            .ok_or_else(|| "expected pairs of hexadecimal digits".to_owned())
    }
}

/// Bytes given in Base64.
#[derive(Clone)]
pub(crate) struct Base64Bytes(pub(crate) Vec<u8>);

impl std::str::FromStr for Base64Bytes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        strongroom_files::pem::base64(text)
            .map(|bytes| Self(bytes.to_vec()))
            .ok_or_else(|| "not Base64".to_owned())
    }
}

/// Hash functions, by name; a mask generation function is named `mgf1-` and its hash.
static HASHES: &[(&str, &str, Hash)] = &[
    ("sha1", "mgf1-sha1", Hash::Sha1),
    ("sha224", "mgf1-sha224", Hash::Sha224),
    ("sha256", "mgf1-sha256", Hash::Sha256),
    ("sha384", "mgf1-sha384", Hash::Sha384),
    ("sha512", "mgf1-sha512", Hash::Sha512),
];

/// A hash function's name.
pub(super) fn hash_parser() -> impl TypedValueParser<Value = Hash> {
    one_of(HASHES.iter().map(|(name, _, hash)| (*name, *hash)))
}

/// A mask generation function's name, for its hash.
pub(super) fn mgf_parser() -> impl TypedValueParser<Value = Hash> {
    one_of(HASHES.iter().map(|(_, name, hash)| (*name, *hash)))
}

/// The name of a curve of the table, for its CKA_EC_PARAMS.
pub(super) fn curve_parser() -> impl TypedValueParser<Value = &'static [u8]> {
    one_of(curve_params())
}

/// The name of a parameter set of ML-DSA, for its CKA_PARAMETER_SET.
pub(super) fn ml_dsa_parser() -> impl TypedValueParser<Value = u64> {
    one_of(ML_DSA.iter().copied())
}

/// Takes a name and gives what it stands for; help lists the names.
fn one_of<T: Copy + Send + Sync + 'static>(
    table: impl Iterator<Item = (&'static str, T)>,
) -> impl TypedValueParser<Value = T> {
    let table: Vec<(&'static str, T)> = table.collect();
    let names: Vec<&'static str> = table.iter().map(|(name, _)| *name).collect();
    PossibleValuesParser::new(names).try_map(move |text| {
        table.iter().find(|(name, _)| *name == text).map(|(_, value)| *value).ok_or("unknown name")
    })
}
