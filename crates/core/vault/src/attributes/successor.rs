//! The metadata of a key's next version.

use cryptoki_sys::{CKA_END_DATE, CKA_START_DATE, CKO_PUBLIC_KEY};

use crate::{AttributeFlags, ObjectMetadata};

/// A new version's metadata: the old one's, marked as generated here by a mechanism (CKM_…). The check value and dates
/// don't carry over.
#[must_use]
pub fn successor(meta: &ObjectMetadata, generated_by: Option<u64>) -> ObjectMetadata {
    let mut new = ObjectMetadata { check_value: None, generated_by, ..meta.clone() };
    new.more.retain(|kind, _| !matches!(*kind, CKA_START_DATE | CKA_END_DATE));
    new.flags.set(AttributeFlags::LOCAL, true);
    if meta.class != CKO_PUBLIC_KEY {
        new.flags
            .set(AttributeFlags::ALWAYS_SENSITIVE, meta.flags.contains(AttributeFlags::SENSITIVE));
        new.flags.set(
            AttributeFlags::NEVER_EXTRACTABLE,
            !meta.flags.contains(AttributeFlags::EXTRACTABLE),
        );
    }
    new
}
