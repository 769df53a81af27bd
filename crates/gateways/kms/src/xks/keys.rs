//! From an external key's label to the handles of its versions.
//!
//! A search waits while the cluster elects a leader, which takes longer than the 250 ms that AWS allows. So
//! housekeeping searches ahead, and requests use what it found. A rotated key therefore encrypts with its new version
//! after a second.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock};

use cryptoki_sys::*;
use strongroom_client::{Call as _, Search};
use strongroom_wire::message::Known;
use strongroom_wire::vendor::CKA_STRONGROOM_VERSION;

use crate::cluster::{Attempt, TemplateBuilder};
use crate::cluster::{KmsProtocol, Protocol as _};
use crate::error::{ApiError, DEPENDENCY_TIMEOUT, INTERNAL, Result, bail};

/// The versions that `cloudhsm-cli key rotate` has made of one key.
pub(super) struct KeyVersions {
    /// Number and handle.
    pub(super) newest: (u32, u64),
    pub(super) handles: BTreeMap<u32, u64>,
}

#[derive(Default)]
pub(super) struct KeyHandleCache(RwLock<BTreeMap<String, Arc<KeyVersions>>>);

impl KeyHandleCache {
    pub(super) fn get(&self, attempt: &Attempt<'_>, label: &str) -> Result<Arc<KeyVersions>> {
        let known = self.0.read().unwrap_or_else(PoisonError::into_inner).get(label).cloned();
        if let Some(known) = known.filter(|_| attempt.use_cache()) {
            return Ok(known);
        }
        let found = find(attempt, label).map(Arc::new);
        let mut known = self.0.write().unwrap_or_else(PoisonError::into_inner);
        match &found {
            Ok(found) => drop(known.insert(label.to_owned(), Arc::clone(found))),
            Err(error) if error.code == DEPENDENCY_TIMEOUT => {}
            Err(_) => drop(known.remove(label)),
        }
        found
    }

    /// Looks these labels up again, and forgets all others.
    pub(super) fn refresh(&self, attempt: &Attempt<'_>, labels: BTreeSet<String>) {
        self.0
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .retain(|label, _| labels.contains(label));
        for label in labels {
            // A request for this key gets the error.
            let _ = self.get(attempt, &label);
        }
    }
}

/// Checks that a label can be an external key's id, and names one key.
pub(crate) fn check_key(attempt: &Attempt<'_>, label: &str) -> Result<()> {
    super::check_label(label)?;
    find(attempt, label).map(drop)
}

fn find(attempt: &Attempt<'_>, label: &str) -> Result<KeyVersions> {
    let wanted = TemplateBuilder::default()
        .number(CKA_KEY_TYPE, CKK_AES)
        .number(CKA_VALUE_LEN, 32)
        .bytes(CKA_LABEL, label)
        .bytes(CKA_STRONGROOM_VERSION, []);
    let search = Search::new(wanted.template().unwrap_or_default());
    let mut handles = BTreeMap::new();
    for page in attempt.hsm().search(search.with_attributes(vec![CKA_STRONGROOM_VERSION])) {
        let found = page.map_err(KmsProtocol::error)?;
        for (object, &handle) in found.objects.iter().zip(&found.handles) {
            let number = match object.at(0) {
                Known::Value(&[a, b, c, d, ..]) => u32::from_le_bytes([a, b, c, d]),
                _ => 1,
            };
            if attempt.owns(handle)? && handles.insert(number, handle).is_some() {
                bail!(INTERNAL, "Several keys have the label {label}: rename all but one.");
            }
        }
    }
    let missing = || {
        ApiError::not_found(format!("The crypto user owns no AES-256 key with the label {label}."))
    };
    let (&number, &handle) = handles.last_key_value().ok_or_else(missing)?;
    Ok(KeyVersions { newest: (number, handle), handles })
}
