//! Where the attributes of personality `softhsm2` differ from those of `token`.
//!
//! All of it is the behaviour of SoftHSM2 2.6.1, as `tests/clients/differential` observes it.

use cryptoki_sys::*;

use super::table::{self, AttributeSources, ValueType, uses};
use super::value::Attribute;
use crate::refusal::prohibited;
use crate::{AttributeFlags, ObjectMetadata, Refusal};

/// The rows that replace those of `token`, with the letters and columns of [`table`].
#[rustfmt::skip] // one line each
const SOURCES: [(u64, AttributeSources); 6] = [
    (CKA_PRIVATE,        uses(b"YyYyYy", b"YY", b"YyYyYyYYyY", b"YYYYY", b"YY")),
    (CKA_CHECK_VALUE,    uses(b"RRRR--", b"RR", b"RRRR--yyy-", b"RR-RR", b"RR")),
    (CKA_SENSITIVE,      uses(b"y-y-y-", b"yy", b"y-y-y-yy--", b"yyyyy", b"yy")),
    (CKA_SIGN_RECOVER,   uses(b"Y-Y---", b"--", b"Y-Y-------", b"YY---", b"--")),
    (CKA_VERIFY_RECOVER, uses(b"-Y-Y--", b"--", b"-Y-Y------", b"-----", b"--")),
    (CKA_EXTRACTABLE,    uses(b"y-y-y-", b"yy", b"y-y-y-yy--", b"yyyyy", b"yy")),
];

/// A copy's template chooses these freely. C_SetAttributeValue must not even name them.
pub(super) const SET_BY_COPY: [(u64, AttributeFlags); 2] =
    [(CKA_MODIFIABLE, AttributeFlags::MODIFIABLE), (CKA_DESTROYABLE, AttributeFlags::DESTROYABLE)];

/// An attribute's row, given that of `token`.
pub(super) const fn sources(kind: u64, token: AttributeSources) -> AttributeSources {
    let mut at = 0;
    while at < SOURCES.len() {
        if SOURCES[at].0 == kind {
            return SOURCES[at].1;
        }
        at += 1;
    }
    token
}

/// A template as SoftHSM2 reads it: any byte but zero is true, the last of an attribute's values counts, and an empty
/// check value is none.
pub(super) fn normalised(template: &[Attribute]) -> Vec<Attribute> {
    let mut normal: Vec<Attribute> = Vec::with_capacity(template.len());
    for attribute in template {
        let mut attribute = attribute.clone();
        let value_type = table::find(attribute.kind).map(|row| row.value_type);
        if let (Some(ValueType::Boolean), [byte]) = (value_type, &mut attribute.value[..]) {
            *byte = u8::from(*byte != 0);
        }
        // The module has decided by CKA_TOKEN whether the object ends with its session.
        if attribute.kind != CKA_TOKEN {
            normal.retain(|earlier| earlier.kind != attribute.kind);
        }
        if attribute.kind != CKA_CHECK_VALUE || !attribute.value.is_empty() {
            normal.push(attribute);
        }
    }
    normal
}

/// Whether SoftHSM2 takes a value that the others refuse: any eight bytes are a date.
pub(super) fn is_lenient(value_type: ValueType, value: &[u8]) -> bool {
    value_type == ValueType::Date && value.len() == size_of::<CK_DATE>()
}

/// Adds the defaults that are not booleans.
pub(super) fn complete(meta: &mut ObjectMetadata) {
    if meta.class == CKO_CERTIFICATE {
        meta.more
            .entry(CKA_NAME_HASH_ALGORITHM)
            .or_insert_with(|| CKM_SHA_1.to_le_bytes().to_vec());
    }
}

/// The code for an attribute that a template must not name, by whether such objects have it at all.
pub(super) fn misplaced_code(object_has_it: bool) -> CK_RV {
    if object_has_it { CKR_ATTRIBUTE_READ_ONLY } else { CKR_ATTRIBUTE_TYPE_INVALID }
}

/// Refuses a C_SetAttributeValue that SoftHSM2 refuses even if it would change nothing.
///
/// # Errors
/// CKR_ACTION_PROHIBITED, CKR_ATTRIBUTE_READ_ONLY.
pub fn check_set(meta: &ObjectMetadata, template: &[Attribute]) -> Result<(), Refusal> {
    if !meta.flags.contains(AttributeFlags::MODIFIABLE) {
        return Err(prohibited("cannot change the object: its CKA_MODIFIABLE is false"));
    }
    let needs_copy = |kind: u64| {
        matches!(kind, CKA_TOKEN | CKA_PRIVATE) || SET_BY_COPY.iter().any(|(own, _)| *own == kind)
    };
    match template
        .iter()
        .filter(|given| needs_copy(given.kind))
        .find_map(|given| table::find(given.kind))
    {
        Some(row) => Err(Refusal::new(
            CKR_ATTRIBUTE_READ_ONLY,
            format!("{} is read-only: use C_CopyObject", row.name),
        )),
        None => Ok(()),
    }
}
