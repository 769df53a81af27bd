//! Seals whose random key only an external provider can decrypt: a TPM, a KMS, a command or a PKCS#11 token.
//!
//! The provider is asked once, at the start, and not by this crate. Each blob carries the encrypted key, so one atomic
//! write changes a directory's seal.

use std::path::Path;

use strongroom_crypto::memory::LockedBytes;
use strongroom_crypto::{SecretBytes, symmetric};

use crate::blob::{self, SHORT, SealKind};
use crate::write::read_bounded;
use crate::{Error, SEALED_FILE_BYTES_MAX, Seal};

/// A key as a token has encrypted it: OAEP's hash as one byte, then the RSA ciphertext, with zeros in front up to 4,096 bits.
pub type TokenWrappedKey = [u8; 1 + 512];

/// What a sealed file says about its seal. It is authenticated only when the file is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealHeader {
    /// The kind of seal.
    pub kind: SealKind,
    /// The value of `--seal` that made it. A token's URI is not stored, and reads `pkcs11`.
    pub setting: String,
    /// An external seal's encrypted key.
    pub wrapped: Vec<u8>,
}

impl SealHeader {
    /// Reads the header of a sealed file; `None` if there is no file.
    ///
    /// # Errors
    /// If the file can't be read, or is damaged.
    pub fn read(path: &Path) -> Result<Option<Self>, Error> {
        read_bounded(path, SEALED_FILE_BYTES_MAX)?.as_deref().map(Self::parse).transpose()
    }

    /// Parses the header of a blob.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn parse(sealed: &[u8]) -> Result<Self, Error> {
        let (kind, mut rest) = blob::split_kind(sealed)?;
        let name = kind.name().as_bytes();
        let (setting, wrapped) = match kind {
            SealKind::File | SealKind::Passphrase => (name, &[][..]),
            SealKind::Token => (name, rest.get(..size_of::<TokenWrappedKey>()).ok_or(SHORT)?),
            SealKind::Tpm | SealKind::Kms | SealKind::Command => {
                (take_field(&mut rest).ok_or(SHORT)?, take_field(&mut rest).ok_or(SHORT)?)
            }
        };
        Ok(Self { kind, setting: String::from_utf8_lossy(setting).into(), wrapped: wrapped.into() })
    }

    fn parameters(&self) -> Vec<u8> {
        let field = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
        match self.kind {
            SealKind::Token => self.wrapped.clone(),
            _ => [field(self.setting.as_bytes()), field(&self.wrapped)].concat(),
        }
    }
}

fn take_field<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_be_bytes(input.split_off(..4)?.try_into().ok()?);
    input.split_off(..length as usize)
}

/// Seals under a key that a provider has decrypted.
pub struct ExternalSeal {
    key: LockedBytes,
    header: SealHeader,
}

impl ExternalSeal {
    /// The length of the key.
    pub const KEY_BYTES: usize = 32;
    /// The longest encrypted key.
    pub const WRAPPED_BYTES_MAX: usize = 64 * 1024;

    /// From the key in both forms.
    #[must_use]
    pub fn new(key: LockedBytes, header: SealHeader) -> Self {
        Self { key, header }
    }

    /// The key in both forms, for a running HSM that is to take this seal.
    #[must_use]
    pub fn parts(&self) -> (&[u8], &SealHeader) {
        (self.key.as_bytes(), &self.header)
    }

    fn key_of(&self, salt: &[u8]) -> SecretBytes {
        let info = [b"strongroom seal 1 ", self.name().as_bytes(), b"\0", salt].concat();
        symmetric::derive(self.key.as_bytes(), &info)
    }
}

impl Seal for ExternalSeal {
    fn name(&self) -> &'static str {
        self.header.kind.name()
    }

    fn seal(&self, secret: &[u8]) -> Result<Vec<u8>, Error> {
        let salt = blob::salt()?;
        blob::seal(self.header.kind, &self.header.parameters(), &salt, &self.key_of(&salt), secret)
    }

    fn open(&self, sealed: &[u8]) -> Result<SecretBytes, Error> {
        let parsed = blob::parse(self.header.kind, self.header.parameters().len(), sealed)?;
        blob::open(&parsed, &self.key_of(parsed.salt), Error::WrongProvider)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seal(key: u8, header: SealHeader) -> ExternalSeal {
        ExternalSeal::new(LockedBytes::copied(&[key; 32]).unwrap(), header)
    }

    #[test]
    fn header_is_authenticated() {
        let header =
            SealHeader { kind: SealKind::Tpm, setting: "tpm:pcrs=7".into(), wrapped: vec![9; 5] };
        let sealed = seal(1, header.clone()).seal(b"secret").unwrap();
        let open = |key, sealed: &[u8]| seal(key, SealHeader::parse(sealed)?).open(sealed);
        assert_eq!(SealHeader::parse(&sealed).unwrap(), header);
        assert!(open(1, &sealed).unwrap().ct_eq(b"secret"));
        assert!(matches!(open(2, &sealed), Err(Error::WrongProvider)));
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert!(open(1, &changed).is_err() && open(1, &sealed[..at]).is_err(), "{at}");
        }
    }
}
