//! The failed logins that an HSM counts on its own disk while it is cut off.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use strongroom_crypto::symmetric::{AeadKey, NONCE_BYTES, derive};
use strongroom_engine::{LocalCounters, LocalFailures};
use strongroom_store::{DiskReserve, RootSecrets};
use strongroom_vault::UserId;

const COUNTERS_FILE: &str = "failures.sealed";
/// The derivation context and associated data of the counters.
const COUNTERS: &[u8] = b"strongroom cut-off failures 1";

/// The counts, in a sealed file of the data folder.
pub(crate) struct FailedLoginStore {
    path: PathBuf,
    reserve: DiskReserve,
    key: AeadKey,
}

#[derive(Serialize, Deserialize)]
struct FailedLoginRecord {
    user: u32,
    epoch: u64,
    count: u32,
}

impl FailedLoginStore {
    /// Opens the counters in `folder`.
    ///
    /// # Errors
    /// If the backend fails.
    pub(crate) fn new(
        folder: &std::path::Path,
        secrets: &RootSecrets,
    ) -> Result<Self, strongroom_crypto::Error> {
        // The HSM's own keys are not rotated.
        let key = derive(secrets.state.current().bytes(), COUNTERS);
        Ok(Self {
            path: folder.join(COUNTERS_FILE),
            reserve: DiskReserve::of(folder),
            key: AeadKey::from_secret(&key)?,
        })
    }

    fn open(&self, sealed: &[u8]) -> Option<Vec<LocalFailures>> {
        let (nonce, ciphertext) = sealed.split_first_chunk::<NONCE_BYTES>()?;
        let plaintext = self.key.open(*nonce, COUNTERS, ciphertext).ok()?;
        let kept: Vec<FailedLoginRecord> = serde_json::from_slice(plaintext.as_bytes()).ok()?;
        let failures = |FailedLoginRecord { user, epoch, count }| LocalFailures {
            user: UserId(user),
            epoch,
            count,
        };
        Some(kept.into_iter().map(failures).collect())
    }
}

impl LocalCounters for FailedLoginStore {
    fn load(&self) -> Result<Vec<LocalFailures>, String> {
        match std::fs::read(&self.path) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(e) => Err(e.to_string()),
            Ok(sealed) => self.open(&sealed).ok_or_else(|| {
                format!("cannot decrypt {COUNTERS_FILE}: it was changed, or belongs to another HSM")
            }),
        }
    }

    fn save(&self, failures: &[LocalFailures]) -> Result<(), String> {
        let kept: Vec<_> = failures
            .iter()
            .map(|f| FailedLoginRecord { user: f.user.0, epoch: f.epoch, count: f.count })
            .collect();
        let plaintext = serde_json::to_vec(&kept).map_err(|e| e.to_string())?;
        // A key seals at most a few thousand times, so a random nonce is safe.
        let mut nonce = [0; NONCE_BYTES];
        strongroom_crypto::random(&mut nonce).map_err(|e| e.to_string())?;
        let sealed = [&nonce[..], &self.key.seal(nonce, COUNTERS, &plaintext)].concat();
        loop {
            match strongroom_seal::write_atomically(&self.path, &sealed) {
                Err(_) if self.reserve.disk_is_full() && self.reserve.spend() => {}
                written => return written.map_err(|e| e.to_string()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counted_failures_outlive_a_restart_and_no_change() {
        let folder = tempfile::tempdir().unwrap();
        let secrets = RootSecrets::generate().unwrap();
        let counters = || FailedLoginStore::new(folder.path(), &secrets).unwrap();
        assert_eq!(counters().load().unwrap(), []);
        let failures = [LocalFailures { user: UserId(7), epoch: 2, count: 3 }];
        counters().save(&failures).unwrap();
        assert_eq!(counters().load().unwrap(), failures);
        let path = folder.path().join(COUNTERS_FILE);
        let mut sealed = std::fs::read(&path).unwrap();
        *sealed.last_mut().unwrap() ^= 1;
        std::fs::write(&path, sealed).unwrap();
        assert!(counters().load().is_err());
    }
}
