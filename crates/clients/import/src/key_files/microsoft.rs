//! CryptoAPI's PRIVATEKEYBLOB, alone (OpenSSL's MSBLOB) or in a PVK file. All numbers are little-endian.

use strongroom_crypto::{Hash, Key, SecretBytes, key_file};

use super::ber::DAMAGED;
use super::cursor::ByteCursor;
use super::{KeyFileReader, kdf, private_key};
use crate::Result;

pub(super) const PVK_MAGIC: &[u8] = b"\x1e\xf1\xb5\xb0";
pub(super) const PRIVATE_BLOB_MAGIC: &[u8] = b"\x07\x02\x00\x00";
/// Type, version and algorithm. A PVK file does not encrypt them.
const BLOB_HEADER_BYTES: usize = 8;
const RSA_MAGIC: &[u8] = b"RSA2";
const DSA_MAGIC: &[u8] = b"DSS2";

impl KeyFileReader<'_> {
    pub(super) fn pvk(&mut self, file: &[u8]) -> Result<()> {
        let mut file = ByteCursor(file);
        let _magic_and_key_use = file.take(12)?;
        let mut next = || file.u32_little_endian();
        let [is_encrypted, salt_bytes, blob_bytes] = [next()?, next()?, next()?];
        let (salt, blob) = (file.take(salt_bytes as usize)?, file.take(blob_bytes as usize)?);
        if is_encrypted == 0 {
            return self.private_key_blob(blob);
        }
        let encrypted = blob.get(BLOB_HEADER_BYTES..).ok_or(DAMAGED)?;
        let body = self
            .passwords
            .unlock(&self.source, |password| Ok(decrypt(encrypted, salt, password)))?;
        self.private_key(parse(body.as_bytes())?.into(), None)
    }

    pub(super) fn private_key_blob(&mut self, blob: &[u8]) -> Result<()> {
        let body = blob.get(BLOB_HEADER_BYTES..).ok_or(DAMAGED)?;
        self.private_key(parse(body)?.into(), None)
    }
}

/// The file does not say whether its RC4 key has 128 secret bits, or the 40 that could be exported from the USA.
fn decrypt(encrypted: &[u8], salt: &[u8], password: &[u8]) -> Option<SecretBytes> {
    [16, 5].into_iter().find_map(|secret_bytes| {
        let mut key = kdf::digest(Hash::Sha1, &[salt, password]);
        key.as_mut_bytes()[secret_bytes..].fill(0);
        let plain = key_file::decrypt_rc4(&key.as_bytes()[..16], encrypted).ok()?;
        [RSA_MAGIC, DSA_MAGIC]
            .iter()
            .any(|magic| plain.as_bytes().starts_with(magic))
            .then_some(plain)
    })
}

fn parse(body: &[u8]) -> Result<Key> {
    let mut body = ByteCursor(body);
    match body.take(4)? {
        RSA_MAGIC => {}
        DSA_MAGIC => return Err(private_key::unsupported("DSA keys")),
        _ => return Err("it is a Microsoft key blob that is wrapped, or not of RSA: export the key from Windows as a PFX file".into()),
    }
    let bits = body.u32_little_endian()? as usize;
    let (whole, half) = (bits.div_ceil(8), bits.div_ceil(16));
    let mut next = |length| -> Result<SecretBytes> {
        let mut number = SecretBytes::copied(body.take(length)?);
        number.as_mut_bytes().reverse();
        Ok(number)
    };
    let [e, n, p, q] = [next(4)?, next(whole)?, next(half)?, next(half)?];
    let (crt, d) = ([next(half)?, next(half)?, next(half)?], next(whole)?);
    let crt = crt.each_ref().map(SecretBytes::as_bytes);
    private_key::rsa([&n, &e, &d, &p, &q].map(SecretBytes::as_bytes), Some(crt))
}
