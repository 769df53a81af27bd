//! The attributes of DSA and Diffie-Hellman objects, which only personality `softhsm2` has.
//!
//! Their keys follow the table's columns of EC keys, and their domain parameters that of data objects. This file has
//! the exceptions. Its rows are not in the table, so that a cluster knows none of them.

use cryptoki_sys::*;

use super::draft::CreationMethod;
use super::table::{AttributeSpec, ObjectKind, TemplateRule, ValueType};

pub(super) static ROWS: [AttributeSpec; 6] = [
    AttributeSpec::without_columns(CKA_PRIME, "CKA_PRIME", ValueType::Bytes),
    AttributeSpec::without_columns(CKA_SUBPRIME, "CKA_SUBPRIME", ValueType::Bytes),
    AttributeSpec::without_columns(CKA_BASE, "CKA_BASE", ValueType::Bytes),
    AttributeSpec::without_columns(CKA_PRIME_BITS, "CKA_PRIME_BITS", ValueType::Number),
    AttributeSpec::without_columns(CKA_SUBPRIME_BITS, "CKA_SUBPRIME_BITS", ValueType::Number),
    AttributeSpec::without_columns(CKA_VALUE_BITS, "CKA_VALUE_BITS", ValueType::Number),
];

/// An attribute's rule, if it is an exception.
pub(super) fn rule(
    kind: u64,
    origin: CreationMethod,
    object_kind: ObjectKind,
) -> Option<TemplateRule> {
    use ObjectKind::{DhParameters, DhPrivate, DhPublic, DsaParameters};
    use TemplateRule::{Absent, ByHsm, Mandatory, Optional};

    if !object_kind.is_finite_field() {
        return None;
    }
    let is_created = origin == CreationMethod::Create;
    let mandatory_if = |is_given| if is_given { Mandatory } else { ByHsm };
    Some(match (kind, object_kind) {
        (CKA_EC_PARAMS | CKA_EC_POINT | CKA_CHECK_VALUE | CKA_APPLICATION | CKA_OBJECT_ID, _)
        | (CKA_SUBPRIME, DhPrivate | DhPublic | DhParameters)
        | (CKA_VALUE, DsaParameters | DhParameters) => Absent,
        (CKA_PRIME | CKA_SUBPRIME | CKA_BASE, _) => {
            mandatory_if(is_created || origin == CreationMethod::GeneratePublic)
        }
        (CKA_VALUE, _) => mandatory_if(is_created),
        (CKA_PRIME_BITS, DsaParameters | DhParameters) => mandatory_if(!is_created),
        (CKA_CLASS | CKA_KEY_TYPE, DsaParameters | DhParameters) => Optional(false),
        (CKA_SUBPRIME_BITS, DsaParameters) if !is_created => Optional(false),
        (CKA_VALUE_BITS, DhPrivate) if origin == CreationMethod::GeneratePrivate => Optional(false),
        (CKA_VALUE_BITS, DhPrivate) | (CKA_LOCAL, _) => ByHsm,
        _ => return None,
    })
}
