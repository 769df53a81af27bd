//! Checks that a backup's objects open before a cluster adopts them, and masks them again for a copy.

use std::sync::Arc;

use strongroom_vault::Object;
use strongroom_vault::whole_key::PublicKeyHash;

use crate::error::Error;
use crate::keys::links::public_key_hash;
use crate::masking::content::ObjectContent;
use crate::masking::mask::ObjectMasker;
use crate::masking::secrets::EpochSecrets;

/// Opens masked objects, and reveals only whether that worked, and hashes of public keys.
pub struct MaskedObjectChecker {
    masking: ObjectMasker,
    domain: [u8; 16],
}

impl MaskedObjectChecker {
    /// Takes the masking keys of a cluster, and its masking domain.
    #[must_use]
    pub fn new(secrets: Arc<dyn EpochSecrets>, domain: [u8; 16]) -> Self {
        Self { masking: ObjectMasker::new(secrets), domain }
    }

    pub(crate) fn open(&self, object: &Object, blob: &[u8]) -> Result<Arc<ObjectContent>, Error> {
        self.masking.unmask(&self.domain, object.id, &object.meta, blob)
    }

    /// Whether this is the sealed body of the object.
    #[must_use]
    pub fn opens(&self, object: &Object, blob: &[u8]) -> bool {
        self.open(object, blob).is_ok()
    }

    /// The hash that links an object to its key; `None` if it does not open, or has no public key.
    #[must_use]
    pub fn public_key(&self, object: &Object, blob: &[u8]) -> Option<PublicKeyHash> {
        public_key_hash(&object.meta, &*self.open(object, blob).ok()?)
    }

    /// The object's body under another cluster's masking key; `None` if it does not open.
    #[must_use]
    pub fn remask_for(&self, other: &Self, object: &Object, blob: &[u8]) -> Option<Vec<u8>> {
        let content = self.open(object, blob).ok()?;
        other.masking.mask(&other.domain, object.id, &content).ok()
    }
}
