//! What the importer needs to open password-protected key files, beyond the table of mechanisms. DES and RC4 are
//! broken: no cluster offers them, and nothing may be encrypted with them.

use crate::backend::cipher::{self, CipherMode, Direction};
use crate::backend::digest;
use crate::hash::LONGEST;
use crate::{Error, Hash, SecretBytes};

/// Decrypts whole blocks of DES or triple DES in CBC mode. The key has 8, 16 or 24 bytes. Padding stays in the result.
pub fn decrypt_des_cbc(key: &[u8], iv: &[u8], data: &[u8]) -> Result<SecretBytes, Error> {
    if !matches!(key.len(), 8 | 16 | 24) {
        return Err(Error::KeySize);
    }
    // Triple DES with three equal keys is DES.
    let mut tripled = SecretBytes::zeroed(24);
    tripled.as_mut_bytes().iter_mut().zip(key.iter().cycle()).for_each(|(to, from)| *to = *from);
    cipher::run(CipherMode::Des3Cbc, Direction::Decrypt, tripled.as_bytes(), iv, data, false)
        .map_err(|_| Error::EncryptedDataLength)
}

/// Decrypts RC4. The key has 1 to 255 bytes.
pub fn decrypt_rc4(key: &[u8], data: &[u8]) -> Result<SecretBytes, Error> {
    cipher::rc4(key, data).map_err(|_| Error::KeySize)
}

/// `length` bytes of scrypt (RFC 7914) with the costs N, r and p. The caller bounds them: it needs 128 r (N + p) bytes.
pub fn scrypt(
    password: &[u8],
    salt: &[u8],
    costs: [u64; 3],
    length: usize,
) -> Result<SecretBytes, Error> {
    digest::scrypt(password, salt, costs, length).map_err(|_| Error::ParameterInvalid)
}

/// Whether `tag` is the whole HMAC of `data`.
pub fn hmac_matches(hash: Hash, key: &[u8], data: &[u8], tag: &[u8]) -> bool {
    let mut expected = [0; LONGEST];
    digest::hmac(hash, key, data, &mut expected).is_ok()
        && SecretBytes::copied(&expected[..hash.len()]).ct_eq(tag)
}
