//! NCryptEnumKeys: the names of all keys that can be opened.

use std::sync::Arc;

use strongroom_client::pkcs11::{CKA_CLASS, CKA_LABEL, CKO_PRIVATE_KEY};

use crate::algorithm::Algorithm;
use crate::hsm::{Hsm, number};
use crate::public_key::PublicKey;
use crate::status::{Result, Status};

/// An enumeration's state.
pub(crate) struct KeyEnumeration {
    hsm: Arc<Hsm>,
    /// The remaining handles, the next one last.
    handles: Vec<u64>,
}

impl KeyEnumeration {
    pub(crate) fn begin(hsm: Arc<Hsm>) -> Result<Self> {
        let mut handles = hsm.find(&[(CKA_CLASS, number(CKO_PRIVATE_KEY))])?;
        handles.reverse();
        Ok(Self { hsm, handles })
    }

    /// The next key that has a name and an algorithm of ours.
    pub(crate) fn next(&mut self) -> Result<Option<(String, &'static Algorithm)>> {
        while let Some(handle) = self.handles.pop() {
            match self.describe(handle) {
                // It was deleted meanwhile.
                Ok(None) | Err(Status::BAD_KEYSET) => {}
                found => return found,
            }
        }
        Ok(None)
    }

    fn describe(&self, handle: u64) -> Result<Option<(String, &'static Algorithm)>> {
        let [label] = self.hsm.attributes(handle, [CKA_LABEL])?;
        let name = String::from_utf8(label).ok().filter(|name| !name.is_empty());
        let public = PublicKey::of(&self.hsm, handle)?;
        Ok(name.zip(public.map(|(algorithm, _)| algorithm)))
    }
}
