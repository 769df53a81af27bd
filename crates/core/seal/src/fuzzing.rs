//! Entry points for the fuzz targets: blobs that cost little to open, and what others would cost.

use strongroom_crypto::SecretBytes;

use crate::passphrase::{self, Argon2Cost};
use crate::{Error, PassphraseSeal, Seal};

/// A blob under a passphrase, at the least cost that Argon2 knows.
///
/// # Errors
/// If the passphrase is empty, or the backend fails.
pub fn cheap_blob(passphrase: &[u8], secret: &[u8]) -> Result<Vec<u8>, Error> {
    let cost = Argon2Cost { memory_kib: 8, passes: 1, lanes: 1 };
    PassphraseSeal::at_cost(SecretBytes::new(passphrase.to_vec()), cost)?.seal(secret)
}

/// The cost of opening a blob, in KiB of memory times passes.
///
/// # Errors
/// The errors that opening finds before it hashes.
pub fn opening_cost(sealed: &[u8]) -> Result<u64, Error> {
    let (_, cost) = passphrase::parse(sealed)?;
    Ok(u64::from(cost.memory_kib) * u64::from(cost.passes))
}
