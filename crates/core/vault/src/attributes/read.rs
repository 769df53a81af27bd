//! Reads an object's attributes.

use cryptoki_sys::{CK_UNAVAILABLE_INFORMATION, CKA_ALLOWED_MECHANISMS};

use super::bip32;
use super::table::{self, AttributeSpec, AttributeStorage, ObjectKind, ValueType};
use super::value::Attribute;
use crate::guard::{AttackGuard, is_enforced};
use crate::{AttributeFlags, ObjectMetadata};

/// The result of reading one attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttributeValue {
    /// The value.
    Value(Vec<u8>),
    /// The value is in the sealed body (or made from it: CKA_PUBLIC_KEY_INFO), and may be shown.
    Body,
    /// CKR_ATTRIBUTE_SENSITIVE: the key is sensitive or unextractable.
    Sensitive,
    /// CKR_ATTRIBUTE_TYPE_INVALID: the object has no such attribute.
    Invalid,
}

/// As [`AttributeValue`], without a copy: a search looks at a million of these.
enum AttributeView<'a> {
    Bytes(&'a [u8]),
    Number(u64),
    Boolean(bool),
    Body,
    Sensitive,
    Invalid,
}

/// Reads one attribute of an object.
#[must_use]
pub fn read(meta: &ObjectMetadata, kind: u64) -> AttributeValue {
    match view(meta, kind) {
        AttributeView::Bytes(bytes) => AttributeValue::Value(bytes.to_vec()),
        AttributeView::Number(number) => AttributeValue::Value(number.to_le_bytes().to_vec()),
        AttributeView::Boolean(boolean) => AttributeValue::Value(vec![u8::from(boolean)]),
        AttributeView::Body => AttributeValue::Body,
        AttributeView::Sensitive => AttributeValue::Sensitive,
        AttributeView::Invalid => AttributeValue::Invalid,
    }
}

/// Whether an object has an attribute with this value; `None` if the sealed body decides. An attribute that may not be
/// read matches nothing, or a search would let a caller guess its value.
#[must_use]
pub fn matches(meta: &ObjectMetadata, attribute: &Attribute) -> Option<bool> {
    Some(match view(meta, attribute.kind) {
        AttributeView::Bytes(bytes) => bytes == attribute.value,
        AttributeView::Number(number) => number.to_le_bytes() == attribute.value[..],
        AttributeView::Boolean(boolean) => [u8::from(boolean)] == attribute.value[..],
        AttributeView::Body => return None,
        AttributeView::Sensitive | AttributeView::Invalid => false,
    })
}

/// Calls `with` with an attribute's value as [`matches`] compares it, if metadata has one that is not empty. The object
/// index uses this.
pub(crate) fn known<T>(
    meta: &ObjectMetadata,
    kind: u64,
    with: impl FnOnce(&[u8]) -> T,
) -> Option<T> {
    match view(meta, kind) {
        AttributeView::Bytes([])
        | AttributeView::Body
        | AttributeView::Sensitive
        | AttributeView::Invalid => None,
        AttributeView::Bytes(bytes) => Some(with(bytes)),
        AttributeView::Number(number) => Some(with(&number.to_le_bytes())),
        AttributeView::Boolean(boolean) => Some(with(&[u8::from(boolean)])),
    }
}

/// Whether an attribute is key material, which only the owner may read even on a readable key.
pub(crate) fn is_material(meta: &ObjectMetadata, kind: u64) -> bool {
    let secret = ObjectKind::of(meta.class, meta.key_type).is_some_and(ObjectKind::is_secret);
    secret && table::find(kind).is_some_and(|row| row.storage == AttributeStorage::Secret)
}

/// Whether a key may be used with a mechanism (CKM_…): CKA_ALLOWED_MECHANISMS names it, or names
/// none.
#[must_use]
pub fn allows_mechanism(meta: &ObjectMetadata, mechanism: u64) -> bool {
    let Some(list) = meta.more.get(&CKA_ALLOWED_MECHANISMS) else { return true };
    list.is_empty() || list.as_chunks::<8>().0.contains(&mechanism.to_le_bytes())
}

fn view(meta: &ObjectMetadata, kind: u64) -> AttributeView<'_> {
    let Some(object_kind) = ObjectKind::of(meta.class, meta.key_type) else {
        return AttributeView::Invalid;
    };
    let Some(row) = table::find_for(object_kind, kind) else {
        return AttributeView::Invalid;
    };
    if !row.is_of(object_kind) || bip32::is_misplaced(kind, meta.key_type) {
        return AttributeView::Invalid;
    }
    match row.storage {
        AttributeStorage::Class => AttributeView::Number(meta.class),
        // Every object of a typed sort has a type.
        AttributeStorage::Type => {
            meta.key_type.map_or(AttributeView::Invalid, AttributeView::Number)
        }
        AttributeStorage::Flag(flag) => AttributeView::Boolean(meta.flags.contains(flag)),
        AttributeStorage::Label => AttributeView::Bytes(&meta.label),
        AttributeStorage::Id => AttributeView::Bytes(&meta.cka_id),
        AttributeStorage::Bits => AttributeView::Number(u64::from(meta.size_bits)),
        AttributeStorage::Bytes => AttributeView::Number(u64::from(meta.size_bits / 8)),
        AttributeStorage::CheckValue => meta
            .check_value
            .as_ref()
            .map_or(AttributeView::Invalid, |value| AttributeView::Bytes(value)),
        // Not part of the metadata: see [`crate::State::read`].
        AttributeStorage::Identity => AttributeView::Invalid,
        AttributeStorage::GeneratedBy => {
            AttributeView::Number(meta.generated_by.unwrap_or(CK_UNAVAILABLE_INFORMATION))
        }
        AttributeStorage::More => more(meta, row),
        AttributeStorage::Public => AttributeView::Body,
        AttributeStorage::Secret if is_secret(meta, object_kind) => AttributeView::Sensitive,
        AttributeStorage::Secret => AttributeView::Body,
    }
}

/// PKCS#11 v3.1, section 4.9, footnote 7: "Cannot be revealed if object has its CKA_SENSITIVE
/// attribute set to CK_TRUE or its CKA_EXTRACTABLE attribute set to CK_FALSE."
fn is_secret(meta: &ObjectMetadata, object_kind: ObjectKind) -> bool {
    object_kind.is_secret()
        && (meta.flags.contains(AttributeFlags::SENSITIVE)
            || !meta.flags.contains(AttributeFlags::EXTRACTABLE))
        && is_enforced(AttackGuard::Sensitive)
}

/// A rarer attribute, empty or zero if the object was given none.
fn more<'a>(meta: &'a ObjectMetadata, row: &AttributeSpec) -> AttributeView<'a> {
    match meta.more.get(&row.kind) {
        Some(value) => AttributeView::Bytes(value),
        None if row.value_type == ValueType::Number => AttributeView::Number(0),
        None => AttributeView::Bytes(&[]),
    }
}
