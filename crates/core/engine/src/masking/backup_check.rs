//! Checks that a backup's objects open before a cluster adopts them.

use std::sync::Arc;

use strongroom_vault::Object;

use crate::masking::mask::ObjectMasker;
use crate::masking::secrets::EpochSecrets;

/// Opens masked objects, and reveals only whether that worked.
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

    /// Whether this is the sealed body of the object.
    #[must_use]
    pub fn opens(&self, object: &Object, blob: &[u8]) -> bool {
        self.masking.unmask(&self.domain, object.id, &object.meta, blob).is_ok()
    }
}
