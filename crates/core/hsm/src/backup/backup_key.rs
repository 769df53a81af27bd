//! The region's backup key: all HSMs of a region have it, so that any of them restores any cluster's
//! backup, also when none of the cluster's HSMs is left.
//!
//! HSMs get its folder at their start, and the control plane never opens it. An operator copies the folder to other
//! hosts and regions that must restore the same backups. Anyone who can read it and a backup can read the keys in it:
//! so it is used only if a region asks for it.

use std::fs::{DirBuilder, File};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use strongroom_crypto::sealing::SealingKeyPair;
use strongroom_seal::{FileSeal, fetch, keep};

use crate::Error;
use crate::data_dir::check;

/// The sealed key, in its folder.
pub const BACKUP_KEY_FILE: &str = "backup-key.sealed";
/// The key that opens it, in the same folder.
pub const BACKUP_KEY_SEAL_FILE: &str = "seal.key";
const LOCK: &str = "lock";

/// The region's key in `folder`, for an owner who moves a cluster onto servers. It changes nothing there.
///
/// # Errors
/// If the folder has no key that opens.
pub fn open_backup_key(folder: &Path) -> Result<SealingKeyPair, Error> {
    let missing = || {
        Error::Configuration(format!(
            "{} lacks {BACKUP_KEY_FILE} or {BACKUP_KEY_SEAL_FILE}: name the region's backup key directory, by default DIR/fleet",
            folder.display()
        ))
    };
    if !folder.join(BACKUP_KEY_SEAL_FILE).exists() {
        return Err(missing());
    }
    let seal = FileSeal::open_or_create(&folder.join(BACKUP_KEY_SEAL_FILE))?;
    let secret = fetch(&seal, &folder.join(BACKUP_KEY_FILE))?.ok_or_else(missing)?;
    Ok(SealingKeyPair::from_secret_bytes(secret.as_bytes())?)
}

/// Creates the region's key unless it exists, and checks that it opens.
///
/// # Errors
/// If the folder is not this user's alone, or the key does not open.
pub fn ensure_backup_key(folder: &Path) -> Result<(), Error> {
    load(folder).map(drop)
}

/// The region's key. The first HSM that needs it creates it.
///
/// # Errors
/// If the folder is not this user's alone, or the key does not open.
pub(super) fn load(folder: &Path) -> Result<SealingKeyPair, Error> {
    let folder = check(folder)?;
    let failed = |e| Error::io(folder.display().to_string())(e);
    DirBuilder::new().recursive(true).mode(0o700).create(&folder).map_err(failed)?;
    let mut options = File::options();
    options.create(true).truncate(false).write(true).mode(0o600);
    let lock = options.open(folder.join(LOCK)).map_err(failed)?;
    // HSMs of a new region start side by side: one makes the key, the others find it.
    lock.lock().map_err(failed)?;
    let path = folder.join(BACKUP_KEY_FILE);
    // Not the HSM's own loss: a new HSM would fail in the same way.
    let unusable = |e: &dyn std::fmt::Display| {
        Error::Configuration(format!(
            "cannot open the region's backup key in {}: {e}. Restore that directory from a copy",
            folder.display()
        ))
    };
    if path.exists() && !folder.join(BACKUP_KEY_SEAL_FILE).exists() {
        return Err(unusable(&format_args!("{BACKUP_KEY_SEAL_FILE} is missing")));
    }
    let seal =
        FileSeal::open_or_create(&folder.join(BACKUP_KEY_SEAL_FILE)).map_err(|e| unusable(&e))?;
    if let Some(secret) = fetch(&seal, &path).map_err(|e| unusable(&e))? {
        return Ok(SealingKeyPair::from_secret_bytes(secret.as_bytes())?);
    }
    let key = SealingKeyPair::generate()?;
    keep(&seal, &path, key.to_secret_bytes().as_bytes())?;
    tracing::warn!(folder = %folder.display(), "created a new backup key for the region: keep a copy of its directory");
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_hsms_of_a_region_have_one_key() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("fleet");
        let keys: Vec<_> = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..4).map(|_| scope.spawn(|| load(&folder))).collect();
            let key = |thread: std::thread::ScopedJoinHandle<'_, _>| thread.join().unwrap();
            threads.into_iter().map(key).collect::<Result<_, _>>().unwrap()
        });
        assert!(keys.iter().all(|key: &SealingKeyPair| key.public_key() == keys[0].public_key()));
        std::fs::write(folder.join(BACKUP_KEY_FILE), b"something else").unwrap();
        assert!(load(&folder).is_err(), "a damaged key is no new one");
    }
}
