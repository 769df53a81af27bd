//! The seal under another PKCS#11 token: a random key that only an RSA key in that token can decrypt.
//!
//! The token is asked once, at the start, and not by this crate. Each blob carries the encrypted key, so one atomic
//! write changes a folder's seal.

use std::path::Path;

use strongroom_crypto::memory::LockedBytes;
use strongroom_crypto::{SecretBytes, symmetric};

use crate::blob::{self, BlobKind};
use crate::write::read_bounded;
use crate::{Error, SEALED_FILE_BYTES_MAX, Seal};

/// The encrypted key: OAEP's hash as one byte, then the RSA ciphertext, with zeros in front up to 4,096 bits.
pub type WrappedKey = [u8; 1 + 512];

/// Seals under a key that a token has decrypted.
pub struct TokenSeal {
    key: LockedBytes,
    wrapped: WrappedKey,
}

impl TokenSeal {
    /// The length of the key.
    pub const KEY_BYTES: usize = 32;

    /// From the key in both forms.
    #[must_use]
    pub fn new(key: LockedBytes, wrapped: WrappedKey) -> Self {
        Self { key, wrapped }
    }

    /// The wrapped key that the token must decrypt to open this sealed file. `None` if there is no file, or it has another seal.
    ///
    /// # Errors
    /// The file can't be read, or is damaged.
    pub fn wrapped_key(path: &Path) -> Result<Option<WrappedKey>, Error> {
        let Some(sealed) = read_bounded(path, SEALED_FILE_BYTES_MAX)? else { return Ok(None) };
        match blob::parse(BlobKind::Token, size_of::<WrappedKey>(), &sealed) {
            Err(Error::OtherSeal { .. }) => Ok(None),
            parsed => Ok(parsed?.parameters.try_into().ok()),
        }
    }

    fn key_of(&self, salt: &[u8]) -> SecretBytes {
        symmetric::derive(self.key.as_bytes(), &[b"strongroom seal 1 pkcs11\0", salt].concat())
    }
}

impl Seal for TokenSeal {
    fn name(&self) -> &'static str {
        BlobKind::Token.name()
    }

    fn seal(&self, secret: &[u8]) -> Result<Vec<u8>, Error> {
        let salt = blob::salt()?;
        blob::seal(BlobKind::Token, &self.wrapped, &salt, &self.key_of(&salt), secret)
    }

    fn open(&self, sealed: &[u8]) -> Result<SecretBytes, Error> {
        let parsed = blob::parse(BlobKind::Token, size_of::<WrappedKey>(), sealed)?;
        blob::open(&parsed, &self.key_of(parsed.salt), Error::WrongToken)
    }
}
