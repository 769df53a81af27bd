//! The metadata of a copy (C_CopyObject), and of a session object that is made a token object.

use cryptoki_sys::*;

use super::change::{change, no_contradiction};
use super::draft::{as_read_by, inconsistent};
use super::softhsm2;
use super::value::Attribute;
use crate::refusal::prohibited;
use crate::{AttributeFlags, ObjectMetadata, Personality, Principal, Refusal};

/// The metadata of a copy of an object with some attributes different.
///
/// Besides the changes that [`change`] allows, CKA_TOKEN may change, and CKA_PRIVATE from false to true. A copy is no
/// easier to change, destroy or copy than the object, except in personality `softhsm2`. A trusted key is not copied:
/// its copy could be made to decrypt what the key wraps.
///
/// # Errors
/// - CKR_ACTION_PROHIBITED: the object's CKA_COPYABLE is false, or its CKA_TRUSTED true.
/// - CKR_TEMPLATE_INCONSISTENT: the copy of a private object would be public; an attribute twice
///   with different values.
/// - Else as [`change`].
pub fn copy(
    meta: &ObjectMetadata,
    personality: Personality,
    who: &Principal,
    template: &[Attribute],
) -> Result<ObjectMetadata, Refusal> {
    if !meta.flags.contains(AttributeFlags::COPYABLE)
        || meta.flags.contains(AttributeFlags::TRUSTED)
    {
        return Err(prohibited(
            "cannot copy the object: CKA_COPYABLE is false or CKA_TRUSTED is true",
        ));
    }
    let template = &*as_read_by(personality, template)?;
    no_contradiction(template)?;
    let mut meta = meta.clone();
    for (kind, flag) in softhsm2::SET_BY_COPY {
        if personality == Personality::SoftHsm2
            && template.contains(&Attribute::boolean(kind, true))
        {
            meta.flags.set(flag, true);
        }
    }
    let moved = |attribute: &&Attribute| matches!(attribute.kind, CKA_TOKEN | CKA_PRIVATE);
    let (moves, changes): (Vec<_>, Vec<_>) = template.iter().partition(moved);
    let changes: Vec<_> = changes.into_iter().cloned().collect();

    // The copy of an unmodifiable object may differ from it, but is unmodifiable too.
    let fixed = !meta.flags.contains(AttributeFlags::MODIFIABLE);
    let modifiable = |a: &Attribute| a.kind == CKA_MODIFIABLE && a.as_boolean() == Some(true);
    if fixed && template.iter().any(modifiable) {
        return Err(Refusal::new(
            CKR_ATTRIBUTE_READ_ONLY,
            "CKA_MODIFIABLE cannot be true for the copy of an unmodifiable object",
        ));
    }
    let mut open = meta.clone();
    open.flags.set(AttributeFlags::MODIFIABLE, true);
    let mut new = change(&open, personality, who, &changes)?;
    if fixed {
        new.flags.set(AttributeFlags::MODIFIABLE, false);
    }
    for attribute in moves {
        let on = attribute.as_boolean().ok_or_else(|| {
            Refusal::new(
                CKR_ATTRIBUTE_VALUE_INVALID,
                "CKA_TOKEN and CKA_PRIVATE must be CK_TRUE or CK_FALSE",
            )
        })?;
        let private = attribute.kind == CKA_PRIVATE;
        if private && !on && meta.flags.contains(AttributeFlags::PRIVATE) {
            return Err(inconsistent(
                "CKA_PRIVATE cannot be false for the copy of a private object",
            ));
        }
        new.flags.set(if private { AttributeFlags::PRIVATE } else { AttributeFlags::TOKEN }, on);
    }
    Ok(new)
}
