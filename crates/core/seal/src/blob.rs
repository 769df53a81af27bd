//! The sealed blob, common to all seals that yield a key.
//!
//! ```text
//! "SRSEAL" | format 1 | kind | parameters (by kind) | salt[32] | check[32] | ciphertext | tag[16]
//! ```
//! The seal's key and the salt yield a check value and an AES-256-GCM key. The check tells a wrong passphrase from a
//! damaged file, and commits to the key: no blob opens under two. The key is used for this one blob, so that its nonce
//! is zero. All that is before the ciphertext is the associated data.

use strongroom_crypto::symmetric::{self, AeadKey};
use strongroom_crypto::{SecretBytes, random};

use crate::Error;

const MAGIC: &[u8; 6] = b"SRSEAL";
const FORMAT: u8 = 1;
/// Bytes of a salt.
pub(crate) const SALT_BYTES: usize = 32;
const CHECK_BYTES: usize = 32;
const NONCE: [u8; 12] = [0; 12];
pub(crate) const SHORT: Error = Error::Damaged("the sealed file is too short");

/// The kind of seal that made a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SealKind {
    /// A key file beside the data.
    File = 1,
    /// A passphrase.
    Passphrase = 2,
    /// An RSA key in another PKCS#11 token.
    Token = 3,
    /// The machine's TPM.
    Tpm = 4,
    /// A key in a service with AWS's KMS API.
    Kms = 5,
    /// The operator's own program.
    Command = 6,
}

impl SealKind {
    /// Its name on the command line and in `status`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::Passphrase => "passphrase",
            Self::Token => "pkcs11",
            Self::Tpm => "tpm",
            Self::Kms => "kms",
            Self::Command => "command",
        }
    }

    /// Whether its provider needs variables that only the operator knows.
    #[must_use]
    pub fn inherits_environment(self) -> bool {
        matches!(self, Self::Token | Self::Kms | Self::Command)
    }

    /// The kind with this number in a sealed file.
    #[must_use]
    pub fn from_byte(byte: u8) -> Option<Self> {
        [Self::File, Self::Passphrase, Self::Token, Self::Tpm, Self::Kms, Self::Command]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }
}

/// A blob taken apart, not yet opened.
pub(crate) struct ParsedBlob<'a> {
    pub(crate) parameters: &'a [u8],
    pub(crate) salt: &'a [u8],
    check: &'a [u8],
    header: &'a [u8],
    ciphertext: &'a [u8],
}

/// A fresh salt.
pub(crate) fn salt() -> Result<[u8; SALT_BYTES], Error> {
    let mut salt = [0; SALT_BYTES];
    random(&mut salt)?;
    Ok(salt)
}

/// Seals under a key that must be of this salt and these parameters alone.
pub(crate) fn seal(
    kind: SealKind,
    parameters: &[u8],
    salt: &[u8; SALT_BYTES],
    key: &SecretBytes,
    secret: &[u8],
) -> Result<Vec<u8>, Error> {
    let (check, key) = split(key)?;
    let mut sealed =
        [MAGIC, &[FORMAT, kind as u8][..], parameters, salt, check.as_bytes()].concat();
    let ciphertext = key.seal(NONCE, &sealed, secret);
    sealed.extend_from_slice(&ciphertext);
    Ok(sealed)
}

/// A blob's kind, and all that follows it.
pub(crate) fn split_kind(sealed: &[u8]) -> Result<(SealKind, &[u8]), Error> {
    let rest = sealed
        .strip_prefix(MAGIC)
        .ok_or(Error::Damaged("the file is not a sealed Strongroom file"))?;
    let (&[format, kind], rest) = rest.split_first_chunk::<2>().ok_or(SHORT)?;
    if format != FORMAT {
        return Err(Error::Damaged(
            "the sealed file has a format that this version does not support",
        ));
    }
    Ok((SealKind::from_byte(kind).ok_or(Error::UnknownSeal(kind))?, rest))
}

/// Takes a blob apart that must be of `kind`, with parameters of a known length.
pub(crate) fn parse(
    kind: SealKind,
    parameters_bytes: usize,
    sealed: &[u8],
) -> Result<ParsedBlob<'_>, Error> {
    let (found, rest) = split_kind(sealed)?;
    if found != kind {
        return Err(Error::OtherSeal { expected: kind.name(), found: found.name().to_owned() });
    }
    let (parameters, rest) = rest.split_at_checked(parameters_bytes).ok_or(SHORT)?;
    let (salt, rest) = rest.split_at_checked(SALT_BYTES).ok_or(SHORT)?;
    let (check, ciphertext) = rest.split_at_checked(CHECK_BYTES).ok_or(SHORT)?;
    let header = &sealed[..sealed.len() - ciphertext.len()];
    Ok(ParsedBlob { parameters, salt, check, header, ciphertext })
}

/// Opens a blob under its key; `wrong` is the error if the key is another.
pub(crate) fn open(
    parsed: &ParsedBlob<'_>,
    key: &SecretBytes,
    wrong: Error,
) -> Result<SecretBytes, Error> {
    let (check, key) = split(key)?;
    if !check.ct_eq(parsed.check) {
        return Err(wrong);
    }
    key.open(NONCE, parsed.header, parsed.ciphertext)
        .map_err(|_| Error::Damaged("the file has changed since it was sealed"))
}

/// The check value and the encryption key.
fn split(key: &SecretBytes) -> Result<(SecretBytes, AeadKey), Error> {
    let check = symmetric::derive(key.as_bytes(), b"strongroom seal 1 check");
    let key = symmetric::derive(key.as_bytes(), b"strongroom seal 1 key");
    Ok((check, AeadKey::from_secret(&key)?))
}
