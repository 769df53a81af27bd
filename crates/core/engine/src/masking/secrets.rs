//! The cluster's secrets as the engine sees them: one key of each purpose for each epoch.
//!
//! Removing an HSM raises the epoch. Older data opens while its key is kept, and new data uses the newest key.

use strongroom_crypto::SecretBytes;

/// Supplies the current keys. The engine asks each time.
pub trait EpochSecrets: Send + Sync {
    /// The newest epoch, from 1.
    fn epoch(&self) -> u64;

    /// An epoch's masking key, 32 bytes; `None` if the key is not here.
    fn masking(&self, epoch: u64) -> Option<SecretBytes>;

    /// An epoch's ticket key, 32 bytes; `None` if the key is not here.
    fn ticket(&self, epoch: u64) -> Option<SecretBytes>;
}

/// Secrets that stay in their first epoch. Wiped when dropped.
pub struct EngineSecrets {
    /// The masking key, 32 bytes.
    pub masking: SecretBytes,
    /// The ticket key, 32 bytes.
    pub ticket: SecretBytes,
}

impl EpochSecrets for EngineSecrets {
    fn epoch(&self) -> u64 {
        1
    }

    fn masking(&self, epoch: u64) -> Option<SecretBytes> {
        (epoch == 1).then(|| SecretBytes::copied(self.masking.as_bytes()))
    }

    fn ticket(&self, epoch: u64) -> Option<SecretBytes> {
        (epoch == 1).then(|| SecretBytes::copied(self.ticket.as_bytes()))
    }
}
