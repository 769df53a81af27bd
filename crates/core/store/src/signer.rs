//! The HSM's signature under its audit chain.

use strongroom_audit::{Checkpoint, SigningKey};

use crate::audit::ChainHead;
use crate::{BootInfo, Error, RootSecrets};

/// Signs checkpoints for one start of the HSM.
pub(crate) struct AuditSigner {
    hsm_id: String,
    boot: u64,
    key: SigningKey,
}

impl AuditSigner {
    /// Uses the audit key of these secrets.
    pub(crate) fn new(secrets: &RootSecrets, boot: BootInfo) -> Result<Self, Error> {
        let key = SigningKey::from_pkcs8(secrets.audit_key.as_bytes())
            .map_err(|_| Error::tampered("secrets.sealed", "audit key", "the row is malformed"))?;
        Ok(Self { hsm_id: secrets.hsm_id.clone(), boot: boot.number, key })
    }

    /// The number of this start.
    pub(crate) fn boot(&self) -> u64 {
        self.boot
    }

    pub(crate) fn sign(
        &self,
        chain_id: [u8; 16],
        chain: &ChainHead,
        time_ms: u64,
    ) -> Result<Checkpoint, Error> {
        Checkpoint::sign(&self.key, &self.hsm_id, chain_id, chain, time_ms, self.boot)
            .map_err(|_| Error::Bug("cannot sign with the audit key"))
    }
}
