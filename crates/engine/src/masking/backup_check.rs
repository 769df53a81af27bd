//! Whether the objects of a backup open, before they are taken for a cluster's.

use std::sync::Arc;

use strongroom_vault::Object;

use crate::masking::mask::Masking;
use crate::masking::secrets::EpochSecrets;

/// Opens masked objects, and gives away nothing but that they do.
pub struct Opener {
    masking: Masking,
    domain: [u8; 16],
}

impl Opener {
    /// With the masking keys of a cluster, and its masking domain.
    #[must_use]
    pub fn new(secrets: Arc<dyn EpochSecrets>, domain: [u8; 16]) -> Self {
        Self { masking: Masking::new(secrets), domain }
    }

    /// Whether this is the sealed body of the object.
    #[must_use]
    pub fn opens(&self, object: &Object, blob: &[u8]) -> bool {
        self.masking.unmask(&self.domain, object.id, &object.meta, blob).is_ok()
    }
}
